"""Object stores that behave badly, as a session's transfers meet them: each ends in a code, and leaves nothing behind.

S88 and its like; the well-behaved ones are in `test_media_session` and `test_objects`.
"""

import asyncio
import contextlib
import gzip
import hashlib
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from yarl import URL

from rota.objects.io.s3 import S3ObjectStore
from rota.objects.store import ObjectStore
from rota.runners import ops
from rota.runners.agent.io.sessions.media import MediaLimits, MediaSession
from rota.runners.agent.io.sessions.transfers import Transfers, TransferSettings
from rota.runners.codes import OpCode
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.tools import Tools
from rota.runners.media.sandbox import Sandbox
from rota.runners.messages import OpError, Part
from tests.integration.certificates import make_authority
from tests.integration.object_stands import folder_store, raw_server

MIB = 1024 * 1024
LIMIT_S = 30.0
SIGNATURE = "S3cr3tS1gnatur3"
FILM = bytes(range(256)) * 96 * 1024
"""24 MiB: more than two sockets hold, whatever the system gives them."""

Server = Callable[[bytes, asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Stand:
    """A session without ffmpeg."""

    def __init__(self, folder: Path, settings: TransferSettings) -> None:
        self.folder = folder
        nowhere = Tools(ffmpeg=Path("/absent"), ffprobe=Path("/absent"), source="settings")
        self.transfers = Transfers(settings)
        limits = MediaLimits(output_bytes_max=64 * MIB, session_bytes_max=64 * MIB)
        self.session = MediaSession(folder, ToolRunner(nowhere, Sandbox("", "")), limits, self.transfers)

    async def ask(self, op: str, *, timeout_s: float = LIMIT_S, **args: Any) -> Part | OpError:
        async with asyncio.timeout(2 * LIMIT_S):
            return await self.session.run(
                op, args, timeout_s=timeout_s, progress=lambda *_: None, cancelled=asyncio.Event()
            )

    async def stage(self, url: str, *, bytes_max: int = 100_000, **more: Any) -> Part | OpError:
        answer = await self.ask("stage", url=f"{url}?signature={SIGNATURE}", path="in/x", maxBytes=bytes_max, **more)
        if isinstance(answer, OpError):
            assert not self.files(), "a part of it was left"
            assert SIGNATURE not in repr(answer)
        return answer

    async def publish(self, url: str, *, name: str = "film") -> Part | OpError:
        args = {"putUrl": f"{url}?signature={SIGNATURE}", "maxBytes": 64 * MIB, "contentType": "video/mp4"}
        answer = await self.ask("publish", path=name, **args)
        assert SIGNATURE not in repr(answer)
        return answer

    def files(self) -> list[str]:
        return [str(path) for path in self.folder.rglob("*") if path.is_file() and path.name != "film"]


@contextlib.asynccontextmanager
async def stand_of(folder: Path, **told: Any) -> AsyncIterator[Stand]:
    made = Stand(folder, TransferSettings(**({"stall_s": 20.0} | told)))
    try:
        yield made
    finally:
        await made.transfers.close()


@pytest.fixture
async def stand(tmp_path: Path) -> AsyncIterator[Stand]:
    (tmp_path / "film").write_bytes(FILM)
    async with stand_of(tmp_path) as made:
        yield made


def says(*parts: bytes, after: Callable[..., Awaitable[None]] | None = None, reads: int = 0) -> Server:
    """A server that reads this much of what comes, or -1 for all that is announced, and says this."""

    async def answer(head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0] or 0)
        await reader.readexactly(length if reads < 0 else reads)
        for part in parts:
            writer.write(part)
            await writer.drain()
        if after is not None:
            await after(reader, writer)

    return answer


async def resets(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


async def holds(_reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
    await asyncio.Event().wait()


async def reads_all(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
    while await reader.read(65536):
        pass


async def goes_on(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while True:
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        await writer.drain()
        await asyncio.sleep(0)


OK = b"HTTP/1.1 200 OK\r\n"
FULL = b"<Error><Code>InsufficientStorage</Code><Message>/x?signature=S3cr3tS1gnatur3</Message></Error>"
S3_ERROR = b"HTTP/1.1 %b\r\nContent-Length: " + str(len(FULL)).encode() + b"\r\n\r\n" + FULL
NO_HTTP = "no good HTTP"


@pytest.mark.parametrize(
    ("server", "word", "retryable"),
    [
        (says(S3_ERROR % b"507 Full", reads=-1), "507 (InsufficientStorage)", True),
        (says(S3_ERROR % b"403 Forbidden", reads=-1), "403 (InsufficientStorage)", True),
        (says(S3_ERROR % b"400 Bad", reads=-1), "400 (InsufficientStorage)", False),
        (says(b"HTTP/1.1 503 Slow\r\nContent-Length: 0\r\n\r\n", reads=-1), "503", True),
        (says(b"HTTP/1.1 307 Go\r\nLocation: /x\r\nContent-Length: 0\r\n\r\n", reads=-1), "redirects", False),
        (says(OK + b"Content-Length: 0\r\n\r\n", after=reads_all), "before it had the whole", True),
        (says(OK + b"\r\n", b"x" * 3 * MIB, after=reads_all), "before it had the whole", True),
        (says(reads=100_000, after=resets), "broke", True),
        (says(reads=-1), "broke", True),
        (says(OK, *[b"X: " + b"y" * 8000 + b"\r\n"] * 500, reads=-1), NO_HTTP, True),
        (says(b"\x00\x01\x02 nothing\r\n\r\n", reads=-1), NO_HTTP, True),
        (says(OK + b"Content-Length: 0\r\n\r\n", reads=-1), "", True),
    ],
    ids=["507", "403", "400", "503", "redirect", "early yes", "early yes with a body", "reset", "no answer",
         "endless head", "no HTTP", "good"],
)  # fmt: skip
async def test_an_upload_to_a_bad_store_is_publish_failed(
    stand: Stand, server: Server, word: str, retryable: bool
) -> None:
    async with raw_server(server) as address:
        answer = await stand.publish(address)
    if not word:
        assert answer == ops.TransferResult(bytes=len(FILM), sha256=hashlib.sha256(FILM).hexdigest())
        return
    assert isinstance(answer, OpError) and answer.code == OpCode.PUBLISH_FAILED, answer
    assert word in answer.message and answer.retryable is retryable, answer


@pytest.mark.parametrize(
    ("server", "word"),
    [
        (says(OK + b"Content-Length: 1000\r\n\r\nabc", after=resets), "broke"),
        (says(OK + b"Content-Length: 3\r\nContent-Length: 5\r\n\r\nabcde"), NO_HTTP),
        (says(OK + b"Content-Length: -1\r\n\r\nabcde"), NO_HTTP),
        (says(OK + b"Content-Length: " + b"9" * 30 + b"\r\n\r\nabcde"), NO_HTTP),
        (says(OK + b"Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"), NO_HTTP),
        (says(OK + b"Transfer-Encoding: chunked\r\n\r\nZZ\r\nabc\r\n"), NO_HTTP),
        (says(OK + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"), "broke off"),
        (says(OK, *[b"X: " + b"y" * 8000 + b"\r\n"] * 500), NO_HTTP),
        (says(b"HTTP/1.1 204 No\r\n\r\n"), "204"),
        (says(b"HTTP/1.1 101 Go\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n"), "101"),
        (says(b"HTTP/1.1 401 No\r\nWWW-Authenticate: Basic realm=x\r\nContent-Length: 0\r\n\r\n"), "401"),
        (says(b"HTTP/1.1 403 No\r\n\r\n", b"x" * MIB, after=holds), "403"),
        (says(b"HTTP/1.1 99999999999999999999 X\r\n\r\n"), NO_HTTP),
    ],
    ids=["reset", "two lengths", "less than nothing", "no number", "two framings", "bad chunk", "no last chunk",
         "endless head", "204", "101", "401", "403 that does not end", "no status"],
)  # fmt: skip
async def test_a_download_from_a_bad_store_is_stage_failed(stand: Stand, server: Server, word: str) -> None:
    async with raw_server(server) as address:
        answer = await stand.stage(address)
    assert isinstance(answer, OpError) and answer.code == OpCode.STAGE_FAILED, answer
    assert word in answer.message, answer


@pytest.mark.parametrize(
    "server",
    [says(after=holds), says(OK + b"Content-Length: 9\r\n\r\nabc", after=holds), says(after=goes_on)],
    ids=["silent", "silent in the middle", "says go on for ever"],
)
async def test_a_store_that_is_silent_is_given_up_in_both_directions(tmp_path: Path, server: Server) -> None:
    (tmp_path / "film").write_bytes(FILM)
    async with stand_of(tmp_path, stall_s=0.3, connect_s=0.3) as stand, raw_server(server) as address:
        for answer in (await stand.stage(address), await stand.publish(address)):
            # Where the store says yes and goes on, an upload is over at once.
            assert isinstance(answer, OpError) and answer.code in (OpCode.STAGE_FAILED, OpCode.PUBLISH_FAILED), answer
            assert "silent" in answer.message or "before it had the whole" in answer.message


async def test_a_transfer_that_moves_is_waited_for_however_slow_it_is(stand: Stand) -> None:
    moved, done = iter(range(1000)), asyncio.Event()
    transfers = Transfers(TransferSettings(stall_s=0.01, connect_s=0))

    def count() -> int:
        number = next(moved)
        if number == 20:
            done.set()
        return number

    async def work() -> None:
        await done.wait()

    await transfers._while_it_moves(work(), count)
    with pytest.raises(TimeoutError):
        await transfers._while_it_moves(asyncio.Event().wait(), lambda: 7)  # type: ignore[arg-type]


async def test_tls_that_cannot_be_trusted_is_told_without_the_url(stand: Stand, tmp_path: Path) -> None:
    (tmp_path / "tls").mkdir()
    _, context = make_authority(tmp_path / "tls")
    stand.folder = tmp_path / "in"

    def connected(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"this is no TLS and no HTTP\r\n\r\n")
        writer.close()

    for tls, word in ((context, "runner_ca"), (None, "")):
        server = await asyncio.start_server(connected, "127.0.0.1", 0, ssl=tls)
        address = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        (tmp_path / "film").write_bytes(b"x")
        for answer in (await stand.stage(address), await stand.publish(address)):
            assert isinstance(answer, OpError) and word in answer.message, answer
            assert "127.0.0.1" not in answer.message
        server.close()


@pytest.mark.parametrize(
    "host",
    ["127.0.0.1", "127.1.2.3", "localhost", "LocalHost", "x.localhost", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0",
     "[::]", "169.254.169.254", "[fe80::1%25lo]"],
)  # fmt: skip
async def test_a_gateway_elsewhere_sends_no_runner_to_what_listens_beside_it(tmp_path: Path, host: str) -> None:
    """An address of the runner's own machine: its owner's other programs, or a cloud's word on the machine."""
    (tmp_path / "film").write_bytes(b"x")
    asked: list[bytes] = []

    async def listens(head: bytes, _reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
        asked.append(head)

    async with (
        stand_of(tmp_path, near=False, plain=True, gateway="runner.example") as stand,
        raw_server(listens) as here,
    ):
        port = here.rpartition(":")[2]
        for scheme in ("http", "https"):
            for answer in (
                await stand.stage(f"{scheme}://{host}:{port}/admin"), await stand.publish(f"{scheme}://{host}:{port}/admin")
            ):  # fmt: skip
                assert isinstance(answer, OpError) and "own machine" in answer.message and not answer.retryable, answer
    assert asked == []


async def test_a_name_that_leads_here_is_no_way_around_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def leads_here(_self: object, host: str, port: int = 0, family: Any = None) -> list[Any]:
        return [{"hostname": host, "host": "127.0.0.1", "port": port, "family": socket.AF_INET, "proto": 0, "flags": 0}]

    monkeypatch.setattr(aiohttp.ThreadedResolver, "resolve", leads_here)
    server = raw_server(says(OK + b"Content-Length: 1\r\n\r\nx"))
    async with stand_of(tmp_path, near=False, plain=True, gateway="runner.example") as stand, server as here:
        port = here.rpartition(":")[2]
        refused = await stand.stage(f"http://store.example:{port}/x")
        assert isinstance(refused, OpError) and "own machine" in refused.message
        # The gateway's own name is a store's, too: both may stand on this machine.
        assert isinstance(await stand.stage(f"http://runner.example:{port}/x"), ops.TransferResult)


@pytest.fixture(params=["folder", "s3"])
async def store(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ObjectStore]:
    """Stores that behave well, and whose refusals are their own."""
    if request.param == "folder":
        async with folder_store(tmp_path_factory.mktemp("store")) as made:
            yield made
    else:
        s3 = S3ObjectStore(request.getfixturevalue("s3_server").settings)
        yield s3
        await s3.close()


async def test_S83_S84_S89_real_stores_take_and_refuse(stand: Stand, store: ObjectStore) -> None:
    put = await store.mint_put("out/x", content_type='video/mp4; codecs="avc1.42E01E, mp4a.40.2"')
    args = {"path": "small", "maxBytes": 100, "contentType": 'video/mp4; codecs="avc1.42E01E, mp4a.40.2"'}
    for content in (b"", b"content"):
        (stand.folder / "small").write_bytes(content)
        answer = await stand.ask("publish", putUrl=put, **args)
        assert answer == ops.TransferResult(bytes=len(content), sha256=hashlib.sha256(content).hexdigest())
        head = await store.head("out/x")
        assert head is not None and (head.size_bytes, head.content_type) == (len(content), args["contentType"])
    refused = [
        (await stand.ask("publish", putUrl=put, **(args | {"contentType": "video/mp4"})), "SignatureDoesNotMatch"),
        (await stand.ask("publish", putUrl=put.replace("out/x", "out/y"), **args), "SignatureDoesNotMatch"),
        (await stand.ask("publish", putUrl=await store.mint_get("out/x"), **args), "403"),
        (await stand.ask("stage", url=put, path="in/x", maxBytes=100), "403"),
        (await stand.ask("stage", url=await store.mint_get("out/absent"), path="in/x", maxBytes=100), "NoSuchKey"),
    ]
    for refusal, word in refused:
        assert isinstance(refusal, OpError) and word in refusal.message and "http" not in refusal.message, refusal
        assert refusal.retryable is (word != "NoSuchKey")
    assert await store.head("out/y") is None and not (stand.folder / "in" / "x").exists()


async def test_what_a_store_keeps_packed_stays_packed(stand: Stand, store: ObjectStore) -> None:
    packed = gzip.compress(b"content" * 10_000)
    url = URL(await store.mint_put("packed", content_type="video/mp4"), encoded=True)
    headers = {"Content-Type": "video/mp4", "Content-Encoding": "gzip"}
    async with aiohttp.ClientSession() as client, client.put(url, data=packed, headers=headers) as put:
        assert put.status == 200
    digest = hashlib.sha256(packed).hexdigest()
    args = {"url": await store.mint_get("packed"), "path": "in/x", "maxBytes": len(packed), "sha256": digest}
    assert await stand.ask("stage", **args) == ops.TransferResult(bytes=len(packed), sha256=digest)


@pytest.mark.parametrize(
    "key", ["\u00fc ~+'(1)&?.mp4", "a%2Fb", "a#b", "100%.mp4", "a=b&c;d", "@:!$*,", "[x]{y}|^`", "%"]
)
async def test_keys_with_odd_letters_go_there_and_back_by_their_urls(
    stand: Stand, store: ObjectStore, key: str
) -> None:
    await store.write(f"odd/{key}", key.encode())
    staged = await stand.ask("stage", url=await store.mint_get(f"odd/{key}"), path="in/x", maxBytes=100)
    assert isinstance(staged, ops.TransferResult) and (stand.folder / "in" / "x").read_bytes() == key.encode()
    put = await store.mint_put(f"back/{key}", content_type="a/b")
    assert isinstance(
        await stand.ask("publish", path="in/x", putUrl=put, maxBytes=100, contentType="a/b"), ops.TransferResult
    )
    assert b"".join([chunk async for chunk in store.read(f"back/{key}")]) == key.encode()


HEADS = st.sampled_from(
    [
        b"HTTP/1.1 200 OK\r\n",
        b"HTTP/1.0 200 OK\r\n",
        b"HTTP/1.1 200\r\n",
        b"HTTP/1.1 403 No\r\n",
        b"HTTP/2 200\r\n",
        b"",
    ]
)
LINES = st.lists(
    st.sampled_from(
        [b"Content-Length: 7\r\n", b"Content-Length: 3\r\n", b"Content-Length: 99\r\n", b"Connection: close\r\n",
         b"Transfer-Encoding: chunked\r\n", b"Transfer-Encoding: gzip\r\n", b"Content-Encoding: gzip\r\n",
         b"Content-Encoding: br\r\n", b"Content-Range: bytes 0-2/7\r\n", b"X\r\n", b"Set-Cookie: a=b\r\n",
         b"\xff: \xff\r\n"]
    ),
    max_size=4,
)  # fmt: skip
BODIES = st.sampled_from(
    [b"content", b"con", b"", b"7\r\ncontent\r\n0\r\n\r\n", b"7\r\ncontent\r\n",
     b"3\r\ncon\r\n4\r\ntent\r\n0\r\nT: x\r\n\r\n", b"\x1f\x8b\x08\x00", b"fffffffffffffffff\r\n"]
)  # fmt: skip


@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(head=HEADS, lines=LINES, body=BODIES)
def test_whatever_a_store_says_is_a_file_that_came_whole_or_a_code(
    tmp_path: Path, head: bytes, lines: list[bytes], body: bytes
) -> None:
    """What is kept is what a reader of that text would call the whole of it, or as much as was announced."""

    async def once() -> None:
        async with stand_of(tmp_path, stall_s=0.5) as stand:
            async with raw_server(says(head + b"".join(lines) + b"\r\n" + body)) as address:
                answer = await stand.stage(address, bytes_max=50)
            if isinstance(answer, OpError):
                assert answer.code in (OpCode.STAGE_FAILED, OpCode.FILE_TOO_LARGE), answer
                return
            assert isinstance(answer, ops.TransferResult)
            kept = (tmp_path / "in" / "x").read_bytes()
            (tmp_path / "in" / "x").unlink()
            assert answer == ops.TransferResult(bytes=len(kept), sha256=hashlib.sha256(kept).hexdigest())
            assert b" 200" in head
            told = b"".join(lines)
            if b"Transfer-Encoding" in told:
                # Framed by chunks, or by something else until the end; who says both may mean either.
                chunks, other = b"Transfer-Encoding: chunked" in told, b"Transfer-Encoding: gzip" in told
                framed = b"content" if chunks and b"\r\n0\r\n" in body else body
                assert kept == framed or (other and kept == body)
            elif any(line.startswith(b"Content-Length") for line in lines):
                announced = {int(line.split()[1]) for line in lines if line.startswith(b"Content-Length")}
                assert {len(kept)} == announced and body.startswith(kept)
            else:
                assert kept == body

    asyncio.run(once())


@settings(max_examples=300, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    url=st.one_of(
        st.text(max_size=60),
        st.tuples(
            st.sampled_from(["http://127.0.0.1:1", "https://127.0.0.1:1", "http://localhost:1", "http://127.0.0.1:1@",
                             "http://[::1]:1", "https://[", "http://127.0.0.1:70000", "HTTP://127.0.0.1:1"]),
            st.text(max_size=30),
        ).map("".join),
    )
)  # fmt: skip
def test_whatever_the_url_is_the_answer_is_a_code(tmp_path: Path, url: str) -> None:
    async def once() -> None:
        async with stand_of(tmp_path, stall_s=0.5, connect_s=0.5) as stand:
            (tmp_path / "film").write_bytes(b"x")
            args = {"path": "film", "putUrl": url, "maxBytes": 1, "contentType": "video/mp4"}
            for answer, code in (
                (await stand.ask("stage", url=url, path="in/x", maxBytes=9), OpCode.STAGE_FAILED),
                (await stand.ask("publish", **args), OpCode.PUBLISH_FAILED),
            ):
                assert isinstance(answer, OpError) and answer.code in (code, OpCode.INVALID_ARGS), answer
            assert stand.files() == []

    asyncio.run(once())
