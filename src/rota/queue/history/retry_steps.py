"""Decides at which steps an ended job has stopped, and what a manual retry changes in its steps.

A retry gives new tries to a step that waits for its next try, to the step whose failure has ended the job, and to a
failed step after which no other has begun. The task has dealt with any other failure, and its later steps depend on
that. For the same reason, a call that the task has abandoned gets another chance only if it followed one of those
failures, or if no other step has begun since.
"""

from collections.abc import Collection, Iterable, Sequence
from datetime import UTC, datetime

from msgspec import Struct, structs

from rota.queue.history.retry_races import WITH_EFFECT, Races
from rota.queue.steps import FAILED, STEP, TIMEOUT_NAME, WAITING, Step, StepState, StepType, has_reached, timer_of


class StepChanges(Struct, frozen=True, omit_defaults=True):
    """What a retry changes in the steps of a job, in this order. The lists have names.

    Attributes:
        reopened: The steps that get all their tries again.
        deleted: The calls that start anew, if the task makes them again. Their messages become unread.
        restored: The abandoned calls whose outcome the task can receive after all.
        joins: The joins that have returned a failure, and wait for their jobs again.
        clears_from: The number of the first step that is cleared, so that it and all later ones run again.
        keeps_signals: Whether the signals in the cleared and deleted waits stay for the next waits.
        lost_waits: Those of these waits that have lost a race. Their signals came too late, and never stay.
    """

    reopened: list[str] = []
    deleted: list[str] = []
    restored: list[str] = []
    joins: list[str] = []
    clears_from: int | None = None
    keeps_signals: bool = False
    lost_waits: list[str] = []


def continued(steps: Sequence[Step], failed_step: str | None, failed_joins: Collection[str]) -> StepChanges:
    """Returns the changes with which an ended job continues where it stopped."""
    stopped = stopped_at(steps, failed_step)
    turns = [step.turn for step in stopped if step.turn is not None]
    last_call = max((step.after_turn or 0 for step in steps), default=0)
    since = min([last_call, *turns])

    restored, deleted = _abandoned_since(since, steps)
    # The task made these calls only because of a failure that is now taken back.
    failed = [step for step in stopped if step.state is FAILED]
    deleted.update(step.name for step in called_after(failed, steps, failed_step) if is_interrupted(step))

    kept = [step for step in steps if step.name not in deleted]
    joins = [step.name for step in last_steps(kept) if step.name in failed_joins]
    # A join that waits again gets its whole timeout again.
    timers = set(map(timer_of, joins))
    deleted.update(step.name for step in kept if step.name in timers and step.type is StepType.SLEEP)
    # The winner of a race wins again, so its losers must go on refusing their signals.
    winners = {step.name for step in kept if step.state is StepState.DONE and not step.abandoned}
    winners = {name for name in winners - deleted - set(joins) if not TIMEOUT_NAME.search(name)}
    deleted.difference_update(step.name for step in steps if winners.intersection(step.rivals or ()))
    return StepChanges(
        reopened=[step.name for step in stopped if step.name not in deleted],
        deleted=sorted(deleted),
        restored=restored,
        joins=joins,
    )


