"""A stream whose peer is always ready still yields to the event loop, so pings, timeouts and cancellations run."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable
from contextlib import aclosing, closing

import pytest

from rota.io.process.subreapers.pipes import Reader
from rota.slots.io import pipe_connection
from rota.slots.io.pipe_connection import PipeConnection
from rota.slots.pipe_http import Body

PIECES = 10


async def count_yields(piece: Callable[[], Awaitable[object]]) -> int:
    turns: list[None] = []
    for _ in range(PIECES):
        other = asyncio.get_running_loop().call_soon(turns.append, None)
        await piece()
        other.cancel()
    return len(turns)


async def test_reading_an_endless_output_yields() -> None:
    with closing(Reader(os.open("/dev/zero", os.O_RDONLY))) as reader:
        assert await count_yields(reader.read) == PIECES


@pytest.mark.parametrize("chunk", [b"x", b""])
async def test_sending_to_a_socket_that_never_blocks_yields(chunk: bytes) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        connection = PipeConnection(ours)
        assert await count_yields(lambda: connection.send_chunk(chunk)) == PIECES


async def test_reading_a_body_that_is_always_available_yields(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipe_connection, "READ_BYTES", 1)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(bytes(PIECES))
        async with aclosing(PipeConnection(ours).pieces(Body(PIECES), b"")) as pieces:
            assert await count_yields(pieces.__anext__) == PIECES
