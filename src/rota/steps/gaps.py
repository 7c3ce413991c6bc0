"""Finds the steps that have followed an outcome whose record is lost, as after a failover.

A replay would run the lost step again and skip those that followed it, such as `load` after `truncate`.

Each step stores the last turn that the handler had received before it, and every outcome is stored before it is
received. So a received turn that no step has was lost. A step that a deployment adds or removes, and a call that was in
progress during a crash, leave no such turn. An abandoned call has its turn stored.
"""

import math
from collections.abc import Collection, Container, Iterator, Sequence
from hashlib import sha256

from rota.errors import StepError
from rota.formats.hints import ROTA
from rota.queue.steps import FAILED, STEP, WAITING, Step, StepState, StepType

_ROLLED_BACK = "The step was rolled back with a transaction of the task. Digest of its result: "


class Gaps:
    """The lost records among the stored steps of a job, which are in the order of their numbers."""

    def __init__(self, steps: Collection[Step]) -> None:
        self._steps = [step for step in steps if step.number is not None]
        self._numbers = {step.number for step in self._steps}
        self._followers = _after_lost_turn(self._steps)

    def check_may_run(self, name: str, stored: Step | None, called: Container[str]) -> None:
        """Raises `StepError` if a step that is about to run may be the lost one, given the calls so far."""
        if not self._followers or _was_rolled_back(stored):
            return
        for later in self._followers:
            if later.name not in called and self._may_precede(stored, later):
                raise StepError(
                    f"Step {name!r} would run after step {later.name!r}, which has followed a step whose record is "
                    f"lost, as in a failover or a rollback. {_repeat_from(later)}"
                )

    def check_same_result(self, stored: Step | None, result: str, called: Container[str]) -> None:
        """Raises `StepError` if a step that was rolled back has another result than its later steps were given."""
        if stored is None or not _was_rolled_back(stored) or stored.error == rolled_back_error(result):
            return
        later = [
            step
            for step in self._steps
            if step.name not in called and _number(step) > _number(stored) and _after(step) > _after(stored)
        ]
        # The task receives such a failure again, and rolls the step back again.
        if any(step.state is FAILED for step in later):
            return
        for step in filter(_has_effect, later):
            raise StepError(
                f"Step {stored.name!r} was rolled back after step {step.name!r} had followed it, and now has another "
                f"result. {_repeat_from(step)}"
            )

    def _may_precede(self, stored: Step | None, later: Step) -> bool:
        if stored is None or (_is_untried(stored) and _number(stored) > _number(later)):
            return not self._numbers.issuperset(range(1, _number(later)))
        return _number(stored) < _number(later)


def rolled_back_error(result: str) -> str:
    """Returns the error that is stored with a step whose transaction was rolled back after it had this result."""
    return _ROLLED_BACK + sha256(result.encode()).hexdigest()[:16]


def _was_rolled_back(stored: Step | None) -> bool:
    return stored is not None and (stored.error or "").startswith(_ROLLED_BACK)


def _after_lost_turn(steps: Sequence[Step]) -> list[Step]:
    """Returns the steps with an effect that were called after the first lost turn."""
    named = {_after(step) for step in steps}
    stored = {step.turn for step in steps}
    for turn, successor in _missing_turns(steps, named - stored - {0}):
        followers = [step for step in steps if _after(step) >= turn]
        earlier = [step for step in steps if _after(step) < turn]
        if not followers:
            break
        # A turn that no step names may be one that a concurrent call has taken and dropped.
        if successor is not None and (
            successor.epoch != followers[0].epoch or any(_may_have_dropped(step, turn) for step in earlier)
        ):
            continue
        if not any(_has_run_again(step, turn, followers[0]) for step in earlier):
            return list(filter(_has_effect, followers))
    return []


def _missing_turns(steps: Sequence[Step], named: Collection[int]) -> Iterator[tuple[int, Step | None]]:
    """Yields the missing turns that a step names, and then the others, each with the step that has the next turn."""
    for turn in sorted(named):
        yield turn, None
    # Sleeps, waits and joins drop many turns, so only a step that has ended beside the missing one counts.
    by_turn = {step.turn: step for step in steps if step.turn}
    for turn, step in by_turn.items():
        if step.type is STEP and turn - 1 not in by_turn and _after(step) < turn - 1:
            yield turn - 1, step


def _may_have_dropped(step: Step, turn: int) -> bool:
    """Returns whether a call was in progress at a turn, and may have had a write that did not end it."""
    if step.turn is None:
        return True
    return step.turn > turn and (step.type is not STEP or step.error_class is not None or step.abandoned)


def _has_run_again(step: Step, turn: int, follower: Step) -> bool:
    """Returns whether a step shows that a manual retry or a later run has already gone past a missing turn."""
    if step.state is WAITING and step.turn is not None:
        return not step.abandoned
    if step.type is not STEP or _is_untried(step):
        return False
    if _number(step) > _number(follower):
        return True
    if step.turn is None:
        return (step.epoch or 0) > (follower.epoch or math.inf)
    return step.turn > turn and (step.error_class is not None or step.follows_failure)


def _is_untried(step: Step) -> bool:
    """Returns whether a step was only stored as begun or abandoned, which a run does even if it fails at the gap."""
    return step.state is WAITING and step.error_class is None


def _has_effect(step: Step) -> bool:
    """A step that has failed or waits for its next try is not skipped."""
    return step.state is StepState.DONE and step.type in (STEP, StepType.SPAWN)


def _repeat_from(step: Step) -> str:
    return (
        f"If it is safe to repeat {step.name!r} and the later steps, run `{ROTA} jobs retry ID --from-step NAME` "
        "with that name."
    )


def _number(step: Step) -> int:
    return step.number or 0


def _after(step: Step) -> int:
    return step.after_turn or 0
