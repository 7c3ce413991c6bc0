"""Runs the step calls of one run of a handler.

Each call is a coroutine. With `blocking`, it blocks its thread and never suspends, so that a plain handler can run it
without an event loop.
"""

import inspect
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any, Final

from msgspec import structs

from rota.errors import EnqueueError, PayloadError, StepError
from rota.ids import JobId
from rota.queue.job import Enqueued, NewJob
from rota.queue.steps import Dependency, Join, Sleep, Spawn, Step, StepState, StepType, StoredSteps, Wait
from rota.steps import arguments
from rota.steps.io.branches import Branches
from rota.steps.io.services import StepServices
from rota.steps.io.step_try import CURRENT_STEP, CurrentStep, StepCall, StepTry
from rota.steps.joins import join_results
from rota.steps.replay import Action, Replay, action_for, recheck_in_s
from rota.steps.results import decode_result, decoder_of, signature_of
from rota.steps.tries import step_failed

_NO_STEPS: Final = StoredSteps([])


class StepRun:
    """The steps of one run.

    Attributes:
        services: The store and the host.
        branches: The calls in progress. The host ends it when the handler has ended.
    """

    def __init__(self, services: StepServices) -> None:
        self.services = services
        self.branches = Branches(services)
        self._names: dict[str, object] = {}
        # No earlier run can have stored a step. A signal that came first is received by the wait's write.
        self._replay = Replay(_NO_STEPS) if services.job.lease.epoch == 1 else None
        self._loading = threading.Lock()
        self._handlers: dict[JobId, Callable[..., Any]] = {}
        """The handlers of the children, whose return types a join decodes."""

    @property
    def current(self) -> CurrentStep | None:
        """The step of this run in whose function the caller is."""
        current = CURRENT_STEP.get()
        return current if current is not None and current._services is self.services else None

    def check_outside_step(self, call: str) -> None:
        """Raises unless the handler may make a call that takes effect with the job's success, such as `enqueue`."""
        self.branches.check_not_suspended()
        if (step := self.current) is not None:
            raise StepError(
                f"ctx.{call} is called inside step {step.name!r}, which a later run skips. Call it from the handler."
            )

    def claim(self, name: Any) -> str:
        """Reserves a name for a call that follows, and returns it as a plain string.

        Raises:
            StepError: The name is invalid or in use, or no step may start here.
        """
        text, token = arguments.checked_name(name), object()
        if (outer := self.current) is not None:
            raise StepError(
                f"Step {text!r} is called inside step {outer.name!r}, which a later run skips. "
                "Call it from the handler, or from a function that is not a step."
            )
        if self._names.setdefault(text, token) is not token:
            raise StepError(
                f"The step name {text!r} is used twice in one run. Each step, sleep, wait, spawn and join needs a name "
                f"of its own: in a loop, use one such as f'{text}-{{index}}'."
            )
        if self.services.has_finished():
            raise StepError(f"Step {text!r} is called after ctx.finish_with, which has ended the job.")
        return text

    async def step(self, call: StepCall, *, blocking: bool) -> Any:
        """Implements `ctx.step`."""
        name, branches = call.name, self.branches
        branches.enter(name, blocking=blocking, has_function=True)
        outcome = None
        try:
            if call.max_tries is not None or call.retry is not None:
                arguments.check_retries(name, call.max_tries, call.retry)
            signature = signature_of(name, call.function, call.type)
            replay = self._replay or await self._load(blocking=blocking)
            step = replay.find(name, StepType.STEP)
            if action_for(step) is Action.ADVANCE:
                current = CurrentStep(name, 1 if step is None else step.tries + 1, self.services, replay.generation)
                attempt = StepTry(call, signature, current, replay.number(name, step), replay, branches, self.services)
                outcome = await attempt.run(blocking=blocking)
                step = outcome.step
        finally:
            branches.leave(name)
        assert step is not None, "a step is stored or has just been written"
        if step.state is StepState.WAITING or (outcome is not None and outcome.suspends):
            await branches.suspend(replay, name, None if outcome is None else outcome.failed, blocking=blocking)
        if step.state is StepState.FAILED:
            raise step_failed(step) from None if outcome is None else outcome.error
        return decode_result(name, step.result, signature.decode)

    async def sleep(self, name: str, duration: Any, *, blocking: bool) -> None:
        """Implements `ctx.sleep`."""

        def writing(is_new: bool) -> AbstractContextManager[Sleep]:
            # A stored sleep has its end. On a replay, a duration such as `deadline - now` is negative.
            return nullcontext(
                Sleep(self.services.job.lease, name, 0, *arguments.sleep_end(name, duration if is_new else 0))
            )

        await self._stored(name, StepType.SLEEP, writing, blocking=blocking)

    async def wait(self, name: str, timeout_s: Any, value_type: Any, default: Any, *, blocking: bool) -> Any:
        """Implements `ctx.wait`."""
        decode = decoder_of(name, value_type)

        def writing(is_new: bool) -> AbstractContextManager[Wait]:
            return nullcontext(
                Wait(self.services.job.lease, name, 0, arguments.wait_timeout(name, timeout_s if is_new else None))
            )

        step = await self._stored(name, StepType.WAIT, writing, blocking=blocking)
        if step.state is StepState.TIMED_OUT:
            return default
        return decode_result(name, step.result, decode, what="signal")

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
        if inspect.isroutine(kind):
            self._handlers[step.child_id] = kind
        return Enqueued(step.child_id, created=step.result is None)

    async def join(self, name: str, jobs: Any, result_type: Any, *, check: bool, blocking: bool) -> list[Any]:
        """Implements `ctx.join`."""
        job = self.services.job
        ids = arguments.joined_ids(name, jobs, own_id=job.id)
        given = None if result_type is None else decoder_of(name, result_type)
        write = Join(job.lease, name, 0, tuple(dict.fromkeys(ids)))
        outcomes: list[Dependency] = []
        await self._stored(name, StepType.JOIN, lambda _: nullcontext(write), blocking=blocking, outcomes=outcomes)

        def decode(job_id: JobId, kind: str, text: str) -> Any:
            if given is not None:
                return given(text)
            if (handler := self._handlers.get(job_id)) is not None:
                with suppress(StepError, PayloadError):
                    return signature_of(name, handler, None).decode(text)
            return self.services.decode_result(kind, text)

        return join_results(name, ids, outcomes, check=check, decode=decode)

    async def _stored(
        self,
        name: str,
        called: StepType,
        writing: Callable[[bool], AbstractContextManager[Sleep | Wait | Spawn | Join]],
        *,
        blocking: bool,
        outcomes: list[Dependency] | None = None,
    ) -> Step:
        """Returns a step that has ended, after a write if it needs one. Suspends the run if the step must wait.

        Args:
            writing: Provides the write without its number, given whether the step is new.
            outcomes: Receives the jobs of a join.
        """
        services, branches, rechecks = self.services, self.branches, False
        step: Step | None = None
        while True:
            branches.enter(name, blocking=blocking)
            try:
                replay = self._replay or await self._load(blocking=blocking)
                if rechecks:
                    replay.stop_waiting(name)
                else:
                    step = replay.find(name, called)
                advances = rechecks or action_for(step) is Action.ADVANCE
                if advances:
                    if services.must_stop():
                        raise branches.must_stop(name)
                    number = replay.number(name, step)
                    with writing(step is None or step.number is None) as write:
                        written = await services.write(structs.replace(write, number=number), blocking=blocking)
                        step = branches.accepted(name, called, written)
                assert step is not None, "a step is stored or has just been written"
                if outcomes is not None and step.state is not StepState.WAITING:
                    outcomes += await services.joined(name, blocking=blocking)
            finally:
                branches.leave(name)
            if step.state is not StepState.WAITING:
                break
            await branches.suspend(replay, name, blocking=blocking, recheck_in_s=recheck_in_s(step))
            rechecks = True
        if advances and services.replays:
            await branches.suspend(replay, name, blocking=blocking)
        return step

    async def _load(self, *, blocking: bool) -> Replay:
        """Loads the stored steps once, however many branches need them."""
        with self._loading if blocking else nullcontext():
            async with nullcontext() if blocking else self.branches.lock():
                if self._replay is None:
                    stored = await self.services.load(blocking=blocking)
                    # A task and a thread may have loaded at the same time.
                    self._replay = self._replay or Replay(stored)
                return self._replay
