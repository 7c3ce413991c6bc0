"""The state of one exec call: the object that `async with app.exec(…) as run` yields.

Its output ends normally only if it is complete and the command succeeded; otherwise iterating it raises at the end. The
received bytes are checked against the length and digest in the receipt.
"""

import asyncio
import contextlib
import inspect
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Iterable
from pathlib import Path
from typing import Any, Final

from rota.errors import ExecError, ExecFailed, ExecLost, ExecRefused, ExecStopped
from rota.interfaces.commands import Call, QueuePosition, Stdin
from rota.io.clock import lease_clock
from rota.slots.digest import Digest
from rota.slots.io.pipe_server import Pipe, PipeError
from rota.slots.messages import EndedBy, Receipt, Work

CHUNK_BYTES: Final = 256 * 1024
"""The chunk size for reading input from a file or from bytes."""
RECEIPT_TIMEOUT_S: Final = 30.0
"""How long to wait for a receipt after the output broke off. It exceeds the time to detect a half-open connection."""
STOPPED_WAIT_S: Final = 5.0
"""The retry delay of a job whose command was handed back. A server that is shutting down is gone by then."""


class ExecRun:
    """Implements `rota.interfaces.commands.Run`. The client updates the state, and the caller reads it.

    Args:
        call: The command to run.
        job_id: The call's id on the wire.
        work: The JOB payload, without its stream URLs.
        stop: Requests the cancellation of a call.
        locate: Requests the queue position of a call.
    """

    def __init__(
        self,
        call: Call,
        job_id: str,
        work: Work,
        *,
        stop: Callable[[str], None],
        locate: Callable[[str], asyncio.Future[QueuePosition | None]],
    ) -> None:
        self.call = call
        self.job_id = job_id
        self.work = work
        self.wanted_at = lease_clock()
        self.last_position: QueuePosition | None = None
        """The last known position in the exec server's queue, not counting unclaimed jobs."""
        self.cancelled = False
        self.reading = False
        self._stop = stop
        self._locate = locate
        self._has_slot = asyncio.Event()
        self._ended = asyncio.Event()
        self._source: Pipe | None = None
        self._sink: Pipe | None = None
        self._placed = False
        self._receipt: Receipt | None = None
        self._error: ExecError | None = None
        self._closed = False
        self._error_raised = False
        """Whether the error has been raised to the caller."""
        self._stdout = self._read()

    # For the caller

    @property
    def stdout(self) -> AsyncIterator[bytes]:
        """The output as it arrives; see `rota.interfaces.commands.Run`."""
        if self._closed:
            raise RuntimeError("A command's output must be read inside its `async with` block.")
        return self._stdout

    @property
    def receipt(self) -> Receipt:
        """The command's result."""
        if self._receipt is None:
            raise RuntimeError("The command has no receipt (yet): read this after the `async with` block.")
        return self._receipt

    async def started(self) -> None:
        """Waits until the call has a slot."""
        while not self._has_slot.is_set():
            # The slot may be lost again before this task resumes.
            await self._has_slot.wait()
        if self._error is not None and not self._placed:
            self._error_raised = True
            raise self._error

    async def position(self) -> QueuePosition | None:
        """Returns the queue position, or `None` if the call has a slot or the position is unknown."""
        if self._has_slot.is_set():
            return None
        unclaimed = 0 if self.call.unclaimed is None else await self.call.unclaimed()
        # Other tasks may await the same future, so cancelling this one must not cancel it.
        place = await asyncio.shield(self._locate(self.job_id))
        return None if place is None or self._has_slot.is_set() else place.behind(unclaimed)

    def cancel(self) -> None:
        """Cancels the command or its wait for a slot."""
        if not (self._ended.is_set() or self.cancelled or self._closed):
            self.cancelled = True
            self._stop(self.job_id)

    # For the client

    @property
    def has_ended(self) -> bool:
        """Whether the call has a receipt or has failed."""
        return self._ended.is_set()

    def attach(self, source: Pipe | None, sink: Pipe | None) -> None:
        """Records that the call has a slot, and attaches its pipes."""
        self._source, self._sink, self._placed = source, sink, True
        self._has_slot.set()

    def requeue(self) -> None:
        """Returns the call to the waiting state, because its offer had expired."""
        self._has_slot.clear()
        self._discard()
        self._source, self._sink, self._placed = None, None, False

    def settle(self, receipt: Receipt) -> None:
        """Ends the call with a receipt."""
        self._receipt = receipt
        self._end()

    def fail(self, error: ExecError) -> None:
        """Ends the call without a receipt, unless it has already ended."""
        if not self._ended.is_set():
            self._error = error
            self._end()

    async def finish(self) -> None:
        """Waits for the call to end. Unread output is discarded; half-read output cancels the command.

        Raises:
            ExecError: As for `stdout`, if `check` is set and the call was not cancelled.
        """
        if self.reading:
            self.cancel()
            await self._ended.wait()
        else:
            try:
                async for _ in self._stdout:
                    pass
            except ExecError:
                if self.call.check and not self.cancelled:
                    raise
        if self._error is not None and not self._error_raised:
            raise self._error

    async def close(self) -> None:
        """Releases the call's pipes."""
        self._closed = True
        self._discard()
        with contextlib.suppress(RuntimeError):  # Another task is still reading the output, and will find it broken.
            await self._stdout.aclose()

    def _end(self) -> None:
        self._ended.set()
        self._has_slot.set()
        self._discard_unused()

    def _discard_unused(self) -> None:
        """Discards the pipes that the ended command will never use."""
        if self._source is not None:
            self._source.discard()
        if self._sink is not None and (self._error is not None or not self._sink.started):
            self._sink.discard()

    def _discard(self) -> None:
        for pipe in (self._source, self._sink):
            if pipe is not None:
                pipe.discard()

    async def _read(self) -> AsyncGenerator[bytes, None]:
        count, digest = 0, Digest()
        self.reading = True
        pipe_error: PipeError | None = None
        while True:
            await self.started()
            sink = self._sink
            try:
                if sink is not None:
                    async for chunk in sink:
                        count += len(chunk)
                        digest.update(chunk)
                        self.call.moved()
                        yield chunk
            except PipeError as error:
                if self._sink is not sink:
                    # The offer had expired before the command started, so the call is waiting again.
                    continue
                pipe_error = error
            break
        await self._wait_for_end(pipe_error)
        self.reading = False
        self._verify(count, digest, pipe_error)

    async def _wait_for_end(self, pipe_error: PipeError | None) -> None:
        try:
            async with asyncio.timeout(None if pipe_error is None else RECEIPT_TIMEOUT_S):
                await self._ended.wait()
        except TimeoutError:
            self.fail(ExecLost(f"The output of {self.call.service} broke off ({pipe_error}), and no receipt arrived."))

    def _verify(self, count: int, digest: Digest, pipe_error: PipeError | None) -> None:
        if self._error is not None:
            self._error_raised = True
            raise self._error
        receipt = self.receipt
        if not receipt.ok:
            if self.call.check or self.cancelled:
                cause = None if self._source is None else self._source.cause
                if cause is not None and receipt.ended_by == EndedBy.BROKEN:
                    # The exec server only saw a broken stream. The cause is known only on this side.
                    reason = f"its input could not be read here ({type(cause).__name__}: {cause})."
                    raise ExecFailed(f"{self.call.service} failed: {reason}", receipt=receipt) from cause
                raise error_of(self.call.service, receipt)
            return
        if not self.call.output:
            return
        complete = count == receipt.bytes_out and receipt.dropped_bytes == 0 and not digest.contradicts(receipt.digest)
        if not complete:
            raise ExecFailed(
                f"The output of {self.call.service} is incomplete: {count:,} of {receipt.bytes_out:,} bytes "
                f"arrived, {receipt.dropped_bytes:,} were over its limit{f' ({pipe_error})' if pipe_error else ''}. "
                "Do not use the partial output.",
                receipt=receipt,
            )