def cleared(changes: StepChanges, steps: Sequence[Step], first: int, failed_joins: Collection[str] = ()) -> StepChanges:
    """Adds that the steps from this number on run again. A race that has one of them starts again as a whole.

    An earlier call with an effect keeps its result, even in such a race.
    """
    races = Races(steps, failed_joins)
    earlier = [step for step in steps if (step.number or 0) < first]
    later = [step for step in steps if (step.number or 0) >= first]
    winners = [step for step in races.winners_over(later) if step.type not in WITH_EFFECT]
    taken_back = [*later, *winners]
    turns = [step.turn for step in taken_back if step.turn is not None]
    restored, deleted = _abandoned_since(min(turns), earlier) if turns else ([], set())

    # What a loser has waited for came after the race was decided.
    late = [step for step in earlier if step.name in restored and step.type not in WITH_EFFECT and races.has_lost(step)]
    deleted.update(step.name for step in [*winners, *late, *races.passed_over(earlier, taken_back)])
    deleted.update(changes.deleted)
    # A race that is still open starts again too. Its waits would otherwise not know their deadlines.
    names = {step.name for step in later}
    deleted.update(step.name for step in earlier if step.state is WAITING and names.intersection(step.rivals or ()))
    # Only clearing gives a step a new idempotency key, so a later step must not be deleted before that.
    deleted.difference_update(step.name for step in later)

    waits = [step for step in steps if step.type is StepType.WAIT and races.has_lost(step)]
    return structs.replace(
        changes,
        restored=sorted({*changes.restored, *restored} - deleted),
        deleted=sorted(deleted),
        joins=[name for name in changes.joins if name not in deleted],
        clears_from=first,
        lost_waits=[step.name for step in waits if step.name in deleted or (step.number or 0) >= first],
    )


def removed(changes: StepChanges, steps: Iterable[Step]) -> list[Step]:
    """Returns the steps that a retry with a `clears_from` clears or deletes."""
    if changes.clears_from is None:
        return []
    deleted = set(changes.deleted)
    return [step for step in steps if step.name in deleted or (step.number or 0) >= changes.clears_from]


def _abandoned_since(turn: int, steps: Sequence[Step]) -> tuple[list[str], set[str]]:
    """Returns the calls that were abandoned after a turn: those whose outcome is still good, and the others."""
    abandoned = [step for step in steps if step.abandoned and (step.turn or 0) > turn]
    restored = [step.name for step in abandoned if step.state is StepState.DONE and step.type is not StepType.JOIN]
    return restored, {step.name for step in abandoned}.difference(restored)


def stopped_at(steps: Iterable[Step], failed_step: str | None) -> list[Step]:
    """Returns the steps that get new tries. One that has raised an exception of its `raises` has a result."""
    in_use = [step for step in steps if not step.abandoned]
    tried = [step for step in in_use if not is_interrupted(step)]
    last = {step.name for step in last_steps(tried) if step.result is None}
    return [
        step
        for step in in_use
        if step.type is STEP
        if step.state is WAITING or (step.state is FAILED and (step.name in last or step.name == failed_step))
    ]


def called_after(failed: Sequence[Step], steps: Sequence[Step], failed_step: str | None) -> list[Step]:
    """Returns the steps with an effect that the task called after it had received one of these failures."""
    if not failed:
        return []
    first = min(failed, key=lambda step: (step.turn or 0, step.ended_at))
    calls = [step for step in steps if step.type in WITH_EFFECT and _follows(step, first)]
    if failed_step is None:
        return calls
    # A failure that ends the job also cancels the calls that other branches have just made.
    return [step for step in calls if step.follows_failure or not step.abandoned]


def is_interrupted(step: Step) -> bool:
    """Returns whether the function of a step was called, and its first try has never ended."""
    return step.follows_failure and step.state is WAITING and step.error_class is None


def last_steps(steps: Iterable[Step]) -> list[Step]:
    """Returns the steps after whose end no later step has begun."""
    last, begun_at = [], datetime.min.replace(tzinfo=UTC)
    for step in sorted(steps, key=lambda step: step.number or 0, reverse=True):
        if step.ended_at is None or step.ended_at > begun_at:
            last.append(step)
        begun_at = max(begun_at, step.started_at or begun_at)
    return last[::-1]


def _follows(step: Step, failed: Step) -> bool:
    if step.after_turn is not None and failed.turn is not None:
        return has_reached(failed.turn, after_turn=step.after_turn, missed_turn=step.missed_turn)
    # A step may be unordered, and a run may have ended before it could store the turn of a join or a cancellation.
    return step is not failed and failed not in last_steps([failed, step])
