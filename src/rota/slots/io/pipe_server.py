"""One-time pipes: HTTP streams between this process and a command on an exec server, each with a single-use URL.

The exec server connects: it GETs a source (stdin) and PUTs to a sink (stdout). The 128 random bits in the URL are the
only credential. An unknown or used id, a GET of a sink or a PUT to a source, and a malformed path all get the same 404.
Backpressure in both directions bounds memory use. A stream that breaks off always ends in an error.
"""

import asyncio
import errno
import secrets
import socket
from collections import deque
from collections.abc import AsyncIterator, Coroutine
from http import HTTPStatus
from typing import Final

from rota.errors import PipeError
from rota.io import timeouts
from rota.slots.io.pipe_connection import PipeClosed, PipeConnection
from rota.slots.pipe_http import CONTINUE, BadMessage, Request, response_head

__all__ = ["Pipe", "PipeError", "Pipes"]

PREFIX: Final = "/pipe/"
ID_BYTES: Final = 16
EXPIRES_S: Final = 60.0
"""A source expires if it is not fetched within this time. An exec server fetches it as soon as it has the job."""
PIPES_MAX: Final = 10_000
"""The limit on open pipes in one process."""
BUFFER_BYTES_MAX: Final = 1024 * 1024
"""How much a sink buffers for a slow reader. Beyond that the exec server blocks, and then the command."""
HEAD_S_MAX: Final = 10.0
"""The time limit for a request's head. Until then the peer is unauthenticated and holds a file descriptor."""
LINGER_S: Final = 2.0
"""How long the peer may take to read the response and close."""
BACKLOG: Final = 1024
"""The listen backlog. The system may cap it."""
ACCEPT_PAUSE_S: Final = 1.0
"""How long to stop accepting connections when this process has run out of descriptors or memory."""

_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_EMPTY: Final = ("Content-Length", "0")
_CHUNKED: Final = (("Content-Type", "application/octet-stream"), ("Transfer-Encoding", "chunked"))


