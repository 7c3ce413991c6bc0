"""A session's transfers against misbehaving object stores: each fails with an error code and leaves no partial file.

Well-behaved stores are tested in `test_media_session` and `test_objects`.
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
from tests.integration.object_servers import folder_store, raw_server

pytestmark = pytest.mark.ci

MIB = 1024 * 1024
LIMIT_S = 30.0
SIGNATURE = "S3cr3tS1gnatur3"
VIDEO = bytes(range(256)) * 96 * 1024
"""24 MiB, which is more than the socket buffers of both ends can hold."""

Server = Callable[[bytes, asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Harness:
    """A session without ffmpeg."""

    def __init__(self, folder: Path, settings: TransferSettings) -> None:
        self.folder = folder
        nowhere = Tools(ffmpeg=Path("/absent"), ffprobe=Path("/absent"))
        self.transfers = Transfers(settings)
        limits = MediaLimits(output_bytes_max=64 * MIB, session_bytes_max=64 * MIB)
        self.session = MediaSession(folder, ToolRunner(nowhere, Sandbox("", "")), limits, self.transfers)

    async def run_op(self, op: str, *, timeout_s: float = LIMIT_S, **args: Any) -> Part | OpError:
        async with asyncio.timeout(2 * LIMIT_S):
            return await self.session.run(
                op, args, timeout_s=timeout_s, progress=lambda *_: None, cancelled=asyncio.Event()
            )

    async def stage(self, url: str, *, bytes_max: int = 100_000, **more: Any) -> Part | OpError:
        reply = await self.run_op("stage", url=f"{url}?signature={SIGNATURE}", path="in/x", maxBytes=bytes_max, **more)
        if isinstance(reply, OpError):
            assert not self.files(), "a partial file was left"
            assert SIGNATURE not in repr(reply)
        return reply

    async def publish(self, url: str, *, name: str = "film") -> Part | OpError:
        args = {"putUrl": f"{url}?signature={SIGNATURE}", "maxBytes": 64 * MIB, "contentType": "video/mp4"}
        reply = await self.run_op("publish", path=name, **args)
        assert SIGNATURE not in repr(reply)
        return reply

    def files(self) -> list[str]:
        return [str(path) for path in self.folder.rglob("*") if path.is_file() and path.name != "film"]


@contextlib.asynccontextmanager
async def make_harness(folder: Path, **options: Any) -> AsyncIterator[Harness]:
    made = Harness(folder, TransferSettings(**({"stall_s": 20.0} | options)))
    try:
        yield made
    finally:
        await made.transfers.close()


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[Harness]:
    (tmp_path / "film").write_bytes(VIDEO)
    async with make_harness(tmp_path) as made:
        yield made


def responds(*parts: bytes, after: Callable[..., Awaitable[None]] | None = None, reads: int = 0) -> Server:
    """Returns a server that reads `reads` bytes of the body (-1 for all), sends `parts`, and then calls `after`."""

    async def reply(head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0] or 0)
        await reader.readexactly(length if reads < 0 else reads)
        for part in parts:
            writer.write(part)
            await writer.drain()
        if after is not None:
            await after(reader, writer)

    return reply


async def resets(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


async def hangs(_reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
    await asyncio.Event().wait()


async def reads_all(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
    while await reader.read(65536):
        pass


async def continues_forever(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while True:
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        await writer.drain()
        await asyncio.sleep(0)


OK = b"HTTP/1.1 200 OK\r\n"
FULL = b"<Error><Code>InsufficientStorage</Code><Message>/x?signature=S3cr3tS1gnatur3</Message></Error>"
S3_ERROR = b"HTTP/1.1 %b\r\nContent-Length: " + str(len(FULL)).encode() + b"\r\n\r\n" + FULL
NO_HTTP = "not valid HTTP"


@pytest.mark.parametrize(
    ("server", "expected", "retryable"),
    [
        (responds(S3_ERROR % b"507 Full", reads=-1), "507 (InsufficientStorage)", True),
        (responds(S3_ERROR % b"403 Forbidden", reads=-1), "403 (InsufficientStorage)", True),
        (responds(S3_ERROR % b"400 Bad", reads=-1), "400 (InsufficientStorage)", False),
        (responds(b"HTTP/1.1 503 Slow\r\nContent-Length: 0\r\n\r\n", reads=-1), "503", True),
        (responds(b"HTTP/1.1 307 Go\r\nLocation: /x\r\nContent-Length: 0\r\n\r\n", reads=-1), "redirects", False),
        (responds(OK + b"Content-Length: 0\r\n\r\n", after=reads_all), "before it had received", True),
        (responds(OK + b"\r\n", b"x" * 3 * MIB, after=reads_all), "before it had received", True),
        (responds(reads=100_000, after=resets), "was interrupted", True),
        (responds(reads=-1), "was interrupted", True),
        (responds(OK, *[b"X: " + b"y" * 8000 + b"\r\n"] * 500, reads=-1), NO_HTTP, True),
        (responds(b"\x00\x01\x02 nothing\r\n\r\n", reads=-1), NO_HTTP, True),
        (responds(OK + b"Content-Length: 0\r\n\r\n", reads=-1), "", True),
    ],
    ids=["507", "403", "400", "503", "redirect", "early yes", "early yes with a body", "reset", "no answer",
         "endless head", "no HTTP", "good"],
)  # fmt: skip
async def test_an_upload_to_a_bad_store_is_publish_failed(
    harness: Harness, server: Server, expected: str, retryable: bool
) -> None:
    async with raw_server(server) as address:
        reply = await harness.publish(address)
    if not expected:
        assert reply == ops.TransferResult(bytes=len(VIDEO), sha256=hashlib.sha256(VIDEO).hexdigest())
        return
    assert isinstance(reply, OpError) and reply.code == OpCode.PUBLISH_FAILED, reply
    assert expected in reply.message and reply.retryable is retryable, reply


@pytest.mark.parametrize(
    ("server", "expected"),
    [
        (responds(OK + b"Content-Length: 1000\r\n\r\nabc", after=resets), "was interrupted"),
        (responds(OK + b"Content-Length: 3\r\nContent-Length: 5\r\n\r\nabcde"), NO_HTTP),
        (responds(OK + b"Content-Length: -1\r\n\r\nabcde"), NO_HTTP),
        (responds(OK + b"Content-Length: " + b"9" * 30 + b"\r\n\r\nabcde"), NO_HTTP),
        (responds(OK + b"Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"), NO_HTTP),
        (responds(OK + b"Transfer-Encoding: chunked\r\n\r\nZZ\r\nabc\r\n"), NO_HTTP),
        (responds(OK + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"), "was interrupted"),
        (responds(OK, *[b"X: " + b"y" * 8000 + b"\r\n"] * 500), NO_HTTP),
        (responds(b"HTTP/1.1 204 No\r\n\r\n"), "204"),
        (responds(b"HTTP/1.1 101 Go\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n"), "101"),
        (responds(b"HTTP/1.1 401 No\r\nWWW-Authenticate: Basic realm=x\r\nContent-Length: 0\r\n\r\n"), "401"),
        (responds(b"HTTP/1.1 403 No\r\n\r\n", b"x" * MIB, after=hangs), "403"),
        (responds(b"HTTP/1.1 99999999999999999999 X\r\n\r\n"), NO_HTTP),
    ],
    ids=["reset", "two lengths", "less than nothing", "no number", "two framings", "bad chunk", "no last chunk",
         "endless head", "204", "101", "401", "403 that does not end", "no status"],
)  # fmt: skip
async def test_a_download_from_a_bad_store_is_stage_failed(harness: Harness, server: Server, expected: str) -> None:
    async with raw_server(server) as address:
        reply = await harness.stage(address)
    assert isinstance(reply, OpError) and reply.code == OpCode.STAGE_FAILED, reply
    assert expected in reply.message, reply


@pytest.mark.parametrize(
    "server",
    [
        responds(after=hangs),
        responds(OK + b"Content-Length: 9\r\n\r\nabc", after=hangs),
        responds(after=continues_forever),
    ],
    ids=["silent", "silent in the middle", "says go on for ever"],
)
async def test_transfers_in_both_directions_time_out_on_an_unresponsive_store(tmp_path: Path, server: Server) -> None:
    (tmp_path / "film").write_bytes(VIDEO)
    async with make_harness(tmp_path, stall_s=0.3, connect_s=0.3) as harness, raw_server(server) as address:
        for reply in (await harness.stage(address), await harness.publish(address)):
            # An upload fails immediately if the store responds with success before it has read the body.
            assert isinstance(reply, OpError) and reply.code in (OpCode.STAGE_FAILED, OpCode.PUBLISH_FAILED), reply
            assert "stopped responding" in reply.message or "before it had received" in reply.message


async def test_tls_errors_are_reported_without_the_url(harness: Harness, tmp_path: Path) -> None:
    (tmp_path / "tls").mkdir()
    _, context = make_authority(tmp_path / "tls")
    harness.folder = tmp_path / "in"

    def connected(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"this is no TLS and no HTTP\r\n\r\n")
        writer.close()

    for tls, expected in ((context, "runner_ca"), (None, "")):
        server = await asyncio.start_server(connected, "127.0.0.1", 0, ssl=tls)
        address = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        (tmp_path / "film").write_bytes(b"x")
        for reply in (await harness.stage(address), await harness.publish(address)):
            assert isinstance(reply, OpError) and expected in reply.message, reply
            assert "127.0.0.1" not in reply.message
        server.close()


@pytest.mark.parametrize(
    "host",
    [
        "127.0.0.1",
        "127.1.2.3",
        "localhost",
        "LocalHost",
        "x.localhost",
        "[::1]",
        "[::ffff:127.0.0.1]",
        "0.0.0.0",
        "[::]",
        "169.254.169.254",
        "[fe80::1%25lo]",
    ],
)
async def test_a_remote_gateway_cannot_direct_a_runner_to_local_addresses(
    tmp_path: Path, host: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Local addresses would expose other services on the runner's machine, or a cloud's metadata service."""
    (tmp_path / "film").write_bytes(b"x")
    attempts = []

    async def record(_self: object, request: aiohttp.ClientRequest, *_args: object, **_kwargs: object) -> None:
        attempts.append(request.url)
        raise aiohttp.ClientConnectionError("blocked by the test")

    # Even if the check breaks, this test must not connect to any of these addresses.
    monkeypatch.setattr(aiohttp.TCPConnector, "connect", record)
    async with make_harness(tmp_path, near=False, plain=True, gateway="runner.example") as harness:
        for url in (f"http://{host}/admin", f"https://{host}/admin"):
            for reply in (await harness.stage(url), await harness.publish(url)):
                assert isinstance(reply, OpError) and "own machine" in reply.message and not reply.retryable, reply
    assert attempts == []


