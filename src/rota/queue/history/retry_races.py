"""Finds the races among the stored steps of a job, so that a retry which clears a part of one restarts all of it.

A race has no record of its own, because asyncio has many ways to write one. It shows in the order of the outcomes: the
task cancels the losers after it has received the winner, or it goes on without them.
"""

import math
from bisect import bisect_left
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from rota.queue.steps import CANCELLED, FAILED, Step, StepType

WITH_EFFECT: Final = (StepType.STEP, StepType.SPAWN)
"""The calls that do something. The others only wait, so it is harmless to repeat them."""


class Races:
    """The order in which a task has received outcomes and made calls. `failed_joins` have returned a failure."""

    def __init__(self, steps: Sequence[Step], failed_joins: Collection[str] = ()) -> None:
        self._failed_joins = failed_joins
        self._outcomes = sorted((step for step in steps if step.turn and not step.abandoned), key=_turn)
        self._calls = sorted(step.after_turn for step in steps if step.after_turn is not None)

    def has_lost(self, step: Step) -> bool:
        """Returns whether the task has abandoned a call for another reason than a failure."""
        if not step.abandoned:
            return False
        cause = self._last_outcome_during(step)
        return cause is None or not (cause.state in (FAILED, CANCELLED) or cause.name in self._failed_joins)

    def winners_over(self, steps: Iterable[Step]) -> list[Step]:
        """Returns the outcomes after which the task has abandoned any of these calls."""
        causes = (self._last_outcome_during(step) for step in steps if self.has_lost(step))
        return list({cause.name: cause for cause in causes if cause is not None}.values())

    def passed_over(self, steps: Iterable[Step], winners: Iterable[Step]) -> list[Step]:
        """Returns the waiting calls that began with one of `winners`, and without which the task then went on.

        `asyncio.wait` and `as_completed` do not cancel their losers. Independent branches leave the same order.
        """
        won_at: dict[int | None, float] = {}
        for winner in winners:
            if winner.type not in WITH_EFFECT and not winner.abandoned:
                won_at[winner.after_turn] = min(_turn(winner), won_at.get(winner.after_turn, math.inf))
        rivals = [step for step in steps if step.type not in WITH_EFFECT and step.after_turn in won_at]
        return [step for step in rivals if self._has_call_between(won_at[step.after_turn], _turn(step))]

    def losers_to(self, winners: Sequence[Step], steps: Sequence[Step]) -> list[Step]:
        """Returns the calls that the task has abandoned or passed over after one of these outcomes."""
        names = {winner.name for winner in winners}
        passed_over = {step.name for step in self.passed_over(steps, winners)}
        abandoned = {step.name for step in steps if any(one.name in names for one in self.winners_over([step]))}
        return [step for step in steps if step.name in passed_over or step.name in abandoned]

    def _last_outcome_during(self, step: Step) -> Step | None:
        before = bisect_left(self._outcomes, step.turn or 0, key=lambda outcome: outcome.turn or 0)
        if before and _turn(self._outcomes[before - 1]) > (step.after_turn or 0):
            return self._outcomes[before - 1]
        return None

    def _has_call_between(self, turn: float, later_turn: float) -> bool:
        return bisect_left(self._calls, turn) < bisect_left(self._calls, later_turn)


def _turn(step: Step) -> float:
    return step.turn or math.inf