class Pipe:
    """One stream. Iterating over a sink yields its bytes, and raises `PipeError` if the stream is incomplete.

    Attributes:
        path: The URL path. Its last segment is secret.
        started: Whether the exec server has requested the pipe.
        cause: The exception raised by a source's iterator, if any.
    """

    def __init__(self, pipes: Pipes, chunks: AsyncIterator[bytes] | None) -> None:
        self.path = PREFIX + secrets.token_urlsafe(ID_BYTES)
        self.started = False
        self.cause: Exception | None = None
        self._pipes = pipes
        self._source = chunks
        self._buffer: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._readable = asyncio.Event()
        self._writable = asyncio.Event()
        self._ended = False
        self._error: str | None = None
        self._serving: asyncio.Task[None] | None = None
        self._expiry: timeouts.Timer | None = None

    def __repr__(self) -> str:
        return f"<{'sink' if self._source is None else 'source'} {self.path[: len(PREFIX) + 4]}…>"

    @property
    def is_sink(self) -> bool:
        """Whether the exec server writes to this pipe."""
        return self._source is None

    @property
    def error(self) -> str | None:
        """Why the stream failed, or `None`."""
        return self._error

    def url(self, address: str) -> str:
        """Returns the pipe's URL for an exec server that reaches this process at `address`."""
        host = f"[{address}]" if ":" in address else address
        return f"http://{host}:{self._pipes.port}{self.path}"

    def discard(self) -> None:
        """Invalidates the URL and aborts any transfer in progress. Idempotent."""
        self._end("it was discarded")
        self._buffer.clear()
        if self._serving is not None:
            self._serving.cancel()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yields the bytes of a sink as they arrive.

        Raises:
            PipeError: After the last bytes, if the stream is incomplete.
        """
        assert self.is_sink, "a source is read by the exec server"
        while True:
            while self._buffer:
                chunk = self._buffer.popleft()
                self._buffered_bytes -= len(chunk)
                if self._buffered_bytes < BUFFER_BYTES_MAX:
                    self._writable.set()
                yield chunk
            if self._ended:
                if self._error is not None:
                    raise PipeError(f"The stream is incomplete: {self._error}.")
                return
            self._readable.clear()
            await self._readable.wait()

    def _end(self, error: str | None) -> None:
        """Ends the stream. Only the first call sets the error."""
        self._pipes.forget(self)
        if self._expiry is not None:
            self._expiry.cancel()
        if not self._ended:
            self._ended = True
            self._error = error
        self._readable.set()
        self._writable.set()

    def _expire_in(self, seconds: float) -> None:
        self._expiry = timeouts.Timer(seconds, lambda: self._end(f"it was not requested within {seconds:g} s"))

    def _begin(self, serving: asyncio.Task[None] | None) -> None:
        self.started = True
        self._serving = serving
        if self._expiry is not None:
            self._expiry.cancel()

    async def _serve_sink(self, request: Request, connection: PipeConnection) -> None:
        """Receives a sink's body no faster than it is read, and responds with whether all of it was accepted."""
        body = request.body
        try:
            if request.expects_continue:
                await connection.send(CONTINUE)
            async for piece in connection.pieces(body, request.rest):
                self._buffer.append(bytes(piece))
                self._buffered_bytes += len(piece)
                self._readable.set()
                if self._buffered_bytes >= BUFFER_BYTES_MAX:
                    self._writable.clear()
                    await self._writable.wait()
        except PipeClosed:
            of_all = "" if body.length is None else f" of {body.length:,}"
            self._end(f"the connection closed after {body.count:,}{of_all} bytes")
            raise
        except (OSError, BadMessage) as error:
            self._end(f"the exec server aborted it ({error})")
            raise
        self._end(None)
        await connection.send(response_head(HTTPStatus.NO_CONTENT if self._error is None else HTTPStatus.GONE))

    async def _serve_source(self, connection: PipeConnection) -> None:
        """Sends a source no faster than the peer reads it, and stops if the peer disconnects."""
        gone = asyncio.ensure_future(connection.wait_disconnected())
        sending = asyncio.ensure_future(self._send(connection))
        try:
            await asyncio.wait({sending, gone}, return_when=asyncio.FIRST_COMPLETED)
            if not sending.done():
                raise PipeClosed
            sending.result()
        except (OSError, PipeClosed) as error:
            self._end(f"the exec server stopped fetching it ({type(error).__name__})")
            raise
        finally:
            sending.cancel()
            gone.cancel()
            await asyncio.wait({sending, gone})

    async def _send(self, connection: PipeConnection) -> None:
        await connection.send(response_head(HTTPStatus.OK, _CHUNKED))
        async for chunk in self._source_chunks():
            await connection.send_chunk(chunk)
        await connection.send_end()
        self._end(None)

    async def _source_chunks(self) -> AsyncIterator[memoryview]:
        """Yields the source's chunks, and distinguishes its errors from network errors."""
        assert self._source is not None, "a sink has nothing to send"
        try:
            async for chunk in self._source:
                if not isinstance(chunk, bytes | bytearray | memoryview):
                    raise TypeError(f"a chunk is {type(chunk).__name__}, but a command's input must be bytes")
                yield memoryview(chunk).cast("B")
        except Exception as error:
            self.cause = error
            self._end(f"its source failed: {error!r}")
            raise _SourceFailed from error


class _SourceFailed(Exception):
    """A source's iterator raised. The original exception is the cause."""


