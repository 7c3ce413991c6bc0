"""Tells a job's workspaces which step runs a command, and whether that try has finished."""

import secrets
from collections.abc import Awaitable, Callable

from rota.interfaces.command_owners import Fate, Owner
from rota.queue.steps import Step, StepState, StepType
from rota.steps.io.run import StepRun
from rota.steps.io.step_try import CurrentStep
from rota.steps.replay import Replay
from rota.steps.tries import TryState


class RunOwners:
    """Implements `rota.interfaces.command_owners.Owners` for one run of a handler.

    Args:
        epoch: The epoch of the run's lease.
        started: Returns the run's steps, if it has made a step call.
        steps: Returns them in any case. It is called only if a journal depends on those of earlier runs.
    """

    def __init__(self, epoch: int, started: Callable[[], StepRun | None], steps: Callable[[], StepRun]) -> None:
        self._handler = Owner(f"run-{epoch}", epoch)
        self._started = started
        self._steps = steps
        self._owners: dict[CurrentStep, Owner] = {}
        self._tries: dict[Owner, CurrentStep] = {}

    def current(self) -> Owner:
        """See `Owners.current`."""
        step = None if (run := self._started()) is None else run.current
        # A task may outlive the step that has started it.
        if step is None or step._state is not TryState.RUNNING:
            return self._handler
        if step not in self._owners:
            owner = Owner(secrets.token_hex(8), self._handler.run, step.name, step.tries, step._generation)
            self._owners[step], self._tries[owner] = owner, step
        return self._owners[step]

    def before_finish(self, owner: Owner, key: str, action: Callable[[], Awaitable[object]]) -> None:
        """See `Owners.before_finish`. Code outside steps never finishes, because the next run repeats it."""
        if (step := self._tries.get(owner)) is not None:
            step._before_record = {**(step._before_record or {}), key: action}

    async def fate(self, owner: Owner) -> Fate:
        """See `Owners.fate`."""
        if (step := self._tries.get(owner)) is not None:
            return {TryState.DONE: Fate.FINISHED, TryState.FAILED: Fate.FAILED}.get(step._state, Fate.RUNNING)
        if owner.run is None:
            return Fate.UNRECORDED
        if owner.step is None:
            return Fate.RUNNING if owner == self._handler else Fate.FAILED
        return _stored_fate(owner, await self._steps().loaded())

    async def starts_over(self) -> bool:
        """See `Owners.starts_over`."""
        return not any(map(_is_finished, (await self._steps().loaded()).stored.values()))


def _stored_fate(owner: Owner, replay: Replay) -> Fate:
    step = replay.stored.get(owner.step or "")
    if step is not None and _is_finished(step) and (step.epoch, step.tries) == (owner.run, owner.tries):
        return Fate.AHEAD if replay.position.is_before(step) else Fate.FINISHED
    return Fate.UNRECORDED if owner.generation < replay.generation else Fate.FAILED


def _is_finished(step: Step) -> bool:
    return step.type is StepType.STEP and step.state is StepState.DONE
