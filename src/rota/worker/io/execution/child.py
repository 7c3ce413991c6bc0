"""A child process that runs jobs of `isolation="process"`, one at a time: `python -m rota.worker.io.execution.child FD
PARENT`.

It speaks to its worker over a socket, imports handlers by name, and ends when the worker does. It decides nothing: the
worker does, and kills it when it must. One thing it sees to alone, because its worker may stand still (SIGSTOP, a
machine that swaps): when the job's lease is over it kills itself with all that it started (I2). Where the handler keeps
it from doing so, the system does, by a timer, and its keeper sees to the rest (`child_keeper`).
"""

import importlib
import os
import runpy
import socket
import sys
import threading
from contextvars import copy_context
from math import inf
from typing import Any

from msgspec import structs

from rota.errors import ExecRefused, LeaseLost, NotNow, PayloadError, SettingsError
from rota.ids import Holder
from rota.interfaces.commands import Call, Commands, Completed
from rota.interfaces.sessions import Sessions
from rota.io import tracing
from rota.io.clock import lease_clock
from rota.io.logs.records import enter_job
from rota.io.process import flush, signals
from rota.io.process.kill_timer import KillTimer
from rota.io.process.tree import kill_own_tree
from rota.queue.history import JobLog, LogEntry
from rota.queue.kind import Kind
from rota.queue.outcomes import Fail, HandlerOutcome, Yield
from rota.worker import transitions
from rota.worker.child_calls import Answered, Asks, asks, completed
from rota.worker.child_messages import (
    MOVES_S,
    START_S_MAX,
    Begin,
    Closing,
    Frames,
    HandlerPath,
    Logged,
    LogWritten,
    ProgressReported,
    Ready,
    Run,
    RunEnded,
    Stop,
    Until,
    Waiting,
    frame,
    last_frame,
    outcome_message,
)
from rota.worker.handler import PAYLOAD_TYPE, Handler, make_handler
from rota.worker.io.execution import child_subreaper
from rota.worker.io.execution.child_logs import ChildLogs
from rota.worker.io.execution.context import NO_SESSIONS_IN_A_CHILD, NOT_IN_A_CHILD, Context, Yielded
from rota.worker.io.execution.host import Host, Written
from rota.worker.io.execution.job_logger import log_failure

READ_BYTES = 1 << 20
GUARD_STEP_S = 0.25
TREE_S = 0.1
"""How long before the end of a lease a child begins to kill what it has started, and then itself."""
_handlers: dict[tuple[HandlerPath, str], Handler] = {}


