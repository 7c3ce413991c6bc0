"""Runs the step calls of one run of a handler.

Each call is a coroutine. With `blocking`, it blocks its thread and never suspends, so that a plain handler can run it
without an event loop.
"""

import asyncio
import inspect
import sys
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from functools import cache, partial
from typing import Any, Final

import msgspec
from msgspec import structs

from rota.errors import EnqueueError, PayloadError, StepError
from rota.io.logs.log import get_logger
from rota.io.loop_local import in_event_loop
from rota.model.ids import JobId
from rota.queue.arguments.mistakes import Warn
from rota.queue.job import Enqueued, NewJob, State
from rota.queue.payloads.note import parse_notes
from rota.queue.payloads.noted import ReceivedJson, noted
from rota.queue.progress import Progress, as_bitmap
from rota.queue.recorded_calls import RecordedCall, Request, digest_of, keys_of, likeness_of
from rota.queue.steps import (
    CANCELLED,
    FAILED,
    LOST_WRITE,
    NOT_IN_DUMP,
    STEP,
    WAITING,
    Begin,
    Dependency,
    Discard,
    Join,
    Order,
    Receive,
    Rejected,
    Sleep,
    Spawn,
    Step,
    StepState,
    StepType,
    StoredSteps,
    Succeeded,
    Wait,
    is_unordered,
    timer_of,
)
from rota.steps import arguments
from rota.steps.aftermath import Aftermath
from rota.steps.between_steps import first_run_that_counts, must_match
from rota.steps.cancellation import own_cancellation
from rota.steps.events import EVENT_TYPES, has_event
from rota.steps.io.branches import Branches
from rota.steps.io.bystanders import Bystanders
from rota.steps.io.call import Call
from rota.steps.io.commits import used_twice
from rota.steps.io.compensation import Compensation
from rota.steps.io.first import race
from rota.steps.io.queue_calls import QueueCalls
from rota.steps.io.services import StepServices
from rota.steps.io.signal_races import Check, SignalRaces
from rota.steps.io.step_try import CURRENT_STEP, CurrentStep, StepCall, StepTry, run_on_new_loop
from rota.steps.io.threads import StepThreads
from rota.steps.io.transactions import lost_write, unknown_write
from rota.steps.joins import check_tasks, join_results, join_timed_out
from rota.steps.markers import Marker
from rota.steps.raised import checked_raises, restore_raised
from rota.steps.reception import Reception
from rota.steps.replay import Action, Replay, action_for
from rota.steps.result_notes import may_gain_fields, notes_on_added_fields, result_of
from rota.steps.results import Decode, Signature, decode_result, decoder_of, misfit, result_decoder, signature_of
from rota.steps.tries import TryState, step_failed
from rota.steps.turns import has_turn

Advance = Callable[[Call, Replay], Awaitable[Step]]
Prepare = Callable[[Step, Replay], Awaitable[None]]

_NO_STEPS: Final = StoredSteps([])
_TAKING: Final = (StepType.WAIT, StepType.RECEIVE)
_LAST_CALL: Final[ContextVar[tuple[object, str] | None]] = ContextVar("rota_last_step_call", default=None)
"""The token and the name of the last step call of this task or thread, or of the one that started it."""

log = get_logger("rota.worker")