def error_of(service: str, receipt: Receipt) -> ExecError:
    """Returns the exception for an unsuccessful receipt. Its message includes the most relevant line of stderr."""
    reason = receipt.error or _describe_end(receipt)
    line = f" stderr: {receipt.stderr_line}" if receipt.stderr_line else ""
    if receipt.retryable and receipt.ended_by in (EndedBy.STOPPED, EndedBy.REFUSED):
        return ExecStopped(f"{service} was handed back by its exec server: {reason}", after_s=STOPPED_WAIT_S)
    if receipt.ended_by == EndedBy.REFUSED:
        return ExecRefused(f"{service} was not run: {reason}")
    return ExecFailed(f"{service} failed: {reason}{line}", receipt=receipt)


def _describe_end(receipt: Receipt) -> str:
    if receipt.ended_by != EndedBy.EXIT:
        return f"it ended by {receipt.ended_by} after {receipt.duration_s:.1f} s."
    if receipt.signal is not None:
        return f"it was killed by {receipt.signal}."
    return f"it exited with status {receipt.exit}."


async def chunks_of(stdin: Stdin, *, moved: Callable[[], None]) -> AsyncIterator[bytes]:
    """Yields a command's input in chunks. Files and blocking iterables are read in a thread."""
    async for chunk in _chunks(stdin):
        moved()
        yield chunk


async def _chunks(stdin: Any) -> AsyncIterator[bytes]:
    if isinstance(stdin, bytes | bytearray | memoryview):
        view = memoryview(stdin)
        for start in range(0, len(view), CHUNK_BYTES):
            yield bytes(view[start : start + CHUNK_BYTES])
    elif isinstance(stdin, Path):
        with await asyncio.to_thread(stdin.open, "rb") as file:
            async for chunk in _file(file):
                yield chunk
    elif hasattr(stdin, "read"):
        async for chunk in _file(stdin):
            yield chunk
    elif isinstance(stdin, AsyncIterable):
        async for chunk in stdin:
            yield chunk
    else:
        pieces = iter(stdin)
        while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
            yield piece


async def _file(file: Any) -> AsyncIterator[bytes]:
    # Prefer `read1`, which returns the available bytes without waiting for a slow writer to fill a chunk.
    read = getattr(file, "read1", file.read)
    if inspect.iscoroutinefunction(read):
        # An asyncio stream. Iterating it would split on newlines, which binary data may not contain.
        while chunk := await read(CHUNK_BYTES):
            yield chunk
        return
    while chunk := await asyncio.to_thread(read, CHUNK_BYTES):
        yield chunk


def check_stdin(stdin: object) -> None:
    """Validates the type of a command's input before a slot is requested.

    Raises:
        ExecRefused: The type is not supported.
    """
    if isinstance(stdin, str) or not (
        stdin is None
        or isinstance(stdin, bytes | bytearray | memoryview | Path | Iterable | AsyncIterable)
        or hasattr(stdin, "read")
    ):
        raise ExecRefused(
            f"stdin={type(stdin).__name__} is not valid input: pass bytes, a Path, an open binary file, or "
            "chunks of bytes."
        )
