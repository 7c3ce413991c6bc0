"""Runs one handler in a test, and describes the outcome.

`rota.worker.completions.transitions` decides what happens to the job, as it does in a worker. The difference is that
the handler runs in the test's own thread, whatever its isolation.
"""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from random import Random
from typing import Any

from rota.errors import PayloadError, SettingsError, StepError
from rota.interfaces.commands import Call as ExecCall
from rota.interfaces.commands import Commands, Completed
from rota.interfaces.sessions import Sessions
from rota.io.logs.records import in_job
from rota.io.loop_local import LoopLocal
from rota.io.postgres.job_pool import JobPool
from rota.io.run_command import run_buffered
from rota.model.ids import JobId
from rota.model.lease import Lease, Loss
from rota.queue.batch_results import BatchReader
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, Finish, NewJob, Outcome, Release, State
from rota.queue.memory.steps import MemorySteps
from rota.queue.outcomes import HandlerOutcome, Yield, Yielded
from rota.queue.streams import Append, Appended, Emitted, why_full
from rota.steps.suspension import Suspended
from rota.testing.clock import unfrozen_loop
from rota.testing.steps import NoDatabase, StepsOfRun
from rota.worker.children.child_calls import call_from_message, request_message
from rota.worker.completions import transitions
from rota.worker.completions.progress import with_first_try_wait
from rota.worker.completions.raised import postponement, raised_outcome
from rota.worker.completions.time_limit import refuse_timeout, time_limit_of
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.ctx.context import (
    EMIT_AFTER_FINISH,
    NO_SESSIONS_IN_A_CHILD,
    NOT_IN_A_CHILD,
    ONLY_IN_A_THREAD,
    Context,
)
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.logs.job_logger import log_failure, log_final_outcome
from rota.worker.io.execution.steps.handler_tasks import track_tasks, using_loop
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
from rota.worker.io.hooks.state import NO_ACTIVE_HOOKS, ActiveHooks

Call = Callable[[Coroutine[Any, Any, Any]], Awaitable[Any]]
"""Runs the coroutine of an async handler."""


@dataclass(frozen=True, slots=True)
class Logged:
    """A record that a task logged with `ctx.log`, at level `info` or above.

    Attributes:
        level: The level's name, such as `"info"`.
        event: The message.
        fields: The keyword arguments of the call, and the fields added with `bind`.
    """

    level: str
    event: str
    fields: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Ran:
    """The outcome of one run of a task.

    Attributes:
        job: The job, as the task saw it in `ctx.job`.
        returned: The task's result, or the outcome that it returned or raised, such as `rota.Snooze(60)`.
        error: The exception that the task raised, or a `PayloadError` if the payload did not match its type. If
            the job is suspended until the next try of a step, it is the exception that the step raised.
        state: The job's state after the run.
        result: The job's result, as JSON values.
        reason: Why the run did not succeed, as stored in `last_error`.
        wait_s: The delay before the job runs again. None if it has ended, is suspended or keeps its position in the
            queue.
        progress: What the task reported with `ctx.progress`, in order.
        logs: What the task logged with `ctx.log`, in order.
        follow_ups: The jobs that were enqueued together with the success.
        waits_for: The names of the steps at which the job is suspended.
        emitted: The values that this run added to the job's stream with `ctx.emit`, in order.
    """

    job: ClaimedJob
    returned: Any
    error: BaseException | None
    state: State
    result: Any
    reason: str | None
    wait_s: float | None
    progress: list[dict[str, Any]]
    logs: list[Logged]
    follow_ups: tuple[NewJob, ...]
    waits_for: tuple[str, ...] = ()
    emitted: list[Any] = field(default_factory=list)


