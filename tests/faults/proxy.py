"""A TCP proxy between a worker and its database that can drop, delay or cut traffic.

It can also imitate the proxies of hosted databases, as their source and documentation describe them.
"""

import asyncio
import contextlib
import socket
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Final, Literal, Self
from urllib.parse import parse_qs, urlsplit

Provider = Literal["neon", "supavisor", "rds"]

FULL: Final = "(EMAXCONNSESSION) max clients reached in session mode - max clients are limited to pool_size: 15"
NO_COMPUTE: Final = "Couldn't connect to compute node"
_PROTOCOL_3: Final = struct.pack("!i", 3 << 16)
_ALWAYS_PASSED: Final = ("user", "database", "application_name", "client_encoding")


def _error(state: str, text: str, *, severity: str = "FATAL") -> bytes:
    fields = f"S{severity}\0C{state}\0M{text}\0\0".encode()
    return b"E" + struct.pack("!i", len(fields) + 4) + fields


async def _read_message(reader: asyncio.StreamReader) -> bytes:
    (size,) = struct.unpack("!i", await reader.readexactly(4))
    return await reader.readexactly(size - 4)


class Proxy:
    """Forwards loopback connections to a server's Unix socket, in its own thread.

    Args:
        dsn: The server's address.
        cut_after: If given, each connection is cut after a random number of bytes up to this. Its last bytes may or may
            not have reached the server.
        random: The source of those numbers.
        like: Treats startup parameters as this provider does. Neon passes on only `options`, Supavisor drops all, and
            RDS Proxy refuses them.
        accepts: If given, the proxy asks for a password, and this function checks it.

    Attributes:
        logins: The startup parameters of each client that got through, with `like` or `accepts`.
        refusals: How many clients got the error of `go_down`.
    """

    def __init__(
        self,
        dsn: str,
        *,
        cut_after: int | None = None,
        random: Random | None = None,
        like: Provider | None = None,
        accepts: Callable[[str], bool] | None = None,
    ) -> None:
        parts = urlsplit(dsn)
        query = parse_qs(parts.query)
        self._socket = f"{query['host'][0]}/.s.PGSQL.{query['port'][0]}"
        self._database = f"{parts.username}@", parts.path
        self.cut_after = cut_after
        self._random = random or Random(0)
        self._loop = asyncio.new_event_loop()
        self._listening = socket.create_server(("127.0.0.1", 0))
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._silent = False
        self._loses: bytes | None = None
        self._stalls_at: bytes | None = None
        self._flowing = asyncio.Event()
        self._flowing.set()
        self._writers: set[asyncio.StreamWriter] = set()
        self._forwarding: set[asyncio.Task[None]] = set()
        self._like = like
        self._accepts = accepts
        self._down: bytes | None = None
        self._clients: set[asyncio.StreamWriter] = set()
        self.cuts = self.refusals = 0
        self.logins: list[dict[str, str]] = []

    @property
    def dsn(self) -> str:
        """The address of the database through this proxy."""
        user, path = self._database
        return f"postgresql://{user}127.0.0.1:{self._listening.getsockname()[1]}{path}?sslmode=disable"

    def fall_silent(self) -> None:
        """Silently drops all traffic, as if the machine had left the network."""
        self._loop.call_soon_threadsafe(self._set_silent)

    def come_back(self) -> None:
        """Forwards new connections again. The old ones stay silent forever, as after a router crash."""
        self._silent = False
        self._down = None

    def go_down(self, text: str, *, keep_open: bool = False) -> None:
        """Answers new clients with SQLSTATE XX000 until `come_back`, and ends the open connections with it too."""
        self._down = error = _error("XX000", text, severity="ERROR" if self._like == "neon" else "FATAL")
        if not keep_open:
            self._loop.call_soon_threadsafe(self._end_clients, error)

    def lose_reply(self, part: bytes) -> None:
        """Drops the next reply that contains these bytes, and all later replies on its connection."""
        self._loses = part

    def stall_at_reply(self, part: bytes) -> None:
        """Delays all traffic until `resume`, starting with the next reply that contains these bytes."""
        self._stalls_at = part

    def stall(self) -> None:
        """Delays all traffic until `resume`."""
        self._loop.call_soon_threadsafe(self._flowing.clear)

    def resume(self) -> None:
        """Delivers the delayed traffic."""
        self._loop.call_soon_threadsafe(self._flowing.set)

    @property
    def stalled(self) -> bool:
        """Whether traffic is being delayed."""
        return not self._flowing.is_set()

    def cut(self) -> None:
        """Aborts all current connections."""
        self._loop.call_soon_threadsafe(self._abort_all)

    def __enter__(self) -> Self:
        self._thread.start()
        asyncio.run_coroutine_threadsafe(self._serve(), self._loop).result(10)
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self._end(), self._loop).result(10)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()

    def _set_silent(self) -> None:
        self._silent = True
        for task in self._forwarding:
            task.cancel()

    def _end_clients(self, error: bytes) -> None:
        for writer in self._clients & self._writers:
            writer.write(error)
            writer.close()
        self._clients.clear()

    def _abort_all(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _serve(self) -> None:
        self._server = await asyncio.start_server(self._on_client, sock=self._listening)

    async def _end(self) -> None:
        # A connection that is being accepted must get as far as `_writers`, or its socket would stay open.
        self._loop.remove_reader(self._listening)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            self._set_silent()
            await asyncio.wait(others, return_when=asyncio.FIRST_COMPLETED)
        self._server.close()
        self._abort_all()

    async def _on_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        if self._silent:
            return
        startup = b""
        if self._like or self._accepts or self._down:
            with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
                startup = await self._log_in(reader, writer)
            if not startup:
                self._writers.discard(writer)
                writer.close()
                return
        try:
            their_reader, their_writer = await asyncio.open_unix_connection(self._socket)
        except OSError:
            writer.transport.abort()
            return
        self._writers.add(their_writer)
        self._clients.add(writer)
        their_writer.write(startup)
        left = [self._random.randint(500, self.cut_after) if self.cut_after else 1 << 60]
        for source, sink in ((reader, their_writer), (their_reader, writer)):
            task = asyncio.get_running_loop().create_task(self._forward(source, sink, left, (writer, their_writer)))
            self._forwarding.add(task)
            task.add_done_callback(self._forwarding.discard)

    async def _log_in(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
        """Returns the first message for the server, or nothing if the client is refused."""
        body = await _read_message(reader)
        if len(body) == 4:  # A request for TLS.
            writer.write(b"N")
            body = await _read_message(reader)
        if body.startswith(_PROTOCOL_3):  # Otherwise it cancels a statement.
            words = body[4:-2].decode().split("\0")
            given = dict(zip(words[::2], words[1::2], strict=True))
            passed = (*_ALWAYS_PASSED, "options") if self._like == "neon" else _ALWAYS_PASSED if self._like else given
            if refusal := await self._refusal([name for name in given if name not in passed], reader, writer):
                writer.write(refusal)
                return b""
            self.logins.append(given)
            body = (
                _PROTOCOL_3 + "".join(f"{name}\0{given[name]}\0" for name in given if name in passed).encode() + b"\0"
            )
        return struct.pack("!i", len(body) + 4) + body

    async def _refusal(
        self, unsupported: list[str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> bytes | None:
        if down := self._down:
            self.refusals += 1
            return down
        if self._like == "rds" and unsupported:
            what = "command-line options" if unsupported[0] == "options" else f"the option {unsupported[0]}"
            return _error("0A000", f"Feature not supported: RDS Proxy currently doesn't support {what}.")
        if self._accepts is not None:
            writer.write(b"R" + struct.pack("!ii", 8, 3))
            await reader.readexactly(1)
            if not self._accepts((await _read_message(reader))[:-1].decode()):
                return _error("28000", "PAM authentication failed")
        return None

    async def _forward(
        self,
        source: asyncio.StreamReader,
        sink: asyncio.StreamWriter,
        left: list[int],
        both: tuple[asyncio.StreamWriter, asyncio.StreamWriter],
    ) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await source.read(65_536):
                if sink is both[0] and self._loses is not None and self._loses in data:
                    self._loses = None
                    return
                if sink is both[0] and self._stalls_at is not None and self._stalls_at in data:
                    self._stalls_at = None
                    self._flowing.clear()
                await self._flowing.wait()
                if sink.is_closing():
                    break
                sink.write(data[: left[0]])
                left[0] -= len(data)
                if left[0] <= 0:
                    self.cuts += 1
                    break
                await sink.drain()
        for writer in both:
            self._writers.discard(writer)
            writer.close()


@contextmanager
def proxy(dsn: str, *, cut_after: int | None = None, random: Random | None = None) -> Iterator[Proxy]:
    """Runs a proxy to this database for the duration of the block."""
    with Proxy(dsn, cut_after=cut_after, random=random) as made:
        yield made
