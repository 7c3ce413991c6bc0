"""Connects the steps of a run to its host. Each kind of host adds the way to its store."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from math import inf
from random import Random
from typing import Any, Protocol, cast

from rota.io.logs.log import get_logger
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.client.io.steps import record_on, record_on_sync
from rota.queue.declarations.error_rules import Ancestry
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Rejected, Step, StepWrite, StoredSteps, Succeeded, Uncommitted
from rota.steps.idle import BRIEF_HOLD_S, HOLD_S, Evict, Idle, Resume
from rota.steps.io.commits import find_uncommitted
from rota.steps.io.services import StepServices
from rota.steps.io.task_activity import Origin
from rota.steps.tries import FailedTry, backoff_of_kind
from rota.worker.completions.step_failures import failed_try_of
from rota.worker.completions.tracebacks import handler_frames
from rota.worker.handlers.handler import AROUND
from rota.worker.io.execution.timeouts.try_timeout import Pause
lazy from rota.worker.io.execution.host import Host

log = get_logger("rota.worker")


class HostedSteps:
    """The part of `rota.steps.io.services.StepServices` that all hosts share. That protocol documents the methods."""

    replays = False
    runs_alone = False

    def __init__(self, host: Host, job: ClaimedJob, random: Random) -> None:
        self.host = host
        self.job = job
        self.compensates = host.handler.kind.compensate
        self.step_threads = host.handler.kind.step_threads
        self.random = random

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        return self.host.schema

    async def check_commits(self, conns: Mapping[str, Any], *, busy: Collection[str], blocking: bool) -> Uncommitted:
        """Returns which steps are not committed, given the connection of each."""
        return await find_uncommitted(cast("StepServices", self), conns, busy=busy, blocking=blocking)

    async def backoff(self, tries: int, ancestries: tuple[Ancestry, ...], *, blocking: bool) -> float | None:
        """Applies the kind's retry options."""
        return backoff_of_kind(self.host.handler.kind, tries, ancestries, random=self.random)

    async def write_on(self, conn: Any, write: Succeeded, *, blocking: bool) -> Step | Rejected:
        """Stores a result on the handler's connection."""
        await self.host.flush_stream(blocking=blocking)
        if blocking:
            return record_on_sync(conn, write, holder=self.host.holder, schema=self.host.schema)
        return await record_on(conn, write, holder=self.host.holder, schema=self.host.schema)

    async def reply[T](self, future: Future[T], *, blocking: bool) -> T:
        """Waits for a result from another thread. Raises `LeaseLost` if it is late and the job must stop."""
        return self.host.wait_for(future, job=self.job.id) if blocking else await asyncio.wrap_future(future)

    def call_in_thread(self, function: Callable[[], Any]) -> asyncio.Future[Any]:
        """Calls a function in a new thread. The loop's own pool is too small for steps that run for long."""
        pool = ThreadPoolExecutor(1, thread_name_prefix="rota-step")
        future = asyncio.wrap_future(pool.submit(copy_context().run, self.with_cleanup(function)))
        pool.shutdown(wait=False)
        return future

    def hold_job_until(self, ended: Future[None]) -> None:
        """Does nothing: a child process is killed with its threads."""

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
            "step failed",
            job_id=str(self.job.id),
            kind=self.job.kind,
            step=name,
            tries=tries,
            max_tries=max_tries,
            error=failed.error,
            exc_info=(type(error), error, handler_frames(error)),
        )

    def task_of(self, kind: str) -> str:
        """Returns the current name of the task that runs the jobs of a kind."""
        return self.host.handler.registry.task_of(kind)

    def decode_result(self, kind: str, text: str) -> Any:
        """Decodes the result of another job, as `app.result` does."""
        return self.host.handler.registry.decode_result(kind, text)

    def hold_s(self, *, at_join: bool) -> float:
        """Is brief if the event may need the run to end, unless a suspension would fail the job or roll it back."""
        must_stay = self.host.handler.kind.at_most_once or self.lent_connections(self.handler_task())
        return BRIEF_HOLD_S if (at_join or self.runs_alone) and not must_stay else HOLD_S

    def may_linger(self) -> bool:
        """Returns False in a test, if the handler holds a connection, and if a crash would fail the job."""
        return not (self.runs_alone or self.host.borrowed or self.job.max_tries == 1)

    def ask_worker(self, request: Idle | Resume) -> Future[Evict | None] | None:
        """Returns None, because there is no worker."""
        return None

    def pause_timeout(self) -> None:
        """Stops the clock of the job's timeout."""
        if self.host.timeout is not None:
            self.host.timeout.pause()

    def resume_timeout(self, *, restart: bool) -> None:
        """Lets that clock continue, or start again."""
        if self.host.timeout is not None:
            self.host.timeout.resume(restart=restart)

    def hold_timeout(self, *, paused: bool) -> None:
        """Stops that clock or lets it continue, in a run that is not idle."""
        if self.host.timeout is not None:
            self.host.timeout.hold(Pause.THREADS, paused)

    def time_left_s(self) -> float:
        """Returns the rest of the job's timeout, or infinity."""
        return inf if self.host.timeout is None else self.host.timeout.left_s

    def ask_threads_to_stop(self) -> None:
        """Sets `should_stop` for a plain handler."""
        self.host.stop_seen |= not self.host.handler.is_async

    def handler_awaits(self) -> asyncio.Future[Any] | None:
        """Returns what an async handler awaits, if the job's timeout does so on its behalf."""
        return None if self.host.timeout is None else self.host.timeout.awaited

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

    def has_tasks(self) -> bool:
        """Returns whether an async handler has created tasks that have not ended."""
        return bool(self.host.tasks)

    def created_tasks(self, loops: Iterable[asyncio.AbstractEventLoop]) -> Mapping[asyncio.Task[Any], Origin]:
        """Returns those tasks. For a plain handler, they are all tasks of `loops`, which it has started itself."""
        if self.host.handler.is_async:
            return dict(self.host.tasks or {})
        return {task: Origin(None, is_internal=False) for loop in loops for task in asyncio.all_tasks(loop)}

    def handler_coroutine(self) -> Any:
        """Returns the coroutine of an async handler, without the middleware around it."""
        return self.host.coroutine

    def lent_connections(self, owner: object) -> list[Any]:
        """Returns the connections that a task or a thread has from `ctx.connection`."""
        borrowed = self.host.borrowed
        return [one.lent for one in list(borrowed) if one.is_held and one.owner == owner] if borrowed else []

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
    """The synchronous form of `SqlSteps`."""

    def load(self, job_id: JobId, *, signals: bool = True) -> StoredSteps:
        """Returns all steps of a job."""
        ...

    def ended(self, job_id: JobId) -> frozenset[str] | None:
        """Returns the names of a job's steps that have ended, or None if it keeps no steps."""
        ...

    def write(self, writes: Sequence[StepWrite]) -> list[Step | Rejected]:
        """Stores writes."""
        ...

    def compensation_request(self, lease: Lease, *, handles_error: bool = False) -> str | None:
        """Records that a job compensates, and returns the reason if it has been cancelled."""
        ...

    def replace_notes(self, lease: Lease, name: str | None, notes: str) -> None:
        """Replaces the notes of a step or of the payload."""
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

    runs_alone = True

    def __init__(
        self, host: Host, job: ClaimedJob, *, store: LocalStore, random: Random, replays: bool = False
    ) -> None:
        super().__init__(host, job, random)
        self.replays = replays
        self._store = store

    async def load(self, *, blocking: bool) -> StoredSteps:
        """Returns the job's stored steps."""
        return self._store.load(self.job.id, signals=False)

    async def ended_steps(self, *, blocking: bool) -> frozenset[str] | None:
        """Returns the names of the job's steps that have ended."""
        return self._store.ended(self.job.id)

    async def write(self, write: StepWrite, *, blocking: bool) -> Step | Rejected:
        """Stores a write."""
        return self._store.write([write])[0]

    async def write_on(self, conn: Any, write: Succeeded, *, blocking: bool) -> Step | Rejected:
        """Stores a result at once, whatever becomes of the transaction."""
        return self._store.write([write])[0]

    async def compensation_request(self, *, handles_error: bool, blocking: bool) -> str | None:
        """Returns why the job was cancelled, if it was."""
        return self._store.compensation_request(self.job.lease, handles_error=handles_error)

    async def give_up_key(self, *, blocking: bool) -> None:
        """Does nothing: a write in memory removes the key, and holds no lock."""

    async def replace_notes(self, name: str | None, notes: str, *, blocking: bool) -> None:
        """Replaces the notes of a step or of the payload."""
        self._store.replace_notes(self.job.lease, name, notes)

    async def check_transactions(self, rolled_back: list[str], *, blocking: bool) -> Uncommitted:
        """Finds nothing: this store knows no transactions."""
        return Uncommitted()

    async def check_commits(self, conns: Mapping[str, Any], *, busy: Collection[str], blocking: bool) -> Uncommitted:
        """Finds nothing either."""
        return Uncommitted()

    async def joined(self, name: str, *, blocking: bool) -> list[Dependency]:
        """Returns the jobs of a join."""
        return self._store.dependencies(self.job.id, name)
