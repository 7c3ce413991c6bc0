"""The ops of a media session on a runner, with a real ffmpeg and real transfers."""

import asyncio
import contextlib
import hashlib
import os
import socket
import subprocess
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import psutil
import pytest

from rota.objects.io.folder import FolderStore
from rota.runners import ops
from rota.runners.agent.io.sessions.media import MediaLimits, MediaSession
from rota.runners.agent.io.sessions.transfers import Transfers, TransferSettings
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.io.tools import Tools, find_tools
from rota.runners.media.sandbox import Sandbox, SandboxLayer
from rota.runners.messages import OpError, Part
from tests.integration.object_servers import folder_store, raw_server
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

LIMIT_S = 30.0
MIB = 1024 * 1024
SIGNATURE = "S3cr3tS1gnatur3"


@pytest.fixture(scope="session")
def tools() -> Tools:
    return find_tools()


@pytest.fixture(scope="session")
def video(tools: Tools, tmp_path_factory: pytest.TempPathFactory) -> bytes:
    path = tmp_path_factory.mktemp("film") / "film.mp4"
    subprocess.run(
        [
            tools.ffmpeg, "-v", "error", "-f", "lavfi", "-i", "testsrc=size=160x90:rate=10:duration=3",
            "-f", "lavfi", "-i", "sine=duration=3", "-c:v", "mpeg4", "-c:a", "aac", "-shortest", path,
        ],
        check=True,
    )  # fmt: skip
    return path.read_bytes()


class Harness:
    """One session and an object store."""

    def __init__(self, folder: Path, store: FolderStore, tools: ToolRunner, transfers: Transfers) -> None:
        self.folder, self.store, self.tools, self.transfers = folder, store, tools, transfers
        self.limits = MediaLimits(output_bytes_max=64 * MIB, session_bytes_max=256 * MIB)
        self.progress: list[tuple[float | None, str | None]] = []
        self.cancelled = asyncio.Event()

    async def run_op(self, op: str, *, timeout_s: float = LIMIT_S, **args: Any) -> Part | OpError:
        session = MediaSession(self.folder, self.tools, self.limits, self.transfers)
        return await session.run(
            op, args, timeout_s=timeout_s, progress=lambda *args: self.progress.append(args), cancelled=self.cancelled
        )

    async def fails(self, op: str, code: str, **args: Any) -> OpError:
        reply = await self.run_op(op, **args)
        assert isinstance(reply, OpError), reply
        assert reply.code == code, reply
        assert str(self.folder) not in reply.message
        return reply

    def files(self) -> list[str]:
        return sorted(str(path.relative_to(self.folder)) for path in self.folder.rglob("*") if not path.is_dir())

    def put(self, name: str, content: bytes) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


@pytest.fixture
async def harness(tmp_path: Path, tools: Tools) -> AsyncIterator[Harness]:
    runner = ToolRunner(tools, await asyncio.to_thread(detect_sandbox, tools.ffmpeg, tools.ffprobe))
    transfers = Transfers(TransferSettings(stall_s=20))
    (tmp_path / "session").mkdir()
    async with folder_store(tmp_path / "store") as store:
        yield Harness(tmp_path / "session", store, runner, transfers)
        await transfers.close()
        await runner.close()