class StepRun:
    """The steps of one run.

    Attributes:
        services: The store and the host.
        branches: The calls in progress. The host ends it when the handler has ended.
        aftermath: What the handler has done after a failure.
        queue_calls: Its calls to the queue, if it has made any before its first step.
    """

    def __init__(self, services: StepServices, warn: Warn, payload: ReceivedJson | None = None) -> None:
        self.services = services
        self._payload_notes = None if payload is None else payload.new_notes()
        """The notes with the payload's snapshot, until they are stored."""
        self.branches = Branches(services, self._sleep_for_timeout, warn)
        self._compensation = Compensation(services, self.branches) if services.compensates else None
        self._names: dict[str, object] = {}
        self._threads = StepThreads(services, self.branches)
        self._signals = SignalRaces(services, self.branches)
        self._bystanders = Bystanders()
        self.aftermath = Aftermath()
        self.queue_calls: QueueCalls | None = None
        self._stored_early: dict[str, Step] | None = None
        self._received_epochs: dict[str, int | None] = {}
        """The run that has ended each step whose outcome the handler has received, in that order."""
        self._before_markers: dict[str, str] = {}
        self._markers: dict[str, Marker] = {}
        self._marking: Succeeded | None = None
        """The latest write of a marker, while it is in progress."""
        # No earlier run can have stored a step. A signal that came first is received by the wait's write.
        self._replay = Replay(_NO_STEPS) if services.job.lease.epoch == 1 else None
        self._loading = threading.Lock()
        self._shielded_load: asyncio.Future[Replay] | None = None
        self._handlers: dict[JobId, Callable[..., Any]] = {}
        """The handlers of the children, whose return types a join decodes."""

    @property
    def current(self) -> CurrentStep | None:
        """The step of this run in whose function the caller is."""
        current = CURRENT_STEP.get()
        return current if current is not None and current._services is self.services else None

    @property
    def calls(self) -> int:
        """How many step calls the handler has made."""
        return len(self._names)

    def place_progress(self, values: dict[str, Any]) -> Progress:
        """Returns a progress report with its place among the steps."""
        required = self.branches.records.numbers & ~self.branches.commits.uncertain_numbers()
        return Progress(values, self._place_effect(), as_bitmap(required))

    def _place_effect(self) -> int:
        """Returns the number of the step that an effect belongs to: the caller's, or the highest so far, or 0."""
        if (current := self.current) is not None:
            number = current._number
        else:
            number = 0 if self._replay is None else self._replay.highest_called
        self.branches.records.progress_step = number
        return number

    def whereabouts(self, *, is_branch: bool) -> tuple[tuple[str, int] | None, str]:
        """Returns the name and try of the step that the caller is in, and the call that it follows or an empty text.

        Without `is_branch`, the caller lacks the handler's context variables, so the run as a whole decides.
        """
        if not is_branch:
            return self.branches.running_step(), next(reversed(self._names.copy()), "")
        current, last = self.current, _LAST_CALL.get()
        follows = last[1] if last is not None and self._names.get(last[1]) is last[0] else ""
        return None if current is None else (current.name, current.tries), follows

    def check_outside_step(self, call: str) -> None:
        """Raises unless the handler may make a call that takes effect with the job's success, such as `enqueue`."""
        self.branches.check_not_suspended()
        if (step := self.current) is not None:
            raise StepError(
                f"ctx.{call} is called inside step {step.name!r}, which a later run skips. Call it from the task."
            )

    def preceding_step(self) -> str:
        """Returns the last step call of the caller's branch, or an empty text. A marker does not count."""
        follows = self.whereabouts(is_branch=True)[1]
        return self._before_markers.get(follows, follows)

    @property
    def lacks_stored_steps(self) -> bool:
        """Whether `recorded_call` needs `use_stored_steps` first, because no step call has loaded them."""
        return self._replay is None and self._stored_early is None

    def use_stored_steps(self, steps: Iterable[Step]) -> None:
        """Provides the steps of earlier runs to `recorded_call`."""
        self._stored_early = {step.name: step for step in steps if step.number is not None}

    async def before_recorded_call(self, *, blocking: bool) -> None:
        """Makes sure that the steps before a call to the queue are stored, because a replay would repeat a lost one."""
        self._place_effect()
        await self.branches.before_effect(blocking=blocking)

    def recorded_call(self, asked: Request, sent: Request, position: int) -> RecordedCall:
        """Returns how to record a request that the caller makes between steps, before and after the middleware."""
        job, replay, after_step = self.services.job, self._replay, self.preceding_step()
        stored = (self._stored_early or {}) if replay is None else replay.stored
        is_strict = must_match(
            is_replaying=bool(stored) if replay is None else replay.turns.is_replaying,
            error=sys.exception(),
            may_be_reordered=(job.tries > 1 or job._interrupted) and not self._is_handler(),
        )
        since = first_run_that_counts(after_step, received=self._received_epochs, stored=stored) or job.lease.epoch
        self._place_effect()
        digest, like = digest_of(asked), likeness_of(asked)
        return RecordedCall(job.lease, after_step, position, digest, since, is_strict, keys_of(sent), likeness=like)

    def _is_handler(self) -> bool:
        """Returns whether the caller is the handler's own task or thread."""
        task = asyncio.current_task() if in_event_loop() else None
        if (own := self.services.handler_task()) is not None:
            return task is own
        return task is None and threading.get_ident() == self.services.handler_thread()

    def note_enqueued(self, ids: Iterable[JobId]) -> None:
        """Records jobs that the caller has enqueued. Inside a step, the step itself stands for them."""
        if self.current is None:
            self.aftermath.enqueued(ids, handles_error=sys.exception() is not None)

    def claim(self, name: Any) -> str:
        """Reserves a name for a call that follows, and returns it as a plain string.

        Raises:
            StepError: The name is invalid or in use, or no step may start here.
        """
        text, token = arguments.checked_name(name), object()
        if CURRENT_STEP.get() is not None and (outer := self.current) is not None:
            raise StepError(
                f"Step {text!r} is called inside step {outer.name!r}, which a later run skips. "
                "Call it from the task, or from a function that is not a step."
            )
        if self._names.setdefault(text, token) is not token and not self.branches.commits.claim_again(text):
            raise used_twice(text)
        if self.services.has_finished():
            raise StepError(f"Step {text!r} is called after ctx.finish_with, which has ended the job.")
        _LAST_CALL.set((token, text))
        if self._compensation is not None:
            self._compensation.add(text)
        return text

    async def step(self, options: StepCall, *, blocking: bool) -> Any:
        """Implements `ctx.step`."""
        name, branches, error = options.name, self.branches, None
        branches.unstarted.pop(name, None)
        _check_options(options)
        if options.conn is not None:
            branches.records.with_conn.add(name)
        signature = signature_of(name, options.function, options.type)

        async def advance(call: Call, replay: Replay) -> Step:
            nonlocal error
            if self._bystanders and call.task is not None:
                call.missed_turn = self._bystanders.missed_turn(call.task)
            step = call.stored
            if step is not None and action_for(step) is Action.SUSPEND:
                await branches.wait_for_event(call, step)
            while step is None or step.state is WAITING:
                if branches.scheduler.idler is not None:
                    await branches.wait_for_slot(call)
                current = CurrentStep(name, 1 if step is None else step.tries + 1, self.services, replay.generation)
                if step is None and self.aftermath.unfollowed:
                    await self._begin_after_failure(options, call)
                call.tries = current.tries
                attempt = StepTry(options, signature, current, call, replay, branches, self.services, self._threads)
                try:
                    tried = await attempt.run(blocking=blocking)
                finally:
                    if current._state is TryState.RUNNING:
                        current._state = TryState.FAILED
                step, error = tried.step, tried.error
                current._state = TryState.DONE if step.state is StepState.DONE else TryState.FAILED
                if step.state is WAITING:
                    branches.records.tried[name] = call.after_turn
                if step.state is WAITING or tried.suspends:
                    await branches.wait_for_event(call, step, tried.failed, ends_run=tried.suspends)
            return step

        replayed: list[Any] = []
        prepare = None
        if self.services.job.lease.epoch > 1:
            prepare = partial(self._prepare_result, options.conn, signature, replayed, blocking=blocking)
        step = await self._call(name, STEP, advance, blocking=blocking, before_turn=prepare)
        if step.state is FAILED:
            # An error group's fingerprint includes the text of these two statements, and their function's name.
            if (raised := self._receive_failure(step, options, blocking=blocking)) is not None:
                raise raised.with_traceback(None if error is None else error.__traceback__)
            raise step_failed(step) from error
        if step.error_class == LOST_WRITE:
            raise unknown_write(name) if step.error == NOT_IN_DUMP else lost_write(name)
        if replayed:
            return replayed[0]
        return result_of(step, signature) if step.notes else decode_result(name, step.result, signature.decode)

    async def _prepare_result(
        self, conn: Any, signature: Signature, replayed: list[Any], step: Step, replay: Replay, *, blocking: bool
    ) -> None:
        """Checks a replayed step. If a changed class adds to its result, stores that and leaves it in `replayed`."""
        if step is not replay.stored.get(step.name):
            return
        if conn is not None or self.branches.commits.repeated:
            await self.branches.commits.before_replay(step, conn, blocking=blocking)
        if not may_gain_fields(step, signature.plan):
            return
        try:
            # A call that is cancelled meanwhile asks again, and must store the same.
            replayed[:] = replayed or [result_of(step, signature)]
        except StepError:
            return  # The call raises it in its turn.
        if (notes := notes_on_added_fields(step, replayed[0], signature.plan)) is not None:
            await self.services.replace_notes(step.name, notes, blocking=blocking)

    def _receive_failure(self, step: Step, options: StepCall, *, blocking: bool) -> Exception | None:
        """Records that the handler gets a step's failure. Returns the stored exception, if `raises` covers it."""
        name = options.name
        task = None if blocking else asyncio.current_task()
        turn = self.branches.scheduler.turns.received
        self._bystanders.step_failed(task, turn, self.services.created_tasks(()))
        raised = None if step.result is None else restore_raised(name, step.result, options.raises)
        failure = step_failed(step) if raised is None else None
        self.aftermath.received(name, turn, failure)
        self.branches.note_failure(name, raised)
        return raised

    async def _begin_after_failure(self, options: StepCall, call: Call) -> None:
        """Stores the first step after a failure before it runs, unless its effect and its record are atomic."""
        followed = self.aftermath.followed_by(after_turn=call.after_turn, missed_turn=call.missed_turn)
        if not followed or options.read_only or options.conn is not None or self.services.must_stop():
            return
        lease = self.services.job.lease
        write = Begin(lease, call.name, call.number, after_turn=call.after_turn, missed_turn=call.missed_turn)
        self.branches.accepted(call.name, STEP, await self.services.write(write, blocking=call.blocking))
        self.aftermath.stored(followed)

    def claim_marker(self, name: Any) -> tuple[Marker, str]:
        """Like `claim`, for a marker, whose name may be repeated. Returns it and the name of this call."""
        text = arguments.checked_name(name)
        marker = self._markers.setdefault(text, Marker(text))
        before, claimed = self.preceding_step(), self.claim(marker.next_name())
        self._before_markers[claimed] = before
        return marker, claimed

    async def patched(self, marker: Marker, name: str, *, blocking: bool) -> bool:
        """Implements `ctx.patched`."""
        branches = self.branches
        if marker.is_stored and self._replay is not None and name not in self._replay.stored:
            branches.unstarted.pop(name, None)
            branches.check_not_suspended()
            return bool(marker.answer)

        async def advance(call: Call, replay: Replay) -> Step:
            with branches.scheduler.lock:
                if (stored := marker.stored_answer(replay.stored.values())) is not None:
                    marker.answer = stored
                elif marker.answer is None:
                    is_branch = branches.scheduler.is_branch(call)
                    marker.answer = not replay.position.has_steps_ahead(name, is_branch=is_branch)
            # The steps that follow have their turns already.
            turn = branches.take_turn(call, at_once=stored is not None or not marker.answer)
            lease, result = self.services.job.lease, "true" if marker.answer else "false"
            write = self._marking = Succeeded(lease, name, call.number, result, turn=turn, after_turn=call.after_turn)
            try:
                return branches.accepted(name, StepType.STEP, await self.services.write(write, blocking=blocking))
            finally:
                if self._marking is write:
                    self._marking = None

        step = await self._call(name, StepType.STEP, advance, blocking=blocking)
        marker.answer = bool(decode_result(name, step.result, decoder_of(name, bool)))
        marker.is_stored = True
        return marker.answer

    async def sleep(self, name: str, duration: Any, *, blocking: bool) -> None:
        """Implements `ctx.sleep`."""

        def writing(is_new: bool) -> AbstractContextManager[Sleep]:
            # A stored sleep has its end. On a replay, a duration such as `deadline - now` is negative.
            return nullcontext(
                Sleep(self.services.job.lease, name, 0, *arguments.sleep_end(name, duration if is_new else 0))
            )

        await self._stored(name, StepType.SLEEP, writing, blocking=blocking)

    async def _sleep_for_timeout(self, name: str, seconds: float) -> None:
        """Sleeps until an `asyncio` timeout is due. `timeouts` explains why the write has no turn."""
        services, branches = self.services, self.branches

        async def advance(call: Call, replay: Replay) -> Step:
            if call.stored is not None and action_for(call.stored) is Action.SUSPEND:
                await branches.wait_for_event(call, call.stored)
                await self._signals.await_senders(call, call.stored, replay)
            elif call.stored is not None:
                await self._signals.await_senders(call, call.stored, replay)
                branches.take_turn(call)
                await branches.wait_for_turn_of_event(call, call.stored)
            write = Sleep(services.job.lease, name, call.number, seconds, after_turn=call.after_turn)
            while True:
                step = branches.accepted(name, call.type, await services.write(write, blocking=False))
                if step.state is not StepState.WAITING:
                    return step
                await branches.wait_for_event(call, step)
                # A suspension after its end would start the timeout again.
                await self._signals.await_senders(call, step, replay)

        await self._call(name, StepType.SLEEP, advance, blocking=False, is_timeout=True)

    async def wait(self, name: str, timeout_s: Any, value_type: Any, default: Any, *, blocking: bool) -> Any:
        """Implements `ctx.wait`."""

        def writing(is_new: bool) -> AbstractContextManager[Wait]:
            return nullcontext(
                Wait(self.services.job.lease, name, 0, arguments.wait_timeout(name, timeout_s if is_new else None))
            )

        value, _ = await self._take(
            name, StepType.WAIT, writing, value_type, default, timeout_s=timeout_s, blocking=blocking
        )
        return value

    async def receive(
        self, name: str, topic: Any, timeout_s: Any, value_type: Any, default: Any, *, blocking: bool
    ) -> Any:
        """Implements `ctx.receive`."""
        topic, has_written = arguments.checked_topic(name, topic), False

        def writing(is_new: bool) -> AbstractContextManager[Receive]:
            nonlocal has_written
            has_written, seconds = True, arguments.wait_timeout(name, timeout_s if is_new else None)
            return nullcontext(Receive(self.services.job.lease, name, 0, topic, seconds))

        value, step = await self._take(name, StepType.RECEIVE, writing, value_type, default, blocking=blocking)
        if step.state is StepState.DONE and has_written and self._replay is not None:
            self._replay.count_result(name, step.result or "")
        return value

    async def _take(
        self,
        name: str,
        called: StepType,
        writing: Callable[[bool], AbstractContextManager[Wait | Receive]],
        value_type: Any,
        default: Any,
        *,
        timeout_s: Any = None,
        blocking: bool,
    ) -> tuple[Any, Step]:
        """Returns the value of a signal or message, and its step."""
        decode, what = decoder_of(name, value_type), "signal" if called is StepType.WAIT else "message"
        reception = Reception(lambda text: decode_result(name, text, decode, what=what))

        async def prepare(step: Step, _: Replay) -> None:
            await self._store_snapshot(step, reception, blocking=blocking)

        check, is_typed = partial(self._discard_misfit, decode, timeout_s), value_type is not None
        step = await self._stored(
            name, called, writing, blocking=blocking, before_turn=prepare, check=check, is_typed=is_typed
        )
        return default if step.state is StepState.TIMED_OUT else reception.value(), step

    async def _store_snapshot(self, step: Step, reception: Reception, *, blocking: bool) -> None:
        if (notes := reception.decode(step)) is not None:
            await self.services.replace_notes(step.name, notes, blocking=blocking)

    async def _discard_misfit(self, decode: Decode, timeout_s: Any, call: Call, step: Step) -> Step:
        """Returns a wait or a receive as it is, or waiting again if it has a new value that does not fit its type."""
        if step.state is not StepState.DONE or (reason := misfit(_value_of(step), decode)) is None:
            return step
        # Without an order, only the later steps show that the handler has received the value.
        if is_unordered(step) and self._replay is not None and self._replay.has_newer_steps(step):
            return step
        job, seconds = self.services.job, None
        if step.due_at is None:
            # On a replay, a timeout such as `deadline - now` may be negative.
            seconds = arguments.wait_timeout(call.name, timeout_s, may_be_over=True)
        write = Discard(job.lease, call.name, call.number, call.type, reason, step.tries + 1, seconds)
        step = self.branches.accepted(call.name, call.type, await self.services.write(write, blocking=call.blocking))
        fields = {"job_id": str(job.id), "kind": job.kind, "step": call.name, "error": reason}
        if call.type is StepType.WAIT:
            log.warning("signal rejected", **fields)
        else:
            log.warning("message rejected", **fields)
        return step

    async def spawn(self, name: str, kind: Any, adding: AbstractContextManager[NewJob], *, blocking: bool) -> Enqueued:
        """Implements `ctx.spawn`. `adding` is entered around the write, and not at all if the child exists."""

        @contextmanager
        def writing(_is_new: bool) -> Iterator[Spawn]:
            with adding as job:
                yield Spawn(self.services.job.lease, name, 0, job)

        try:
            step = await self._stored(name, StepType.SPAWN, writing, blocking=blocking)
        except (EnqueueError, PayloadError) as error:
            raise StepError(f"Step {name!r} cannot spawn its job: {error}") from None
        assert step.child_id is not None, "a spawn that is done has a child"
        if step.result not in (None, "false"):
            return Enqueued(step.child_id, created=False, _task=msgspec.json.decode(step.result or "", type=str))
        if inspect.isroutine(kind):
            self._handlers[step.child_id] = kind
        return Enqueued(step.child_id, created=step.result is None)

    async def join_within(
        self, name: str, jobs: Any, result_type: Any, timeout_s: Any, *, check: bool | None, blocking: bool
    ) -> list[Any]:
        """Implements `ctx.join` with a timeout, as a race against a sleep."""
        self.branches.unstarted.pop(name, None)
        seconds = arguments.wait_timeout(name, timeout_s)
        timer = self.claim(timer_of(name))
        calls = {
            "jobs": lambda: self.join(name, jobs, result_type, check=check, blocking=False, has_timeout=True),
            "timer": lambda: self.sleep(timer, seconds, blocking=False),
        }
        work = race(calls)
        winner, results = run_on_new_loop(work) if blocking else await work
        if winner == "timer":
            raise join_timed_out(name, seconds or 0.0)
        return list(results)

    async def join(
        self, name: str, jobs: Any, result_type: Any, *, check: bool | None, blocking: bool, has_timeout: bool = False
    ) -> list[Any]:
        """Implements `ctx.join`."""
        job = self.services.job
        jobs = arguments.joined_jobs(name, jobs)
        ids = arguments.joined_ids(name, jobs, own_id=job.id)
        given = None if result_type is None else decoder_of(name, result_type, trusts=True)
        raises = check is None or bool(check)
        write = Join(job.lease, name, 0, tuple(dict.fromkeys(ids)), raises=raises, has_timeout=has_timeout)
        outcomes: list[Dependency] = []
        decoder_for = cache(result_decoder)

        def decode(results: ReceivedJson, outcome: Dependency) -> Any:
            text = results.part(str(outcome.id), outcome.result or "null", parse_notes(outcome.notes))
            if given is not None:
                return given(text)
            if (handler := self._handlers.get(outcome.id)) is not None:
                with suppress(PayloadError):
                    return decoder_for(handler)(text)
            return self.services.decode_result(outcome.kind, text)

        def results(text: ReceivedJson) -> list[Any]:
            check_tasks(name, jobs, outcomes, self.services.task_of)
            return join_results(name, ids, outcomes, check=bool(check), decode=partial(decode, text))

        reception = Reception(results)

        async def prepare(step: Step, replay: Replay) -> None:
            nonlocal check
            if check is None:
                check = step.raises
            outcomes[:] = replay.joins.get(name) or await self.services.joined(name, blocking=blocking)
            await self._store_snapshot(step, reception, blocking=blocking)

        await self._stored(name, StepType.JOIN, lambda _: nullcontext(write), blocking=blocking, before_turn=prepare)
        if any(outcome.state is not State.DONE for outcome in outcomes):
            self.aftermath.received(name, self.branches.scheduler.turns.received)
        return list(reception.value())

    async def _stored(
        self,
        name: str,
        called: StepType,
        writing: Callable[[bool], AbstractContextManager[Sleep | Wait | Receive | Spawn | Join]],
        *,
        blocking: bool,
        before_turn: Prepare | None = None,
        check: Check | None = None,
        is_typed: bool = False,
    ) -> Step:
        """Returns a step that has ended, after a write if it needs one. Suspends the run if the step must wait.

        Args:
            writing: Provides the write without its number, given whether the step is new.
            before_turn: As in `_call`.
            check: May reject the step's value.
            is_typed: Whether it checks a type. The turn is then stored separately, so a step with a turn has passed.
        """
        services, branches = self.services, self.branches

        async def advance(call: Call, replay: Replay) -> Step:
            step = call.stored
            if step is not None and action_for(step) is Action.SUSPEND:
                await branches.wait_for_event(call, await self._signals.store_rivals(call, step))
            elif step is not None and step.number is not None and check is not None:
                step = await check(call, step)
            if step is None and (marking := self._marking) is not None:
                # If a crash lost only the marker, this call would make the job look as if it had passed it.
                await services.write(marking, blocking=blocking)
            if called is StepType.SPAWN and self._threads.is_used:
                await self._threads.wait_for_cancelled(blocking=blocking)
            if called is StepType.SPAWN and branches.commits.joined:
                await branches.check_commits(call)
            while step is None or step.number is None or step.state is StepState.WAITING:
                if services.must_stop():
                    raise branches.must_stop(name)
                with writing(step is None or step.number is None) as write:
                    turn = branches.take_turn(call)
                    # Its turn then depends on the events of the other calls: see `event_order`.
                    has_rivals = called in EVENT_TYPES and not branches.scheduler.is_unrivalled(call)
                    is_open = is_typed or has_rivals
                    placed = structs.replace(
                        write, number=call.number, turn=None if is_open else turn, after_turn=call.after_turn
                    )
                    written = await services.write(placed, blocking=blocking)
                    if isinstance(written, Rejected) and written.reason is not None:
                        await self._replay_if_records_are_lost(call)
                    step = branches.accepted(name, called, written)
                if check is not None and step.state is StepState.DONE:
                    step = await check(call, step)
                    if step.state is StepState.WAITING:
                        continue
                if step.state is StepState.WAITING or (services.replays and not has_rivals):
                    step = await self._signals.store_rivals(call, step)
                    await branches.wait_for_event(call, step, ends_run=step.state is not StepState.WAITING)
            return step

        return await self._call(name, called, advance, blocking=blocking, before_turn=before_turn, check=check)

    async def _replay_if_records_are_lost(self, call: Call) -> None:
        """Ends the run if the store may have rejected a call because it has lost the job that the call names."""
        if await self.branches.records.explain_rejection(blocking=call.blocking):
            await self.branches.wait_for_event(call, Step(call.name, call.type, StepState.DONE), ends_run=True)

    async def _call(
        self,
        name: str,
        called: StepType,
        advance: Advance,
        *,
        blocking: bool,
        before_turn: Prepare | None = None,
        check: Check | None = None,
        is_timeout: bool = False,
    ) -> Step:
        """Returns a step that has ended, in its turn. A call that the handler cancels raises that in its turn too.

        Args:
            advance: Returns the step once it has ended. It is not called if an earlier run has stored the turn.
            before_turn: Prepares the value of a step that is done. Nothing may be awaited after the turn.
            check: As in `_stored`.
        """
        call = self.branches.enter(name, called, blocking=blocking)
        call.is_timeout = is_timeout
        try:
            while True:
                try:
                    step = await self._outcome(call, advance, before_turn, check)
                    break
                except asyncio.CancelledError as cancellation:
                    if not self.branches.is_cancelled_by_handler(call):
                        raise
                    call.cancel(cancellation)
            call.is_received = True
            if step is not None and step is not call.stored:
                self.branches.records.add(call, step, self.branches.scheduler.turns.held(name) or 0)
            if call.stored is not None and self._replay is not None:
                scheduler, turn = self.branches.scheduler, self._replay.turns.held(name) or 0
                by_handler, alone = not scheduler.is_branch(call), scheduler.is_alone(call)
                self._replay.position.received.append((name, turn, by_handler, alone))
        finally:
            self.branches.leave(call)
        if step is None:
            assert call.cancellation is not None, "an abandoned call has been cancelled"
            raise call.cancellation
        self._received_epochs[name] = step.epoch
        self._signals.last_outcome = step
        if call.cancellation is not None:
            self._signals.received_after_cancel(call, step)
        if step.state is CANCELLED:
            reason = self.branches.cancelled = step.error or ""
            raise own_cancellation(self.services.job.id, reason)
        return step

    async def _outcome(  # noqa: PLR0912
        self, call: Call, advance: Advance, before_turn: Prepare | None, check: Check | None
    ) -> Step | None:
        """Returns when it is the call's turn, with its step or with None if it is abandoned."""
        branches, blocking = self.branches, call.blocking
        replay = self._replay or await self._load(call)
        if not call.number:
            branches.begin(call, replay)
            if branches.has_failure_in_transaction:
                await branches.check_rollbacks(is_alone=branches.scheduler.is_alone(call), blocking=blocking)
        if (notes := self._payload_notes) is not None and call.cancellation is None:
            await self.services.replace_notes(None, notes, blocking=blocking)
            self._payload_notes = None
        if self.queue_calls is not None and call.cancellation is None:
            # A plain handler's event loop does not last, so it opens no pool.
            blocks = blocking or self.services.handler_task() is None
            await self.queue_calls.store_early(
                self.services.progressed, confirms=call.type is not STEP, blocking=blocks
            )
        step, is_replayed, unstored = call.stored, has_turn(call.stored), None
        in_time = None
        if step is not None and step.abandoned:
            await branches.wait_for_turn(call, is_ready=call.cancellation is not None)
            return None
        if call.cancellation is not None:
            # The loser of a race must not keep a signal or message, which a later call is to receive.
            if not is_replayed or (step is not None and step.type in _TAKING and replay.turns.may_have_lost(step)):
                in_time = None if check is None else await self._signals.signal_in_time(call, check)
                if in_time is None:
                    await self._abandon(call)
                    return None
            branches.owe_cancellation(call)
        if not is_replayed or (call.type in _TAKING and _is_unreadable(step, replay)):
            if branches.unstored:
                await branches.store_order(blocking=blocking)
            compensation = self._compensation
            step = in_time or await (
                advance(call, replay) if compensation is None else compensation.advance(call, replay, advance)
            )
            if step.turn != (replay.turns.held(call.name) or branches.take_turn(call)):
                if has_event(step):
                    if not call.is_timeout:
                        await self._signals.await_senders(call, step, replay)
                        branches.take_turn(call)
                    await branches.wait_for_turn_of_event(call, step)
                unstored = branches.order(call)
        if before_turn is not None and step is not None and step.state is StepState.DONE:
            await before_turn(step, replay)
        elif step is not None and step.state is FAILED:
            await branches.before_failure(call)
        if step is not None and unstored is not None and not (call.is_timeout or branches.scheduler.is_alone(call)):
            await self._store_turn(call, step, unstored)
            unstored = None
        if branches.scheduler.idler is not None or not branches.scheduler.is_unrivalled(call):
            await branches.wait_for_turn(call)
        if branches.unstored:
            await branches.store_order(blocking=blocking)
        if unstored is not None:
            # No other outcome could have come first, so the handler need not wait for this write.
            branches.unstored[call.name] = unstored
        return step

    async def _abandon(self, call: Call) -> None:
        """Returns when a call that the handler has cancelled may raise that."""
        if not call.is_abandoned:
            self.branches.scheduler.precede_events(call)
            self.branches.unstored[call.name], call.is_abandoned = self.branches.order(call, abandoned=True), True
        await self._signals.close(call)
        await self.branches.wait_for_turn(call)

    async def _store_turn(self, call: Call, step: Step, order: Order) -> None:
        """Stores the turn of a call that has concurrent calls, before the handler receives its outcome."""
        self.branches.accepted(call.name, call.type, await self.services.write(order, blocking=call.blocking))
        if self.services.replays and has_event(step):
            await self.branches.wait_for_event(call, step, ends_run=True)

    async def loaded(self) -> Replay:
        """Returns the steps that earlier runs have stored."""
        return self._replay or await self._load_once(blocking=False)

    async def _load(self, call: Call) -> Replay:
        """Loads the stored steps once, however many branches need them."""
        if call.cancellation is None:
            return await self._load_once(blocking=call.blocking)
        # Only the stored steps can tell whether the cancellation counts, and some libraries keep repeating it.
        self._shielded_load = self._shielded_load or asyncio.ensure_future(self._load_once(blocking=False))
        return await asyncio.shield(self._shielded_load)

    async def _load_once(self, *, blocking: bool) -> Replay:
        with self._loading if blocking else nullcontext():
            async with nullcontext() if blocking else self.branches.lock():
                if self._replay is None:
                    stored = await self.services.load(blocking=blocking)
                    if stored.has_transactions:
                        await self.branches.transactions.check_lost_run(blocking=blocking)
                        stored = await self.services.load(blocking=blocking)
                    # A task and a thread may have loaded at the same time.
                    self._replay = self._replay or Replay(stored)
                return self._replay


def _check_options(options: StepCall) -> None:
    """Checks the options that a step was given, and brings them into their usual form."""
    if options.max_tries is not None or options.retry is not None:
        arguments.check_retries(options.name, options.max_tries, options.retry)
    if options.timeout_s is not None:
        options.timeout_s = arguments.step_timeout(options.name, options.timeout_s)
    if options.raises != ():
        options.raises = checked_raises(options.name, options.raises)


def _value_of(step: Step) -> str:
    return noted(step.result or "null", step.notes)


def _is_unreadable(step: Step | None, replay: Replay) -> bool:
    """Returns whether an earlier run has stopped at a signal or message that Python cannot decode."""
    if step is None or replay.turns.is_acted_on(step):
        return False
    return misfit(step.result, decoder_of(step.name, None)) is not None
