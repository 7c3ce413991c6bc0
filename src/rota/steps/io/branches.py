"""Follows the step calls of a run from their creation to the end of the handler, and ends the run at a suspension.

A handler may call steps from several tasks or threads, its branches. `scheduler.Scheduler` decides when they continue.

A call that the handler cancels is *abandoned*. That is stored before the handler does anything that may depend on it,
and a replay then does not run the step. If the handler only fails, nothing is stored, and its next try runs the step.

A suspension cancels the handler's task, unless that task is at a step call. An exception from another task would look
like that task's outcome to `asyncio.wait`, or to `asyncio.gather` with `return_exceptions`.
"""

import asyncio
import inspect
import math
import sys
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from msgspec import structs

from rota.errors import LeaseLost, StepError, StepFailed
from rota.interfaces.suspension import SUSPENDING
from rota.io.logs.log import get_logger
from rota.queue.arguments.mistakes import Warn
from rota.queue.failures import Failure
from rota.queue.outcomes import Again, HandlerOutcome, Yielded
from rota.queue.steps import WAITING, Order, Rejected, Step, StepState, StepType
from rota.steps.cancellation import instead_of_success
from rota.steps.events import event_of
from rota.steps.idle import Evict
from rota.steps.io.call import Call
from rota.steps.io.commits import Commits, used_twice
from rota.steps.io.job_clock import PAUSE_S, JobClock
from rota.steps.io.records import Records
from rota.steps.io.repeated_logs import RepeatedLogs
from rota.steps.io.scheduler import Scheduler
from rota.steps.io.services import StepServices
from rota.steps.io.timeouts import SleepFor
from rota.steps.io.transactions import Transactions
from rota.steps.raised import POSTPONEMENTS, uncaught_postponement
from rota.steps.replay import Replay, check_type, recheck_in_s
from rota.steps.suspension import Suspended, Suspension

log = get_logger("rota.worker")


