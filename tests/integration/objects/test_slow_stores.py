"""Transfers are limited by inactivity, not by their total time: on workers and on runners."""

import asyncio
import socket
import sys
import time

import pytest
from aiohttp import web

from rota.errors import ObjectError
from rota.objects.io.from_settings import store_of
from rota.objects.io.stall import StallTimeout
from rota.runners.agent.io.sessions.transfers import Transfers, TransferSettings
from rota.runners.failures import OpFailure
from rota.settings import Settings
from tests.integration.objects.faulty_proxy import error, serving

STALL_S = 0.8
STEPS, STEP_S = 60, 0.025
"""A slow transfer takes about twice `STALL_S`. Its server shares the client's event loop, and so any of its pauses."""
SIZE = STEPS * 65_536


def store_at(address, stall_s):
    return store_of(
        Settings(
            objects="s3://media",
            objects_endpoint=address,
            objects_key_id="k",
            objects_secret="s",
            objects_stall_s=stall_s,
        )
    )


async def read(store):
    return b"".join([chunk async for chunk in store.read("x")])


async def stage(transfers, address):
    too_large = OpFailure("file_too_large", "")
    return await transfers.get(address, lambda _: None, bytes_max=SIZE, too_large=too_large, on_bytes=lambda *_: None)


async def publish(transfers, address, path):
    with path.open("rb") as file:
        size = path.stat().st_size
        return await transfers.put(address, file, size=size, content_type="a/b", on_bytes=lambda *_: None)


async def test_slow_reads_and_copies_outlast_the_limit():
    async def slow(request):
        if request.method == "HEAD":
            return web.Response(headers={"Content-Length": str(STEPS)})
        response = web.StreamResponse()
        await response.prepare(request)
        for _ in range(STEPS):
            await asyncio.sleep(STEP_S)
            await response.write(b" ")
        await response.write_eof(b"<?xml version='1.0'?><CopyObjectResult/>" if request.method == "PUT" else b"")
        return response

    async with serving(slow) as address:
        store, transfers = store_at(address, STALL_S), Transfers(TransferSettings(stall_s=STALL_S))
        content, _, staged = await asyncio.gather(read(store), store.copy("x", "y"), stage(transfers, address))
        assert len(content) == staged.bytes == STEPS
        await store.close()
        await transfers.close()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the unsent bytes of a socket this way")
async def test_an_upload_makes_progress_while_the_kernel_sends_its_buffer(tmp_path):
    loop = asyncio.get_running_loop()
    (tmp_path / "x").write_bytes(bytes(STEPS * 16_384))

    async def receive(listening):
        connection, _ = await loop.sock_accept(listening)
        with connection:
            received = b""
            while len(received.partition(b"\r\n\r\n")[2]) < STEPS * 16_384:
                await asyncio.sleep(STEP_S)
                received += await loop.sock_recv(connection, 16_384)
            await loop.sock_sendall(connection, b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16_384)
        listening.setblocking(False)
        transfers = Transfers(TransferSettings(stall_s=STALL_S))
        address = f"http://127.0.0.1:{listening.getsockname()[1]}"
        _, published = await asyncio.gather(receive(listening), publish(transfers, address, tmp_path / "x"))
        await transfers.close()
    assert published.bytes == STEPS * 16_384


@pytest.mark.parametrize("answers", [False, True], ids=["from the start", "in the middle"])
async def test_every_request_fails_when_the_store_goes_silent(answers):
    async def silent(request):
        if request.method == "HEAD":
            return web.Response(headers={"Content-Length": "1"})
        if answers:
            await request.read()
            await web.StreamResponse().prepare(request)
        await asyncio.Event().wait()

    async with serving(silent) as address, asyncio.timeout(60):
        store = store_at(address, 0.1)
        work = (read(store), store.copy("x", "y"), store.write("x", b"x"), store.delete("x"), anext(store.keys("")))
        for failure in await asyncio.gather(*work, return_exceptions=True):
            assert isinstance(failure, ObjectError) and "objects_stall_s" in str(failure)
        await store.close()


async def test_a_pause_of_the_process_is_not_inactivity():
    async with StallTimeout(0.2):
        time.sleep(0.4)
        for _ in range(5):
            await asyncio.sleep(0)
    with pytest.raises(TimeoutError):
        async with StallTimeout(0.01):
            await asyncio.Event().wait()


@pytest.mark.parametrize(("code", "status"), [("InternalError", 200), ("ExpiredToken", 400), ("RequestTimeout", 400)])
async def test_a_runner_reports_an_upload_that_a_new_url_may_cure_as_retryable(tmp_path, code, status):
    async def fails(request):
        await request.read()
        return error(code, status)

    (tmp_path / "x").write_bytes(b"x")
    transfers = Transfers()
    async with serving(fails) as address:
        with pytest.raises(OpFailure, match=code) as failed:
            await publish(transfers, address, tmp_path / "x")
    await transfers.close()
    assert failed.value.error.retryable