class ChildHost(Host):
    """The host of a handler's context in a child process. It forwards the handler's calls to the worker."""

    def __init__(self, wire: socket.socket, stopping: threading.Event, guard: "_Guard") -> None:
        self._wire = wire
        self._stopping = stopping
        self._guard = guard
        self._lock = threading.Lock()
        self._counting = threading.Lock()
        self._log: JobLog | None = None
        self._answers = threading.Condition()
        self._open: set[int] = set()
        self._told: dict[int, Answered] = {}
        self._calls = 0
        self.logs = ChildLogs(self.send)
        self._schema = "rota"
        self._holder: Holder | None = None
        self.reset()

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        return self._schema

    @property
    def holder(self) -> Holder | None:
        """The holder of the job's lease."""
        return self._holder

    def begin(self, order: Run) -> None:
        """Prepares for the next job."""
        self.reset()
        self._schema, self._holder = order.schema, order.holder
        self._log = JobLog(order.job().lease)

    def end(self) -> None:
        """Says how many lines were dropped, if any were."""
        with self._counting:
            if self._log is not None:
                self._say(self._log.close(now=lease_clock()))
            self._log = None

    def closing(self) -> bool:
        """Tells the worker that the handler writes the job's end itself; False if it has to stop."""
        if self.should_stop():
            return False
        self.send(Closing())
        return True

    def with_run_state(self, report: RunEnded) -> RunEnded:
        """Adds to a job's final message what the handler did through its context."""
        written = self.written or Written()
        return structs.replace(
            report, told=self.stop_seen, follow_ups=tuple(self.follow_ups), written=self.written is not None,
            sure=written.sure, batch_id=written.batch_id,
        )  # fmt: skip

    def must_stop(self) -> bool:
        """Returns whether the worker has asked the job to stop.

        If the lease has expired, this kills the process. After a suspension, the handler may get here before the guard
        thread wakes up.
        """
        self._guard.look()
        return self._stopping.is_set()

    @property
    def stopping(self) -> bool:
        """Whether the worker has asked the job to end."""
        return self._stopping.is_set()

    def progressed(self, progress: Any | None) -> bool:
        """Tells the worker that the job moved."""
        self.send(ProgressReported(progress))
        return True

    def commands(self) -> Commands:
        """Nobody with an event loop: a child process speaks to its worker alone."""
        raise SettingsError(NOT_IN_A_CHILD)

    def sessions(self) -> Sessions:
        """Nobody: a child process speaks to its worker alone."""
        raise SettingsError(NO_SESSIONS_IN_A_CHILD)

    def run_call(self, call: Call) -> Completed:
        """Has the worker run a command, and waits for its answer."""
        with self._answers:
            self._calls += 1
            number = self._calls
            self._open.add(number)
        try:
            try:
                self.send(asks(number, call))
            except (TypeError, ValueError, OverflowError) as error:
                raise ExecRefused(f"{call.service!r} was not run: its arguments cannot be sent ({error}).") from None
            with self._answers:
                self._answers.wait_for(lambda: number in self._told or self.should_stop())
                answer = self._told.get(number)
        finally:
            with self._answers:
                self._open.discard(number)
                self._told.pop(number, None)
        if answer is None:
            raise LeaseLost(f"Job {call.name} must stop: its lease is over, or somebody cancelled it.")
        return completed(answer)

    def answer(self, answer: Answered | None = None) -> None:
        """Hands an answer to the thread that waits for it; None: all who wait should look whether to stop."""
        with self._answers:
            if answer is not None and answer.number in self._open:
                self._told[answer.number] = answer
            self._answers.notify_all()

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Tells the worker a line that the handler logged."""
        with self._counting:
            # A thread that a job left behind speaks for nobody.
            if self._log is not None:
                self._say(self._log.say(level, event, fields, now=lease_clock()))

    def _say(self, line: LogEntry | None) -> None:
        if line is not None:
            self.send(LogWritten(line.number, line.said_at, line.level, line.event, line.fields))

    def send(self, message: ProgressReported | LogWritten | Logged | Closing | Ready | Asks) -> None:
        """Sends a message; the handler's threads may do so at once."""
        self._send(frame(message))

    def send_last(self, ended: RunEnded) -> None:
        """Sends how the job ended."""
        self._send(last_frame(ended))

    def _send(self, data: bytes) -> None:
        with self._lock:
            self._wire.sendall(data)


def main(fd: int, parent: int) -> None:
    """Serves until the worker closes the socket."""
    if sys.platform == "linux":
        child_subreaper.fork(worker=parent, wire=fd)
    # The worker alone decides when this process stops, whoever signals its group.
    signals.take_no_notice()
    flush.by_lines()
    wire = socket.socket(fileno=fd)
    stopping, orders, guard = threading.Event(), _Orders(), _Guard()
    host = ChildHost(wire, stopping, guard)
    threading.Thread(target=_read, args=(wire, stopping, host, orders, guard), name="rota-orders", daemon=True).start()
    threading.Thread(target=guard.run, name="rota-guard", daemon=True).start()
    host.send(Ready(os.getpid()))
    while (order := orders.next()) is not None:
        ended = host.with_run_state(_run(order, host))
        # Once its worker knows of the end, this process may be killed at any time.
        flush.flush()
        guard.set(None)
        host.end()
        host.send_last(ended)


class _Orders:
    """The order that the reading thread hands to the main thread."""

    def __init__(self) -> None:
        self._condition = threading.Condition()
        self._order: Run | None = None
        self._closed = False

    def put(self, order: Run | None) -> None:
        with self._condition:
            self._order, self._closed = order, order is None
            self._condition.notify()

    def next(self) -> Run | None:
        with self._condition:
            self._condition.wait_for(lambda: self._order is not None or self._closed)
            order, self._order = self._order, None
            return order


