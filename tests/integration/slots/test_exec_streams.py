"""Pipes between a client and its commands: never silently truncated, usable only once, and with bounded memory."""

import asyncio
import contextlib
import gc
import gzip
import os
import re
import resource
import socket
from array import array
from collections.abc import AsyncIterator
from pathlib import Path

import psutil
import pytest

from rota.errors import PipeError
from rota.slots.digest import digest_of
from rota.slots.io import pipe_server as pipes_module
from rota.slots.io.pipe_server import BUFFER_BYTES_MAX, Pipes
from tests.integration.slots.exec_bench import SERVICES, WAIT_S, bench, pieces, read_all

HOST = "127.0.0.1"
MIB = 1024 * 1024


async def zeros(count: int, *, size: int = 64 * 1024) -> AsyncIterator[bytes]:
    for at in range(0, count, size):
        yield b"\0" * min(size, count - at)


async def raw_request(pipes: Pipes, request: str) -> bytes:
    """Sends a raw request and returns the raw response."""
    async with asyncio.timeout(WAIT_S):
        reader, writer = await asyncio.open_connection(HOST, pipes.port)
        writer.write(request.encode())
        await writer.drain()
        response = await reader.read()
        writer.close()
        return response


def get(path: str, *, method: str = "GET", more: str = "") -> str:
    return f"{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{more}\r\n"


def status(response: bytes) -> int:
    return int(response.split(b" ", 2)[1])


async def test_bytes_pass_through_a_command_intact(tmp_path: Path) -> None:
    data = os.urandom(3 * MIB)
    async with bench(tmp_path) as b:
        for part in (b"", b"x", data[:4000], data[:4001], data):
            source, sink = b.pipes.source(pieces(part)), b.pipes.sink()
            receipt = b.start("cat", stdin=source.url(HOST), stdout=sink.url(HOST))
            assert await read_all(sink) == part
            result = await receipt
            assert result.ok
            assert (result.bytes_in, result.bytes_out, result.dropped_bytes) == (len(part), len(part), 0)
            assert result.digest == digest_of(part)
        assert len(b.pipes) == 0


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("order", ["write first", "read first", "in turn"])
async def test_a_command_cannot_deadlock_on_its_own_streams(tmp_path: Path, order: str) -> None:
    """stdin is written while stdout is read."""
    write, read = "sys.stdout.buffer.write(b'x' * 2**20); sys.stdout.flush()", "left -= len(sys.stdin.buffer.read({}))"
    code = (
        "import sys; left = 2**20; "
        + {
            "write first": f"{write}; {read.format(-1)}",
            "read first": f"{read.format(-1)}; {write}",
            "in turn": "[sys.stdout.buffer.write(sys.stdin.buffer.read(1000)) for _ in range(1100)]",
        }[order]
    )
    async with bench(tmp_path) as b:
        source, sink = b.pipes.source(zeros(MIB)), b.pipes.sink()
        receipt = b.start("python", [code], stdin=source.url(HOST), stdout=sink.url(HOST))
        assert len(await read_all(sink)) == MIB
        assert (await receipt).ok


@pytest.mark.ci
@pytest.mark.parametrize(("size", "started"), [(10, False), (4000, False), (4001, True), (3 * MIB, True)])
async def test_a_failed_commands_output_never_looks_complete(tmp_path: Path, size: int, started: bool) -> None:
    """Up to 4,000 bytes of a failed command's output go into its receipt. A larger output is left unfinished."""
    async with bench(tmp_path) as b:
        sink = b.pipes.sink()
        receipt = b.start("sh", [f"head -c {size} /dev/zero; echo failed >&2; exit 3"], stdout=sink.url(HOST))
        if started:
            with pytest.raises(PipeError):
                await read_all(sink)
        result = await receipt
        assert (result.ended_by, result.exit, result.stderr_line, result.bytes_out) == ("exit", 3, "failed", size)
        assert result.stdout_prefix == "\0" * min(size, 4000)
        assert result.dropped_bytes == 0
        assert sink.started == started


