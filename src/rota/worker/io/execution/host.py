"""The base class for whatever runs a handler. A handler's `Context` forwards its calls to this host.

The hosts are `job_run.JobRun` in a worker, `child_host.ChildHost` in a child process, `rota.testing.ran.MemoryHost`
in a test, and the one in `rota.tasks.io.direct_call` for a task that is called like a function.
"""

import asyncio
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager
from contextvars import Context as Variables
from typing import Any, Final

from msgspec import Struct

from rota.errors import LeaseLost, RotaError, StepError
from rota.interfaces.commands import Call, Commands, Completed
from rota.interfaces.sessions import Sessions
from rota.io import machine_waits, sync_bridge
from rota.io.logs.log import get_logger, redacted
from rota.io.postgres.job_pool import JobPool
from rota.io.run_command import run_buffered
from rota.io.without_loop import without_loop
from rota.model.ids import BatchId, Holder, JobId
from rota.queue.arguments.mistakes import STORED_MAX, Mistake
from rota.queue.batch_results import BatchReader
from rota.queue.io.batch_results import SqlBatchReader
from rota.queue.io.statements import queue_sql
from rota.queue.job import ClaimedJob, Finish, NewJob
from rota.queue.new_job import size_of
from rota.queue.payloads.note import parse_notes
from rota.queue.payloads.noted import ReceivedJson, noted
from rota.queue.steps import Rejected
from rota.queue.streams import Emitted
from rota.steps.io import sqlalchemy_uses
from rota.steps.io.first import IN_RACE
from rota.steps.io.run import StepRun
from rota.steps.io.services import StepServices
from rota.steps.io.step_try import step_should_stop
from rota.steps.io.task_activity import Origin
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.ctx.borrowed import BorrowedConnection
from rota.worker.io.execution.ctx.emitter import Emitter
from rota.worker.io.execution.timeouts.try_timeout import Pause, TryTimeout
from rota.worker.io.hooks.state import NO_ACTIVE_HOOKS, ActiveHooks

STOP_CHECK_S: Final = 0.2
"""How often a thread that waits for a command or a step checks whether its job must stop."""

log = get_logger("rota.worker")


class Written(Struct, frozen=True):
    """A success that the handler wrote in its own transaction. `known_committed` is true if that is known to have
    committed."""

    batch_id: BatchId | None = None
    known_committed: bool = False