class _Guard:
    """Ends this process when the lease of its job is over, whatever its worker does."""

    def __init__(self) -> None:
        self._condition = threading.Condition()
        self._deadline: float | None = None
        self._timer = KillTimer()

    def set(self, deadline: float | None) -> None:
        """A job begins, or ends (None)."""
        with self._condition:
            self._deadline = deadline
            self._timer.set(inf if deadline is None else deadline)
            self._condition.notify()

    def move(self, deadline: float) -> None:
        """The lease of the job that runs was extended."""
        with self._condition:
            if self._deadline is not None:
                self._deadline = deadline
                self._timer.set(deadline)

    def look(self) -> None:
        """Ends this process if the lease of the job that runs is over."""
        deadline = self._deadline
        if deadline is not None and lease_clock() >= deadline:
            kill_own_tree()

    def run(self) -> None:
        with self._condition:
            while True:
                self._condition.wait_for(lambda: self._deadline is not None)
                while self._deadline is not None:
                    left = self._deadline - TREE_S - lease_clock()
                    if left <= 0:
                        kill_own_tree()
                    # In short steps: a wait does not count while the machine sleeps, and the lease does.
                    self._condition.wait(min(left, GUARD_STEP_S))


def _read(wire: socket.socket, stopping: threading.Event, host: ChildHost, orders: _Orders, guard: _Guard) -> None:
    frames = Frames()
    while data := wire.recv(READ_BYTES):
        for message in frames.feed(data):
            match message:
                case Begin():
                    sys.path[:] = message.sys_path
                    host.logs.worker = message.logs
                case Run():
                    # Here, for what is said of this job may come right behind it.
                    stopping.clear()
                    host.begin(message)
                    guard.set(message.deadline)
                    orders.put(message)
                case Until():
                    guard.move(message.deadline)
                case Stop():
                    stopping.set()
                    host.answer()
                case Answered():
                    host.answer(message)
                case Waiting():
                    host.yield_asked = message.asked
                case _:
                    pass
    # The worker is gone. What runs here has no lease any more.
    os._exit(0)


def _run(order: Run, host: ChildHost) -> RunEnded:
    try:
        handler = host.handler = _loaded(order, host)
    except BaseException as error:
        return _failed(order, host, error, f"The handler of kind {order.kind!r} cannot be loaded in a child process: ")
    try:
        payload = handler.decode(order.payload)
    except PayloadError as error:
        return RunEnded(error=str(error), final=True)
    try:
        job, variables = order.job(), copy_context()
        variables.run(enter_job, job)
        tracing.stand_in(order.trace, variables)
        returned = variables.run(handler.call, Context(job, payload, host=host), payload)
    except Yielded:
        returned = Yield()
    except BaseException as error:
        outcome = transitions.handler_outcome(None, error)
        if not isinstance(error, NotNow):
            return structs.replace(_failed(order, host, error), final=isinstance(outcome, Fail))
        returned = outcome
    outcome = transitions.handler_outcome(returned, None)
    if isinstance(outcome, Fail) and outcome is not returned:  # The result cannot be stored.
        return RunEnded(error=outcome.reason, final=True)
    return outcome_message(outcome) if isinstance(outcome, HandlerOutcome) else RunEnded(result=outcome)


def _failed(order: Run, host: ChildHost, error: BaseException, head: str = "") -> RunEnded:
    """Logs the exception here, where its traceback is, unless it only ends a job that has to stop."""
    text = head + transitions.describe_error(error)
    if not host.stopping:
        variables = copy_context()
        tracing.stand_in(order.trace, variables)
        variables.run(log_failure, order.job(), error, text=text)
    return RunEnded(error=text, error_type=tracing.error_type(error))


def _loaded(order: Run, host: ChildHost) -> Handler:
    """The handler; while its program is loaded, which may take long, the job counts as one that moves."""
    key = order.target, order.kind
    if key not in _handlers:
        there = threading.Event()
        threading.Thread(target=_move_until, args=(there, host), name="rota-loading", daemon=True).start()
        try:
            _handlers[key] = _handler(*key)
        finally:
            host.logs.program_imported()
            there.set()
    return _handlers[key]


def _move_until(there: threading.Event, host: ChildHost) -> None:
    for _ in range(round(START_S_MAX / MOVES_S)):
        host.progressed(None)
        if there.wait(MOVES_S):
            return


def _handler(target: HandlerPath, kind: str) -> Handler:
    if target.main_path is not None:
        # As multiprocessing does it: the main file under another name, so that its `if __name__` part does not run.
        found: Any = runpy.run_path(target.main_path, run_name="__rota_child__")[target.name]
    else:
        found = importlib.import_module(target.module)
        for part in target.name.split("."):
            found = getattr(found, part)
    payload_type = getattr(found, PAYLOAD_TYPE, Any)
    return make_handler(found, kind=Kind(name=kind, isolation="process", payload_type=payload_type))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
    os._exit(0)