async def test_a_failing_stdin_source_aborts_the_command(tmp_path: Path) -> None:
    async def failing() -> AsyncIterator[bytes]:
        yield b"half of it"
        raise RuntimeError("the disk is gone")

    async with bench(tmp_path) as b:
        source, sink = b.pipes.source(failing()), b.pipes.sink()
        # If stdin were closed, the command would take its input for complete and succeed.
        result = await b.run("sh", ["cat > /dev/null; echo all read"], stdin=source.url(HOST), stdout=sink.url(HOST))
        assert (result.ended_by, result.retryable, result.bytes_out) == ("broken", True, 0)
        assert result.error is not None
        assert "stdin broke off" in result.error
        assert source.error is not None
        assert "the disk is gone" in source.error
        assert not sink.started


async def test_a_command_need_not_read_all_of_its_stdin(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        source = b.pipes.source(zeros(100 * MIB))
        result = await b.run("sh", ["head -c 10 | wc -c"], stdin=source.url(HOST))
        assert (result.ok, result.stdout_prefix) == (True, "10\n")
        source.discard()


async def test_a_reader_that_disconnects_terminates_the_command(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        sink = b.pipes.sink()
        receipt = b.start("sh", ["yes"], stdout=sink.url(HOST))
        async for _ in sink:
            break
        sink.discard()
        async with asyncio.timeout(WAIT_S):
            result = await receipt
        assert (result.ended_by, result.retryable) == ("broken", True)
        with pytest.raises(PipeError, match="discarded"):
            await read_all(sink)


@pytest.mark.ci
async def test_a_slow_reader_blocks_the_command_with_bounded_memory(tmp_path: Path) -> None:
    """The reader stops halfway. The command blocks, memory stays flat, and the command's timeout ends it."""
    async with bench(tmp_path) as b:
        sink = b.pipes.sink()
        before = psutil.Process().memory_info().rss
        receipt = b.start("sh", ["yes | head -c 2000000000"], stdout=sink.url(HOST), timeout_s=4.0)
        count = 0
        async for chunk in sink:
            count += len(chunk)
            if count > MIB:
                break
        async with asyncio.timeout(WAIT_S):
            result = await receipt
        assert result.ended_by == "timeout"
        # Output between the timeout and the command's death counts too, which takes a while on a busy machine.
        assert result.bytes_out < 512 * MIB
        assert psutil.Process().memory_info().rss - before < 64 * MIB
        assert sink._buffered_bytes < 2 * BUFFER_BYTES_MAX
        with pytest.raises(PipeError):
            await read_all(sink)


async def test_head_and_range_requests_do_not_consume_a_source() -> None:
    """The first plain GET gets the bytes. Every later one is answered like an unknown id."""
    pipes = Pipes()
    await pipes.start()
    try:
        source = pipes.source(pieces(b"the bytes"))
        unknown = "/pipe/" + "A" * 22
        for path in (source.path, unknown):
            assert status(await raw_request(pipes, get(path, method="HEAD"))) == 405
            assert status(await raw_request(pipes, get(path, method="POST"))) == 405
            assert status(await raw_request(pipes, get(path, more="Range: bytes=0-3\r\n"))) == 416
        first = await raw_request(pipes, get(source.path))
        assert status(first) == 200
        assert b"the bytes" in first
        later = await raw_request(pipes, get(source.path))
        assert strip_date(later) == strip_date(await raw_request(pipes, get(unknown)))
        assert status(later) == 404
    finally:
        await pipes.stop()


async def test_exactly_one_of_many_concurrent_requests_is_served() -> None:
    pipes = Pipes()
    await pipes.start()
    try:
        release = asyncio.Event()

        async def slow() -> AsyncIterator[bytes]:
            yield b"begun"
            await release.wait()

        source = pipes.source(slow())
        requests = [asyncio.ensure_future(raw_request(pipes, get(source.path))) for _ in range(10)]
        refused = 0
        async with asyncio.timeout(WAIT_S):
            for response in asyncio.as_completed(requests):
                refused += status(await response) == 404
                if refused == 9:
                    release.set()
        assert sorted(status(response.result()) for response in requests) == [200] + [404] * 9
    finally:
        await pipes.stop()


def strip_date(response: bytes) -> bytes:
    return re.sub(rb"Date: [^\r]*\r\n", b"", response)


async def test_every_invalid_pipe_url_gets_the_same_404(caplog: pytest.LogCaptureFixture) -> None:
    pipes, sibling = Pipes(), Pipes()
    await pipes.start()
    await sibling.start()
    try:
        source, sink = pipes.source(pieces(b"secret")), pipes.sink()
        secret = source.path.removeprefix("/pipe/")
        assert len(secret) >= 22
        tries = [
            get(path)
            for path in (
                "/pipe/" + "x" * 22, source.path.swapcase(), source.path.upper(), source.path + "/",
                source.path + "?a=b",
                "/" + source.path, "/pipe/../pipe/" + secret, "/pipe/%2e%2e/pipe/" + secret, "/pipe", "/", sink.path,
                "/pipe/" + secret[:-1], source.path + "%20", "http://x" + source.path,
            )
        ]  # fmt: skip
        tries.append(get(source.path, method="PUT", more="Content-Length: 0\r\n"))
        responses = {strip_date(await raw_request(pipes, attempt)) for attempt in tries}
        responses.add(strip_date(await raw_request(sibling, get(source.path))))
        assert len(responses) == 1
        assert status(responses.pop()) == 404
        assert not source.started
        assert not sink.started
        assert b"secret" in await raw_request(pipes, get(source.path))
        assert secret not in repr(source)
        assert secret not in caplog.text
    finally:
        await pipes.stop()
        await sibling.stop()


@pytest.mark.parametrize(
    "body",
    [
        "Content-Length: 1000\r\n\r\n" + "x" * 600,
        "Transfer-Encoding: chunked\r\n\r\n258\r\n" + "x" * 600 + "\r\n",
        "Transfer-Encoding: chunked\r\n\r\n3E8\r\n" + "x" * 600,
    ],
)
async def test_a_truncated_put_is_an_error(body: str) -> None:
    pipes = Pipes()
    await pipes.start()
    try:
        sink = pipes.sink()
        _, writer = await asyncio.open_connection(HOST, pipes.port)
        writer.write(f"PUT {sink.path} HTTP/1.1\r\nHost: x\r\n{body}".encode())
        got = 0
        with pytest.raises(PipeError, match="is incomplete"):
            async for chunk in sink:
                got += len(chunk)
                if got == 600:
                    writer.close()
        assert got == 600
        assert status(await raw_request(pipes, get(sink.path, method="PUT", more="Content-Length: 0\r\n"))) == 404
    finally:
        await pipes.stop()


async def response_to(pipes: Pipes, head: str, body: bytes = b"") -> bytes:
    """Sends a raw request and returns everything received until the peer closes."""
    async with asyncio.timeout(WAIT_S):
        reader, writer = await asyncio.open_connection(HOST, pipes.port)
        writer.write(head.encode() + body)
        try:
            return await reader.read()
        finally:
            writer.close()


@pytest.mark.parametrize("head", ["", "GET /pipe/x HTTP/1.1\r\nHos"])
async def test_the_request_head_has_a_timeout_but_the_body_does_not(head: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipes_module, "HEAD_S_MAX", 0.2)
    pipes = Pipes()
    await pipes.start()
    sink = pipes.sink()
    reader, writer = await asyncio.open_connection(HOST, pipes.port)
    writer.write(f"PUT {sink.path} HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\na".encode())
    assert await response_to(pipes, head) == b""
    writer.write(b"b")
    assert await read_all(sink) == b"ab"
    assert await asyncio.wait_for(reader.readline(), WAIT_S) == b"HTTP/1.1 204 No Content\r\n"
    writer.close()
    await pipes.stop()


async def test_content_encoding_is_not_decoded() -> None:
    compressed = gzip.compress(bytes(100_000))
    pipes = Pipes()
    await pipes.start()
    sink = pipes.sink()
    head = get(sink.path, method="PUT", more=f"Content-Encoding: gzip\r\nContent-Length: {len(compressed)}\r\n")
    result, got = await asyncio.gather(response_to(pipes, head, compressed), read_all(sink))
    assert (status(result), got) == (204, compressed)
    await pipes.stop()


async def test_expect_100_continue_is_supported() -> None:
    pipes = Pipes()
    await pipes.start()
    sink = pipes.sink()
    reader, writer = await asyncio.open_connection(HOST, pipes.port)
    writer.write(get(sink.path, method="PUT", more="Expect: 100-continue\r\nContent-Length: 5\r\n").encode())
    assert await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), WAIT_S) == b"HTTP/1.1 100 Continue\r\n\r\n"
    writer.write(b"hello")
    assert await read_all(sink) == b"hello"
    writer.close()
    await pipes.stop()