class Pipes:
    """The HTTP server for all pipes of this process.

    Args:
        host: The address to listen on, which is the one at which exec servers reach this process.
        port: The port to listen on; 0 picks a free one.
    """

    def __init__(self, host: str = "127.0.0.1", port: int = 0, *, pipes_max: int = PIPES_MAX) -> None:
        self.port = port
        self._host = host
        self._pipes_max = pipes_max
        self._waiting: dict[str, Pipe] = {}
        self._all: set[Pipe] = set()
        self._listening: list[socket.socket] = []
        self._tasks: set[asyncio.Task[None]] = set()
        """One task for each listening socket and one for each connection."""
        self._starting = asyncio.Lock()

    def __len__(self) -> int:
        return len(self._all)

    async def start(self) -> None:
        """Starts listening. Idempotent, even when called concurrently.

        Raises:
            OSError: The address cannot be bound.
        """
        async with self._starting:
            if self._listening:
                return
            self._listening = await _listen(self._host, self.port)
            self.port = self._listening[0].getsockname()[1]
            for listening in self._listening:
                self._spawn(self._accept(listening))

    async def stop(self) -> None:
        """Aborts all transfers and stops listening. Idempotent."""
        for pipe in list(self._all):
            pipe.discard()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        listening, self._listening = self._listening, []
        for sock in listening:
            sock.close()

    def source(self, chunks: AsyncIterator[bytes], *, expires_s: float = EXPIRES_S) -> Pipe:
        """Creates a pipe that the exec server reads from.

        Args:
            chunks: The data. Iteration starts only when the exec server requests the pipe.
            expires_s: How long the exec server has to request it.

        Raises:
            PipeError: Too many pipes are open.
        """
        return self._add(Pipe(self, chunks), expires_s)

    def sink(self, *, expires_s: float | None = None) -> Pipe:
        """Creates a pipe that the exec server writes to. Iterate over it to read the data.

        Args:
            expires_s: How long the exec server has to request it. By default there is no limit, because a command may
                run for a long time before it writes.

        Raises:
            PipeError: Too many pipes are open.
        """
        return self._add(Pipe(self, None), expires_s)

    def forget(self, pipe: Pipe) -> None:
        """Unregisters a pipe that has ended."""
        self._waiting.pop(pipe.path, None)
        self._all.discard(pipe)

    def _add(self, pipe: Pipe, expires_s: float | None) -> Pipe:
        if len(self._all) >= self._pipes_max:
            raise PipeError(f"There are {self._pipes_max:,} streams open: wait until some have ended.")
        self._waiting[pipe.path] = pipe
        self._all.add(pipe)
        if expires_s is not None:
            pipe._expire_in(expires_s)
        return pipe

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _accept(self, listening: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connected, _ = await loop.sock_accept(listening)
            except OSError as error:
                # A peer that disconnected before it was accepted is not worth reporting.
                await asyncio.sleep(ACCEPT_PAUSE_S if error.errno in _OUT_OF_RESOURCES else 0)
            else:
                self._spawn(self._serve(PipeConnection(connected)))

    async def _serve(self, connection: PipeConnection) -> None:
        """Serves one connection. Invalid requests are rejected silently; the pipe reports a failed transfer."""
        try:
            try:
                async with timeouts.timeout(HEAD_S_MAX):
                    request = await connection.read_request()
            except TimeoutError:
                connection.close()
                return
            except BadMessage:
                await connection.send(response_head(HTTPStatus.BAD_REQUEST, [_EMPTY]))
            else:
                await self._respond(request, connection)
            await connection.finish(LINGER_S)
        except OSError, PipeClosed, BadMessage, _SourceFailed:
            # Reset the connection, so that the peer cannot mistake the partial stream for a complete one.
            pass
        finally:
            connection.abort()

    async def _respond(self, request: Request, connection: PipeConnection) -> None:
        if request.method not in ("GET", "PUT"):
            await connection.send(response_head(HTTPStatus.METHOD_NOT_ALLOWED, [_EMPTY, ("Allow", "GET, PUT")]))
            return
        if request.ranged:
            await connection.send(response_head(HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE, [_EMPTY]))
            return
        pipe = self._waiting.get(request.target)
        if pipe is None or pipe.is_sink != (request.method == "PUT"):
            await connection.send(response_head(HTTPStatus.NOT_FOUND, [_EMPTY]))
            return
        del self._waiting[pipe.path]
        pipe._begin(asyncio.current_task())
        try:
            await (pipe._serve_sink(request, connection) if pipe.is_sink else pipe._serve_source(connection))
        finally:
            pipe._end("the exec server disconnected")


async def _listen(host: str, port: int) -> list[socket.socket]:
    """Opens a listening socket for each of the host's addresses, all on the same port.

    Raises:
        OSError: An address cannot be bound.
    """
    loop = asyncio.get_running_loop()
    addresses = await loop.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    opened: list[socket.socket] = []
    try:
        for family, address in dict.fromkeys((info[0], info[4]) for info in addresses):
            bind_address = (address[0], opened[0].getsockname()[1] if opened else port, *address[2:])
            opened.append(socket.create_server(bind_address, family=family, backlog=BACKLOG))
            opened[-1].setblocking(False)
    except BaseException:
        for sock in opened:
            sock.close()
        raise
    return opened