class Branches:
    """The step calls of one run.

    Attributes:
        unstarted: The calls of an async handler that have not been awaited yet, by name.
        threads: The futures of the step functions that are running in threads, and of their late records.
        clock: Pauses the job's timeout while the run waits for threads.
        scheduler: The calls in progress.
        unstored: The abandonments and turns to store before the handler's next call continues, by name.
        left_steps: The steps in progress that wait to leave the task; see `leaving`.
        transactions: The handler's transactions in which steps have written.
        commits: The steps with `conn=` that are recorded in a transaction of the handler.
        records: The steps that this run has stored.
        warn: Reports a likely mistake.
        logs: The log records that an earlier run may have logged.
        cancelled: The reason of the job's cancellation, once a call has raised it.
        on_wait: Awaited before a call waits for an event, and again with True before it continues. It may raise.
    """

    def __init__(self, services: StepServices, sleep: SleepFor, warn: Warn) -> None:
        self.unstarted: dict[str, Coroutine[Any, Any, Any]] = {}
        self.threads: set[object] = set()
        self.clock = JobClock(services)
        self.scheduler = Scheduler(
            services,
            self._suspend,
            sleep,
            threads=self.threads,
            is_in_transaction=lambda: bool(self.transactions.written),
        )
        self.unstored: dict[str, Order] = {}
        self.left_steps: set[str] = set()
        self.transactions = Transactions(services)
        self.commits = Commits(services)
        self.records = Records(services, self.clock, self.commits.joined)
        self.has_failure_in_transaction = False
        self._held: dict[str, tuple[dict[str, bool], dict[str, bool]]] = {}
        """The result of `held_steps` for each call that is about to raise its failure."""
        self.warn = warn
        self.logs = RepeatedLogs(is_replay=bool(services.job._has_steps))
        self.cancelled: str | None = None
        self.on_wait: Callable[[Call, Replay, bool], Awaitable[None]] | None = None
        self._services = services
        self._replay: Replay | None = None
        self._locks: dict[asyncio.AbstractEventLoop, asyncio.Lock] = {}
        self._task = services.handler_task()
        self._owed: dict[asyncio.Task[Any], int] = {}
        """The tasks whose cancellation a replayed call has ignored, each with its count of cancellations."""
        self._suspension: Suspension | None = None
        self._waits_for_event = False
        """Whether the handler has chosen the suspension, by a sleep, a wait or a join."""
        self._postponements: dict[str, Exception] = {}
        """Those that steps have raised as their stored outcomes."""
        self._cancellations = 0
        """How often the handler's task had been cancelled before the suspension."""
        self._has_cancelled = False
        self._stopped = False
        self._handler_ended = False
        self._run_ended = False

    @property
    def is_suspending(self) -> bool:
        """Whether a suspension is ending the handler. Its `finally` blocks run again in a later run."""
        return self._suspension is not None and not self._handler_ended

    def lock(self) -> asyncio.Lock:
        """Returns the run's lock on the running event loop."""
        return self._locks.setdefault(asyncio.get_running_loop(), asyncio.Lock())

    # The life of a call

    def enter(self, name: str, called: StepType, *, blocking: bool) -> Call:
        """Records that a call has started, or raises the exception that ends its branch if the run is over."""
        self.unstarted.pop(name, None)
        call = Call(name, called, blocking=blocking)
        with self.scheduler.lock:
            if self._suspension is not None or self._handler_ended or self._run_ended:
                self._check_may_continue(call)
            self.scheduler.add(call)
        if self._owed and call.task is not None and call.task.cancelling() >= self._owed.pop(call.task, math.inf):
            call.cancellation = asyncio.CancelledError()
        return call

    def begin(self, call: Call, replay: Replay) -> None:
        """Matches a call with its stored step, and gives it its place."""
        with self.scheduler.lock:
            self._replay = self.scheduler.replay = replay
            self.scheduler.turns = replay.turns
            if replay.stored:
                call.stored = replay.find(call.name, call.type)
                replay.turns.begin(call.name)
                # If its event came before the steps were loaded, they show every earlier event too.
                call.is_compared = replay.turns.held(call.name) is not None
            call.number, call.after_turn = replay.number(call.name, call.stored), replay.turns.received
            if call.name in self.commits.repeated:
                self._begin_again(call, replay)
        if call.stored is not None or self.logs.is_holding:
            self.logs.called(call.name, call.stored)

    def _begin_again(self, call: Call, replay: Replay) -> None:
        """Gives the repetition of a rolled-back step the place of its first call, which is where a replay makes it."""
        if call.type is not StepType.STEP:
            raise used_twice(call.name)
        first = self.commits.repeated[call.name]
        call.number, call.after_turn = first.number or 0, first.after_turn or 0
        if first.turn is not None:
            replay.turns.take_again(call.name, first.turn)

    async def held_steps(self, *, is_alone: bool, blocking: bool) -> tuple[dict[str, bool], dict[str, bool]]:
        """Returns the steps in open transactions of the handler: those with `conn=`, and the others."""
        joined = await self.commits.held(is_alone=is_alone, blocking=blocking)
        return joined, await self.transactions.held(blocking=blocking)

    async def check_rollbacks(self, *, is_alone: bool, blocking: bool) -> None:
        """Finds out at a later call which transactions the failure of a step has rolled back."""
        handled = sys.exception()
        joined, written = await self.held_steps(is_alone=is_alone, blocking=blocking)
        self.commits.rollbacks.note_call(joined, handled, is_alone=is_alone)
        self.transactions.rollbacks.note_call(written, handled, is_alone=is_alone)
        self.has_failure_in_transaction = bool(self.commits.rollbacks.pending or self.transactions.rollbacks.pending)

    async def before_failure(self, call: Call) -> None:
        """Finds the steps that the failure of a call can still roll back."""
        if self.commits.joined or self.transactions.written:
            is_alone = self.scheduler.is_alone(call)
            self._held[call.name] = await self.held_steps(is_alone=is_alone, blocking=call.blocking)

    def note_failure(self, name: str, raised: Exception | None) -> None:
        """Records that the handler receives the failure of a step, as `raised` if the step has that in `raises`."""
        joined, written = self._held.pop(name, ({}, {}))
        failure = StepFailed if raised is None else type(raised)
        self.commits.rollbacks.note_failure(failure, joined)
        self.transactions.rollbacks.note_failure(failure, written)
        self.has_failure_in_transaction |= bool(joined or written)
        if isinstance(raised, POSTPONEMENTS):
            self._postponements[name] = raised

    async def check_commits(self, call: Call) -> None:
        """Raises if a step or a spawn that is about to take effect would follow a step that was rolled back."""
        await self.commits.before_step(call.name, is_alone=self.scheduler.is_alone(call), blocking=call.blocking)

    async def before_finish(self, conn: Any, *, blocking: bool) -> None:
        """Raises if `finish_with` would end the job as done although the changes of a step are lost."""
        can_wait = not (blocking and self._task is not None and asyncio._get_running_loop() is self._task.get_loop())
        if can_wait and self.has_failure_in_transaction:
            await self.check_rollbacks(is_alone=False, blocking=blocking)
        await self.commits.before_finish(conn, can_wait=can_wait, blocking=blocking)
        if can_wait:
            if self.transactions.written:
                await self.transactions.before_finish(blocking=blocking)
            await self.records.before_finish(blocking=blocking)

    async def before_effect(self, *, blocking: bool) -> None:
        """Repairs lost records before an effect between steps, unless the run can no longer store any."""
        if not (self._run_ended or self._services.has_finished() or self._services.must_stop()):
            await self.records.before_effect(blocking=blocking)

    def leave(self, call: Call) -> None:
        """Records that a call returns or raises."""
        with self.scheduler.lock:
            turn = self.scheduler.turns.held(call.name) if self._handler_ended else None
            if turn is not None and not call.is_received and call.type is not StepType.STEP:
                # It may have taken a signal, which must stay for the next round.
                self.unstored.setdefault(call.name, self.order(call, abandoned=True))
            self.scheduler.remove(call)
        if call.stored is not None or self.logs.is_holding:
            is_replaying = self.scheduler.turns.is_replaying
            self.logs.left(call.name, call.stored, is_received=call.is_received, is_replaying=is_replaying)

    def _check_may_continue(self, call: Call) -> None:
        if self._suspension is not None:
            raise self._interruption(self._suspension, call)
        if self._run_ended or (self._handler_ended and self.scheduler.is_branch(call)):
            raise _too_late(call)

    @property
    def is_suspended(self) -> bool:
        """Whether the run is ending because the job must wait."""
        return self._suspension is not None

    @property
    def suspension(self) -> Suspension | None:
        """Why the job must wait, if the run is ending for that reason."""
        return self._suspension

    def withdraw_suspension(self) -> None:
        """Lets the handler's exception end the run instead, because the changes of its steps may not be stored."""
        self._suspension = None

    def running_step(self) -> tuple[str, int] | None:
        """Returns the name and the try of the step whose function is running, if there is exactly one."""
        with self.scheduler.lock:
            calls = [
                call for name, call in self.scheduler.calls.items() if call.tries and name not in self.scheduler.parked
            ]
        return (calls[0].name, calls[0].tries) if len(calls) == 1 else None

    def has_steps_in_progress(self) -> bool:
        """Returns whether the function of a step is running that will not leave the task."""
        with self.scheduler.lock:
            running = {name for name, call in self.scheduler.calls.items() if call.tries}
            return bool(running - self.scheduler.parked.keys() - self.left_steps)

    def check_not_suspended(self) -> None:
        """Raises `Suspended` again if the handler has caught it."""
        if self._suspension is not None:
            raise Suspended(self._suspension)

    def must_stop(self, name: str) -> LeaseLost:
        """Returns the error for a step that was not recorded because the job must stop."""
        self._stopped = True
        return LeaseLost(
            f"Job {self._services.job.id} must stop at step {name!r}: it has lost its lease or was cancelled."
        )

    # Writes

    def take_turn(self, call: Call, *, at_once: bool = False) -> int:
        """Returns the turn for a write that may end a call. Later outcomes wait until it is received or dropped."""
        with self.scheduler.lock:
            return self.scheduler.turns.take(call.name, at_once=at_once)

    def order(self, call: Call, *, abandoned: bool = False) -> Order:
        """Returns the write that stores the turn of a call."""
        lease, turn = self._services.job.lease, self.take_turn(call)
        return Order(lease, call.name, call.number, call.type, abandoned, turn=turn, after_turn=call.after_turn)

    def accepted(self, name: str, called: StepType, written: Step | Rejected) -> Step:
        """Returns the step that a write has stored, or raises why the store has rejected it."""
        if isinstance(written, Rejected):
            if written.reason is None:
                raise self.must_stop(name)
            raise StepError(f"Step {name!r} cannot be stored: {written.reason.rstrip('.')}.")
        if written.type is not called:
            check_type(written, called)
        if written.state is not WAITING or called is StepType.STEP:
            # A call that keeps waiting must not hide a stalled step.
            self._services.progressed()
        return written

    # Cancellations

    def is_cancelled_by_handler(self, call: Call) -> bool:
        """Returns whether the `CancelledError` in a call is the handler's decision, and not the end of the run."""
        is_over = self._suspension is not None or self._services.must_stop()
        return call.task_was_cancelled and not (is_over or (self._handler_ended and self.scheduler.is_branch(call)))

    def owe_cancellation(self, call: Call) -> None:
        """Passes on to the task's next call a cancellation that has come earlier than in the first run."""
        assert call.task is not None, "only a task is cancelled"
        self._owed[call.task] = call.task.cancelling()

    async def store_order(self, *, blocking: bool) -> None:
        """Stores the abandonments and turns that are not stored yet."""
        while (write := next(iter(self.unstored.copy().values()), None)) is not None:
            self.accepted(write.name, write.called, await self._services.write(write, blocking=blocking))
            self.unstored.pop(write.name, None)

    # Waiting

    async def wait_for_turn(self, call: Call, *, is_ready: bool = True) -> None:
        """Waits until the handler may receive the outcome of a call. Without `is_ready`, it waits to be cancelled."""
        if self.scheduler.idler is not None and not call.is_next:
            await self.wait_for_slot(call)
        if call.is_next or (is_ready and self.scheduler.is_unrivalled(call)):
            return
        call.is_ready, call.due_at, call.recheck_at = is_ready, math.inf, math.inf
        await self._park(call)
        self._services.progressed()

    async def wait_for_turn_of_event(self, call: Call, step: Step) -> None:
        """Like `wait_for_turn`, but the calls with earlier events than this step's come first."""
        scheduler = self.scheduler
        with scheduler.lock:
            if not (call.is_next or scheduler.is_unrivalled(call)) and (event := event_of(step)) is not None:
                scheduler.events.add(call, event)
        await self.wait_for_turn(call)

    async def wait_for_event(
        self,
        call: Call,
        step: Step,
        failed: tuple[str, Failure | None] | None = None,
        *,
        ends_run: bool = False,
        is_decided: bool = False,
    ) -> None:
        """Ends the run, or returns when a step that waits may be able to continue while the handler has other work.

        Args:
            call: The call.
            step: Its step, as it was last read or written.
            failed: The error of a try that has just failed.
            ends_run: Whether the run must end as soon as no step is in progress, even if this one has ended.
            is_decided: Whether it only waits for a sender's transaction, which `on_wait` does not interrupt.
        """
        assert self._replay is not None, "the call has begun"
        if self.on_wait is not None and step.state is StepState.WAITING and not is_decided:
            await self.on_wait(call, self._replay, False)
        now, due_in_s = call.now(), math.inf if step.due_in_s is None else step.due_in_s
        call.is_ready, call.due_at = False, now + due_in_s
        call.recheck_at = math.inf if ends_run else now + recheck_in_s(step)
        with self.scheduler.lock:
            if ends_run:
                self.scheduler.ending.add(call.name)
            if step.state is StepState.WAITING:
                self.scheduler.turns.drop(call.name)
                call.waiting, call.is_compared = step, False
        self._replay.wait_at(call.name, failed)
        try:
            while True:
                await self._park(call)
                if self.unstored:
                    await self.store_order(blocking=call.blocking)
                if not ends_run and (call.type is not StepType.STEP or call.now() >= call.due_at):
                    break
        finally:
            call.waiting = None
            self._replay.stop_waiting(call.name)
            self.scheduler.ending.discard(call.name)
        if self.on_wait is not None and not is_decided:
            await self.on_wait(call, self._replay, True)

    async def wait_for_slot(self, call: Call) -> None:
        """Waits until a run that has been idle has a slot again, to run a step or to receive an outcome."""
        scheduler = self.scheduler
        with scheduler.lock:
            if (idler := scheduler.idler) is None or (report := idler.report) is None:
                return
            reply = idler.resume(after_event=call.name in report.names)
        if reply is not None and await self._services.reply(reply, blocking=call.blocking) is not None:
            # The job returns to the queue. The state keeps the call's turn, if it has one.
            await self.wait_for_event(call, Step(call.name, call.type, StepState.DONE), ends_run=True)

    async def _park(self, call: Call) -> None:
        self._check_may_continue(call)
        await self.scheduler.park(call)
        if call.blocking and self._services.must_stop():
            raise self.must_stop(call.name)

    def _suspend(self, eviction: Evict | None) -> None:
        scheduler, task = self.scheduler, self._task
        parked = list(scheduler.parked.values())
        if self.unstored:
            # This call stores them and is parked again.
            scheduler.release(next(call for call in parked if call.name in self._waiting_names()))
            return
        assert self._replay is not None, "a parked call has begun"
        self._suspension = self._replay.suspension()
        self._waits_for_event = (
            eviction is None and not scheduler.ending and all(call.type is not StepType.STEP for call in parked)
        )
        if eviction is not None:
            self._suspension = structs.replace(self._suspension, replay_in_s=eviction.replay_in_s)
        is_forced = eviction is not None and scheduler.idler is not None and scheduler.idler.report is not None
        if is_forced:
            self._services.ask_threads_to_stop()
        if task is not None:
            self._cancellations = task.cancelling()
            if all(call.task is not task for call in parked) and (is_forced or any(call.task for call in parked)):
                self._has_cancelled = True
                cancel_for_suspension(task)
        for call in parked:
            scheduler.release(call, self._interruption(self._suspension, call))

    def requeue(self, suspension: Suspension, caller: asyncio.Task[Any] | None) -> asyncio.Task[Any] | None:
        """Ends the run for a call that leaves the task. Returns the handler's task, if it is async."""
        task = self._task
        with self.scheduler.lock:
            if self._suspension is not None or self._handler_ended:
                return task
            self._suspension = suspension
            parked = list(self.scheduler.parked.values())
            if task is not None:
                self._cancellations = task.cancelling()
                if task is not caller and all(call.task is not task for call in parked):
                    self._has_cancelled = True
                    cancel_for_suspension(task)
            for call in parked:
                self.scheduler.release(call, self._interruption(suspension, call))
        return task

    def _waiting_names(self) -> tuple[str, ...]:
        return () if self._replay is None else self._replay.suspension().waits_for

    def _interruption(self, suspension: Suspension, call: Call) -> BaseException:
        if call.task is None or self._task is None or call.task is self._task:
            return Suspended(suspension)
        return asyncio.CancelledError(SUSPENDING)

    # The end of the handler

    async def end(self, returned: Any, error: BaseException | None, *, last: bool = True) -> Any:
        """Ends the branches that an async handler has left behind, and then does what `conclude` does.

        Their steps in progress finish and are recorded, unless the job must stop.
        """
        if (self.unstarted or self.scheduler.calls) and error is None:
            if self.scheduler.timeouts is not None:
                self.scheduler.timeouts.cancel()
            # This starts the tasks that the handler has created last, and delivers its last cancellations.
            try:
                await asyncio.sleep(0)
            except asyncio.CancelledError as cancellation:
                error = cancellation
        stopped = not isinstance(error, Exception | Suspended | Yielded | BaseExceptionGroup | None)
        if self._suspension is not None and self._task is not None:
            if self._has_cancelled:
                self._has_cancelled = False
                self._task.uncancel()
            stopped = stopped and self._task.cancelling() > self._cancellations
        self._end_parked_calls()
        if stopped or self._services.must_stop():
            self._cancel_steps()
        try:
            if self.scheduler.calls:
                await asyncio.sleep(0)
            while self.scheduler.calls:  # noqa: ASYNC110 - rare, and threads leave too
                await asyncio.sleep(PAUSE_S)
            await self._wait_for_threads()
        except asyncio.CancelledError:
            self._cancel_steps()
            await self._wait_for_threads()
            raise
        if stopped:
            self._suspension = None
        if self.unstored and self._has_succeeded(returned, error):
            await self.store_order(blocking=False)
        if last:
            error = await self._check_records(returned, error, blocking=False)
        return self.conclude(returned, error, last=last)

    async def _wait_for_threads(self) -> None:
        if self.threads:
            await self.clock.wait_until(lambda: not self.threads, blocking=False)

    async def end_in_thread(self, returned: Any, error: BaseException | None, *, last: bool = True) -> Any:
        """Like `end`, for a plain handler. It never suspends."""
        self._end_parked_calls()
        if self.threads:
            # The handler's event loops have stopped, so their tasks never end.
            await self.clock.wait_until(lambda: all(map(asyncio.isfuture, self.threads.copy())), blocking=True)
        if self.unstored and self._has_succeeded(returned, error):
            await self.store_order(blocking=True)
        if last:
            error = await self._check_records(returned, error, blocking=True)
        return self.conclude(returned, error, last=last)

    async def _check_records(
        self, returned: Any, error: BaseException | None, *, blocking: bool
    ) -> BaseException | None:
        """Returns the error with which the run ends. If effects are lost, a replay replaces any outcome."""
        if self._postponements and error is not None:
            error = uncaught_postponement(error, self._postponements) or error
        if self.commits.joined:
            error = await self._check_commits(returned, error, blocking=blocking)
        if self.transactions.written:
            error = await self._check_transactions(returned, error, blocking=blocking)
        if isinstance(error, KeyboardInterrupt):
            return error
        may_succeed = self._may_succeed(returned, error)
        if (replay := await self.records.repair_at_end(may_succeed=may_succeed, blocking=blocking)) is None:
            return error
        self._suspension = replay
        return Suspended(replay)

    async def _check_transactions(
        self, returned: Any, error: BaseException | None, *, blocking: bool
    ) -> BaseException | None:
        """Returns the error with which the run ends. That of a rolled-back step also replaces a suspension."""
        ending, suspended = returned if error is None else error, self._suspension is not None
        if (failure := await self.transactions.error_at_end(ending, suspended=suspended, blocking=blocking)) is None:
            return error
        self._suspension = None
        return failure

    async def _check_commits(
        self, returned: Any, error: BaseException | None, *, blocking: bool
    ) -> BaseException | None:
        """Returns the error with which the run ends. After a failure, a rollback is normal."""
        waits = self._suspension is not None and self._waits_for_event
        goes_on = waits or (self._may_succeed(returned, error) and self.cancelled is None)
        self.clock.hold(paused=True)
        try:
            failure = await self.commits.error_at_end(goes_on=goes_on, blocking=blocking)
        finally:
            self.clock.hold(paused=False)
        if failure is None:
            return error
        self._suspension = None
        return failure

    def _end_parked_calls(self) -> None:
        with self.scheduler.lock:
            self._handler_ended = True
            for call in list(self.scheduler.parked.values()):
                self.scheduler.release(call, _too_late(call))

    def _has_succeeded(self, returned: Any, error: BaseException | None) -> bool:
        if not self._may_succeed(returned, error):
            return False
        return isinstance(error or returned, Again) or not self._services.must_stop()

    def _may_succeed(self, returned: Any, error: BaseException | None) -> bool:
        """A task that returns can end as done, even if it was asked to stop."""
        if self._suspension is not None or self._services.has_finished():
            return False
        return isinstance(error or returned, Again) or (error is None and not isinstance(returned, HandlerOutcome))

    def _cancel_steps(self) -> None:
        for call in list(self.scheduler.calls.values()):
            if call.task is not None and not call.task.cancelling():
                call.task.cancel()

    def conclude(self, returned: Any, error: BaseException | None, *, last: bool = True) -> Any:
        """Returns or raises what the handler did, unless that would hide a suspension or a step that did not run.

        Args:
            returned: The handler's return value.
            error: Its exception, if it raised one.
            last: False if middleware follows, which may call more steps.
        """
        self._run_ended = last
        self.logs.release(are_new=self._suspension is None)
        forgotten = [name for name, call in self.unstarted.items() if inspect.getcoroutinestate(call) == "CORO_CREATED"]
        for name in forgotten if error is None else ():
            # The error below replaces Python's warning.
            self.unstarted.pop(name).close()
        if self._suspension is not None and not isinstance(error, KeyboardInterrupt):
            if isinstance(error, Suspended) and error.suspension is self._suspension:
                raise error
            if isinstance(error, Exception) and not isinstance(error, HandlerOutcome):
                job = self._services.job
                log.warning("error of a suspended handler ignored", job_id=str(job.id), kind=job.kind, exc_info=error)
            raise Suspended(self._suspension)
        if error is not None:
            raise instead_of_success(error, self.cancelled) if isinstance(error, Again) else error
        if isinstance(returned, HandlerOutcome):
            return instead_of_success(returned, self.cancelled)
        if self._stopped:
            raise LeaseLost(f"Job {self._services.job.id} had to stop before all of its steps had run.")
        for name in forgotten:
            raise StepError(f"Step {name!r} was never awaited, so it did not run. Add `await` in an async task.")
        return instead_of_success(returned, self.cancelled)


def _too_late(call: Call) -> BaseException:
    if call.blocking:
        return LeaseLost(f"Step {call.name!r} cannot continue, because this run of its job has ended.")
    return asyncio.CancelledError()


def cancel_for_suspension(task: asyncio.Task[Any]) -> None:
    """Cancels a task from any thread, so that `is_suspension` recognises its cancellation."""
    if asyncio._get_running_loop() is task.get_loop():
        task.cancel(SUSPENDING)
    else:
        task.get_loop().call_soon_threadsafe(task.cancel, SUSPENDING)