async def test_malformed_requests_get_a_400_and_are_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    pipes = Pipes()
    await pipes.start()
    long = "a" * 9000
    for odd in ("\0\1\r\n\r\n", "PUT / HTTP/1.1\r\nContent-Length: -5\r\n\r\n", f"GET /{long} HTTP/1.1\r\n\r\n"):
        assert status(await response_to(pipes, odd)) == 400
    assert caplog.records == []
    await pipes.stop()


async def test_a_pipe_that_is_never_fetched_expires() -> None:
    pipes = Pipes(pipes_max=2)
    await pipes.start()
    try:
        source, sink = pipes.source(pieces(b"x"), expires_s=0.05), pipes.sink(expires_s=0.05)
        with pytest.raises(PipeError, match="2 streams open"):
            pipes.sink()
        with pytest.raises(PipeError, match=r"it was not requested within 0\.05 s"):
            await read_all(sink)
        assert status(await raw_request(pipes, get(source.path))) == 404
        assert len(pipes) == 0
    finally:
        await pipes.stop()


async def test_concurrent_starts_listen_once() -> None:
    pipes = Pipes()
    try:
        await asyncio.gather(pipes.start(), pipes.start())
        mine = [
            each
            for each in psutil.Process().net_connections(kind="tcp")
            if each.status == psutil.CONN_LISTEN and each.laddr.port == pipes.port
        ]
        assert len(mine) == 1
    finally:
        await pipes.stop()
    # A leaked second listener would raise a ResourceWarning here, and warnings are errors.
    gc.collect()


