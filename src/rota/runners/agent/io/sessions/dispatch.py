"""Runs a session's ops one at a time: validates the arguments, stops an op in time, and turns failures into errors."""

import asyncio
import errno
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from rota.errors import ProtocolError
from rota.io import timeouts
from rota.io.cancellation import run_shielded
from rota.runners import ops
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.codes import JobType, OpCode
from rota.runners.failures import OpFailure
from rota.runners.messages import OpError, Part

Checkpoint = Callable[[], None]
"""Raises if the op has been stopped. Long work in a thread calls it at every step."""


class OpDispatcher(ABC):
    """The part of a session that does not depend on its ops.

    Args:
        job_type: Selects the ops that the session has.
    """

    def __init__(self, job_type: JobType) -> None:
        self._job_type = job_type
        self._running: asyncio.Task[Part] | None = None

    async def run(
        self,
        op: str,
        args: Mapping[str, Any],
        *,
        timeout_s: float,
        progress: OnProgress,
        cancelled: asyncio.Event,
    ) -> Part | OpError:
        """Executes one op.

        Args:
            op: The name of the op.
            args: Its arguments as received, not yet validated.
            timeout_s: After this many seconds, the op is stopped with the error `timeout`.
            progress: Receives progress reports.
            cancelled: When this is set, the op is stopped with the error `cancelled`.

        Returns:
            The op's result struct from `rota.runners.ops`, or an error.
        """
        try:
            parsed = ops.args_of(self._job_type, op, dict(args))
        except ProtocolError as error:
            return OpError(code=error.code, message=str(error), retryable=False)
        if cancelled.is_set():
            return _stop_error(cancelled, timeout_s)
        self._running = work = asyncio.create_task(self._dispatch(parsed, op, timeout_s, progress))
        stop = asyncio.create_task(cancelled.wait())
        try:
            await timeouts.wait_any({work, stop}, timeout_s + self._slack_s(parsed))
        finally:
            stop.cancel()
            await stop_task(work)
        if work.cancelled():
            return _stop_error(cancelled, timeout_s)
        exception = work.exception()
        if exception is None:
            return work.result()
        if isinstance(exception, OpFailure):
            return exception.error
        if isinstance(exception, OSError) and exception.errno in (errno.ENOSPC, errno.EDQUOT):
            return OpError(code=OpCode.DISK_FULL, message="The disk is full (runner_scratch).", retryable=True)
        raise exception

    async def close(self) -> None:
        """Stops the running op and frees the session's resources. Safe to repeat. The caller deletes the folder."""
        await run_shielded(self._close())

    async def _close(self) -> None:
        if self._running is not None:
            await stop_task(self._running)
        await self._release()

    def _slack_s(self, args: Part) -> float:
        """Returns the extra time for an op that enforces its timeout itself."""
        return 0.0

    @abstractmethod
    def _dispatch(self, args: Part, op: str, timeout_s: float, progress: OnProgress) -> Coroutine[None, None, Part]:
        """Executes an op whose arguments have the right types. It raises `OpFailure` to answer with an error."""

    @abstractmethod
    async def _release(self) -> None:
        """Frees the session's resources. No op is running."""


async def stop_task(task: asyncio.Task[Any]) -> None:
    """Cancels a task unless it is done, and waits for its end even if the caller is cancelled meanwhile."""
    if task.cancel():
        _, interrupted = await run_shielded(asyncio.wait([task]))
        if interrupted:
            raise asyncio.CancelledError


async def stop_all(tasks: list[asyncio.Task[None]]) -> None:
    """Stops several tasks like `stop_task`."""
    await asyncio.gather(*map(stop_task, tasks))


async def in_thread[T](work: Callable[[Checkpoint], T]) -> T:
    """Runs blocking work in a thread. Cancelling stops it at its next checkpoint, so it never overlaps the next op."""
    stopped = threading.Event()

    def checkpoint() -> None:
        if stopped.is_set():
            raise OpFailure(OpCode.CANCELLED, "The op was stopped.")

    running = asyncio.get_running_loop().run_in_executor(None, work, checkpoint)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        stopped.set()
        await run_shielded(asyncio.wait([running]))
        running.exception()  # marks it as retrieved
        raise


def _stop_error(cancelled: asyncio.Event, timeout_s: float) -> OpError:
    if cancelled.is_set():
        return OpError(code=OpCode.CANCELLED, message="The op was stopped.", retryable=False)
    return OpError(
        code=OpCode.TIMEOUT, message=f"The op did not end within {timeout_s:g} s and was stopped.", retryable=True
    )
