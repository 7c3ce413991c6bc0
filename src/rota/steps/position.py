"""Decides whether an earlier run has got past the place that a replay has reached.

A stored step that the replay has not called either lies ahead, or a deployment has removed it. Its number cannot tell,
because a step that a deployment inserts gets the highest one. So it lies ahead unless the stored order proves that it
came before an outcome that the replay has received.
"""

import math
from collections.abc import Collection, Mapping

from rota.queue.steps import Step, StepState, StepType


class Position:
    """What one run has done with the stored steps. Several threads may use it.

    Attributes:
        called: The calls that the run has made, each with the last turn that it had received then.
        received: The stored steps whose outcomes it has received: the name, the turn, whether the handler's own task
            or thread has received it, and whether the run had no other branch.
    """

    def __init__(self, stored: Mapping[str, Step]) -> None:
        self._stored = stored
        self.called: dict[str, int] = {}
        self.received: list[tuple[str, int, bool, bool]] = []

    def has_steps_ahead(self, name: str, *, is_branch: bool) -> bool:
        """Returns whether a stored step may follow a new call, which `is_branch` if the handler has delegated it."""
        called, received = self.called.copy(), self.received.copy()
        missing = [step for step in self._stored.values() if step.number is not None and step.name not in called]
        if not missing:
            return False
        own = {one: turn for one, turn, by_handler, alone in received if alone or (by_handler and not is_branch)}
        missing = self._not_before(own, missing)
        if self._not_before({one: turn for one, turn, _, _ in received}, missing):
            return True
        # The outcomes of other branches prove nothing if an inserted call has held this branch back.
        others = [(self._stored.get(one), after_turn) for one, after_turn in called.items() if one != name]
        return any(_may_hold_back(other, after_turn, step) for step in missing for other, after_turn in others)

    def is_before(self, step: Step) -> bool:
        """Returns whether the run has made only stored calls that came before this one."""
        called = (self._stored.get(name) for name in self.called.copy())
        return all(other is not None and 0 < _number(other) < _number(step) for other in called)

    def _not_before(self, received: Mapping[str, int], steps: Collection[Step]) -> list[Step]:
        """Returns the steps that are not known to have been called before one of these outcomes."""
        passed, unproven = self._with_predecessors(received), {step.name: step for step in steps}
        ordered = sorted(self._stored.values(), key=_number)
        turn = 0
        for step in ordered:
            # It was called while an older step, which has been passed, was in progress.
            if step.name in passed or (step.after_turn is not None and step.after_turn < turn):
                unproven.pop(step.name, None)
            # A manual retry gives a failed step a later turn than the steps that followed it.
            if step.name in passed and step.error_class is None:
                turn = max(turn, passed[step.name])
        epoch = math.inf
        for step in reversed(ordered):
            # One run has called it, and then a step that has been passed.
            if _first_epoch(step) >= epoch:
                unproven.pop(step.name, None)
            if step.name in passed:
                epoch = min(epoch, step.epoch or math.inf)
        return list(unproven.values())

    def _with_predecessors(self, received: Mapping[str, int]) -> dict[str, int]:
        """Adds the outcomes that earlier runs had received when they called these steps, with their turns."""
        by_turn = {step.turn: step for step in self._stored.values() if step.turn and not _takes_no_turn(step)}
        passed = dict(received)
        for step in sorted(self._stored.values(), key=_number, reverse=True):
            before = by_turn.get(step.after_turn or 0) if step.name in passed else None
            if before is not None and _number(before) < _number(step):
                passed.setdefault(before.name, step.after_turn or 0)
        return passed


def _may_hold_back(other: Step | None, after_turn: int, step: Step) -> bool:
    """Returns whether a deployment may have inserted a call in front of `step`. `other` is None for a new call."""
    if step.after_turn is not None and after_turn > step.after_turn:
        return False
    if other is None:
        return True
    return _number(other) > _number(step) and (other.epoch or 0) > _first_epoch(step) and not _takes_no_turn(other)


def _takes_no_turn(step: Step) -> bool:
    """Returns whether a step is a marker that was stored between two turns."""
    return step.turn is not None and step.turn == step.after_turn


def _first_epoch(step: Step) -> int:
    """Returns the run that first stored a step, or 0 if a later one may have written it since."""
    has_waited = step.type in (StepType.SLEEP, StepType.JOIN, StepType.RECEIVE) and step.state is not StepState.WAITING
    return 0 if has_waited or step.state is StepState.TIMED_OUT or step.error is not None else step.epoch or 0


def _number(step: Step) -> int:
    return step.number or 0
