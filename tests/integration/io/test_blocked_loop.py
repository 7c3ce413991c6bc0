"""A process whose event loop was blocked reads what arrived meanwhile before it reports a timeout.

The tests run on uvloop, like the `rota` command. It runs overdue timers first, as any loop does after SIGSTOP.
"""

import asyncio
import contextlib
import functools
import os
import socket
import time

import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route, WebSocketRoute
from websockets.asyncio.client import connect
from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.server import ServerProtocol
from websockets.uri import parse_uri

from rota.io.net import server as servers
from rota.io.net.server import HttpServer, ListenAddress
from rota.io.net.websocket_server import QuietWebSocket
from rota.io.postgres import database as databases
from rota.io.postgres.database import Database, Target
from rota.slots.client.io import connection as connections
from rota.slots.messages import Done, Error, Job, Offer, Want, Work
from tests.integration.slots.exec_bench import bench
from tests.integration.slots.test_exec_commands import slow
from tests.integration.webhooks.test_sender import post
from tests.unit.slots.server.io.test_driver import driver_of

pytestmark = pytest.mark.ci

uvloop = pytest.importorskip("uvloop")

TIMEOUT_S = 1.0
BLOCKED_S = 1.7
WAIT_S = 60
REQUEST = b"GET / HTTP/1.1\r\nHost: test\r\n\r\n"


def on_uvloop(test):
    @functools.wraps(test)
    def run(**fixtures):
        uvloop.run(asyncio.wait_for(test(**fixtures), WAIT_S))

    return run


