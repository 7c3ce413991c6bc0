"""A test-controlled TCP proxy between a runner and a gateway. It can throttle, time out, or drop pings."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

UP, DOWN = "up", "down"
PIECE = 64 * 1024
CONTROLS = frozenset({9, 10})
"""The opcodes of WebSocket ping and pong frames."""


@dataclass
class Proxy:
    """A TCP proxy.

    Attributes:
        clock: Measures idle times.
        idle_s: Closes the connection when one direction is idle for this long, as many proxies do.
        drop_pings: Whether WebSocket pings and pongs are dropped.
        connections: The number of connections accepted.
        cuts: The number of idle timeouts.
        swallowed: The number of pings and pongs dropped.
        longest_s: The longest idle time in each direction.
    """

    clock: Callable[[], float]
    idle_s: float | None = None
    drop_pings: bool = False
    port: int = 0
    connections: int = 0
    cuts: int = 0
    swallowed: int = 0
    longest_s: dict[str, float] = field(default_factory=lambda: {UP: 0.0, DOWN: 0.0})
    _allowed: int | None = None
    _more: asyncio.Event = field(default_factory=asyncio.Event)
    _last_data_at: dict[str, float] = field(default_factory=dict)
    _open: set[asyncio.StreamWriter] = field(default_factory=set)
    _tasks: set["asyncio.Task[None]"] = field(default_factory=set)

    def allow(self, count: int | None) -> None:
        """Lets `count` more bytes go upstream and then blocks. `None` removes the limit."""
        self._allowed = count
        self._more.set()

    def check_idle(self) -> None:
        """Closes the connections that have been idle for too long. Call it after advancing the clock."""
        for direction, at in self._last_data_at.items():
            silent_s = self.clock() - at
            self.longest_s[direction] = max(self.longest_s[direction], silent_s)
            if self.idle_s is not None and silent_s > self.idle_s and self._open:
                self.cuts += 1
                for writer in self._open:
                    writer.transport.abort()
                self._open.clear()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, to: int) -> None:
        self.connections += 1
        upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", to)
        self._open |= {writer, upstream_writer}
        pumps = [
            asyncio.create_task(self._pump(reader, upstream_writer, UP)),
            asyncio.create_task(self._pump(upstream_reader, writer, DOWN)),
        ]
        self._tasks |= set(pumps)
        await asyncio.wait(pumps)

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, direction: str) -> None:
        ping_filter = _PingFilter() if self.drop_pings else None
        with suppress(OSError):
            while data := await reader.read(PIECE):
                self._last_data_at[direction] = self.clock()
                if ping_filter is not None:
                    data = ping_filter.feed(data)
                    self.swallowed += ping_filter.dropped
                if direction == UP:
                    await self._throttle(data, writer)
                else:
                    writer.write(data)
                await writer.drain()
            writer.close()

    async def _throttle(self, data: bytes, writer: asyncio.StreamWriter) -> None:
        while data:
            while self._allowed == 0:
                self._more.clear()
                await self._more.wait()
            size = len(data) if self._allowed is None else min(self._allowed, len(data))
            writer.write(data[:size])
            data = data[size:]
            if self._allowed is not None:
                self._allowed -= size


class _PingFilter:
    """Removes pings and pongs from one direction of a WebSocket."""

    def __init__(self) -> None:
        self._rest = b""
        self._upgraded = False
        self.dropped = 0

    def feed(self, data: bytes) -> bytes:
        self._rest, out = self._rest + data, b""
        self.dropped = 0
        if not self._upgraded:
            head, end, rest = self._rest.partition(b"\r\n\r\n")
            if not end:
                return b""
            self._upgraded, self._rest, out = True, rest, head + end
        while (size := _frame_size(self._rest)) is not None and len(self._rest) >= size:
            frame, self._rest = self._rest[:size], self._rest[size:]
            if frame[0] & 0x0F in CONTROLS:
                self.dropped += 1
            else:
                out += frame
        return out


def _frame_size(data: bytes) -> int | None:
    if len(data) < 10:  # Ten bytes hold any length field. Below that, only short frames are decoded.
        return None if len(data) < 2 or (data[1] & 0x7F) > 8 else 2 + (data[1] & 0x7F) + 4 * (data[1] >> 7)
    length, masked = data[1] & 0x7F, 4 * (data[1] >> 7)
    if length == 126:
        return 4 + masked + int.from_bytes(data[2:4])
    if length == 127:
        return 10 + masked + int.from_bytes(data[2:10])
    return 2 + masked + length


@asynccontextmanager
async def proxy_to(to: int, clock: Callable[[], float], **options: object) -> AsyncIterator[Proxy]:
    """Yields a proxy to a local port."""
    proxy = Proxy(clock, **options)  # type: ignore[arg-type]
    server = await asyncio.start_server(lambda r, w: proxy._serve(r, w, to=to), "127.0.0.1", 0)
    proxy.port = server.sockets[0].getsockname()[1]
    try:
        yield proxy
    finally:
        proxy.allow(None)
        for writer in proxy._open:
            writer.transport.abort()
        server.close()
        for task in proxy._tasks:
            task.cancel()
        if proxy._tasks:
            await asyncio.wait(proxy._tasks)
        await server.wait_closed()
