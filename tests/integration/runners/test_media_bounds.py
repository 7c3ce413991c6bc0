"""Malformed media and runaway ffmpeg processes, on the oldest and the newest installed ffmpeg.

Each run must end with an error code or exit status, within its time and memory limits, and leave no output.
"""

import asyncio
import contextlib
import struct
import subprocess
import zlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from rota.runners import ops
from rota.runners.agent.io.sessions.media import MediaLimits, MediaSession
from rota.runners.agent.io.sessions.transfers import Transfers
from rota.runners.codes import OpCode
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.io.tools import Tools
from rota.runners.media.sandbox import Sandbox
from rota.runners.messages import OpError, Part
from tests.integration.object_servers import raw_server, small_disk
from tests.runners.sessions import Found, features_of, found_tools

MIB = 1024 * 1024
LIMIT_S = 60.0
TOOLS = found_tools()
pytestmark = [pytest.mark.ci, pytest.mark.skipif(not TOOLS, reason="no ffmpeg is here; `./dev test` installs one")]
EACH = pytest.mark.parametrize("found", sorted({TOOLS[0], TOOLS[-1]}) if TOOLS else [], ids=lambda found: found.name)


class Harness:
    """One session that runs ffmpeg with the given tool runner, normally in this machine's sandbox."""

    def __init__(self, folder: Path, tools: ToolRunner) -> None:
        self.folder, self.tools, self.transfers = folder, tools, Transfers()
        self.progress: list[tuple[float | None, str | None]] = []
        self.cancelled = asyncio.Event()

    async def run_op(self, op: str, **args: Any) -> Part | OpError:
        limits = MediaLimits(output_bytes_max=64 * MIB, session_bytes_max=256 * MIB)
        session = MediaSession(self.folder, self.tools, limits, self.transfers)
        async with asyncio.timeout(2 * LIMIT_S):
            return await session.run(
                op,
                args,
                timeout_s=LIMIT_S,
                progress=lambda *report: self.progress.append(report),
                cancelled=self.cancelled,
            )

    async def ffmpeg(self, *argv: str, timeout_s: int = int(LIMIT_S)) -> Part | OpError:
        return await self.run_op("ffmpeg", argv=argv, timeoutSec=timeout_s)

    def files(self) -> set[str]:
        return {str(path.relative_to(self.folder)) for path in self.folder.rglob("*") if path.is_file()}


@contextlib.asynccontextmanager
async def make_harness(found: Found, folder: Path, **options: Any) -> AsyncIterator[Harness]:
    sandbox = await asyncio.to_thread(detect_sandbox, found.ffmpeg, found.ffprobe)
    tools = ToolRunner(Tools(ffmpeg=found.ffmpeg, ffprobe=found.ffprobe), sandbox, **options)
    folder.mkdir(exist_ok=True)
    harness = Harness(folder, tools)
    try:
        yield harness
    finally:
        await harness.transfers.close()
        await tools.close()


