"""Runs one job's handler as a coroutine, in a thread or in a child process, and stops it when required.

- A coroutine is stepped manually, and its lease is checked before every step but the first. A process that was
  suspended for longer than the lease (SIGSTOP, a sleeping machine) therefore never continues a job that another worker
  may be running.
- A child process is asked to stop, and soon afterwards killed together with its descendants.
- A thread cannot be stopped from outside. It is asked to stop, and if it does not end in time, the heartbeat thread
  keeps its lease, and exits the process after the other jobs.
"""

import asyncio
import contextlib
import os
import signal
import sys
import threading
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from concurrent.futures import Future
from contextvars import Context as Variables
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from msgspec import Struct

from rota.errors import LeaseLost, SettingsError
from rota.interfaces.commands import Call, Commands, Completed
from rota.interfaces.sessions import Sessions
from rota.io import machine_waits, waiting
from rota.io.at_fork import after_fork_in_child
from rota.io.clock import lease_clock
from rota.io.logs.records import traceback_of
from rota.io.loop_local import LoopLocal
from rota.io.postgres.job_pool import JobPool
from rota.io.run_command import run_buffered
from rota.io.tracing import Span
from rota.model.ids import Holder
from rota.model.lease import HeldLease, Loss
from rota.queue.history.tries import LogEntry
from rota.queue.job import ClaimedJob
from rota.queue.progress import Progress
from rota.queue.steps import Rejected
from rota.queue.streams import Emitted
from rota.steps.io import sqlalchemy_uses
from rota.worker.children.child_calls import (
    ExecAbandoned,
    ExecReply,
    ExecRequest,
    call_from_message,
    error_message,
    reply_message,
)
from rota.worker.children.child_messages import (
    Closing,
    Logged,
    LogWritten,
    Message,
    ProgressReported,
    Waiting,
    WaitReported,
)
from rota.worker.children.child_steps import StepReply, StepRequest
from rota.worker.handlers.handler import CANCEL_SIGNAL, Handler
from rota.worker.io.children import child_logs
from rota.worker.io.children.process_pool import ChildProcess
from rota.worker.io.execution.ctx.context import ONLY_IN_A_THREAD, Context
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.logs.log_writer import LogWriter
from rota.worker.io.execution.steps.database_steps import SharedSteps, WorkerSteps
from rota.worker.io.execution.threads import HandlerThreads
from rota.worker.io.execution.timeouts.blocked_loop import GUARDS
from rota.worker.io.execution.timeouts.timeout_timers import LeaseRenewer
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
from rota.worker.io.failure_reports import FailureReport
from rota.worker.io.hooks.state import NO_ACTIVE_HOOKS, ActiveHooks
from rota.worker.io.leases.table import LockedLeaseTable
from rota.worker.io.leases.watchdog_process import ID_BYTES

KILL_GRACE_S: Final = 3.0
"""How long a child process may take to stop its job before it is killed."""
FORKED_EXIT: Final = 70
"""The exit status (EX_SOFTWARE) of a process that a handler forked and that returned into the worker's code."""
_STEPPING: Final = slice(ID_BYTES)


class _Process:
    """Caches the process ID, to avoid a system call for every job."""

    pid = os.getpid()

    @classmethod
    def forked(cls) -> None:
        """Updates the ID in a forked child."""
        cls.pid = os.getpid()


after_fork_in_child(_Process.forked)


class Stopped(BaseException):
    """Thrown into a handler whose lease has expired. `except Exception` does not catch it."""


class Awaiting(Struct, frozen=True):
    """A suspended coroutine and what it awaits. With `ending`, it is the one that ends the handler's durable steps."""

    coroutine: Coroutine[Any, Any, Any]
    awaited: Any
    ending: bool


