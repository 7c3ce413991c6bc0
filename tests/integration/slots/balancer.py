"""A minimal round-robin TCP load balancer that can also drop all traffic silently."""

import asyncio
import contextlib
import itertools
from collections.abc import Sequence


class Balancer:
    """A load balancer on loopback.

    Attributes:
        backends: The ports behind it. The list may be changed.
        drops_traffic: Whether bytes in both directions are silently discarded.
    """

    def __init__(self, backends: Sequence[int]) -> None:
        self.backends = list(backends)
        self.drops_traffic = False
        self.port = 0
        self._turn = itertools.count()
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> "Balancer":
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._server is not None, "it was entered"
        self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None, "this is a task"
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        port = self.backends[next(self._turn) % len(self.backends)]
        try:
            backend_reader, backend_writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            writer.transport.abort()
            return
        copies = [
            asyncio.create_task(self._copy(reader, backend_writer)),
            asyncio.create_task(self._copy(backend_reader, writer)),
        ]
        try:
            await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for copy in copies:
                copy.cancel()
            await asyncio.gather(*copies, return_exceptions=True)
            for end in (writer, backend_writer):
                end.transport.abort()

    async def _copy(self, source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(65_536):
                if not self.drops_traffic:
                    target.write(data)
                    await target.drain()
