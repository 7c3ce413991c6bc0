"""A stream whose other end is always ready leaves the event loop to others too: to pings, time limits and cancels."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable
from contextlib import aclosing, closing

import pytest

from rota.io.process.pipes import Reader
from rota.slots.io import pipe_connection
from rota.slots.io.pipe_connection import PipeConnection
from rota.slots.pipe_http import Body

PIECES = 10


async def turns_of_others(piece: Callable[[], Awaitable[object]]) -> int:
    turns: list[None] = []
    for _ in range(PIECES):
        other = asyncio.get_running_loop().call_soon(turns.append, None)
        await piece()
        other.cancel()
    return len(turns)


async def test_an_output_that_never_runs_dry() -> None:
    with closing(Reader(os.open("/dev/zero", os.O_RDONLY))) as reader:
        assert await turns_of_others(reader.read) == PIECES


@pytest.mark.parametrize("chunk", [b"x", b""])
async def test_a_line_that_takes_all_at_once(chunk: bytes) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        line = PipeConnection(ours)
        assert await turns_of_others(lambda: line.send_chunk(chunk)) == PIECES


async def test_a_body_that_is_always_there(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipe_connection, "READ_BYTES", 1)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(bytes(PIECES))
        async with aclosing(PipeConnection(ours).pieces(Body(PIECES), b"")) as pieces:
            assert await turns_of_others(pieces.__anext__) == PIECES
