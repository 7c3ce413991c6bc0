"""Finds ports for services that run on this machine, and waits until they have started."""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from random import Random
from typing import Final

from rota.errors import RotaError

POLL_S: Final = 0.2
PORTS: Final = (15_000, 32_000)
"""Below the ephemeral port range, so that an outgoing connection cannot take a port that was found free."""


def free_port() -> int:
    """Returns a free loopback port, for a program that cannot choose one itself.

    No process gets the same port from this function for about a minute. The program must bind it with SO_REUSEADDR, as
    servers do.
    """
    random = Random()  # noqa: S311 - any will do
    for _ in range(1000):
        port = random.randint(*PORTS)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            # Leave the port in TIME_WAIT, which blocks the next probe but not a server that sets SO_REUSEADDR.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.listen()
            with socket.create_connection(("127.0.0.1", port)):
                probe.accept()[0].close()
            return port
    raise RotaError(f"No port from {PORTS[0]} to {PORTS[1]} is free on loopback.")


async def is_listening(port: int) -> bool:
    """Returns whether a loopback port accepts connections."""
    with contextlib.suppress(OSError):
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.close()
        return True
    return False


async def until(condition: Callable[[], Awaitable[bool]], *, timeout_s: float) -> None:
    """Polls a condition until it holds."""
    async with asyncio.timeout(timeout_s):
        while True:
            if await condition():
                return
            await asyncio.sleep(POLL_S)
