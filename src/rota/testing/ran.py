"""One run of a handler in a test: what its context speaks to, and what became of it.

It decides nothing: a handler's end is settled by `rota.worker.transitions`, as on a worker. What differs is who steps
the
handler: it runs in the test's own thread, whatever its isolation.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from random import Random
from typing import Any

from rota.errors import NotNow, PayloadError, SettingsError
from rota.interfaces.commands import Call as ExecCall
from rota.interfaces.commands import Commands, Completed
from rota.interfaces.sessions import Sessions
from rota.io.logs.records import in_job
from rota.io.run_command import run_whole
from rota.lease import Loss
from rota.queue.job import ClaimedJob, Finish, NewJob, Outcome, Release, State
from rota.queue.kind import Kind
from rota.queue.outcomes import HandlerOutcome, Yield
from rota.worker import transitions
from rota.worker.child_calls import asks, call_of
from rota.worker.handler import Handler
from rota.worker.io.execution.context import NO_SESSIONS_IN_A_CHILD, NOT_IN_A_CHILD, ONLY_IN_A_THREAD, Context, Yielded
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.job_logger import log_failure

Call = Callable[[Coroutine[Any, Any, Any]], Awaitable[Any]]
"""How the coroutine of an async handler is run."""


@dataclass(frozen=True, slots=True)
class Logged:
    """A line that a handler logged with `ctx.log`, from `info` up."""

    level: str
    event: str
    fields: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Ran:
    """What became of one run.

    Attributes:
        job: the job, as its handler saw it.
        returned: what the handler returned: an outcome such as `rota.Snooze(60)`, or its result.
        error: what it raised; a payload that does not fit is one, too.
        state: the job's state afterwards.
        result: the job's result, as JSON values.
        reason: why it did not go well, as it stands in `last_error`.
        wait_s: how long it waits if it goes on; None if it ended, or keeps its place in line.
        progress: what it said with `ctx.progress`, in order.
        logs: what it said with `ctx.log`.
        follow_ups: the jobs that were added with its success.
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
        own_finish: The success that the handler wrote with `ctx.finish_with`, if any.
    """

    handler: Handler
    clock: Callable[[], datetime]
    answers: Commands
    cancel_asked: Callable[[], bool]
    renew: Callable[[Any], bool]
    get_sessions: Callable[[], Sessions]
    progress: list[dict[str, Any]] = field(default_factory=list)
    logs: list[Logged] = field(default_factory=list)
    own_finish: Finish | None = None
    lease_until: datetime = field(init=False)

    def __post_init__(self) -> None:
        self.reset()
        self.lease_until = self.clock() + timedelta(seconds=self.kind.lease_s)

    @property
    def kind(self) -> Kind:
        """The settings of the job's kind."""
        return self.handler.kind

    @property
    def over(self) -> bool:
        """Whether the lease ran out while the handler had the clock moved, without progress."""
        return self.clock() >= self.lease_until

    def must_stop(self) -> bool:
        """Whether the job may not go on."""
        return self.over or self.cancel_asked()

    def progressed(self, progress: Any | None) -> bool:
        """Notes that the job moved."""
        if self.must_stop() or not self.renew(progress):
            return False
        self.lease_until = self.clock() + timedelta(seconds=self.kind.lease_s)
        if progress is not None:
            self.progress.append(progress)
        return True

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Keeps a line that the handler logged."""
        self.logs.append(Logged(level, event, fields))

    def takes(self, finish: Finish) -> bool:
        """Keeps the success: there is no table to write it to."""
        self.own_finish = finish
        return True

    def commands(self) -> Commands:
        """Who runs commands for the handler; nobody where it would run in a child process."""
        if self.kind.isolation == "process":
            raise SettingsError(NOT_IN_A_CHILD)
        return self.answers

    def sessions(self) -> Sessions:
        """Who opens sessions on runners: what the test gave to `app.use_sessions`."""
        if self.kind.isolation == "process":
            raise SettingsError(NO_SESSIONS_IN_A_CHILD)
        return self.get_sessions()

    def run_call(self, call: ExecCall) -> Completed:
        """Runs a command whole beside the handler, which may stand in an event loop."""
        if self.handler.is_async:
            raise SettingsError(ONLY_IN_A_THREAD)
        if self.kind.isolation == "process":
            # As it would come to the worker: what cannot be handed over is refused here too.
            call = call_of(asks(1, call), name=call.name or "", moved=call.moved)
        with ThreadPoolExecutor(1) as beside:
            return beside.submit(asyncio.run, run_whole(self.answers, call)).result()


async def run_handler(
    job: ClaimedJob, host: MemoryHost, *, call: Call, random: Random
) -> tuple[Finish | Release, Any, BaseException | None]:
    """Runs a handler and decides what its end means.

    Returns: what to write; what it returned; what it raised.
    """
    handler, kind = host.handler, host.kind
    try:
        payload = handler.decode(job.payload)
    except PayloadError as unfit:
        return transitions.of_pass(transitions.unfit(job, unfit), kind), None, unfit
    returned: Any = None
    error: BaseException | None = None
    try:
        with in_job(job):
            given = handler.call(Context(job, payload, host=host), payload)
            returned = await call(given) if handler.is_async else given
    except Yielded:
        returned = Yield()
    except (Exception, SystemExit) as raised:
        error = raised
        if not isinstance(error, NotNow) and not host.must_stop():
            log_failure(job, error)
    write = _own_completion(job, host, error, random) or _settled(job, host, returned, error, random)
    write = transitions.with_follow_ups(write, host.follow_ups)
    return transitions.of_pass(write, kind), returned, error


def _own_completion(
    job: ClaimedJob, host: MemoryHost, error: BaseException | None, random: Random
) -> Finish | Release | None:
    if host.own_finish is None or error is None:
        return host.own_finish
    # An exception that escapes from the handler has also rolled back its transaction.
    return transitions.not_committed(job, kind=host.kind, write=None, random=random)


def _settled(
    job: ClaimedJob, host: MemoryHost, returned: Any, error: BaseException | None, random: Random
) -> Finish | Release:
    kind = host.kind
    ignored = error is not None or (host.stop_seen and not isinstance(returned, HandlerOutcome))
    if host.over or (ignored and host.must_stop()):
        loss = Loss.STALLED if host.over else None
        why = transitions.Stop(loss=loss, cancel_asked=host.cancel_asked())
        stopped = transitions.stopped(job, kind=kind, why=why, random=random)
        assert stopped is not None, "this lease is not taken"
        return stopped
    return transitions.settle(job, kind=kind, returned=returned, error=error, random=random)


def ran_of(
    job: ClaimedJob,
    host: MemoryHost,
    write: Finish | Release,
    *,
    returned: Any,
    error: BaseException | None,
    state: State,
) -> Ran:
    """What became of a run, once its end is written."""
    result = write.result if isinstance(write, Finish) else None
    return Ran(
        job,
        returned,
        error,
        state,
        None if result is None else json.loads(result),
        write.error if isinstance(write, Finish) else write.reason,
        write.wait_s if state is State.QUEUED else None,
        host.progress,
        host.logs,
        write.follow_ups if isinstance(write, Finish) and state is not State.CANCELLED else (),
    )


def state_of(write: Finish | Release) -> State:
    """The state that this end gives to a job that nobody else touches."""
    if isinstance(write, Release) or write.outcome in (Outcome.RETRY, Outcome.AGAIN):
        return State.QUEUED
    return State(write.outcome)