async def test_a_host_name_that_resolves_to_a_local_address_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def resolve_to_loopback(_self: object, host: str, port: int = 0, family: Any = None) -> list[Any]:
        return [{"hostname": host, "host": "127.0.0.1", "port": port, "family": socket.AF_INET, "proto": 0, "flags": 0}]

    monkeypatch.setattr(aiohttp.ThreadedResolver, "resolve", resolve_to_loopback)
    server = raw_server(responds(OK + b"Content-Length: 1\r\n\r\nx"))
    async with make_harness(tmp_path, near=False, plain=True, gateway="runner.example") as harness, server as here:
        port = here.rpartition(":")[2]
        refused = await harness.stage(f"http://store.example:{port}/x")
        assert isinstance(refused, OpError) and "own machine" in refused.message
        # The gateway's own host name is allowed, because the gateway and its store may run on this machine.
        assert isinstance(await harness.stage(f"http://runner.example:{port}/x"), ops.TransferResult)


@pytest.fixture(params=["folder", "s3"])
async def store(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ObjectStore]:
    """Each of the two real stores, which produce their own error responses."""
    if request.param == "folder":
        async with folder_store(tmp_path_factory.mktemp("store")) as made:
            yield made
    else:
        s3 = S3ObjectStore(request.getfixturevalue("s3_server").settings)
        yield s3
        await s3.close()