@dataclass
class MemoryHost(Host):
    """The host of a handler's context in a test.

    Attributes:
        handler: The job's handler.
        clock: The queue's clock, on which the lease expires.
        answers: Answers the handler's exec calls.
        cancel_asked: Returns whether the job was cancelled.
        renew: Renews the lease and stores the progress, which may be None. Returns False if the lease is lost.
        get_sessions: Returns the client that opens sessions on runners.
        job_pools: The connections for `ctx.connection`, or None if the test has named no database.
        batches: Reads the results of a batch's jobs.
        step_store: Stores the job's steps.
        random: The source of retry jitter.
        replay_steps: Whether the job is suspended after each step that it records.
        active_hooks: The lifespan state and the enqueue middleware.
        awaits_middleware: Whether the call of a plain handler returns a coroutine, because of async middleware.
        own_finish: The success that the handler wrote with `ctx.finish_with`, if any.
        emitted: The values that the run has added to the stream.
        lease: The run's lease, once the handler has been called.
    """

    handler: Handler
    clock: Callable[[], datetime]
    answers: Commands
    cancel_asked: Callable[[], bool]
    renew: Callable[[Any], bool]
    get_sessions: Callable[[], Sessions]
    job_pools: LoopLocal[JobPool] | None
    batches: BatchReader
    step_store: MemorySteps
    random: Random
    replay_steps: bool = False
    active_hooks: ActiveHooks = NO_ACTIVE_HOOKS
    awaits_middleware: bool = False
    progress: list[dict[str, Any]] = field(default_factory=list)
    logs: list[Logged] = field(default_factory=list)
    own_finish: Finish | None = None
    emitted: list[Any] = field(default_factory=list)
    lease: Lease | None = None
    _appends: int = 0
    lease_until: datetime = field(init=False)
    _steps_of_run: StepsOfRun | None = None
    _test_loop: asyncio.AbstractEventLoop | None = field(default_factory=asyncio._get_running_loop)

    def __post_init__(self) -> None:
        self.reset()
        self.lease_until = self.clock() + timedelta(seconds=self.kind.lease_s)

    @property
    def kind(self) -> KindSettings:
        """The settings of the job's kind."""
        return self.handler.kind

    @property
    def hooks(self) -> ActiveHooks:
        """The lifespan state and the enqueue middleware."""
        return self.active_hooks

    @property
    def expired(self) -> bool:
        """Whether the lease has expired, because the clock was advanced while the handler reported no progress."""
        if self.timeout is not None and not self.kind.has_own_lease:
            return False
        return self.clock() >= self.lease_until

    def must_stop(self) -> bool:
        """Returns whether the lease has expired or the job was cancelled."""
        return self.expired or self.cancel_asked()

    def progressed(self, progress: Any | None) -> bool:
        """Renews the lease and records the progress. Returns False if the job must stop."""
        if self.must_stop() or not self.renew(progress):
            return False
        self.lease_until = self.clock() + timedelta(seconds=self.kind.lease_s)
        if progress is not None:
            self.progress.append(progress)
        return True

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Records a `ctx.log` record."""
        self.logs.append(Logged(level, event, fields))

    def store_item(self, item: Emitted) -> None:
        """Appends an item to the job's stream at once."""
        assert self.lease is not None, "the handler has been called"
        if self.own_finish is not None and item.value is not None:
            raise StepError(EMIT_AFTER_FINISH)
        self.progressed(None)
        streams, job_id = self.step_store.streams, self.lease.job_id
        self._appends, size = self._appends + 1, streams.tail(job_id, items=0, chars=0).items
        if streams.append([Append(self.lease, self._appends, [item])]) == [Appended.FULL]:
            raise StepError(why_full())
        if item.value is not None and streams.tail(job_id, items=0, chars=0).items > size:
            self.emitted.append(json.loads(item.value))

    def intercept_success(self, finish: Finish) -> bool:
        """Keeps the success from `ctx.finish_with`, because there is no database to write it to."""
        self.own_finish = finish
        return True

    def has_own_success(self) -> bool:
        """Returns whether `intercept_success` has kept one."""
        return self.own_finish is not None

    def batch_reader(self, job_id: JobId) -> BatchReader:
        """Returns the reader of the in-memory queue."""
        return self.batches

    def step_services(self, job: ClaimedJob) -> StepsOfRun:
        """Returns what the run's steps need."""
        self._steps_of_run = StepsOfRun(self, job, store=self.step_store, random=self.random, replays=self.replay_steps)
        return self._steps_of_run

    def awaits_steps(self) -> bool:
        """Returns whether the caller is on an event loop. The test's loop does not count for a plain handler."""
        loop = asyncio._get_running_loop()
        return loop is not None and (self.handler.is_async or loop is not self._test_loop)

    def error_of_step(self) -> BaseException | None:
        """Returns the exception of a step that has failed in this run and waits for its next try."""
        return None if self._steps_of_run is None else self._steps_of_run.retried_error()

    def job_pool(self) -> JobPool:
        """Returns a pool on the database that the test has named."""
        if self.job_pools is None:
            raise NoDatabase(
                f"Task {self.kind.name!r} uses ctx.connection(), and the in-memory queue has no database. "
                "Name a test database with in_memory(app, dsn=…), or with the fixture rota_dsn."
            )
        return self.job_pools.get()

    def commands(self) -> Commands:
        """Returns the fake exec client, unless a worker would run the handler in a child process."""
        if self.handler.in_child:
            raise SettingsError(NOT_IN_A_CHILD)
        return self.answers

    def sessions(self) -> Sessions:
        """Returns the client that the test passed to `app.use_sessions`."""
        if self.handler.in_child:
            raise SettingsError(NO_SESSIONS_IN_A_CHILD)
        return self.get_sessions()

    async def run_async(self, call: ExecCall) -> Completed:
        """Runs a command with the fake exec client."""
        if self.handler.in_child:
            # Convert the call as a child process would, so that the same inputs are rejected.
            call = call_from_message(request_message(1, call), name=call.name or "", moved=call.moved)
        return await run_buffered(self.answers, call)

    def run_call(self, call: ExecCall) -> Completed:
        """Runs a command in another thread, because an event loop may be running in the handler's."""
        if self.handler.is_async and not self.handler.in_child:
            raise SettingsError(ONLY_IN_A_THREAD)
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(asyncio.run, self.run_async(call)).result()


