"""The host of a handler's context in a child process, and the sender of all messages to the worker."""

import asyncio
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import Context as Variables
from functools import partial
from math import inf
from types import FrameType
from typing import Any
from uuid import UUID

from msgspec import structs

from rota.errors import ExecRefused, LeaseLost, SettingsError
from rota.interfaces.commands import Call, Commands, Completed
from rota.interfaces.sessions import Sessions
from rota.io import machine_waits, waiting
from rota.io.clock import lease_clock
from rota.io.loop_local import LoopLocal
from rota.io.postgres.database import Target
from rota.io.postgres.job_pool import JobPool
from rota.io.process.system.signals import ignore_signal
from rota.model.ids import Holder, JobId
from rota.queue.history.tries import JobLog, LogEntry
from rota.queue.job import ClaimedJob
from rota.queue.progress import step_of, steps_before
from rota.queue.steps import Rejected
from rota.queue.streams import Emitted
from rota.worker.children.child_calls import ExecReply, request_message, result_from_reply
from rota.worker.children.child_messages import (
    Closing,
    JobDatabase,
    LoadingResource,
    LogWritten,
    Message,
    ProgressReported,
    Run,
    RunEnded,
    RunUpdate,
    Stop,
    TimeoutPaused,
    Waiting,
    WaitReported,
    frame,
    last_frame,
)
from rota.worker.children.child_steps import AwaitItems, StepReply, StepRequest
from rota.worker.io.children.child_channel import Channel
from rota.worker.io.children.child_coroutines import ChildCoroutines
from rota.worker.io.children.child_deadline import DeadlineGuard
from rota.worker.io.children.child_logs import ChildLogs
from rota.worker.io.children.child_steps import ChildSteps
from rota.worker.io.children.child_times import INTERRUPT, ChildTimes
from rota.worker.io.execution.ctx.context import NO_SESSIONS_IN_A_CHILD, NOT_IN_A_CHILD
from rota.worker.io.execution.current import start_connection_wait
from rota.worker.io.execution.host import Host, Written
from rota.worker.io.hooks.in_child import ChildHooks
from rota.worker.io.hooks.state import ActiveHooks