async def test_real_stores_accept_valid_requests_and_reject_altered_ones(harness: Harness, store: ObjectStore) -> None:
    put = await store.mint_put("out/x", content_type='video/mp4; codecs="avc1.42E01E, mp4a.40.2"')
    args = {"path": "small", "maxBytes": 100, "contentType": 'video/mp4; codecs="avc1.42E01E, mp4a.40.2"'}
    for content in (b"", b"content"):
        (harness.folder / "small").write_bytes(content)
        reply = await harness.run_op("publish", putUrl=put, **args)
        assert reply == ops.TransferResult(bytes=len(content), sha256=hashlib.sha256(content).hexdigest())
        head = await store.head("out/x")
        assert head is not None and (head.size_bytes, head.content_type) == (len(content), args["contentType"])
    refused = [
        (await harness.run_op("publish", putUrl=put, **(args | {"contentType": "video/mp4"})), "SignatureDoesNotMatch"),
        (await harness.run_op("publish", putUrl=put.replace("out/x", "out/y"), **args), "SignatureDoesNotMatch"),
        (await harness.run_op("publish", putUrl=await store.mint_get("out/x"), **args), "403"),
        (await harness.run_op("stage", url=put, path="in/x", maxBytes=100), "403"),
        (await harness.run_op("stage", url=await store.mint_get("out/absent"), path="in/x", maxBytes=100), "NoSuchKey"),
    ]
    for refusal, expected in refused:
        assert isinstance(refusal, OpError) and expected in refusal.message and "http" not in refusal.message, refusal
        assert refusal.retryable is (expected != "NoSuchKey")
    assert await store.head("out/y") is None and not (harness.folder / "in" / "x").exists()