async def test_an_idle_source_ends_when_its_reader_disconnects() -> None:
    """The source sends nothing, so no failed write can reveal the disconnect."""
    pipes = Pipes()
    await pipes.start()
    started = asyncio.Event()

    async def silent() -> AsyncIterator[bytes]:
        started.set()
        await asyncio.Event().wait()
        yield b""

    source = pipes.source(silent())
    _, writer = await asyncio.open_connection(HOST, pipes.port)
    writer.write(get(source.path).encode())
    await asyncio.wait_for(started.wait(), WAIT_S)
    writer.close()
    async with asyncio.timeout(WAIT_S):
        while len(pipes):
            await asyncio.sleep(0.001)
    assert source.error is not None
    assert "stopped fetching" in source.error
    await pipes.stop()


async def test_a_source_accepts_any_buffer_and_nothing_else() -> None:
    async def odd(last: object) -> AsyncIterator[bytes]:
        yield memoryview(array("i", [1, 2]))  # type: ignore[misc]
        yield b""
        yield bytearray(b"more")
        yield last  # type: ignore[misc]

    pipes = Pipes()
    await pipes.start()
    good, bad = pipes.source(odd(b".")), pipes.source(odd("text"))
    expected = array("i", [1, 2]).tobytes()
    assert (await raw_request(pipes, get(good.path))).endswith(
        b"8\r\n" + expected + b"\r\n4\r\nmore\r\n1\r\n.\r\n0\r\n\r\n"
    )
    with pytest.raises(ConnectionResetError):
        await raw_request(pipes, get(bad.path))
    assert isinstance(bad.cause, TypeError)
    await pipes.stop()


async def test_connections_are_accepted_again_once_descriptors_are_available(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipes_module, "ACCEPT_PAUSE_S", 0.05)
    pipes = Pipes()
    await pipes.start()
    source = pipes.source(pieces(b"late"))
    client = socket.socket()
    client.setblocking(False)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    loop = asyncio.get_running_loop()
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (1, hard))
        await loop.sock_connect(client, (HOST, pipes.port))
        await loop.sock_sendall(client, get(source.path).encode())
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(loop.sock_recv(client, 1), 0.2)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert await asyncio.wait_for(loop.sock_recv(client, 12), WAIT_S) == b"HTTP/1.1 200"
    client.close()
    await pipes.stop()


