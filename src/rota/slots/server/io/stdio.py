"""The server's ends of one command's stdin, stdout and stderr.

Writing stdin and reading both outputs always happen concurrently, so that a command cannot deadlock on a full pipe.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from typing import Any, Final, Protocol

from rota.errors import PipeError
from rota.io import timeouts
from rota.io.process.subreapers.pipes import Drain, Reader, Writer
from rota.slots.messages import STDOUT_PREFIX_BYTES_MAX
from rota.slots.server.files import Routes
from rota.slots.server.io.pipe_client import PipeClient, Unfinished

COMMIT_BYTES: Final = STDOUT_PREFIX_BYTES_MAX
"""An output up to this size is sent only once its command has succeeded."""
LINGER_S: Final = 5.0
"""How long to keep reading an output after the command's processes are dead. Another process may hold it open.

It is also how long the rest of a terminated command's stdout waits for a reader that takes nothing.
"""


class Command(Protocol):
    """The callbacks of the command that owns the streams."""

    def count_stdin(self, count: int) -> None:
        """Counts bytes written to the command's stdin."""

    def take_stdout[Data: (bytes, memoryview)](self, data: Data) -> Data:
        """Records bytes from stdout, and returns the part that may be forwarded."""

    def take_stderr(self, data: bytes) -> None:
        """Records bytes from stderr."""

    def stream_failed(self, error: str) -> None:
        """Terminates the command because one of its streams failed."""


