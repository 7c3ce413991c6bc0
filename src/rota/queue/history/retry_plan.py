"""Decides what a manual retry does to a job. Every way to retry asks `plan_retry`.

A retry gives new tries to the steps at which the job stopped. If the task has received the failure of such a step and
has then called other steps, those may have undone its earlier work. A replay in which the step succeeds would skip
them, and would end as done on results that are untrue. So the operator must choose what becomes of the steps.
"""

import re
from collections.abc import Iterable, Sequence, Set
from datetime import UTC, datetime
from typing import Final

from msgspec import Struct

from rota.model.ids import JobId
from rota.queue.job import ENDED, State
from rota.queue.steps import FAILED, STEP, WAITING, Step, StepType

NAMES_SHOWN: Final = 3
"""The most steps or jobs that one sentence names."""


class StepChoice(Struct, frozen=True):
    """The operator's choice: to clear a step and all later ones, to clear all steps, or to keep them all."""

    from_step: str | None = None
    restart: bool = False
    keep_steps: bool = False

    @property
    def clears(self) -> bool:
        """Whether any steps are cleared."""
        return self.restart or self.from_step is not None


NO_CHOICE: Final = StepChoice()


class RetryFacts(Struct, frozen=True):
    """The stored facts that decide the retry of a job.

    Attributes:
        steps: At least the first step that has failed or is chosen, and all later ones.
        holder: The job that has taken its uniqueness key.
        after: The jobs without success that would cancel it again.
        joins: For each join that has returned a failure, the jobs that have not been retried since.
        celery_group: The ID of its group or chord.
    """

    id: JobId
    kind: str
    state: State
    error: str | None
    steps: list[Step]
    holder: JobId | None = None
    for_runner: bool = False
    after: list[JobId] = []
    joins: dict[str, list[JobId]] = {}
    celery_group: str | None = None


class RetryPlan(Struct, frozen=True):
    """What a retry does to a job.

    Attributes:
        outcome: As in `Retried`, or `no_such_step`, or `blocked` for a dependent that would fail again.
        repeats: The failed steps and joins that get another try.
        awaited: The jobs that it depends on, which did not succeed and are not retried.
        notes: Sentences on whatever else keeps the job, or its workflow, from succeeding.
    """

    id: JobId
    kind: str
    state: State
    outcome: str
    holder: JobId | None
    repeats: list[str]
    awaited: list[JobId]
    notes: list[str]


def plan_retry(
    job: RetryFacts, choice: StepChoice, *, retried: Set[JobId] = frozenset(), is_dependent: bool = False
) -> RetryPlan:
    """Decides the retry of a job.

    Args:
        job: Its facts.
        choice: What becomes of its steps.
        retried: The jobs that are retried before it.
        is_dependent: Whether it is included only because it has ended with another job.
    """
    continues = job.state in ENDED and job.state is not State.DONE and not choice.clears
    steps = job.steps if continues else []
    failed = [step for step in stopped_at(steps, job.error) if step.state is FAILED]
    joins = [step.name for step in last_steps(steps) if step.name in job.joins]
    later = [] if choice.keep_steps else _called_after(failed, steps, job.error)
    repeats = [*(step.name for step in failed), *joins]
    stays = {step.name for step in steps if _has_failed(step) or step.name in job.joins}.difference(repeats)
    after = set(job.after) - retried
    awaited = after.union(*(job.joins[name] for name in joins)) - retried

    refusals = {
        "leased": job.state is State.LEASED,
        "runner": job.for_runner and job.state in ENDED,
        "done": job.state is State.DONE,
        "no_such_step": choice.from_step not in (None, *(step.name for step in job.steps)),
        "needs_choice": later,
        "held": job.holder is not None,
        "blocked": is_dependent and (awaited or (job.joins and not joins)),
        "cancelled": after,
    }
    notes = []
    if later:
        notes.append(f"After {listed('step', repeats)} failed, the task ran {listed('step', later)}.")
    if stays:
        notes.append(f"The failure of {listed('step', sorted(stays))} stays, unless you retry from there.")
    if job.celery_group is not None:
        notes.append(
            f"It is part of the Celery group {job.celery_group}. If that is a chord which has failed, its callback "
            "does not run: send the chord again."
        )
    outcome = next((name for name, applies in refusals.items() if applies), "queued")
    holder = job.holder if outcome == "held" else None
    return RetryPlan(job.id, job.kind, job.state, outcome, holder, repeats, sorted(awaited), notes)


def listed(noun: str, items: Sequence[object]) -> str:
    """Names the first few steps or jobs, and counts the others."""
    shown = ", ".join(repr(item) if isinstance(item, str) else str(item) for item in items[:NAMES_SHOWN])
    more = f" and {len(items) - NAMES_SHOWN:,} more" if len(items) > NAMES_SHOWN else ""
    return f"{noun}{'s' if len(items) > 1 else ''} {shown}{more}"


def stopped_at(steps: Iterable[Step], error: str | None) -> list[Step]:
    """Returns the steps that get new tries if a job has ended with `error`, like the SQL function `continue_steps`."""
    in_use = [step for step in steps if not step.abandoned]
    named, last = _named_step(error), {step.name for step in last_steps(in_use) if step.result is None}
    unfinished = [step for step in in_use if step.type is STEP and step.state in (WAITING, FAILED)]
    return [step for step in unfinished if step.name in last or _without_escapes(step.name) == named]


def last_steps(steps: Iterable[Step]) -> list[Step]:
    """Returns the steps after whose end no later step has begun."""
    last, begun_at = [], datetime.min.replace(tzinfo=UTC)
    for step in sorted(steps, key=lambda step: step.number or 0, reverse=True):
        if step.ended_at is None or step.ended_at > begun_at:
            last.append(step)
        begun_at = max(begun_at, step.started_at or begun_at)
    return last[::-1]


def _called_after(failed: Sequence[Step], steps: Sequence[Step], error: str | None) -> list[str]:
    """Returns the steps with an effect that the task called after it had received one of these failures."""
    if not failed:
        return []
    first = min(failed, key=lambda step: (step.turn or 0, step.ended_at))
    # A failure that ends the job also cancels the calls that other branches have just made.
    calls = [step for step in steps if not (step.abandoned and _named_step(error))]
    return [step.name for step in calls if step.type in (STEP, StepType.SPAWN) and _follows(step, first)]


def _follows(step: Step, failed: Step) -> bool:
    if step.after_turn is not None and failed.turn is not None:
        return step.after_turn >= failed.turn and (step.missed_turn is None or step.missed_turn > failed.turn)
    # Release 0.2.0 stored only times.
    return step is not failed and failed not in last_steps([failed, step])


def _has_failed(step: Step) -> bool:
    return step.state is FAILED and step.result is None and not step.abandoned


def _named_step(error: str | None) -> str | None:
    """Returns the step that the message of a `StepFailed` names."""
    named = re.search(r"""[Ss]tep ["'](.*?)["'] failed""", error or "")
    return None if named is None else _without_escapes(named[1])


def _without_escapes(name: str) -> str:
    """Removes the differences between a name and its Python literal in a one-line error."""
    return re.sub(r"(\\[nrt]|[\\\s'])+", " ", name)