@dataclass(frozen=True, slots=True)
class WorkerServices:
    """The parts of a worker that all of its runs share.

    Attributes:
        leases: The worker's lease table.
        log_writer: Stores what handlers log.
        schema: The PostgreSQL schema of Rota's tables.
        holder: The holder of the leases.
        job_pools: The connections for handlers. A handler that runs an event loop of its own gets another pool.
        commands: Returns the exec client for handlers, if the worker has one.
        sessions: Returns the client that opens sessions on runners, if the worker has one.
        hooks: The lifespan state and the enqueue middleware.
        steps: The writer and the threads for steps.
        session_fields: Returns the worker's part of a run's session requests.
        pid: The worker's process ID.
    """

    leases: LockedLeaseTable
    log_writer: LogWriter
    schema: str
    holder: Holder | None
    job_pools: LoopLocal[JobPool]
    commands: Callable[[], Commands] | None = None
    sessions: Callable[[], Sessions] | None = None
    hooks: ActiveHooks = NO_ACTIVE_HOOKS
    steps: SharedSteps | None = None
    session_fields: Callable[[JobRun], dict[str, Any]] = lambda _: {}
    pid: int = field(default_factory=os.getpid)

    def end_if_forked(self) -> None:
        """Exits if this process was forked by a handler and has returned from the handler's code.

        It would otherwise continue as a second worker on the same connections.
        """
        if _Process.pid != self.pid:
            os._exit(FORKED_EXIT)