async def fixed_reply_server(*, reply: bytes) -> asyncio.Server:
    """Starts a server that sends the same response to every request, and closes after the client does."""

    async def response(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(reply)
        with contextlib.suppress(OSError):
            while await reader.read(65536):
                pass
        writer.close()

    return await asyncio.start_server(response, HOST)


@pytest.mark.parametrize(
    ("reply", "stdin_error", "stdout_error"),
    [
        (b"HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n", "its pipe answers 503", "its pipe answers 503"),
        (b"HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n", "answers 302", "answers 302"),
        (b"HTTP/1.1 200 OK\r\n\r\nbytes", "neither a length nor chunks", "its pipe answers 200"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "has no valid size", "answers 200"),
        (b"SSH-2.0-OpenSSH_9.9\r\n\r\n", "broke off", "broke off"),
    ],
)
async def test_an_unexpected_response_from_a_pipe_breaks_the_command(
    tmp_path: Path, reply: bytes, stdin_error: str, stdout_error: str
) -> None:
    """That includes a success response that arrives before all output has been sent."""
    async with bench(tmp_path, SERVICES) as b, await fixed_reply_server(reply=reply) as server:
        url = f"http://{HOST}:{server.sockets[0].getsockname()[1]}/pipe/{'x' * 22}"
        stdin = await b.run("cat", stdin=url)
        assert (stdin.ended_by, stdin.retryable) == ("broken", True)
        assert stdin_error in str(stdin.error)
        stdout = await b.run("sh", ["yes"], stdout=url)
        assert (stdout.ended_by, stdout.retryable) == ("broken", True)
        assert stdout_error in str(stdout.error)


@pytest.mark.parametrize(
    "url",
    [
        "https://127.0.0.1:1/pipe/{}", "ftp://127.0.0.1:1/pipe/{}", "http://127.0.0.1:0/pipe/{}",
        "http://127.0.0.1:99999/pipe/{}", "http:///pipe/{}", "http://me@127.0.0.1:1/pipe/{}",
        "http://127.0.0.1:1/pipe/{}?a=b", "http://127.0.0.1:1/pipe/{}#a", "http://127.0.0.1:1/pipe/{}/a",
        "http://127.0.0.1:1/else/{}", "http://[::1:1/pipe/{}", "http://ü:1/pipe/{}", "http://a b:1/pipe/{}", "/pipe/{}",
    ],
)  # fmt: skip
async def test_a_url_that_is_not_a_pipe_is_refused_before_the_command_starts(tmp_path: Path, url: str) -> None:
    async with bench(tmp_path, SERVICES) as b:
        for stream in ("stdin", "stdout"):
            result = await b.run("cat", **{stream: url.format("x" * 22)})
            assert (result.ended_by, result.retryable) == ("refused", False)
            assert f"The {stream} is not a pipe URL: use http://HOST:PORT/pipe/ID." in str(result.error)


async def test_an_ipv6_address_is_bracketed_in_the_url() -> None:
    pipes = Pipes(port=80)
    assert pipes.source(pieces()).url("::1").startswith("http://[::1]:80/pipe/")
    await pipes.stop()


async def test_a_missing_or_unreachable_pipe_breaks_the_command(tmp_path: Path) -> None:
    async with bench(tmp_path, SERVICES) as b:
        missing = f"http://{HOST}:{b.pipes.port}/pipe/{'x' * 22}"
        assert (await b.run("cat", stdin=missing)).error == "stdin cannot be fetched: its pipe answers 404."
        result = await b.run("sh", ["yes"], stdout=missing)
        assert (result.ended_by, result.retryable) == ("broken", True)
        assert missing[-22:] not in str(result.error)
        nobody = await b.run("cat", stdin="http://127.0.0.1:9/pipe/" + "x" * 22)
        assert nobody.ended_by == "broken"
        assert "127.0.0.1:9 cannot be reached" in str(nobody.error)
        for stream in ("stdin", "stdout"):
            nowhere = await b.run("sh", ["cat; yes"], **{stream: "http://a..b:1/pipe/" + "x" * 22})
            assert nowhere.ended_by == "broken"
            assert "xxx" not in str(nowhere.error)