class Host(ABC):
    """Records what a handler does through its context during one run.

    Attributes:
        handler: The job's handler.
        borrowed: The connections from `ctx.connection` that the handler holds or waits for, or None.
        coroutine: The coroutine of an async handler, without the middleware around it.
        emitter: The run's stream items, from its first `ctx.emit` on.
        failure_variables: The context variables with which to log the run's exception, if middleware was around it.
        follow_ups: The jobs to enqueue together with the job's success.
        follow_ups_size: Their size. It is set only while there are any.
        last_progress: The last value of `ctx.progress`, which `ctx.finish_with` stores with the success.
        payload_text: The text of the payload, if decoding it may have taken a snapshot.
        steps: The run's steps, from its first step call on.
        stop_seen: Whether the handler has learned that it must stop. If so, its return value is not a result.
        task: The task that is running the job, if any.
        tasks: The unfinished tasks that the handler has created outside steps (see `handler_tasks`), or None.
        thread: The identifier of the thread that runs a plain handler.
        timeout: The timeout of the try, if it has one.
        warned: The warnings that `warn` has reported, or None.
        written: The success that the handler wrote with `ctx.finish_with`, if any.
        yield_asked: Whether a more urgent job is waiting for this job's slot.
    """

    __slots__ = (
        "borrowed",
        "coroutine",
        "emitter",
        "failure_variables",
        "follow_ups",
        "follow_ups_size",
        "handler",
        "last_progress",
        "payload_text",
        "steps",
        "stop_seen",
        "task",
        "tasks",
        "thread",
        "timeout",
        "warned",
        "written",
        "yield_asked",
    )

    handler: Handler

    def reset(self) -> None:
        """Prepares for a new run."""
        self.borrowed: set[BorrowedConnection] | None = None
        self.coroutine: Any = None
        self.emitter: Emitter | None = None
        self.failure_variables: Variables | None = None
        self.follow_ups: Sequence[NewJob] = ()
        self.last_progress: dict[str, Any] | None = None
        self.payload_text: ReceivedJson | None = None
        self.steps: StepRun | None = None
        self.stop_seen = False
        self.task: asyncio.Task[Any] | None = None
        self.tasks: dict[asyncio.Task[Any], Origin] | None = None
        self.thread: int | None = None
        self.timeout: TryTimeout | None = None
        self.warned: set[tuple[JobId, Mistake, str]] | None = None
        self.written: Written | None = None
        self.yield_asked = False
        if sqlalchemy_uses.ORM in sys.modules and sqlalchemy_uses.ORM not in sqlalchemy_uses.LISTENING:
            sqlalchemy_uses.listen(sqlalchemy_uses.ORM)

    def decode_payload(self, job: ClaimedJob) -> Any:
        """Returns the payload for the handler, or raises `PayloadError`."""
        if job._payload_notes is None and not self.handler.runs_code:
            return self.handler.decode(job.payload)
        note = parse_notes(job._payload_notes)
        if not (self.handler.runs_code or note.has_undeclared_class()):
            return self.handler.decode(noted(job.payload, note))
        self.payload_text = ReceivedJson(job.payload, note)
        return self.handler.decode(self.payload_text)

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        return "rota"

    @property
    def holder(self) -> Holder | None:
        """The holder of the job's lease, or None if it is not checked."""
        return None

    @property
    def hooks(self) -> ActiveHooks:
        """The lifespan state and the enqueue middleware of this process."""
        return NO_ACTIVE_HOOKS

    @abstractmethod
    def must_stop(self) -> bool:
        """Returns whether the job must stop."""

    def is_overdue(self) -> bool:
        """Returns whether the try has timed out or stalled."""
        return self.timeout is not None and self.timeout.expired

    def should_stop(self) -> bool:
        """Like `must_stop`, but for the handler: includes the timeout, and records that it has seen the request."""
        if self.must_stop() or (self.timeout is not None and self.timeout.expired):
            self.stop_seen = True
        return self.stop_seen

    def wait_for[T](self, future: Future[T], *, job: JobId | str | None) -> T:
        """Blocks until another thread has a result. Raises `LeaseLost` if it is late and the job must stop."""
        while True:
            try:
                return future.result(STOP_CHECK_S)
            except TimeoutError:
                if future.done():
                    return future.result()
            self.check_may_wait(job)

    @contextmanager
    def watching_machines(self, variables: Variables) -> Iterator[machine_waits.Listener]:
        """Pauses the try's timeout while a call of the handler, which runs with `variables`, waits for a machine."""
        listener = machine_waits.Listener(self.hold_for_machine)
        variables.run(machine_waits.LISTENERS.set, (listener,))
        try:
            yield listener
        finally:
            listener.close()

    def hold_for_machine(self, paused: bool) -> None:
        """Pauses the try's timeout because of a wait for a machine, or renews or ends that pause."""
        if self.timeout is not None:
            self.timeout.hold(Pause.MACHINE, paused)

    def hold_for_resource(self, paused: bool) -> None:
        """Pauses the try's timeout while a resource loads, or ends that pause."""
        if self.timeout is not None:
            self.timeout.hold(Pause.RESOURCE, paused)

    def check_may_wait(self, job: JobId | str | None) -> None:
        """Raises `LeaseLost` if the job or the caller's step must stop."""
        if self.should_stop() or step_should_stop():
            raise LeaseLost(f"Job {job} must stop: it has lost its lease or was cancelled.") from None

    def add_follow_up(self, job: NewJob) -> None:
        """Records a job to enqueue together with the success."""
        if not isinstance(self.follow_ups, list):
            # Most jobs have no follow-ups, so the list is created on first use.
            self.follow_ups = []
            self.follow_ups_size = 0
        self.follow_ups.append(job)
        self.follow_ups_size += size_of([job])

    def warn(self, job: ClaimedJob, mistake: Mistake, reason: str, step: str | None) -> None:
        """Reports a likely mistake once; see `rota.queue.arguments.mistakes`."""
        if self.warned is None:
            self.warned = set()
        if (job.id, mistake, reason) in self.warned:
            return
        self.warned.add((job.id, mistake, reason))
        fields = {"kind": job.kind, **({"step": step} if step else {}), "reason": redacted(reason)}
        # A direct call of a task and the in-memory queue have no holder.
        if self.holder is None or len(self.warned) > STORED_MAX or not self.runs(job.id):
            log.warning(mistake.value, job_id=str(job.id), **fields)
        else:
            self.store_log("warning", mistake.value, fields)

    def runs(self, job_id: JobId) -> bool:
        """Returns False if the host has moved on from this job, whose thread may have outlived it."""
        return True

    def store_item(self, item: Emitted) -> None:
        """Appends an item to the job's stream, soon and in order. Raises `StepError` if the stream is full."""
        return

    async def await_items(self, *, blocking: bool) -> Rejected | None:
        """Waits until the items so far are stored, or returns why they are not."""
        return None

    async def flush_stream(self, *, blocking: bool) -> None:
        """Like `await_items`, ahead of a write on the handler's own connection. Raises `StepError` or `LeaseLost`."""
        if self.steps is not None and self.steps.branches.unstored:
            # The loser of a race returns its message before the job ends.
            await self.steps.branches.store_order(blocking=blocking)
        if self.emitter is not None and (rejected := await self.await_items(blocking=blocking)) is not None:
            if rejected.reason is not None:
                raise StepError(rejected.reason)
            raise LeaseLost("The job must stop: it has lost its lease.")

    def begin_finish(self) -> bool:
        """Called before the handler writes its own success. Returns False if it may not."""
        return not self.must_stop()

    def received_cancellation(self) -> str | None:
        """Returns the reason of the job's cancellation, if a step call has raised it."""
        return None if self.steps is None else self.steps.branches.cancelled

    def intercept_success(self, finish: Finish) -> bool:
        """Returns True if the host stores this success itself, so that no SQL must be run."""
        return False

    def has_own_success(self) -> bool:
        """Returns whether the handler has used `ctx.finish_with`, so that its return value is ignored."""
        return self.written is not None

    def record_success(self, *, batch_id: BatchId | None, known_committed: bool) -> None:
        """Records that the handler has written its own success, and whether that is known to have committed."""
        before = self.written or Written()
        self.written = Written(batch_id=batch_id or before.batch_id, known_committed=known_committed)

    def blocking_loop(self) -> AbstractContextManager[asyncio.AbstractEventLoop]:
        """Provides the event loop that runs the calls of a blocking connection."""
        return sync_bridge.running_loop()

    def batch_reader(self, job_id: JobId) -> BatchReader:
        """Returns what `ctx.batch_results` reads from. Each query borrows a connection of the job pool."""

        async def fetch(name: str, *args: Any) -> Sequence[Any]:
            async with BorrowedConnection(self, job_id) as conn:
                rows: Sequence[Any] = await conn.fetch(queue_sql(name, self.schema), *args)
            return rows

        return SqlBatchReader(fetch)

    async def run_async(self, call: Call) -> Completed:
        """Runs a command to completion, for a coroutine."""
        return await run_buffered(self.commands(), call)

    def step_services(self, job: ClaimedJob) -> StepServices:
        """Returns what the run's steps need, such as a `hosted_steps.LocalSteps`. The first step call uses this."""
        raise RotaError(f"Task {job.kind!r} uses steps, which need a job. Enqueue it, or run it with rota.testing.")

    def awaits_steps(self) -> bool:
        """Returns whether the caller of a step gets a coroutine. Otherwise the call blocks."""
        return (self.handler.is_async or IN_RACE.get() is not None) and asyncio._get_running_loop() is not None

    async def with_steps(self, start: Callable[[], Awaitable[Any]], *, last: bool = True) -> Any:
        """Runs an async handler, and then ends its steps as `Branches.end` does.

        Raises:
            Suspended: The job must wait. `transitions.settle` turns this into its completion.
        """
        self.task = asyncio.current_task()
        try:
            self.coroutine = start()
            returned = await self.coroutine
        except GeneratorExit:
            raise
        except BaseException as error:
            if self.steps is None:
                raise
            return await self.steps.branches.end(None, error, last=last)
        return returned if self.steps is None else await self.steps.branches.end(returned, None, last=last)

    def with_steps_sync(self, call: Callable[..., Any], *args: Any, last: bool = True) -> Any:
        """Like `with_steps`, for a plain handler."""
        self.thread = threading.get_ident()
        try:
            returned = call(*args)
        except BaseException as error:
            if self.steps is None:
                raise
            return without_loop(self.steps.branches.end_in_thread(None, error, last=last))
        if self.steps is None:
            return returned
        return without_loop(self.steps.branches.end_in_thread(returned, None, last=last))

    def reclaim_connections(self) -> None:
        """Closes the connections that the handler still holds at the end of its run."""
        for borrowed in list(self.borrowed or ()):
            borrowed.reclaim()

    @abstractmethod
    def job_pool(self) -> JobPool:
        """Returns the job pool of the running event loop."""

    @abstractmethod
    def progressed(self, progress: Any | None) -> bool:
        """Records that the job made progress. Returns False if its lease is lost."""

    @abstractmethod
    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Stores a `ctx.log` record with the job."""

    @abstractmethod
    def commands(self) -> Commands:
        """Returns the exec client, or raises SettingsError if there is none."""

    @abstractmethod
    def sessions(self) -> Sessions:
        """Returns the client that opens sessions on runners, or raises SettingsError if there is none."""

    def session_fields(self) -> dict[str, Any]:
        """Returns further fields for the handler's session requests."""
        return {}

    @abstractmethod
    def run_call(self, call: Call) -> Completed:
        """Runs a command to completion, blocking the handler's thread or child process.

        Raises:
            SettingsError: The handler is a coroutine, or there is no exec client.
            LeaseLost: The job must stop.
            ExecError: As for `Commands.exec`.
        """