class Stdio:
    """The streams of one command.

    Attributes:
        delivered: Whether all of stdout was sent to the client's pipe.
    """

    def __init__(self, command: Command, stdout: int, stderr: int) -> None:
        self._loop = asyncio.get_running_loop()
        self._command = command
        self._stopping: asyncio.Future[None] = self._loop.create_future()
        self._succeeded: asyncio.Future[bool] = self._loop.create_future()
        self._aborting: asyncio.Future[None] = self._loop.create_future()
        self._chunks_sent = 0
        self.delivered = False
        self._stderr = Drain(stderr, command.take_stderr)
        self._stdout: Drain | None = None
        self._stdout_task: asyncio.Task[None] | None = None
        self._stdin_task: asyncio.Task[None] | None = None
        if stdout >= 0:
            self._stdout = Drain(stdout, command.take_stdout)

    @classmethod
    def open(cls, command: Command, routes: Routes, pipe_client: PipeClient) -> tuple[Stdio, tuple[int, int, int]]:
        """Opens the streams that a job specifies.

        Returns:
            The streams, and the command's three descriptors. The caller closes those after passing them on.

        Raises:
            OSError: No file descriptors are available.
        """
        (out_read, out_write), (error_read, error_write), (in_read, in_write) = _pipes(with_stdin=bool(routes.stdin))
        stdio = cls(command, -1 if routes.stdout else out_read, error_read)
        if routes.stdout:
            stdio._stdout_task = stdio._loop.create_task(stdio._send(pipe_client, routes.stdout, Reader(out_read)))
        if routes.stdin:
            stdio._stdin_task = stdio._loop.create_task(stdio._feed(pipe_client, routes.stdin, Writer(in_write)))
        return stdio, (in_read, out_write, error_write)

    def stop(self, *, abort: bool) -> None:
        """Records that the command is being terminated. `abort` drops the rest of its output. Idempotent."""
        if abort and not self._aborting.done():
            self._aborting.set_result(None)
        if not self._stopping.done():
            self._stopping.set_result(None)
        self.set_outcome(succeeded=False)

    def set_outcome(self, *, succeeded: bool) -> None:
        """Records whether the command succeeded, so that its output may be committed. The first call wins."""
        if not self._succeeded.done():
            self._succeeded.set_result(succeeded)

    async def end_input(self) -> None:
        """Stops writing stdin, because the command has exited."""
        if self._stdin_task is not None:
            self._stdin_task.cancel()
            await asyncio.wait({self._stdin_task})

    async def close(self) -> None:
        """Waits for both outputs to end. Sending stdout may take as long as the command's limits allow."""
        drains = [self._stderr] if self._stdout is None else [self._stderr, self._stdout]
        for drain in drains:
            drain.finish()
        if self._stdout_task is not None:
            either: set[asyncio.Future[None]] = {self._stdout_task, self._stopping}
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        still_open = [drain.ended for drain in drains if not drain.ended.done()]
        if still_open:
            await timeouts.wait_any({asyncio.gather(*still_open)}, LINGER_S)
        for drain in drains:
            drain.close()
        if self._stdout_task is not None and not self._stdout_task.done():
            sent = -1
            while sent != self._chunks_sent and not self._aborting.done():
                sent = self._chunks_sent
                either = {self._stdout_task, self._aborting}
                await timeouts.wait_any(either, LINGER_S)
            self.stop(abort=True)
            await asyncio.wait({self._stdout_task}, timeout=LINGER_S)
            self._stdout_task.cancel()
            await asyncio.wait({self._stdout_task})

    async def _feed(self, pipe_client: PipeClient, url: str, writer: Writer) -> None:
        async def write(piece: memoryview) -> None:
            await writer.write(piece)
            self._command.count_stdin(len(piece))

        try:
            await pipe_client.fetch(url, write, what="stdin")
        except Exception as error:
            self._command.stream_failed(_describe(error))
            # Closing stdin here would look like the end of a complete input. Keep it open until the command is dead.
            await self._loop.create_future()
        finally:
            writer.close()

    async def _send(self, pipe_client: PipeClient, url: str, reader: Reader) -> None:
        """Sends stdout until it ends or is aborted, then reads the remainder to count it."""
        sending = self._loop.create_task(self._put(pipe_client, url, reader))
        try:
            either: set[asyncio.Future[Any]] = {sending, self._aborting}
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            sending.cancel()
            await asyncio.wait({sending})
            with contextlib.suppress(asyncio.CancelledError):
                self.delivered = sending.result()
        except Exception as error:
            self._command.stream_failed(_describe(error))
        finally:
            sending.cancel()
        try:
            while data := await reader.read():
                self._command.take_stdout(data)
        finally:
            reader.close()

    async def _put(self, pipe_client: PipeClient, url: str, reader: Reader) -> bool:
        buffered = bytearray()
        while len(buffered) <= COMMIT_BYTES and (data := await reader.read()):
            buffered += self._command.take_stdout(data)
        if len(buffered) <= COMMIT_BYTES and not await self._succeeded:
            return False
        await pipe_client.put(url, self._chunks(bytes(buffered), reader), what="stdout")
        return True

    async def _chunks(self, first: bytes, reader: Reader) -> AsyncIterator[memoryview]:
        yield memoryview(first)
        while data := await reader.read():
            yield self._command.take_stdout(data)
            self._chunks_sent += 1
        if not await self._succeeded:
            raise Unfinished


def _describe(error: Exception) -> str:
    """Describes a stream failure. The text of an unexpected error is omitted: it may contain the secret URL."""
    return (
        str(error) if isinstance(error, PipeError) else f"A stream failed in the exec server: {type(error).__name__}."
    )


def _pipes(*, with_stdin: bool) -> tuple[tuple[int, int], tuple[int, int], tuple[int, int]]:
    """Opens pipes for stdout, stderr and stdin (or `/dev/null` for stdin). On `OSError`, none is left open."""
    opened: list[int] = []
    try:
        opened += os.pipe()
        opened += os.pipe()
        opened += os.pipe() if with_stdin else (os.open(os.devnull, os.O_RDONLY), -1)
    except OSError:
        for descriptor in opened:
            os.close(descriptor)
        raise
    return (opened[0], opened[1]), (opened[2], opened[3]), (opened[4], opened[5])