async def block(first=lambda: None, seconds=BLOCKED_S):
    """Calls `first` and blocks the loop, between its poll for sockets and its timers."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        loop, done = asyncio.get_running_loop(), asyncio.Event()

        def on_readable():
            loop.remove_reader(ours)
            first()
            time.sleep(seconds)
            done.set()

        loop.add_reader(ours, on_readable)
        theirs.send(b"x")
        await done.wait()


@contextlib.asynccontextmanager
async def serve(**options):
    async def echo(websocket):
        await websocket.accept()
        async for text in websocket.iter_text():
            await websocket.send_text(text)

    server = HttpServer("The server", ListenAddress(), ws=QuietWebSocket, **options)
    await server.start(Starlette(routes=[Route("/", PlainTextResponse("done")), WebSocketRoute("/ws", echo)]))
    try:
        yield server
    finally:
        await server.stop()


async def read_response(reader):
    assert (await reader.readuntil(b"done")).startswith(b"HTTP/1.1 200")


@on_uvloop
async def test_requests_on_a_new_and_on_an_idle_connection_are_answered(monkeypatch):
    monkeypatch.setattr(servers, "HEAD_S_MAX", TIMEOUT_S)
    monkeypatch.setattr(servers, "IDLE_AFTER_S", 0)
    monkeypatch.setattr(servers, "IDLE_S", TIMEOUT_S)
    async with serve() as server:
        new, idle = [await asyncio.open_connection("127.0.0.1", server.port) for _ in range(2)]
        idle[1].write(REQUEST)
        await read_response(idle[0])
        await block(lambda: [writer.write(REQUEST) for _, writer in (new, idle)])
        for reader, _ in (new, idle):
            await read_response(reader)
        assert await idle[0].read() == b"", "an idle connection is still closed"
        for _, writer in (new, idle):
            writer.close()


@on_uvloop
async def test_a_server_reads_a_buffered_pong():
    async with serve(ws_ping_interval=0.05, ws_ping_timeout=TIMEOUT_S) as server:
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        client = ClientProtocol(parse_uri(f"ws://127.0.0.1:{server.port}/ws"))

        def flush():
            writer.write(b"".join(client.data_to_send()))

        async def next_opcode():
            while True:
                data = await reader.read(1000)
                assert data, "the server closed the connection"
                client.receive_data(data)
                for event in client.events_received():
                    if isinstance(event, Frame):
                        return event.opcode

        client.send_request(client.connect())
        flush()
        assert await next_opcode() == Opcode.PING
        await block(flush)
        assert await next_opcode() == Opcode.PING
        assert await next_opcode() == Opcode.CLOSE, "a ping without a pong still ends the connection"
        writer.close()


@on_uvloop
async def test_an_offer_that_was_accepted_meanwhile_does_not_expire():
    _, driver, _ = driver_of(offer_timeout_s=TIMEOUT_S)
    received = asyncio.Queue()

    class Client:
        deliver = staticmethod(received.put_nowait)

        def close(self, code, reason):
            pass

    async def next_of(*kinds):
        while not isinstance(message := await received.get(), kinds):
            pass
        return message

    number = driver.join(Client())
    driver.receive(number, Want("a", "cut"))
    await next_of(Offer)
    await block()
    await asyncio.sleep(0.01)  # the overdue timer comes first
    driver.receive(number, Job("a", Work()))
    assert isinstance(await next_of(Done, Error), Done)
    driver.stop()


@on_uvloop
async def test_a_statement_and_a_wait_for_its_connection_succeed(dsn, monkeypatch):
    monkeypatch.setattr(databases, "COMMAND_TIMEOUT_S", 4)
    database = Database(Target(dsn), size=1)
    await database.start()
    database._lender._timeout_s = 4
    both = asyncio.gather(database.fetch("SELECT 1 FROM pg_sleep(0.05)"), database.fetch("SELECT 2"))
    try:
        await asyncio.sleep(0.01)  # both have started their timeouts
        await block(seconds=4.6)
        assert [rows[0][0] for rows in await both] == [1, 2]
    finally:
        await database.stop()


@on_uvloop
async def test_a_slot_client_reads_a_buffered_pong(monkeypatch):
    monkeypatch.setattr(connections, "PING_EVERY_S", 0.01)
    monkeypatch.setattr(connections, "PING_TIMEOUT_S", TIMEOUT_S)
    pings, server = asyncio.Queue(), ServerProtocol()

    async def accept(reader, writer):
        with contextlib.closing(writer):
            while data := await reader.read(1000):
                server.receive_data(data)
                for event in server.events_received():
                    if isinstance(event, Frame):
                        pings.put_nowait(lambda: writer.write(b"".join(server.data_to_send())))
                    else:
                        server.send_response(server.accept(event))
                        writer.write(b"".join(server.data_to_send()))
        pings.put_nowait(None)

    async with await asyncio.start_server(accept, "127.0.0.1", 0) as listening:
        port = listening.sockets[0].getsockname()[1]
        async with connect(f"ws://127.0.0.1:{port}", ping_interval=None, proxy=None) as client:
            pinging = asyncio.create_task(connections._ping(client))
            await block(await pings.get())
            assert await pings.get() is not None
            assert await pinging, "a ping without a pong still ends the connection"


@on_uvloop
async def test_a_command_neither_stalls_nor_times_out(tmp_path):
    go = tmp_path / "go"
    os.mkfifo(go)
    async with bench(tmp_path, slow(stall_s=4, timeout_s=4)) as harness:
        receipt = harness.start("slow", [f"read word < {go}; sleep 0.6"])
        with await asyncio.to_thread(go.open, "w"):
            await asyncio.sleep(0.6)  # the server has sampled the command
            await block(seconds=4.6)
        assert (await receipt).ended_by == "exit"


@on_uvloop
async def test_a_webhook_that_was_answered_meanwhile_is_delivered():
    arrived = asyncio.get_running_loop().create_future()

    async def accept(reader, writer):
        await reader.readuntil(b"{}")
        arrived.set_result(writer)

    async with await asyncio.start_server(accept, "127.0.0.1", 0) as listening:
        url = f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}/"
        sending = asyncio.create_task(post(url, timeout_s=3))
        with contextlib.closing(await arrived) as writer:
            await block(lambda: writer.write(b"HTTP/1.1 204 No Content\r\n\r\n"), 3.6)
            assert (await sending).status == 204
