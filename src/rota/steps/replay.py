"""Decides what each step call of one run does, given the steps that earlier runs have stored."""

import itertools
import math
from datetime import datetime
from enum import Enum, auto
from functools import cached_property
from typing import Final
from uuid import uuid5

from rota.errors import StepError
from rota.formats.hints import ROTA
from rota.model.ids import JobId
from rota.queue.failures import Failure
from rota.queue.steps import RESULTS_BYTES_MAX, STEPS_MAX, Step, StepState, StepType, StoredSteps
from rota.steps.gaps import Gaps
from rota.steps.position import Position
from rota.steps.suspension import Suspension
from rota.steps.turns import Turns

RECHECK_S: Final = 1.0
"""How often a sleep, wait or join asks the store whether it can continue, while the handler has other work."""


class Action(Enum):
    """What a step call does first."""

    REPLAY = auto()
    """Returns or raises the stored outcome."""
    ADVANCE = auto()
    """Calls the step's function, or for the other types of step writes to the store."""
    SUSPEND = auto()


def action_for(stored: Step | None) -> Action:
    """Returns what a call does with a step as it was loaded, or with None for a new step."""
    if stored is None or stored.number is None:
        return Action.ADVANCE
    if stored.state is not StepState.WAITING:
        return Action.REPLAY
    # Only the store can tell whether the jobs of a join have ended.
    if stored.type is StepType.JOIN or (stored.due_in_s is not None and stored.due_in_s <= 0):
        return Action.ADVANCE
    return Action.SUSPEND


def recheck_in_s(step: Step) -> float:
    """Returns when a step that waits may be able to continue, if its run lasts that long."""
    due_in_s = math.inf if step.due_in_s is None else step.due_in_s
    return due_in_s if step.type is StepType.STEP else min(due_in_s, RECHECK_S)


def idempotency_key(job_id: JobId, name: str, *, generation: int) -> str:
    """Returns a UUID that is the same for all tries of a step, and changes when the job's steps are cleared."""
    return str(uuid5(job_id, f"{generation}:{name}"))


def check_type(step: Step, called: StepType) -> None:
    """Raises `StepError` if a step was stored by another kind of call."""
    if step.type is not called:
        raise StepError(
            f"Step {step.name!r} was stored by ctx.{step.type}, but the task uses its name for ctx.{called}: "
            + run_again()
        )


class Replay:
    """The steps of one run: those that were stored, the names in use, and those at which the run waits.

    Several threads may call its methods.

    Attributes:
        generation: How often the job's steps have been cleared.
        turns: The order of the outcomes.
        stored: The steps of earlier runs, by name.
        position: How far the run has got among them.
        highest_called: The highest number of a step that the run has called.
        joins: The jobs of some joins, by name.
        cancellation: The reason of the job's cancellation, if a stored step raises it.
    """

    def __init__(self, stored: StoredSteps) -> None:
        self.generation = stored.generation
        self.turns = Turns(stored.steps)
        self.joins = {
            step.name: stored.joins[step.name]
            for step in stored.steps
            if step.name in stored.joins and step.state is StepState.DONE
        }
        self.cancellation = next(
            (step.error for step in stored.steps if step.state is StepState.CANCELLED and not step.abandoned), None
        )
        self.stored = {step.name: step for step in stored.steps}
        self.position = Position(self.stored)
        self.highest_called = 0
        self._numbers = itertools.count(1 + max([step.number or 0 for step in stored.steps], default=0))
        self._bytes = sum([_size(step.result) for step in stored.steps if step.result is not None])
        self._waits: dict[str, tuple[str, Failure | None] | None] = {}

    @cached_property
    def gaps(self) -> Gaps:
        """The records that are missing among the stored steps."""
        return Gaps(self.stored.values())

    @cached_property
    def last_epoch(self) -> int:
        """The latest earlier run that has written a step."""
        return max([step.epoch or 0 for step in self.stored.values()], default=0)

    @cached_property
    def open_waits(self) -> list[str]:
        """The names of the stored waits that can still get a signal."""
        waits = (step for step in self.stored.values() if step.type is StepType.WAIT)
        return [step.name for step in waits if step.state is StepState.WAITING and not step.abandoned]

    @cached_property
    def longest_run_s(self) -> float:
        """The longest time between two writes of one earlier run."""
        times: dict[int | None, list[datetime]] = {}
        for step in self.stored.values():
            # A wait or a receive ends when its value is sent, whether or not the job is running.
            ends_in_run = step.type not in (StepType.WAIT, StepType.RECEIVE) or step.state is StepState.TIMED_OUT
            at = (ends_in_run and step.ended_at) or step.started_at
            if at is not None and (step.type is not StepType.RECEIVE or step.state is not StepState.DONE):
                times.setdefault(step.epoch, []).append(at)
        return max([(max(own) - min(own)).total_seconds() for own in times.values()], default=0.0)

    def has_newer_steps(self, step: Step) -> bool:
        """Returns whether the run has yet to make a call that an earlier run has stored after this step."""
        newer = (other for other in self.stored.values() if (other.number or 0) > (step.number or 0))
        return any(other.name not in self.position.called for other in newer)

    def find(self, name: str, called: StepType) -> Step | None:
        """Returns the stored step of this name, if any. Raises `StepError` if it has another type."""
        step = self.stored.get(name)
        if step is None or step.type is called:
            return step
        # A signal that no wait has received does not claim the name.
        if step.number is not None:
            check_type(step, called)
        return None

    def number(self, name: str, stored: Step | None) -> int:
        """Returns a step's position: the stored one, or else the next. Raises `StepError` for too many steps."""
        self.position.called[name] = self.turns.received
        if stored is not None and stored.number is not None:
            self.highest_called = max(self.highest_called, stored.number)
            return stored.number
        number = self.highest_called = next(self._numbers)
        if number > STEPS_MAX:
            raise StepError(
                f"Step {name!r} is one too many: a job has at most {STEPS_MAX:,} steps. "
                "Divide the work among child jobs, or return rota.Again() to start again without steps."
            )
        return number

    def skip(self, step: Step) -> None:
        """Passes a stored step without a call."""
        self.number(step.name, step)
        self.turns.begin(step.name)
        self.turns.drop(step.name)

    def count_result(self, name: str, result: str) -> None:
        """Adds a new result to the job's total. Raises `StepError` if that would exceed the limit."""
        total = self._bytes + _size(result)
        if total > RESULTS_BYTES_MAX:
            raise StepError(
                f"With the result of step {name!r}, the job's steps have {total:,} bytes of JSON; at most "
                f"{RESULTS_BYTES_MAX:,} are allowed. Store the bytes elsewhere and return their address."
            )
        self._bytes = total

    def wait_at(self, name: str, failed: tuple[str, Failure | None] | None = None) -> None:
        """Records that a call cannot continue in this run. `failed` is the error of a try that has just failed."""
        self._waits[name] = failed

    def stop_waiting(self, name: str) -> None:
        """Records that a call continues, or that the handler has cancelled it."""
        self._waits.pop(name, None)

    def suspension(self) -> Suspension:
        """Returns all that the run waits for, with the first failure among it."""
        waits = self._waits.copy()
        reason, failure = next(filter(None, waits.values()), (None, None))
        return Suspension(tuple(waits), reason, failure)


def _size(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode())


def run_again() -> str:
    """Returns the advice for a step whose record cannot be used."""
    return f"give the step another name, or run it again with `{ROTA} jobs retry ID --from-step NAME`."