def handler_for(job: ClaimedJob, handler: Handler) -> Handler:
    """Returns the handler with the timeout, the isolation and the lease that a worker would give this job."""
    kind = handler.kind
    if job.timeout_s is None and kind.timeout_s is None:
        return replace(handler, kind=replace(kind, lease_s=kind.lease_s + kind.quiet_s)) if kind.quiet_s else handler
    timeout_s = time_limit_of(job, kind).timeout_s
    # A worker keeps renewing this lease. In a test, it lasts longer than the try may run.
    lease_s = kind.lease_s if kind.has_own_lease else kind.lease_s + timeout_s
    kind = replace(kind, timeout_s=timeout_s, lease_s=lease_s)
    return replace(handler, kind=kind, in_child=handler.runs_in_child(job))


async def call_handler(job: ClaimedJob, context: Context, host: MemoryHost, call: Call) -> Any:
    """Calls the handler with this context as the current one."""
    host.lease = job.lease
    outer = CURRENT.set(context)
    try:
        with in_job(job):
            return await _call_with_timeout(job, context, host, call)
    finally:
        CURRENT.reset(outer)
        host.reclaim_connections()


def ending_of(
    job: ClaimedJob, host: MemoryHost, raised: BaseException, *, logs: bool = True
) -> tuple[Any, BaseException | None]:
    """Returns the outcome and the error that an exception stands for. One that is meant for the test is raised."""
    if isinstance(raised, Yielded):
        return Yield(), None
    if isinstance(raised, Suspended):
        return None, raised
    outcome = raised_outcome(raised)
    if outcome is None and not isinstance(raised, Exception | SystemExit):
        raise raised
    if logs:
        is_failure = outcome is None and postponement(raised) is None and not host.must_stop()
        (host.failure_variables or copy_context()).run(log_failure if is_failure else log_final_outcome, job, raised)
    return outcome, raised


async def _call_with_timeout(job: ClaimedJob, context: Context, host: MemoryHost, call: Call) -> Any:
    """Calls the handler. Both real time and the queue's clock count towards its timeout."""
    is_async = host.handler.is_async or host.awaits_middleware
    handle = partial(host.handler.call, context, context.payload)
    start: Callable[[], Any] = partial(host.with_steps if is_async else host.with_steps_sync, handle)
    if host.handler.is_async:
        start = partial(_tracked, start)
    if host.kind.timeout_s is None:
        return await call(_unfrozen(start())) if is_async else start()
    limit = time_limit_of(job, host.kind)
    host.timeout = TryTimeout(limit, clock=lambda: time.monotonic() + host.clock().timestamp())
    return await call(_unfrozen(host.timeout.wait(start, owns_thread=True))) if is_async else host.timeout.call(start)