async def eventually(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(LIMIT_S):
        while not condition():
            await asyncio.sleep(0.02)


async def test_a_video_is_staged_probed_cut_read_and_published(harness: Harness, video: bytes) -> None:
    await harness.store.write("project/in.mp4", video)
    staged = await harness.run_op(
        "stage",
        url=await harness.store.mint_get("project/in.mp4"),
        path="in/film.mp4",
        maxBytes=10 * MIB,
        sha256=hashlib.sha256(video).hexdigest().upper(),
    )
    assert staged == ops.TransferResult(bytes=len(video), sha256=hashlib.sha256(video).hexdigest())
    probed = await harness.run_op(
        "ffprobe", argv=["-v", "error", "-show_format", "-of", "json", "in/film.mp4"], timeoutSec=30
    )
    assert isinstance(probed, ops.FfprobeResult) and probed.exit_code == 0
    assert '"nb_streams": 2' in probed.stdout and str(harness.folder) not in probed.stdout
    cut = await harness.run_op(
        "ffmpeg", argv=["-ss", "1", "-i", "in/film.mp4", "-t", "1", "-c:v", "mpeg4", "out/cut.mp4"], timeoutSec=30
    )
    assert isinstance(cut, ops.FfmpegResult) and cut.exit_code == 0, cut
    assert cut.stderr_tail.isprintable() or "\n" in cut.stderr_tail
    assert (1.0, None) in harness.progress and all(done is None or 0 <= done <= 1 for done, _ in harness.progress)
    stat = await harness.run_op("stat", path="out/cut.mp4")
    assert isinstance(stat, ops.StatResult) and stat.exists and stat.bytes > 1000
    assert await harness.run_op("stat", path="out/none.mp4") == ops.StatResult(exists=False, bytes=0)
    url = await harness.store.mint_put("runner-staging/1/2", content_type="video/mp4")
    published = await harness.run_op(
        "publish", path="out/cut.mp4", putUrl=url, maxBytes=stat.bytes, contentType="video/mp4"
    )
    content = (harness.folder / "out/cut.mp4").read_bytes()
    assert published == ops.TransferResult(bytes=len(content), sha256=hashlib.sha256(content).hexdigest())
    assert b"".join([chunk async for chunk in harness.store.read("runner-staging/1/2")]) == content
    harness.put("list.txt", "größe".encode())
    assert await harness.run_op("read", path="list.txt", maxBytes=100) == ops.ReadResult(
        content="größe", encoding="utf8", bytes=7
    )
    assert await harness.run_op("close") == ops.Nothing()
    await harness.fails("exec", "unsupported_op", command="npm")
    await harness.fails("stage", "invalid_args", url="https://x.invalid")


@pytest.mark.soak
@pytest.mark.parametrize("layer", [None, SandboxLayer.BUBBLEWRAP, SandboxLayer.LANDLOCK], ids=str)
async def test_ffmpeg_works_in_each_sandbox(
    harness: Harness, video: bytes, tools: Tools, layer: SandboxLayer | None
) -> None:
    if layer is None:
        found = detect_sandbox(tools.ffmpeg, bubblewrap="/absent")
        isolation = Sandbox(found.python, found.launcher)
    else:
        isolation = detect_sandbox(
            tools.ffmpeg, tools.ffprobe, bubblewrap=None if layer == SandboxLayer.BUBBLEWRAP else "/absent"
        )
        if layer not in isolation.layers:
            unavailable("sandbox", f"{layer} is not available on this machine")
    harness.tools = sandboxed = ToolRunner(tools, isolation)
    harness.put("in/film.mp4", video)
    harness.put("list.txt", b"file in/film.mp4\nfile in/film.mp4\n")
    two_pass = ["-i", "in/film.mp4", "-c:v", "mpeg4", "-b:v", "100k", "-an", "-passlogfile", "log/two", "-pass"]
    try:
        for argv in (
            ["-f", "concat", "-safe", "0", "-i", "list.txt", "-c", "copy", "out/twice.mp4"],
            ["-i", "in/film.mp4", "-c", "copy", "-f", "segment", "-segment_time", "1", "parts/%03d.mp4"],
            ["-i", "in/film.mp4", "-map", "0:v", "-c", "copy", "-var_stream_map", "v:0", "hls/%v/index.m3u8"],
            [*two_pass, "1", "-f", "null", "-"],
            [*two_pass, "2", "out/two.mp4"],
            ["-i", "out/twice.mp4", "-vf", "fps=1,scale=40:-2,tile=3x2", "-frames:v", "1", "out/grid.jpg"],
        ):
            reply = await harness.run_op("ffmpeg", argv=argv, timeoutSec=60, timeout_s=60)
            assert isinstance(reply, ops.FfmpegResult) and reply.exit_code == 0, (argv, reply)
    finally:
        await sandboxed.close()
    assert {"out/twice.mp4", "out/two.mp4", "out/grid.jpg", "parts/000.mp4"} <= set(harness.files())


async def test_the_runner_validates_command_lines(harness: Harness, video: bytes) -> None:
    harness.put("in.mp4", video)
    error = await harness.fails("ffmpeg", "argv_not_allowed", argv=["-i", "http://x.invalid/", "o.mp4"], timeoutSec=30)
    assert not error.retryable
    await harness.fails("ffprobe", "argv_not_allowed", argv=["/etc/passwd"], timeoutSec=30)
    await harness.fails(
        "ffmpeg",
        "argv_not_allowed",
        argv=["-i", "in.mp4"] + ["-metadata", "a=" + "b" * 90_000] * 9 + ["o.mp4"],
        timeoutSec=30,
    )
    assert harness.files() == ["in.mp4"]


@pytest.mark.soak
async def test_a_run_that_fails_leaves_no_output(harness: Harness, video: bytes) -> None:
    harness.put("in.mp4", video[: len(video) // 2])
    harness.put("keep.txt", b"kept")
    for argv in (["-i", "in.mp4", "o.mp4"], ["-xerror", "-i", "keep.txt", "-f", "mp4", "p.mp4"]):
        reply = await harness.run_op("ffmpeg", argv=argv, timeoutSec=30)
        assert isinstance(reply, OpError) or (isinstance(reply, ops.FfmpegResult) and reply.exit_code != 0)
    assert harness.files() == ["in.mp4", "keep.txt"]


@pytest.mark.matrix
@pytest.mark.parametrize("how", ["cancelled", "timeout"])
async def test_stopping_a_run_kills_its_process_tree(harness: Harness, video: bytes, how: str) -> None:
    harness.put("in.mp4", video)
    argv = ["-re", "-stream_loop", "1000", "-i", "in.mp4", "-c", "copy", "long.mkv"]
    task = asyncio.create_task(
        harness.run_op("ffmpeg", argv=argv, timeoutSec=2 if how == "timeout" else 600, timeout_s=600)
    )
    if how == "cancelled":
        await eventually(lambda: any("written" in (detail or "") for _, detail in harness.progress))
        assert session_pids(harness.folder)
        harness.cancelled.set()
    async with asyncio.timeout(LIMIT_S):
        reply = await task
    assert isinstance(reply, OpError) and reply.code == how
    await eventually(lambda: not session_pids(harness.folder))
    assert harness.files() == ["in.mp4"]


def session_pids(folder: Path) -> list[int]:
    """Returns the PIDs of ffmpeg and its sandbox, found by working folder because only the sandbox has it in argv."""
    found = []
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error, OSError):
            link = Path(f"/proc/{process.pid}/cwd")
            if "-progress" in process.cmdline() and folder.samefile(link if psutil.LINUX else process.cwd()):
                found.append(process.pid)
    return found


@pytest.mark.soak
async def test_a_session_has_a_quota(harness: Harness, video: bytes) -> None:
    harness.put("in.mp4", video)
    harness.limits = MediaLimits(output_bytes_max=MIB, session_bytes_max=3 * MIB)
    # The kernel's file size limit stops one large file. Polling the disk usage stops many small ones.
    one = ["-stream_loop", "-1", "-i", "in.mp4", "-c:v", "rawvideo", "-an", "one.nut"]
    many = ["-stream_loop", "-1", "-i", "in.mp4", "-an", "-c:v", "rawvideo", "-f", "segment", "-segment_time", "0.1",
            "-segment_format", "nut", "m%d.nut"]  # fmt: skip
    for argv in (one, many):
        reply = await harness.run_op("ffmpeg", argv=argv, timeoutSec=60, timeout_s=60)
        assert isinstance(reply, OpError) and reply.code == "disk_full", reply
        assert harness.files() == ["in.mp4"]
    await harness.store.write("big", b"x" * 4 * MIB)
    await harness.fails("stage", "disk_full", url=await harness.store.mint_get("big"), path="big", maxBytes=10 * MIB)
    assert harness.files() == ["in.mp4"]


@pytest.mark.soak
async def test_large_stderr_output_never_blocks_ffmpeg(tmp_path: Path, harness: Harness) -> None:
    # A fake ffmpeg that writes half a million lines, megabyte lines and binary data, and then a progress report.
    program = tmp_path / "ffmpeg"
    program.write_text(
        "#!/usr/bin/python3\nimport os, sys\nerr = sys.stderr.buffer\n"
        "err.write(b'  Duration: 00:00:10.00, start\\n' + b'warning: x\\n' * 500000)\n"
        "err.write((b'\\xff\\xfe' * 500000 + b'\\r') * 5 + b'\\x1b[31mthe last\\x00 line')\nerr.flush()\n"
        "os.write(3, b'out_time_us=5000000\\nprogress=continue\\n')\n"
    )
    program.chmod(0o755)
    harness.put("in.mp4", b"\0\0\0\x18ftypmp42")
    layers = detect_sandbox(program)
    runner = ToolRunner(Tools(ffmpeg=program, ffprobe=program), Sandbox(layers.python, layers.launcher))
    harness.tools = runner
    try:
        reply = await harness.run_op("ffmpeg", argv=["-i", "in.mp4", "o.mp4"], timeoutSec=60, timeout_s=60)
    finally:
        await runner.close()
    assert isinstance(reply, ops.FfmpegResult) and reply.exit_code == 0, reply
    assert len(reply.stderr_tail) <= 20_000 and reply.stderr_tail.endswith("the last line")
    assert (0.5, "5.0 s written") in harness.progress


async def test_read_never_returns_a_truncated_file(harness: Harness) -> None:
    harness.put("ten", b"0123456789")
    assert await harness.run_op("read", path="ten", maxBytes=10) == ops.ReadResult(
        content="0123456789", encoding="utf8", bytes=10
    )
    await harness.fails("read", "file_too_large", path="ten", maxBytes=9)
    await harness.fails("read", "invalid_args", path="ten", maxBytes=4 * MIB + 1)
    harness.put("raw", b"\xff\x00")
    assert await harness.run_op("read", path="raw", maxBytes=10) == ops.ReadResult(
        content="/wA=", encoding="base64", bytes=2
    )
    harness.put("grows", b"x")
    stop = asyncio.Event()

    def grow() -> None:
        with (harness.folder / "grows").open("ab", buffering=0) as file:
            while not stop.is_set():
                file.write(b"x" * 1000)

    growing = asyncio.create_task(asyncio.to_thread(grow))
    for _ in range(5):
        reply = await harness.run_op("read", path="grows", maxBytes=50_000)
        if isinstance(reply, OpError):
            assert reply.code == "file_too_large"
        else:
            assert isinstance(reply, ops.ReadResult) and reply.bytes == len(reply.content) <= 50_000
    stop.set()
    await growing


async def test_anything_but_a_regular_file_is_rejected_immediately(harness: Harness, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("not yours")
    harness.put("real", b"x")
    os.mkfifo(harness.folder / "fifo")
    (harness.folder / "folder").mkdir()
    (harness.folder / "link").symlink_to(tmp_path / "secret")
    (harness.folder / "inside").symlink_to("real")
    (harness.folder / "out").symlink_to(tmp_path)
    os.link(tmp_path / "secret", harness.folder / "second")
    listening = socket.socket(socket.AF_UNIX)
    (harness.folder / "socket").parent.mkdir(exist_ok=True)
    here = os.open(harness.folder, os.O_RDONLY)
    listening.bind(f"/proc/self/fd/{here}/socket")
    url = await harness.store.mint_put("runner-staging/1/1")
    for name in (
        "fifo",
        "socket",
        "folder",
        "link",
        "inside",
        "out/secret",
        "second",
        "../secret",
        "/etc/passwd",
        "absent",
    ):
        await harness.fails("read", "invalid_path", path=name, maxBytes=100)
        await harness.fails("publish", "invalid_path", path=name, putUrl=url, maxBytes=100, contentType="text/plain")
        if name not in ("second", "absent"):
            await harness.fails("stat", "invalid_path", path=name)
    for name in ("folder", "out/new", "real/x"):
        get = await harness.store.mint_get("x")
        await harness.fails("stage", "invalid_path", url=get, path=name, maxBytes=100)
    listening.close()
    os.close(here)
    assert (tmp_path / "secret").read_text() == "not yours" and await harness.store.head("runner-staging/1/1") is None


async def test_cancelling_an_op_aborts_a_stalled_transfer(harness: Harness) -> None:
    begun = asyncio.Event()

    async def trickle(_head: bytes, _reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nx")
        await writer.drain()
        begun.set()
        await asyncio.Event().wait()

    async with raw_server(trickle) as address:
        task = asyncio.create_task(harness.run_op("stage", url=address, path="a/b", maxBytes=10_000, timeout_s=600))
        async with asyncio.timeout(LIMIT_S):
            await begun.wait()
            harness.cancelled.set()
            reply = await task
    assert isinstance(reply, OpError) and reply.code == "cancelled"
    assert harness.files() == []


def responds(text: bytes, *, endless: bytes = b"") -> Callable[..., Any]:
    async def reply(_head: bytes, _reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(text)
        while endless:
            writer.write(endless)
            await writer.drain()
        await writer.drain()

    return reply


OK = b"HTTP/1.1 200 OK\r\n"
BOMB = b"\x1f\x8b" + b"bomb" * 100


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("server", "code"),
    [
        (responds(b"HTTP/1.1 200 OK\r\n\r\n", endless=b"x" * 65536), "file_too_large"),
        (responds(OK + b"Transfer-Encoding: chunked\r\n\r\n", endless=b"5\r\nhello\r\n" * 999), "file_too_large"),
        (responds(OK + b"Content-Length: 10000000000\r\n\r\n", endless=b"x" * 65536), "file_too_large"),
        (responds(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nshort"), "stage_failed"),
        (responds(b"HTTP/1.1 302 Found\r\nLocation: https://x.invalid/\r\nContent-Length: 0\r\n\r\n"), "stage_failed"),
        (responds(b"this is not HTTP\r\n\r\n"), "stage_failed"),
        (responds(b"HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n"), "stage_failed"),
        (responds(b"HTTP/1.1 206 Partial\r\nContent-Length: 1\r\n\r\nx"), "stage_failed"),
        (responds(b""), "stage_failed"),
    ],
    ids=["no length", "chunked", "huge", "short", "redirect", "no HTTP", "500", "partial", "closed"],
)  # fmt: skip
async def test_stage_fails_cleanly_on_a_misbehaving_server(
    harness: Harness, server: Callable[..., Any], code: str
) -> None:
    async with raw_server(server) as address:
        url = f"{address}/x?signature={SIGNATURE}"
        error = await harness.fails("stage", code, url=url, path="x", maxBytes=100_000)
    assert SIGNATURE not in repr(error)
    assert harness.files() == []


async def test_stage_ignores_excess_bytes_and_does_not_decompress(harness: Harness) -> None:
    more = responds(b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\nConnection: close\r\n\r\n0123456789" + b"more" * 9)
    async with raw_server(more) as address:
        reply = await harness.run_op("stage", url=address, path="ten", maxBytes=100)
    # The client may notice the excess bytes and fail the op. It must never store them.
    if isinstance(reply, OpError):
        assert reply.code == "stage_failed" and harness.files() == []
    else:
        assert (harness.folder / "ten").read_bytes() == b"0123456789"
    packed = responds(b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: %d\r\n\r\n" % len(BOMB) + BOMB)
    async with raw_server(packed) as address:
        await harness.run_op("stage", url=address, path="bomb", maxBytes=len(BOMB))
    assert (harness.folder / "bomb").read_bytes() == BOMB


async def test_an_upload_declares_its_length_and_is_size_checked_before_it_starts(harness: Harness) -> None:
    heads: list[bytes] = []

    async def keep(head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(head)
        length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0])
        await reader.readexactly(length)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        await writer.drain()

    harness.put("empty", b"")
    harness.put("some", b"x" * 3 * MIB)
    with (harness.folder / "sparse").open("wb") as file:
        file.truncate(4 * 1024**3 + 1)
    harness.limits = MediaLimits(output_bytes_max=4 * 1024**3, session_bytes_max=256 * MIB)
    async with raw_server(keep) as address:
        for name, size in (("empty", 0), ("some", 3 * MIB)):
            reply = await harness.run_op(
                "publish", path=name, putUrl=address, maxBytes=3 * MIB, contentType="Video/MP4"
            )
            assert isinstance(reply, ops.TransferResult) and reply.bytes == size
        await harness.fails(
            "publish", "output_too_large", path="sparse", putUrl=address, maxBytes=2**50, contentType="video/mp4"
        )
    assert len(heads) == 2
    for head in heads:
        assert b"Content-Type: Video/MP4\r\n" in head and b"chunked" not in head.lower()
        assert head.lower().count(b"content-length: ") == 1


async def test_a_store_error_is_reported_with_the_stores_error_code(harness: Harness) -> None:
    harness.put("x", b"x" * 5 * MIB)
    url = await harness.store.mint_put("typed", content_type="video/mp4")
    error = await harness.fails(
        "publish", "publish_failed", path="x", putUrl=url, maxBytes=10 * MIB, contentType="video/webm"
    )
    assert "403 (SignatureDoesNotMatch)" in error.message and "http" not in error.message
    late = await harness.store.mint_get("expired", expires_s=1)
    late = late.replace("expires=1&", "expires=0&")
    await harness.store.write("expired", b"x")
    error = await harness.fails("stage", "stage_failed", url=late, path="y", maxBytes=100)
    assert error.retryable and "403" in error.message


async def test_clock_skew_is_named_in_the_error(harness: Harness) -> None:
    ahead = FolderStore(
        harness.folder.parent / "store",
        base_url=(await harness.store.mint_get("x")).partition("/x?")[0],
        clock=lambda: time.time() + 1200,
    )
    await harness.store.write("skew", b"x")
    error = await harness.fails("stage", "stage_failed", url=await ahead.mint_get("skew"), path="x", maxBytes=9)
    assert error.retryable and "RequestTimeTooSkewed" in error.message and "clocks" in error.message


async def test_stage_verifies_the_digest(harness: Harness) -> None:
    await harness.store.write("digest", b"content")
    digest = hashlib.sha256(b"content").hexdigest()
    url = await harness.store.mint_get("digest")
    await harness.fails("stage", "stage_failed", url=url, path="x", maxBytes=100, sha256="0" * 64)
    assert harness.files() == []
    await harness.fails(
        "stage", "invalid_args", url="https://never.invalid/", path="x", maxBytes=100, sha256=digest[1:]
    )
    await harness.fails("stage", "invalid_args", url="https://never.invalid/", path="x", maxBytes=100, sha256="g" * 64)
    assert isinstance(
        await harness.run_op("stage", url=url, path="x", maxBytes=100, sha256=digest.upper()), ops.TransferResult
    )


@pytest.mark.matrix
@pytest.mark.parametrize(
    "url",
    [
        "http://store.invalid/x",
        "ftp://store.invalid/x",
        "file:///etc/passwd",
        "https://user:pass@store.invalid/",
        "https://",
        "https://[::1",
        "https://store.invalid:99999/x",
        "//store.invalid/",
        "x",
        "http://127.0.0.1:1/x",
    ],
)
async def test_stage_rejects_invalid_urls(harness: Harness, url: str) -> None:
    await harness.fails(
        "stage", "stage_failed", url=f"{url}?s={SIGNATURE}" if "://" in url else url, path="x", maxBytes=100
    )


async def test_a_urls_signature_never_appears_in_errors_or_logs(
    harness: Harness, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    caplog.set_level("DEBUG")
    asyncio.get_running_loop().set_debug(True)
    harness.put("x", b"x" * 100)
    await harness.store.write("secret", b"x")
    good = await harness.store.mint_get("secret")
    harness.transfers = quick = Transfers(TransferSettings(stall_s=0.3, connect_s=0.3))

    async def silent(_head: bytes, _reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
        await asyncio.Event().wait()

    async with raw_server(silent) as address:
        tls = address.replace("http:", "https:")
        for url in (
            f"{good}&canary={SIGNATURE}",
            f"{address}/?s={SIGNATURE}",
            f"{tls}/?s={SIGNATURE}",
            f"https://nowhere.invalid/?{SIGNATURE}",
        ):
            for reply in (
                await harness.run_op("stage", url=url, path="y", maxBytes=100),
                await harness.run_op("publish", path="x", putUrl=url, maxBytes=100, contentType="video/mp4"),
            ):
                assert isinstance(reply, (OpError, ops.TransferResult)) and SIGNATURE not in repr(reply)
                assert not isinstance(reply, OpError) or ("?" not in reply.message and address not in reply.message)
    await quick.close()
    captured = capfd.readouterr()
    # The test's store runs in this process too. Its access log is not the runner's.
    logged = [
        record.getMessage() + str(record.exc_text) for record in caplog.records if record.name != "uvicorn.access"
    ]
    assert logged and SIGNATURE not in "".join(logged) + captured.out + captured.err
