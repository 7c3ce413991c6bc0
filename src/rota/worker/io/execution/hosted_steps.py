"""Connects the steps of a run to its host. Each kind of host adds the way to its store."""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from random import Random
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar

import msgspec

from rota.errors import LeaseLost
from rota.ids import JobId
from rota.io.logs.log import get_logger
from rota.queue.batch_results import RESULT_DECODER
from rota.queue.client.io.steps import record_on, record_on_sync
from rota.queue.error_rules import Ancestry
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Rejected, Step, StepWrite, StoredSteps, Succeeded
from rota.steps.tries import FailedTry, backoff_of_kind
from rota.worker.handler import AROUND
from rota.worker.step_failures import failed_try_of
from rota.worker.tracebacks import handler_frames

if TYPE_CHECKING:
    from rota.worker.io.execution.host import Host

T = TypeVar("T")

STOP_CHECK_S: Final = 0.2
"""How often a thread that waits for the store checks whether its job must stop."""

log = get_logger("rota.worker")


class HostedSteps:
    """The part of `rota.steps.io.services.StepServices` that all hosts share. That protocol documents the methods."""

    replays = False

    def __init__(self, host: "Host", job: ClaimedJob, random: Random) -> None:
        self.host = host
        self.job = job
        self.random = random

    async def backoff(self, tries: int, ancestries: tuple[Ancestry, ...], *, blocking: bool) -> float | None:
        """Applies the kind's retry options."""
        return backoff_of_kind(self.host.handler.kind, tries, ancestries, random=self.random)

    async def write_on(self, conn: Any, write: Succeeded, *, blocking: bool) -> Step | Rejected:
        """Stores a result on the handler's connection."""
        if blocking:
            return record_on_sync(conn, write, holder=self.host.holder, schema=self.host.schema)
        return await record_on(conn, write, holder=self.host.holder, schema=self.host.schema)

    async def reply(self, future: Future[T], *, blocking: bool) -> T:
        """Waits for a result from another thread. Raises `LeaseLost` if it is late and the job must stop."""
        if not blocking:
            return await asyncio.wrap_future(future)
        while True:
            try:
                return future.result(STOP_CHECK_S)
            except TimeoutError:
                if future.done():
                    return future.result()
            if self.host.should_stop():
                raise LeaseLost(f"Job {self.job.id} must stop: it has lost its lease or was cancelled.")

    def call_in_thread(self, function: Callable[[], Any]) -> asyncio.Future[Any]:
        """Calls a function in a new thread. The loop's own pool is too small for steps that run for long."""
        pool = ThreadPoolExecutor(1, thread_name_prefix="rota-step")
        future = asyncio.wrap_future(pool.submit(copy_context().run, self.with_cleanup(function)))
        pool.shutdown(wait=False)
        return future

    def with_cleanup(self, function: Callable[[], Any]) -> Callable[[], Any]:
        """Adds what a framework does around a plain handler, such as closing the thread's old connections."""
        around = getattr(self.host.handler.function, AROUND, None)
        return function if around is None else around(function, is_async=False)

    def describe(self, error: BaseException) -> FailedTry | None:
        """Describes what a step raised."""
        return failed_try_of(error)

    def report_failure(self, name: str, error: BaseException, failed: FailedTry, *, tries: int, max_tries: int) -> None:
        """Logs a failed try."""
        log.error(
            "step failed", job_id=str(self.job.id), kind=self.job.kind, step=name, tries=tries, max_tries=max_tries,
            error=failed.error, exc_info=(type(error), error, handler_frames(error)),
        )  # fmt: skip

    def decode_result(self, kind: str, text: str) -> Any:
        """Decodes the result of another job, as `app.result` does."""
        decode = getattr(self.host.handler.function, RESULT_DECODER, None)
        return msgspec.json.decode(text) if decode is None else decode(kind, text)

    def progressed(self) -> None:
        """Records that the job made progress."""
        self.host.progressed(None)

    def must_stop(self) -> bool:
        """Like `Host.should_stop`, but does not record that the handler has seen the request."""
        timeout = self.host.timeout
        return self.host.must_stop() or (timeout is not None and timeout.expired)

    def was_interrupted(self, *, in_thread: bool) -> bool:
        """Returns whether the handler has seen a request to stop, or the timeout has interrupted it."""
        timeout = self.host.timeout
        return self.host.stop_seen or (not in_thread and timeout is not None and timeout.exceeded)

    def awaits_connection(self) -> bool:
        """Returns whether the handler is entering or leaving a block of `ctx.connection`."""
        return any(not borrowed.is_held for borrowed in list(self.host.borrowed or ()))

    def has_finished(self) -> bool:
        """Returns whether the handler has written the job's success itself."""
        return self.host.written is not None

    def handler_task(self) -> asyncio.Task[Any] | None:
        """Returns the task of an async handler."""
        return self.host.task if self.host.handler.is_async else None

    def handler_thread(self) -> int | None:
        """Returns the identifier of the thread of a plain handler."""
        return self.host.thread


class LocalStore(Protocol):
    """The synchronous form of `StepStore`."""

    def load(self, job_id: JobId, *, signals: bool = True) -> StoredSteps:
        """Returns all steps of a job."""
        ...

    def write(self, writes: Sequence[StepWrite]) -> list[Step | Rejected]:
        """Stores writes."""
        ...

    def dependencies(self, job_id: JobId, name: str | None) -> list[Dependency]:
        """Returns the jobs of a join."""
        ...


class LocalSteps(HostedSteps):
    """The steps of a run whose store is in memory.

    Args:
        store: Such as `MemoryStore.steps`.
        replays: Whether to suspend the job after each step that it records.
    """

    def __init__(
        self, host: "Host", job: ClaimedJob, *, store: LocalStore, random: Random, replays: bool = False
    ) -> None:
        super().__init__(host, job, random)
        self.replays = replays
        self._store = store

    async def load(self, *, blocking: bool) -> StoredSteps:
        """Returns the job's stored steps."""
        return self._store.load(self.job.id, signals=False)

    async def write(self, write: StepWrite, *, blocking: bool) -> Step | Rejected:
        """Stores a write."""
        return self._store.write([write])[0]

    async def write_on(self, conn: Any, write: Succeeded, *, blocking: bool) -> Step | Rejected:
        """Stores a result at once, whatever becomes of the transaction."""
        return self._store.write([write])[0]

    async def give_up_key(self, *, blocking: bool) -> None:
        """Does nothing: a write in memory removes the key, and holds no lock."""

    async def joined(self, name: str, *, blocking: bool) -> list[Dependency]:
        """Returns the jobs of a join."""
        return self._store.dependencies(self.job.id, name)