class ChildHost(Host):
    """The host of a handler's context in a child process. It forwards the handler's calls to the worker.

    Attributes:
        runner: The child's only event loop, for async hooks and handlers. It is created on first use.
        coroutines: Runs async handlers on that loop.
        child_hooks: The worker's hooks in this process.
    """

    def __init__(self, sock: socket.socket, guard: DeadlineGuard, times: ChildTimes) -> None:
        self._times = times
        self._sock = sock
        self._stopping = threading.Event()
        self._guard = guard
        self._lock = threading.Lock()
        self._log_lock = threading.Lock()
        self._log: JobLog | None = None
        self._channel = Channel(self.send)
        self.logs = ChildLogs(self.send)
        self.runner = asyncio.Runner()
        self.coroutines = ChildCoroutines(self.runner, self._stopping)
        self.child_hooks = ChildHooks(self.runner)
        self.database: JobDatabase | None = None
        self._job_pools = LoopLocal(self._new_job_pool)
        self._schema = "rota"
        self._holder: Holder | None = None
        self._job_id: JobId | None = None
        self._listeners: machine_waits.Listeners = ()
        self.reset()

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        return self._schema

    @property
    def holder(self) -> Holder | None:
        """The holder of the job's lease."""
        return self._holder

    @property
    def hooks(self) -> ActiveHooks:
        """The lifespan state and the enqueue middleware of this process."""
        return self.child_hooks.active

    def begin(self, request: Run) -> None:
        """Prepares for the next job."""
        self.reset()
        self._channel.forget()
        self._job_id = request.job.id
        self._request = request
        self._stopping.clear()
        self._guard.set(request.deadline)
        self._schema, self._holder = request.schema, request.holder
        self._log = JobLog(request.job.lease)

    def update(self, update: RunUpdate) -> None:
        """Applies a message about the running job. Call it from any thread."""
        match update:
            case Stop():
                self._stopping.set()
                self.coroutines.cancel()
            case ExecReply() | StepReply():
                self._channel.deliver(update)
            case Waiting():
                self.yield_asked = update.asked

    def end(self) -> None:
        """Closes the job's connections and its log, and reports how many records were dropped, if any."""
        self._guard.set(inf)
        self._job_id = None
        self.reclaim_connections()
        with self._log_lock:
            if self._log is not None:
                self._send_log(self._log.close(now=lease_clock()))
            self._log = None

    def begin_finish(self) -> bool:
        """Notifies the worker that the handler is about to write its success. Returns False if the job must stop."""
        if self.should_stop():
            return False
        self.send(Closing())
        return True

    def with_run_state(self, report: RunEnded) -> RunEnded:
        """Adds to a job's final message what the handler did through its context."""
        written = self.written or Written()
        return structs.replace(
            report,
            stop_seen=self.stop_seen,
            follow_ups=tuple(self.follow_ups),
            written=self.written is not None,
            known_committed=written.known_committed,
            batch_id=written.batch_id,
            timed_out=self.timeout is not None and self.timeout.exceeded,
            aftermath=None if self.steps is None else self.steps.aftermath,
        )

    def must_stop(self) -> bool:
        """Returns whether the worker has asked the job to stop.

        If the lease has expired, this kills the process. After a suspension, the handler may get here before the guard
        thread wakes up.
        """
        self._guard.check()
        return self._stopping.is_set()

    @property
    def stopping(self) -> bool:
        """Whether the worker has asked the job to stop."""
        return self.stop_seen or self._stopping.is_set()

    @contextmanager
    def interruptible(self) -> Iterator[None]:
        """Lets a cancellation call the program's handler of the job's `CANCEL_SIGNAL`, or else raise `SystemExit`."""
        previous = signal.signal(INTERRUPT, self._on_interrupt)
        try:
            self._on_interrupt(INTERRUPT, None)  # It may have arrived before the block.
            yield
        finally:
            signal.signal(INTERRUPT, previous or ignore_signal)

    def _on_interrupt(self, _: int, frame: FrameType | None) -> None:
        if self.stop_seen or not (number := self._times.cancel_signal()):
            return
        self.stop_seen, handler = True, signal.getsignal(number)
        if callable(handler) and handler is not ignore_signal:
            handler(number, frame)
        elif handler is not signal.SIG_IGN:
            raise SystemExit(128 + number)

    def progressed(self, progress: Any | None) -> bool:
        """Reports progress to the worker."""
        self.send(ProgressReported(progress, step_of(progress), steps_before(progress)))
        return True

    def runs(self, job_id: JobId) -> bool:
        """Returns whether this is the job that the process is running."""
        return job_id == self._job_id

    def store_item(self, item: Emitted) -> None:
        """Sends a stream item to the worker."""
        self.send(item)

    async def await_items(self, *, blocking: bool) -> Rejected | None:
        """Waits until the worker has stored the stream items so far."""
        future = self._channel.call(lambda number: StepRequest(number, AwaitItems()))
        reply: StepReply = (self.wait_for(future, job=self._job_id) if blocking else await asyncio.wrap_future(future))[
            0
        ]
        return reply.rejected

    def report_wait(self, job_id: JobId | None, wait_id: UUID, event: waiting.Event, call: waiting.Call | None) -> None:
        """Forwards a wait for another job, unless it comes from a thread that has outlived its own job."""
        if self._job_id is not None and job_id in (None, self._job_id):
            self.send(WaitReported(wait_id, event, call))

    def job_pool(self) -> JobPool:
        """Returns this process's own pool, because a connection cannot be shared with the worker."""
        return self._job_pools.get()

    def _new_job_pool(self) -> JobPool:
        assert self.database is not None, "a worker names its database in its first message"
        target = Target(self.database.dsn, pooler=self.database.pooler)
        return JobPool(target, size=self.database.pool_size, start_wait=start_connection_wait)

    def step_services(self, job: ClaimedJob) -> ChildSteps:
        """Returns what the run's steps need."""
        if self._log is None or self._log.lease != job.lease:
            raise LeaseLost(f"Job {job.id} has ended, so its context cannot run a step.")
        return ChildSteps(self, job, self._channel, self._request)

    def awaits_steps(self) -> bool:
        """Returns whether the caller is on an event loop, which a plain handler may have started itself."""
        return asyncio._get_running_loop() is not None

    def commands(self) -> Commands:
        """Raises SettingsError: a child process has no exec client to stream a command's output."""
        raise SettingsError(NOT_IN_A_CHILD)

    def sessions(self) -> Sessions:
        """Raises SettingsError: a child process cannot open sessions."""
        raise SettingsError(NO_SESSIONS_IN_A_CHILD)

    async def run_async(self, call: Call) -> Completed:
        """Like `run_call`, but waits in a thread."""
        return await asyncio.to_thread(self.run_call, call)

    def run_call(self, call: Call) -> Completed:
        """Asks the worker to run a command, and waits for the reply."""
        # A thread of the handler's own pool lacks the job's context variables.
        listeners = machine_waits.LISTENERS.get() or self._listeners
        try:
            reply = self._channel.call(
                partial(request_message, call=call, is_timed=bool(listeners)), listeners=listeners
            )
        except (TypeError, ValueError, OverflowError) as error:
            raise ExecRefused(f"{call.service!r} was not run: its arguments cannot be sent ({error}).") from None
        try:
            return result_from_reply(*self.wait_for(reply, job=call.name))
        finally:
            if not reply.done():
                self._channel.abandon(reply, is_overdue=call._is_overdue())

    @contextmanager
    def watching_machines(self, variables: Variables) -> Iterator[machine_waits.Listener]:
        """Also covers the calls of threads that lack `variables`."""
        with super().watching_machines(variables) as listener:
            self._listeners = (listener,)
            try:
                yield listener
            finally:
                self._listeners = ()

    def hold_for_machine(self, paused: bool) -> None:
        """Also tells the worker, which would kill this process."""
        super().hold_for_machine(paused)
        self.send(TimeoutPaused(paused))

    def hold_for_resource(self, paused: bool) -> None:
        """Also tells the worker."""
        super().hold_for_resource(paused)
        self.send(LoadingResource(paused))

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Sends a `ctx.log` record to the worker."""
        with self._log_lock:
            # Ignore records from threads that outlive their job.
            if self._log is not None:
                self._send_log(self._log.record(level, event, fields, now=lease_clock()))

    def _send_log(self, entry: LogEntry | None) -> None:
        if entry is not None:
            self.send(LogWritten(entry.number, entry.logged_at, entry.level, entry.event, entry.fields))

    def send(self, message: Message) -> None:
        """Sends a message to the worker. Thread-safe."""
        self._send(frame(message))

    def send_last(self, report: RunEnded) -> None:
        """Sends the job's final message."""
        self._send(last_frame(report))

    def _send(self, data: bytes) -> None:
        with self._lock:
            self._sock.sendall(data)