async def test_a_gzip_encoded_object_is_not_decompressed(harness: Harness, store: ObjectStore) -> None:
    packed = gzip.compress(b"content" * 10_000)
    url = URL(await store.mint_put("packed", content_type="video/mp4"), encoded=True)
    headers = {"Content-Type": "video/mp4", "Content-Encoding": "gzip"}
    async with aiohttp.ClientSession() as client, client.put(url, data=packed, headers=headers) as put:
        assert put.status == 200
    digest = hashlib.sha256(packed).hexdigest()
    args = {"url": await store.mint_get("packed"), "path": "in/x", "maxBytes": len(packed), "sha256": digest}
    assert await harness.run_op("stage", **args) == ops.TransferResult(bytes=len(packed), sha256=digest)


@pytest.mark.parametrize(
    "key", ["\u00fc ~+'(1)&?.mp4", "a%2Fb", "a#b", "100%.mp4", "a=b&c;d", "@:!$*,", "[x]{y}|^`", "%"]
)
async def test_keys_with_special_characters_round_trip_through_urls(
    harness: Harness, store: ObjectStore, key: str
) -> None:
    await store.write(f"odd/{key}", key.encode())
    staged = await harness.run_op("stage", url=await store.mint_get(f"odd/{key}"), path="in/x", maxBytes=100)
    assert isinstance(staged, ops.TransferResult) and (harness.folder / "in" / "x").read_bytes() == key.encode()
    put = await store.mint_put(f"back/{key}", content_type="a/b")
    assert isinstance(
        await harness.run_op("publish", path="in/x", putUrl=put, maxBytes=100, contentType="a/b"), ops.TransferResult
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
    [
        b"content",
        b"con",
        b"",
        b"7\r\ncontent\r\n0\r\n\r\n",
        b"7\r\ncontent\r\n",
        b"3\r\ncon\r\n4\r\ntent\r\n0\r\nT: x\r\n\r\n",
        b"\x1f\x8b\x08\x00",
        b"fffffffffffffffff\r\n",
    ]
)


@pytest.mark.soak
@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(head=HEADS, lines=LINES, body=BODIES)
def test_any_response_yields_a_complete_file_or_an_error_code(
    tmp_path: Path, head: bytes, lines: list[bytes], body: bytes
) -> None:
    """A staged file is the complete body according to the response's framing or its Content-Length."""

    async def once() -> None:
        async with make_harness(tmp_path, stall_s=0.5) as harness:
            async with raw_server(responds(head + b"".join(lines) + b"\r\n" + body)) as address:
                reply = await harness.stage(address, bytes_max=50)
            if isinstance(reply, OpError):
                assert reply.code in (OpCode.STAGE_FAILED, OpCode.FILE_TOO_LARGE), reply
                return
            assert isinstance(reply, ops.TransferResult)
            kept = (tmp_path / "in" / "x").read_bytes()
            (tmp_path / "in" / "x").unlink()
            assert reply == ops.TransferResult(bytes=len(kept), sha256=hashlib.sha256(kept).hexdigest())
            assert b" 200" in head
            headers = b"".join(lines)
            if b"Transfer-Encoding" in headers:
                # The body is chunked, or runs until the connection closes. With both encodings, either is valid.
                chunks, other = b"Transfer-Encoding: chunked" in headers, b"Transfer-Encoding: gzip" in headers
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
            st.sampled_from(
                [
                    "http://127.0.0.1:1",
                    "https://127.0.0.1:1",
                    "http://localhost:1",
                    "http://127.0.0.1:1@",
                    "http://[::1]:1",
                    "https://[",
                    "http://127.0.0.1:70000",
                    "HTTP://127.0.0.1:1",
                ]
            ),
            st.text(max_size=30),
        ).map("".join),
    )
)
def test_any_url_yields_an_error_code(tmp_path: Path, url: str) -> None:
    async def once() -> None:
        async with make_harness(tmp_path, stall_s=0.5, connect_s=0.5) as harness:
            (tmp_path / "film").write_bytes(b"x")
            args = {"path": "film", "putUrl": url, "maxBytes": 1, "contentType": "video/mp4"}
            for reply, code in (
                (await harness.run_op("stage", url=url, path="in/x", maxBytes=9), OpCode.STAGE_FAILED),
                (await harness.run_op("publish", **args), OpCode.PUBLISH_FAILED),
            ):
                assert isinstance(reply, OpError) and reply.code in (code, OpCode.INVALID_ARGS), reply
            assert harness.files() == []

    asyncio.run(once())