class JobRun(Host):
    """One run of a claimed job, and the host of its handler's context.

    Attributes:
        job: The job.
        held: Its lease, with the deadline.
        loss: Why the lease requires the job to stop, or None.
        cancel_asked: Whether the job was cancelled.
        given_back: Whether the worker wants the job back in the queue, as at a shutdown.
        stop_requested: Whether one of these three applies. It is set after them.
        give_back_reason: What the job's history says about `given_back`.
        in_thread: Whether the handler runs in a thread.
        child: The child process that runs the handler, if any.
        calls: The exec calls in progress on behalf of the child process.
        killed: Whether the child process was killed.
        started: Whether the handler has been called.
        used_task: Whether the handler has suspended in its asyncio task, to which libraries may have tied state.
        has_waited: Whether the handler has asked for a runner.
        kill_after_s: How long the child process may take to stop before it is killed.
        stop_handled_at: When the event loop last handled a request to stop the job. The heartbeat thread reads this to
            detect a blocked loop.
        worker_steps: Reads and writes the job's steps, once the handler or its child process has called one.
        span: The tracing span of the try, if tracing is on.
        report: The try's Sentry scope and its exception, if Sentry is in use.
    """

    __slots__ = (
        "_abandoned",
        "_loop",
        "_services",
        "calls",
        "cancel_asked",
        "child",
        "give_back_reason",
        "given_back",
        "has_waited",
        "held",
        "in_thread",
        "job",
        "kill_after_s",
        "killed",
        "loss",
        "report",
        "span",
        "started",
        "stop_handled_at",
        "stop_requested",
        "used_task",
        "worker_steps",
    )

    def __init__(self, job: ClaimedJob, handler: Handler, held: HeldLease, services: WorkerServices) -> None:
        self.job = job
        self.handler = handler
        self.held = held
        self._services = services
        self.loss: Loss | None = None
        self.cancel_asked = False
        self.given_back = False
        self.give_back_reason: str | None = None
        self.stop_requested = False
        self.in_thread = False
        self.child: ChildProcess | None = None
        self.killed = False
        self.started = self.used_task = self.has_waited = False
        self.kill_after_s = KILL_GRACE_S
        self.calls: set[asyncio.Task[None]] | None = None
        self._abandoned: dict[int, bool] = {}  # By the number of an exec call: whether it was overdue.
        self.stop_handled_at: float | None = None
        self.worker_steps: WorkerSteps | None = None
        self.span: Span | None = None
        self.report: FailureReport | None = None
        # `Host.reset`, inlined because this runs for every job.
        self.borrowed = None
        self.coroutine = None
        self.emitter = None
        self.failure_variables = None
        self.follow_ups = ()
        self.last_progress = None
        self.payload_text = None
        self.steps = None
        self.stop_seen = False
        self.task = None
        self.tasks = None
        self.thread = None
        self.timeout = None
        self.warned = None
        self.written = None
        self.yield_asked = False
        if sqlalchemy_uses.ORM in sys.modules and sqlalchemy_uses.ORM not in sqlalchemy_uses.LISTENING:
            sqlalchemy_uses.listen(sqlalchemy_uses.ORM)

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        return self._services.schema

    @property
    def holder(self) -> Holder | None:
        """The holder of the job's lease."""
        return self._services.holder

    @property
    def hooks(self) -> ActiveHooks:
        """The worker's lifespan state and enqueue middleware."""
        return self._services.hooks

    def must_stop(self) -> bool:
        """Returns whether the job was asked to stop or its lease has expired.

        The lease can expire before the worker asks: when a suspended process resumes, its threads continue at once.
        """
        return self.stop_requested or lease_clock() >= self.held.deadline

    def is_overdue(self) -> bool:
        """Returns whether the try has timed out or stalled."""
        return self.loss is Loss.STALLED or super().is_overdue()

    def progressed(self, progress: Any | None) -> bool:
        """Records that the job made progress. Returns False if its lease is lost."""
        if self.worker_steps is not None:
            self.worker_steps.has_progressed = True
        return self._services.leases.progressed(self.job.lease, progress)

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Stores a `ctx.log` record, unless it comes from a task or thread that has outlived the run."""
        if self.held.ended_at is None:
            self._services.log_writer.add(self.job.lease, level, event, fields)

    def store_item(self, item: Emitted) -> None:
        """Buffers a stream item, unless it comes from a task or thread that has outlived the run."""
        task, shared = self.task, self._services.steps
        if task is not None and shared is not None:
            self.progressed(None)
            shared.streams.buffer(self.job.lease, task.get_loop()).add(item, raises=self.child is None)

    async def await_items(self, *, blocking: bool) -> Rejected | None:
        """Waits until the stream items so far are stored, in any thread."""
        task, shared = self.task, self._services.steps
        if task is None or shared is None or (stream := shared.streams.buffers.get(self.job.lease)) is None:
            return None
        flushed: Future[Rejected | None] = Future()
        flushed.set_running_or_notify_cancel()
        task.get_loop().call_soon_threadsafe(stream.flush, flushed.set_result)
        return self.wait_for(flushed, job=self.job.id) if blocking else await asyncio.wrap_future(flushed)

    def handle_message(self, child: ChildProcess, message: Message) -> None:  # noqa: PLR0912 - one arm for each
        """Handles a message that the child process sends while the handler runs."""
        match message:
            case ProgressReported(values, step, after):
                self.progressed(None if values is None else Progress(values, step or 0, after))
            case Emitted():
                self.store_item(message)
            case LogWritten():
                self._store_child_log(message)
            case Logged() if self.report is not None:
                if (error := self.report.variables.run(child_logs.replay, message, self.job)) is not None:
                    self.report.error = error
            case Logged():
                child_logs.replay(message, self.job)
            case WaitReported(wait_id, event, call):
                waiting.report(self.job.id, wait_id, event, call)
            case Closing():
                self.begin_finish()
            case ExecRequest():
                self._call_in_task(self._call_for_child(message, child), name=_exec_task_name(message.number))
            case ExecAbandoned():
                self._abandon(message)
            case StepRequest():
                if (answering := self.step_services(self.job).answer(message, partial(self._reply, child))) is not None:
                    self._call_in_task(answering)
            case _:
                pass

    def _store_child_log(self, record: LogWritten) -> None:
        self._services.log_writer.add_entry(
            LogEntry(self.job.lease, record.number, record.logged_at, record.level, record.event, record.fields)
        )

    def job_pool(self) -> JobPool:
        """Returns the job pool of the running event loop."""
        return self._services.job_pools.get()

    def blocking_loop(self) -> contextlib.AbstractContextManager[asyncio.AbstractEventLoop]:
        """Provides the worker's event loop, so that threads and coroutines share one pool."""
        task = self.task
        if task is None:
            raise LeaseLost(f"Job {self.job.id} has ended, so its context cannot provide a connection.")
        return contextlib.nullcontext(task.get_loop())

    def step_services(self, job: ClaimedJob) -> WorkerSteps:
        """Returns what the run's steps need."""
        if self.worker_steps is None:
            if self.task is None or self._services.steps is None:
                raise LeaseLost(f"Job {self.job.id} has ended, so its context cannot run a step.")
            self.worker_steps = WorkerSteps(self, self.job, self.held, self._services.steps, self.task.get_loop())
        return self.worker_steps

    def awaits_steps(self) -> bool:
        """Returns whether the caller is on an event loop, which a plain handler may have started itself."""
        return asyncio._get_running_loop() is not None

    def commands(self) -> Commands:
        """Returns the worker's exec client."""
        if self._services.commands is None:
            raise SettingsError("This worker has no exec servers. Create it with app.worker().")
        return self._services.commands()

    def sessions(self) -> Sessions:
        """Returns the worker's client for sessions on runners."""
        if self._services.sessions is None:
            raise SettingsError("This worker has no gateway. Create it with app.worker().")
        return self._services.sessions()

    def session_fields(self) -> dict[str, Any]:
        """Returns the fields with which a waiting session lends the job's slot."""
        return self._services.session_fields(self)

    def run_call(self, call: Call) -> Completed:
        """Runs a command on the worker's event loop, and blocks the handler's thread until it has ended."""
        if not self.in_thread:
            raise SettingsError(ONLY_IN_A_THREAD)
        future = asyncio.run_coroutine_threadsafe(self._run_whole(call), self._loop)
        try:
            return self.wait_for(future, job=self.job.id)
        finally:
            future.cancel()

    async def _run_whole(self, call: Call) -> Completed:
        # Get the client inside the event loop, because each loop has its own.
        return await run_buffered(self.commands(), call)

    def begin_finish(self) -> bool:
        """Stops renewing the lease, because the handler is about to write its success. Returns False if it may not."""
        return not self.should_stop() and self._services.leases.close(self.job.lease)

    def ask_to_yield(self, request: bool) -> None:
        """Sets `ctx.should_yield`. Call it from the event loop's thread."""
        if request is not self.yield_asked and self.child is not None:
            self.child.send(Waiting(request))
        self.yield_asked = request

    def _call_in_task(self, call: Coroutine[Any, Any, None], *, name: str | None = None) -> None:
        task = asyncio.get_running_loop().create_task(call, name=name)
        if self.calls is None:
            # Most jobs make no calls, so the set is created on first use.
            self.calls = set()
        self.calls.add(task)
        task.add_done_callback(self.calls.discard)
        if self.must_stop():
            task.cancel()

    def drop_calls(self) -> None:
        """Cancels the exec calls made for the child process. Idempotent."""
        for task in list(self.calls or ()):
            task.cancel()

    def _abandon(self, message: ExecAbandoned) -> None:
        for task in self.calls or ():
            if task.get_name() == _exec_task_name(message.number):
                self._abandoned[message.number] = message.is_overdue
                task.cancel()

    async def _call_for_child(self, request: ExecRequest, child: ChildProcess) -> None:
        def is_overdue() -> bool:
            return self._abandoned.get(request.number, False) or self.is_overdue()

        call = call_from_message(
            request, name=str(self.job.id), moved=lambda: _ignore(self.progressed(None)), is_overdue=is_overdue
        )

        def report(waits: bool) -> None:
            self._reply(child, ExecReply(request.number, waits=waits))

        try:
            with machine_waits.listening(report) if request.is_timed else contextlib.nullcontext():
                answer = reply_message(request.number, await self._run_whole(call))
        except Exception as error:
            answer = error_message(request.number, error)
        self._reply(child, answer)

    def _reply(self, child: ChildProcess, message: ExecReply | StepReply) -> None:
        if self.child is child:
            child.send(message)

    def stop(self) -> None:
        """Cancels the coroutine or stops the child process. A thread has to notice `should_stop` itself.

        Call it from the event loop's thread. It may be called repeatedly.
        """
        self.stop_requested = True
        first, self.stop_handled_at = self.stop_handled_at is None, lease_clock()
        if self.child is not None:
            if first:
                self.child.ask_to_stop()
                self.drop_calls()
                # Leave the rest of the lease for the kill itself. The kill must be over before the heartbeat thread
                # checks whether the job is stuck, which it does in the last half.
                left_s = max(0.0, self.held.deadline - self.stop_handled_at)
                grace_s = min(self.kill_after_s, max(left_s / 4, left_s - KILL_GRACE_S))
                asyncio.get_running_loop().call_later(grace_s, self._kill, self.child)
                if self.cancel_asked and (signal_of := getattr(self.handler.function, CANCEL_SIGNAL, None)):
                    self.calls = self.calls or set()
                    self.calls.add(asyncio.create_task(self._interrupt(self.child, signal_of)))
            return
        if self.task is not None and not self.in_thread:
            self.task.cancel()

    async def _interrupt(self, child: ChildProcess, signal_of: Callable[[ClaimedJob], int]) -> None:
        if (number := await asyncio.to_thread(signal_of, self.job)) == signal.SIGKILL:
            self._kill(child)
        else:
            child.interrupt(number)

    def _kill(self, child: ChildProcess) -> None:
        self.killed = self.killed or (self.child is child and child.alive)
        child.kill()

    def call_coroutine(self, context: Context, variables: Variables) -> Any:
        """Calls an async handler. Returns its return value, or `Awaiting` if it suspends, to be passed to `resume`."""
        self.coroutine = variables.run(self.handler.call, context, context.payload)
        return self._step(self.coroutine, variables, None, False)

    def _step(self, coroutine: Any, variables: Variables, thrown: BaseException | None, ending: bool) -> Any:
        """Runs a coroutine until it suspends or ends. After a handler, it ends the steps as `Host.with_steps` does."""
        state = self._services.leases.watchdog_state
        # If this step never returns, the heartbeat thread or the watchdog reads here which job is to blame.
        state.memory[_STEPPING] = self.job.lease.job_id.bytes
        try:
            awaited = variables.run(coroutine.send if thrown is None else coroutine.throw, thrown)
        except StopIteration as end:
            if self.steps is None or ending:
                return end.value
            coroutine = self.steps.branches.end(end.value, None)
        except GeneratorExit as error:
            if error is not thrown:
                raise RuntimeError("The task raised GeneratorExit") from error
            raise
        except BaseException as error:
            if self.steps is None or ending:
                raise
            coroutine = self.steps.branches.end(None, error)
        else:
            self._services.end_if_forked()
            return Awaiting(coroutine, awaited, ending)
        finally:
            state.words[0] = 0
        return self._step(coroutine, variables, None, True)

    @types.coroutine
    def resume(self, last: Any, variables: Variables, on_suspend: Callable[[], None]) -> Generator[Any, None, Any]:
        """Continues from the result of `call_coroutine` to the return value. Raises `Stopped` if the lease expires."""
        held, stop_thrown = self.held, False
        if type(last) is Awaiting:
            self.used_task = True
            on_suspend()
        while type(last) is Awaiting:
            if stop_thrown:
                # The handler caught `Stopped` and suspended again. It never gets another step.
                raise Stopped
            thrown: BaseException | None = None
            try:
                yield last.awaited
            except BaseException as error:
                # Without this frame, which would otherwise pass for the place where the error was raised.
                entry = traceback_of(error)
                thrown = BaseException.with_traceback(error, entry and entry.tb_next)
            if lease_clock() >= held.deadline - held.stop_margin_s:
                held.guarded = stop_thrown = True
                thrown = Stopped()
            last = self._step(last.coroutine, variables, thrown, last.ending)
        return last

    async def call_with_timeout(
        self, timeout: TryTimeout, context: Context, variables: Variables, on_suspend: Callable[[], None]
    ) -> Any:
        """Runs an async handler under a timeout, and returns its return value."""

        def start() -> Awaitable[Any]:
            variables.run(guard.add, timeout)
            return self.resume(self.call_coroutine(context, variables), variables, suspended)

        def suspended() -> None:
            renewer.start()
            on_suspend()

        renewer, guard = LeaseRenewer(self), GUARDS.get()
        try:
            with self.watching_machines(variables):
                return await timeout.wait(start)
        finally:
            renewer.stop()
            guard.remove(timeout)

    def call_in_pool(self, context: Context, variables: Variables, threads: HandlerThreads) -> Awaitable[Any]:
        """Starts a plain handler in a thread, and returns an awaitable for its return value."""
        self._loop, self.in_thread = asyncio.get_running_loop(), True
        self._services.leases.mark_in_thread(self.held)
        return threads.call(variables.run, self._call_in_thread, context)

    def _call_in_thread(self, context: Context) -> Any:
        if self.must_stop():
            raise Stopped
        state = self._services.leases.watchdog_state
        entry = state.add(self.job.id, thread=threading.get_native_id())
        try:
            return self.with_steps_sync(self.handler.call, context, context.payload)
        except (StopIteration, GeneratorExit) as error:
            # A future cannot hold StopIteration, so asyncio would wait forever. GeneratorExit would look as if the
            # awaiting coroutine were being closed.
            raise RuntimeError(f"The task raised {type(error).__name__}") from error
        finally:
            self._services.end_if_forked()
            state.remove(entry)
            # If the run goes on much longer, the cause is a blocked event loop.
            self.held.in_thread = False


def _exec_task_name(number: int) -> str:
    return f"rota-exec-{number}"


def _ignore(_kept: bool) -> None:
    """Discards the result of `progressed`. A job that has lost its lease is stopped by other means."""