@pytest.fixture(scope="module")
def video(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    path = tmp_path_factory.mktemp("film") / "film.mp4"
    source = ["-f", "lavfi", "-i", "testsrc=size=160x90:rate=10:duration=3", "-f", "lavfi", "-i", "sine=duration=3"]
    coded = ["-c:v", "mpeg4", "-c:a", "aac", "-shortest"]
    subprocess.run([TOOLS[0].ffmpeg, "-v", "error", *source, *coded, path], check=True)
    return path.read_bytes()


def box(kind: bytes, content: bytes) -> bytes:
    return struct.pack(">I4s", len(content) + 8, kind) + content


def grey_jpeg(width: int, height: int) -> bytes:
    """A grey JPEG of any size that is a multiple of 16. Each block takes two zero bits: no change, end of block."""

    def segment(marker: int, body: bytes) -> bytes:
        return struct.pack(">BBH", 0xFF, marker, len(body) + 2) + body

    one_code = bytes([1, *[0] * 15, 0])
    return b"".join(
        [
            b"\xff\xd8",
            segment(0xDB, bytes([0, *[1] * 64])),
            segment(0xC0, struct.pack(">BHHB", 8, height, width, 1) + bytes([1, 0x11, 0])),
            segment(0xC4, b"\x00" + one_code + b"\x10" + one_code),
            segment(0xDA, bytes([1, 1, 0, 0, 63, 0])),
            bytes(width * height // 256),
            b"\xff\xd9",
        ]
    )


def picture(width: int, height: int) -> bytes:
    """A truncated black PNG whose header claims this size."""

    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    head = struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0)
    return (
        b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", head) + chunk(b"IDAT", zlib.compress(bytes(1000))) + chunk(b"IEND", b"")
    )


def tracks(count: int) -> bytes:
    """A Matroska file with this many tracks."""
    one = b"\xae\x8b" + b"\xd7\x81\x01" + b"\x83\x81\x01" + b"\x86\x83V_X"
    body = b"\x16\x54\xae\x6b\x08" + (len(one) * count).to_bytes(7, "big") + one * count
    body = body[:4] + b"\x01" + body[5:]
    head = b"\x1a\x45\xdf\xa3\x8b\x42\x82\x88matroska"
    return head + b"\x18\x53\x80\x67\x01\xff\xff\xff\xff\xff\xff\xff" + body


def nested(kind: bytes, depth: int) -> bytes:
    content = b""
    for _ in range(depth):
        content = box(kind, content)
    return content


BRAND = box(b"ftyp", b"isom\0\0\2\0isom")
SOUND = struct.pack("<HHIIHH", 1, 65535, 2**31 - 1, 2**31 - 1, 65535, 16)
MALFORMED: dict[str, bytes] = {
    "empty.mp4": b"",
    "one.mp4": b"\0",
    "words.mp4": b"these are words\n" * 1000,
    "archive.mp4": b"PK\x03\x04" + bytes(range(256)) * 10,
    "brand.mp4": BRAND,
    "endless-box.mp4": BRAND + struct.pack(">I4sQ", 1, b"moov", 2**63 - 1),
    "nested.mp4": BRAND + nested(b"moov", 3000),
    "noise.mkv": b"\x1a\x45\xdf\xa3\x01\xff\xff\xff\xff\xff\xff\xfe" + b"\xff" * 1000,
    "tracks.mkv": tracks(20_000),
    "large.png": picture(2**31 - 1, 2**31 - 1),
    "large.y4m": b"YUV4MPEG2 W30000 H30000 F30:1 Ip A1:1 C420\nFRAME\n" + bytes(1000),
    "channels.wav": b"RIFF\xff\xff\xff\xffWAVEfmt \x10\0\0\0" + SOUND + b"data\xff\xff\xff\xff" + bytes(1000),
    "page.mp4": b"<html><script>alert(1)</script>",
    "list.mp4": b"#EXTM3U\n#EXTINF:1,\n/etc/passwd\n",
    "script.mp4": b"ffconcat version 1.0\nfile /etc/passwd\n",
}


@pytest.mark.soak
@EACH
async def test_malformed_media_fails_without_output(found: Found, tmp_path: Path) -> None:
    async with make_harness(found, tmp_path / "session") as harness:
        for name, content in MALFORMED.items():
            (harness.folder / name).write_bytes(content)
            result = await harness.ffmpeg("-i", name, "-c:v", "mpeg4", "out/film.mp4")
            if name in ("page.mp4", "list.mp4", "script.mp4"):
                assert isinstance(result, OpError) and result.code == OpCode.ARGV_NOT_ALLOWED, (name, result)
            else:
                assert isinstance(result, ops.FfmpegResult) and result.exit_code != 0, (name, result)
                assert result.stderr_tail and "/etc" not in result.stderr_tail
            assert harness.files() == {name}
            (harness.folder / name).unlink()
        probed = await harness.run_op("ffprobe", argv=["-v", "error", "-show_streams", "absent.mp4"], timeoutSec=30)
        assert isinstance(probed, ops.FfprobeResult) and probed.exit_code != 0


@pytest.mark.soak
@EACH
async def test_a_truncated_video_ends_with_an_exit_status(found: Found, video: bytes, tmp_path: Path) -> None:
    """The output is complete or absent, and the session stays usable."""
    async with make_harness(found, tmp_path / "session") as harness:
        # Truncated at six points from the start to the index at the end, and with a zeroed range.
        for cut in (
            *(video[: len(video) * share // 7] for share in range(1, 7)),
            video[:2000] + bytes(4000) + video[6000:],
        ):
            (harness.folder / "in.mp4").write_bytes(cut)
            result = await harness.ffmpeg("-i", "in.mp4", "-c:v", "mpeg4", "-c:a", "aac", "out.mp4")
            assert isinstance(result, ops.FfmpegResult), result
            assert harness.files() == ({"in.mp4"} if result.exit_code else {"in.mp4", "out.mp4"})
            (harness.folder / "out.mp4").unlink(missing_ok=True)
        (harness.folder / "in.mp4").write_bytes(video)
        result = await harness.ffmpeg("-i", "in.mp4", "-c", "copy", "out.mp4")
        assert isinstance(result, ops.FfmpegResult) and result.exit_code == 0
        fractions = [fraction for fraction, _ in harness.progress if fraction is not None]
        assert fractions and all(0 <= fraction <= 1 for fraction in fractions) and fractions[-1] == 1


@pytest.mark.soak
@EACH
@pytest.mark.parametrize("cause", ["filter", "picture"])
async def test_a_filter_or_image_that_exhausts_memory_is_stopped(
    found: Found, cause: str, video: bytes, tmp_path: Path
) -> None:
    async with make_harness(found, tmp_path / "session", memory_bytes_max=150 * MIB) as harness:
        (harness.folder / "in.mp4").write_bytes(video)
        if cause == "filter":
            argv = ["-stream_loop", "-1", "-i", "in.mp4", "-an", "-vf", "scale=1920:-2,reverse", "out.mp4"]
        else:
            # Not every build decodes PNG; all decode JPEG.
            name, content = ("in.png", picture) if "png" in features_of(found.ffmpeg) else ("in.jpg", grey_jpeg)
            (harness.folder / name).write_bytes(content(16_000, 16_000))
            argv = ["-loop", "1", "-i", name, "-vf", "scale=160:-2", "out.mp4"]
        inputs = harness.files()
        result = await harness.ffmpeg(*argv)
        assert isinstance(result, OpError) and result.code == OpCode.OUT_OF_MEMORY, result
        assert "150 are allowed" in result.message and not result.retryable
        assert harness.files() == inputs
        assert ffmpegs_of(harness) == []
        result = await harness.ffmpeg("-i", "in.mp4", "-c", "copy", "out.mp4")
        assert isinstance(result, ops.FfmpegResult) and result.exit_code == 0


@EACH
async def test_an_endless_run_is_stopped_by_its_timeout(found: Found, video: bytes, tmp_path: Path) -> None:
    """A constant frame rate fills a gap of a million years between two frames with duplicates."""
    async with make_harness(found, tmp_path / "session") as harness:
        (harness.folder / "in.mp4").write_bytes(video)
        gap = ["-vf", r"setpts=PTS+3e13/TB*gte(N\,5)", "-fps_mode", "cfr", "-an", "-f", "null", "-"]
        result = await harness.ffmpeg("-i", "in.mp4", *gap, timeout_s=2)
        # A newer ffmpeg may detect the absurd gap and exit on its own.
        timeout_message = "The op did not end within 2 s and was stopped."
        assert isinstance(result, ops.FfmpegResult) or result == OpError(
            code=OpCode.TIMEOUT, message=timeout_message, retryable=True
        ), result
        assert ffmpegs_of(harness) == []


async def test_a_full_disk_fails_each_op_and_the_partial_files_are_deleted(video: bytes, tmp_path: Path) -> None:
    """The machine's disk is full here, as opposed to the session's quota."""

    async def send_large_object(_head: bytes, _reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 5000000\r\n\r\n" + bytes(5_000_000))

    with small_disk(tmp_path / "disk") as disk:
        async with make_harness(TOOLS[0], disk / "session") as harness, raw_server(send_large_object) as address:
            (harness.folder / "in.mp4").write_bytes(video)
            for result in (
                await harness.run_op("stage", url=address, path="big", maxBytes=5_000_000),
                await harness.ffmpeg("-stream_loop", "-1", "-i", "in.mp4", "-an", "-c:v", "rawvideo", "out.nut"),
            ):
                assert isinstance(result, OpError) and result.code == OpCode.DISK_FULL and result.retryable, result
                assert harness.files() == {"in.mp4"}
            result = await harness.ffmpeg("-i", "in.mp4", "-c", "copy", "out.mp4")
            assert isinstance(result, ops.FfmpegResult) and result.exit_code == 0


async def test_an_unexpected_sigkill_is_reported_as_out_of_memory(video: bytes, tmp_path: Path) -> None:
    async with make_harness(TOOLS[0], tmp_path / "session") as harness:
        (harness.folder / "in.mp4").write_bytes(video)
        task = asyncio.create_task(harness.ffmpeg("-re", "-stream_loop", "-1", "-i", "in.mp4", "-c", "copy", "out.mkv"))
        async with asyncio.timeout(LIMIT_S):
            while not any("written" in (detail or "") for _, detail in harness.progress):
                await asyncio.sleep(0.02)
        for process in ffmpegs_of(harness):
            # The OOM killer would choose these processes first. The kill below imitates it.
            assert Path(f"/proc/{process.pid}/oom_score_adj").read_text().strip() == "1000"
        for process in reversed(ffmpegs_of(harness)):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        result = await task
    assert isinstance(result, OpError) and result.code == OpCode.OUT_OF_MEMORY, result
    assert harness.files() == {"in.mp4"}


def ffmpegs_of(harness: Harness) -> list[psutil.Process]:
    """Returns the processes of a session's ffmpeg run, outermost first."""
    found = []
    for process in psutil.Process().children(recursive=True):
        with contextlib.suppress(psutil.Error):
            if "-progress" in process.cmdline() and process.status() != psutil.STATUS_ZOMBIE:
                found.append(process)
    return found


REPORTS = [
    "Duration: 00:00:10.00", "out_time_us=4000000", "progress=continue", "out_time_us=1000000", "progress=continue",
    "Duration: 00:01:40.00", "out_time_us=5000000", "progress=continue", "out_time_us=-7", "progress=continue",
    "out_time_us=N/A", "progress=continue", "out_time_us=" + "9" * 4000, "progress=continue",
    "out_time_us=" + "9" * 9000, "progress=continue", "out_time_us=6000000", "progress=continue",
    "Duration: " + "9" * 9000 + ":00:00.00", "Duration: 999999999:99:99.99", "out_time_us=nan", "frame=\x00\xff",
    "out_time_us=7000000", "progress=continue", "progress=", "=progress", "x" * 100_000, "progress=end",
]  # fmt: skip


async def test_progress_never_decreases_and_stays_in_range(tmp_path: Path) -> None:
    """A script plays a compromised ffmpeg that writes arbitrary progress reports."""
    program = tmp_path / "ffmpeg"
    program.write_text(
        f"#!/usr/bin/python3\nimport os, sys, time\nfor line in {REPORTS!r}:\n"
        "    at = 2 if line.startswith('Duration') else 3\n"
        "    os.write(at, ('  ' * (at == 2) + line).encode('latin-1') + b'\\n')\n    time.sleep(0.01)\n"
    )
    program.chmod(0o755)
    sandbox = await asyncio.to_thread(detect_sandbox, program)
    tools = ToolRunner(Tools(ffmpeg=program, ffprobe=program), Sandbox(sandbox.python, sandbox.launcher))
    (tmp_path / "session").mkdir()
    harness = Harness(tmp_path / "session", tools)
    (harness.folder / "in.mp4").write_bytes(BRAND)
    failures: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
    try:
        result = await harness.ffmpeg("-i", "in.mp4", "out.mp4")
    finally:
        await tools.close()
    assert isinstance(result, ops.FfmpegResult) and result.exit_code == 0, result
    fractions = [fraction for fraction, _ in harness.progress if fraction is not None]
    assert fractions == sorted(fractions) and fractions[-1] == 1.0 and 0.0 <= fractions[0] <= 1.0, fractions
    assert all(detail is None or len(detail) < 100 for _, detail in harness.progress)
    assert failures == []