async def _unfrozen(run: Awaitable[Any]) -> Any:
    with unfrozen_loop():
        return await run


async def _tracked(start: Callable[[], Awaitable[Any]]) -> Any:
    with using_loop():
        track_tasks()
        return await start()


async def run_handler(
    job: ClaimedJob, host: MemoryHost, *, call: Call, random: Random
) -> tuple[Finish | Release, Any, BaseException | None]:
    """Runs a handler. Returns the completion to write, the handler's return value, and its exception."""
    handler, kind = host.handler, host.kind
    if (refused := refuse_timeout(job, handler)) is not None:
        return transitions.with_next_pass_run(refused, kind), None, None
    try:
        payload = host.decode_payload(job)
    except PayloadError as invalid_payload:
        return (
            transitions.with_next_pass_run(transitions.invalid_payload(job, invalid_payload, kind=kind), kind),
            None,
            invalid_payload,
        )
    error: BaseException | None = None
    try:
        returned = await call_handler(job, Context(job, payload, host=host), host, call)
    except BaseException as raised:
        returned, error = ending_of(job, host, raised)
    write = _own_completion(job, host, returned, error, random) or settled(job, host, returned, error, random)
    write = transitions.with_follow_ups(write, host.follow_ups)
    if host.steps is not None:
        write = transitions.with_aftermath(write, host.steps.aftermath)
        write = with_first_try_wait(write, job, kind=kind, random=random)
    if isinstance(error, Suspended):
        error = host.error_of_step()
    return transitions.with_next_pass_run(write, kind), returned, error if returned is None else None


def _own_completion(
    job: ClaimedJob, host: MemoryHost, returned: Any, error: BaseException | None, random: Random
) -> Finish | Release | None:
    if host.own_finish is None or error is None:
        return host.own_finish
    # An exception that escapes from the handler has also rolled back its transaction.
    write = settled(job, host, returned, error, random)
    overrides_retry = returned is not None or (state_of(write) is State.FAILED and job.tries < job.max_tries)
    return transitions.not_committed(job, kind=host.kind, write=write if overrides_retry else None, random=random)


def settled(
    job: ClaimedJob, host: MemoryHost, returned: Any, error: BaseException | None, random: Random
) -> Finish | Release:
    """Returns the completion of a job whose handler has returned or raised."""
    kind = host.kind
    ignored = (error is not None or host.stop_seen) and not isinstance(returned, HandlerOutcome)
    if host.expired or (ignored and host.must_stop()):
        loss = Loss.STALLED if host.expired else None
        why = transitions.Stop(loss=loss, cancel_asked=host.cancel_asked())
        stopped = transitions.stopped(job, kind=kind, why=why, random=random)
        assert stopped is not None, "this lease is not taken"
        return stopped
    return transitions.settle(job, kind=kind, returned=returned, error=error, random=random)


def describe_run(
    job: ClaimedJob,
    host: MemoryHost,
    write: Finish | Release,
    *,
    returned: Any,
    error: BaseException | None,
    state: State,
) -> Ran:
    """Describes a run whose completion has been written."""
    result = write.result if isinstance(write, Finish) else None
    return Ran(
        job,
        returned,
        error,
        state,
        None if result is None else json.loads(result),
        write.error if isinstance(write, Finish) else write.reason,
        _wait_s(write) if state is State.QUEUED else None,
        host.progress,
        host.logs,
        write.follow_ups if isinstance(write, Finish) and state is not State.CANCELLED else (),
        write.waits_for if isinstance(write, Release) and state is State.QUEUED else (),
        host.emitted,
    )


def _wait_s(write: Finish | Release) -> float | None:
    return write.first_try_wait_s if isinstance(write, Finish) and write.outcome is Outcome.FAILED else write.wait_s


def state_of(write: Finish | Release) -> State:
    """Returns the state that a completion leads to if nothing else changes the job."""
    if isinstance(write, Release) or write.outcome in (Outcome.RETRY, Outcome.AGAIN):
        return State.QUEUED
    return State(write.outcome)
