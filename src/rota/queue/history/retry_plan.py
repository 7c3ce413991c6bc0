"""Plans a manual retry. Every way to retry asks `plan_retries`, and the stores only apply its changes.

A job that is retried must end as a fresh one would, or its plan must name the difference. If the task has received the
failure of a step and has then called other steps, those may have undone its earlier work. A replay in which the step
succeeds would skip them, and would end as done on results that are untrue. So the operator must choose what becomes of
the steps. A job that a filter has selected also needs a choice if it is outdated, or if another job may have undone
its work, because the operator has not looked at it. A retry is also refused if it would discard the signal that has won
a race, and let a loser win at once, or if the job has compensated and would only be cancelled again.
docs/reference/administration.md has the table of what a job keeps.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from datetime import datetime
from itertools import chain
from typing import Final

from msgspec import Struct, structs

from rota.errors import JobNotFound, StepError
from rota.formats import viewer_time
from rota.formats.hints import ROTA
from rota.model.ids import JobId
from rota.queue.history.retry_order import awaited_first
from rota.queue.history.retry_races import WITH_EFFECT, Races
from rota.queue.history.retry_steps import StepChanges, called_after, cleared, continued, removed
from rota.queue.job import ENDED, Retried, RetryOutcome, State
from rota.queue.pause import PauseTarget, does_not_start
from rota.queue.steps import CANCELLED, FAILED, NEVER, WAITING, Step, StepState, StepType

NAMES_SHOWN: Final = 3
"""The most steps or jobs that one sentence names."""
PROGRESS_CLEARED: Final = "Its progress is cleared."
APPLIED: Final = (RetryOutcome.QUEUED, RetryOutcome.CANCELLED)
"""The outcomes with which a job is requeued."""


class StepChoice(Struct, frozen=True):
    """The operator's choice: to clear a step and all later ones, to clear all steps, or to keep them all.

    With `keep_signals`, the waits that are cleared receive their signals again. With `keep_start`, a job that was not
    due yet keeps its start time and its deadline.
    """

    from_step: str | None = None
    restart: bool = False
    keep_steps: bool = False
    keep_signals: bool = False
    keep_start: bool = False

    @property
    def clears(self) -> bool:
        """Whether any steps are cleared."""
        return self.restart or self.from_step is not None


NO_CHOICE: Final = StepChoice()


class RetryFacts(Struct, frozen=True, kw_only=True):
    """The stored facts that decide the retry of a job. Those without a description are its columns.

    Attributes:
        steps: At least the first step that is unfinished, failed, abandoned or chosen, and all later ones. Also all
            waits, the calls with and directly after them, the step that was called last, and those that have
            overlapped an abandoned or chosen step.
        step_count: The number of all its steps.
        ready: The receives and joins that would end at once if they began again, each with the number of the last spawn
            whose child it joins, or 0. Only those that are abandoned or began together with a wait are needed.
        sent_after: The steps after which the task has enqueued or sent something, with an empty name for its start.
            Only a retry from a step needs them.
        has_finished_steps: Whether any of its steps is done.
        failed_step: The step whose failure has ended the job.
        undo_jobs: Its `on_failure` job, and the jobs that its last run has enqueued after a failure.
        has_progress: Whether it has reported progress since its last `rota.Again`, if any.
        may_have_run_again: Whether its progress may be from before a `rota.Again`. Rows from before 0.7.0 do not say.
        key: The uniqueness key that a retry takes again, with its scope.
        holder: The job that has taken its uniqueness key.
        newer: The newest later job with its replace key. The same payload counts only if this job has finished steps,
            whose results may be outdated.
        after: The jobs without success that would cancel it again.
        joins: For each join that has returned a failure, the jobs that have not been retried since.
        celery_group: The ID of its group or chord.
    """

    id: JobId
    kind: str
    state: State
    now: datetime
    run_after: datetime
    epoch: int = 0
    for_runner: bool = False
    step_count: int = 0
    ready: dict[str, int] = {}
    sent_after: list[str] = []
    has_finished_steps: bool = False
    steps: list[Step] = []
    failed_step: str | None = None
    undo_jobs: list[JobId] = []
    has_progress: bool = False
    progress_step: int | None = None
    may_have_run_again: bool = False
    ended_with_dependency: bool = False
    expires_at: datetime | None = None
    expires_s: float | None = None
    key: str | None = None
    order_key: str | None = None
    holder: JobId | None = None
    newer: JobId | None = None
    after: list[JobId] = []
    joins: dict[str, list[JobId]] = {}
    celery_group: str | None = None


class RetryChanges(Struct, frozen=True, omit_defaults=True):
    """What a store changes in a job, unless it has left this `state` or `epoch`.

    An ended job is queued with new tries, and a queued job's backoff ends. The job is due at once and has no deadline,
    unless `run_after` is given with the deadline that it keeps. Cleared progress returns to its value at the last
    `rota.Again`, if any. With `keeps_steps`, the steps whose changes a restored dump may lack count as done again.
    """

    id: JobId
    state: State
    epoch: int
    steps: StepChanges | None = None
    clears_progress: bool = False
    run_after: datetime | None = None
    expires_at: datetime | None = None
    expires_s: float | None = None
    keeps_steps: bool = False


class RetryPlan(Struct, frozen=True, kw_only=True):
    """What a retry does to a job.

    Attributes:
        outcome: Whether it is queued, or the reason why not.
        holder: For `HELD`, the job that has its key.
        repeats: The failed steps and joins that get another try.
        awaited: The jobs that it depends on, which did not succeed and are not retried.
        signals: The signals that it discards. If it needs a choice, those that a restart would.
        undo_jobs: The jobs that may have undone work which it keeps.
        newer: A newer job whose work it may overwrite.
        is_outdated: Whether it needs a choice because of that job. Only a retry by its ID runs it.
        late_winners: The losers of a race that would win it at once. The job then needs `keep_signals`.
        stays_cancelled: Whether it keeps the step at which it began to compensate, and so ends as cancelled again.
        pauses: The pauses that hold it when it is queued. `with_pauses` adds them.
        notes: Sentences on these and on whatever else makes it differ from a fresh job.
    """

    id: JobId
    kind: str
    state: State
    outcome: RetryOutcome
    holder: JobId | None
    repeats: list[str]
    awaited: list[JobId]
    signals: list[str]
    undo_jobs: list[JobId]
    newer: JobId | None
    is_outdated: bool = False
    late_winners: list[str] = []
    stays_cancelled: bool = False
    pauses: Sequence[PauseTarget] = ()
    notes: list[str]
    changes: RetryChanges

    @property
    def advises_restart(self) -> bool:
        """Whether the job needs a choice because its work may have been undone."""
        return self.outcome is RetryOutcome.NEEDS_CHOICE and not (self.is_outdated or self.late_winners)


def plan_retries(
    jobs: Sequence[RetryFacts], choice: StepChoice, *, dependents: Collection[JobId] = (), by_filter: bool = False
) -> dict[JobId, RetryPlan]:
    """Plans the retry of several jobs together, each behind those that it waits for.

    Of several jobs with one uniqueness key, the first that is queued takes it.

    Args:
        jobs: Their facts.
        choice: What becomes of their steps.
        dependents: Those that are included only because they have ended with another job. They get no choice.
        by_filter: Whether the user has selected the jobs in another way than by their IDs, as dependents always are.
    """
    by_id = {job.id: job for job in jobs}
    edges = [(job.id, other) for job in jobs for other in chain(job.after, *job.joins.values())]
    plans, retried = {}, set[JobId]()
    takers: dict[str | None, RetryFacts] = {}
    for job_id in awaited_first(list(by_id), edges):
        job = _behind(takers.get(by_id[job_id].key), by_id[job_id])
        is_dependent = job_id in dependents
        own_choice = NO_CHOICE if is_dependent else choice
        plans[job_id] = _plan(
            job,
            own_choice,
            retried=retried,
            is_dependent=is_dependent,
            is_named=not (by_filter or is_dependent),
        )
        if plans[job_id].outcome is RetryOutcome.QUEUED:
            retried.add(job_id)
            takers.setdefault(job.key, job)
    return plans


def _behind(taker: RetryFacts | None, job: RetryFacts) -> RetryFacts:
    """Returns a job's facts after `taker` has taken its key. Jobs of one order key do not hold each other."""
    if taker is None or job.key is None or (job.order_key is not None and job.order_key == taker.order_key):
        return job
    return structs.replace(job, holder=job.holder or taker.id)


def with_pauses(plan: RetryPlan, pauses: Sequence[PauseTarget]) -> RetryPlan:
    """Returns the plan of a job that these pauses hold."""
    return structs.replace(plan, pauses=pauses, notes=[*plan.notes, does_not_start(pauses)])


def plan_of(job_id: JobId, plans: Mapping[JobId, RetryPlan]) -> RetryPlan:
    """Returns the plan of one job. Raises `JobNotFound` if it has none."""
    if job_id not in plans:
        raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
    return plans[job_id]


def as_retried(plan: RetryPlan, choice: StepChoice) -> Retried:
    """Returns the result of `Store.retry`, for which a job that is cancelled again has been queued too.

    Raises:
        StepError: The job lacks the chosen step.
    """
    if plan.outcome is RetryOutcome.NO_SUCH_STEP:
        raise StepError(
            f"Job {plan.id} has no step {choice.from_step!r}. `{ROTA} jobs show {plan.id}` lists its steps."
        )
    return Retried(plan.id, RetryOutcome.QUEUED if plan.outcome in APPLIED else plan.outcome, plan.holder)


def _plan(job: RetryFacts, choice: StepChoice, *, retried: Set[JobId], is_dependent: bool, is_named: bool) -> RetryPlan:
    """Plans the retry of one job. `retried` has the jobs that are retried before it."""
    clears_from = _first_cleared(job, choice)
    continues = job.state in ENDED and job.state is not State.DONE and not choice.restart
    steps = continued(job.steps, job.failed_step, job.joins) if continues else StepChanges()
    if clears_from is not None:
        steps = structs.replace(cleared(steps, job.steps, clears_from, job.joins), keeps_signals=choice.keep_signals)

    reopened = set(steps.reopened)
    failed = [step for step in job.steps if step.name in reopened and step.state is FAILED]
    later = called_after(failed, job.steps, job.failed_step)
    joins = [] if choice.clears else steps.joins
    after = set(job.after) - retried
    awaited = after.union(*(job.joins[name] for name in joins)) - retried

    undo_jobs = job.undo_jobs if job.has_finished_steps or job.has_progress else []
    is_outdated = not is_named and job.newer is not None
    stays_cancelled = _stays_cancelled(job, steps)
    # A forced cancellation may have interrupted the compensation, which the retry then finishes.
    has_compensated = stays_cancelled and not any(step.state is WAITING and not step.abandoned for step in job.steps)
    may_be_undone = later or has_compensated or (undo_jobs and not is_named)
    has_choice = choice.keep_steps or choice.clears
    late_winners = _late_winners(job, steps)

    refusals = {
        RetryOutcome.LEASED: job.state is State.LEASED,
        RetryOutcome.RUNNER: job.for_runner and job.state in ENDED,
        RetryOutcome.DONE: job.state is State.DONE,
        RetryOutcome.NO_SUCH_STEP: choice.clears and clears_from is None,
        RetryOutcome.NEEDS_CHOICE: is_outdated or late_winners or (may_be_undone and not has_choice),
        RetryOutcome.HELD: job.holder is not None,
        RetryOutcome.BLOCKED: is_dependent and (awaited or (job.joins and not joins)),
        RetryOutcome.CANCELLED: after,
    }
    outcome = next((refusal for refusal, applies in refusals.items() if applies), RetryOutcome.QUEUED)

    changes = RetryChanges(
        job.id,
        job.state,
        job.epoch,
        steps=None if steps == StepChanges() else steps,
        clears_progress=_clears_progress(job, clears_from),
        keeps_steps=is_named and choice.keep_steps and not choice.clears,
    )
    if job.ended_with_dependency:
        changes = structs.replace(changes, run_after=job.run_after)
    if job.ended_with_dependency and (is_dependent or outcome is RetryOutcome.CANCELLED):
        changes = structs.replace(changes, expires_at=job.expires_at, expires_s=job.expires_s)
    if choice.keep_start and _is_early(job):
        changes = structs.replace(changes, run_after=job.run_after)
        # A deadline before the start would only let it expire again.
        if job.expires_at is None or job.expires_at > job.run_after:
            changes = structs.replace(changes, expires_at=job.expires_at, expires_s=job.expires_s)

    # Without a choice, the plan names the signals that a restart would discard.
    advises_restart = outcome is RetryOutcome.NEEDS_CHOICE and not (is_outdated or late_winners)
    clearing = cleared(steps, job.steps, 0, job.joins) if advises_restart else steps
    discarded_signals = [] if choice.keep_signals else _received_signals(job, clearing)

    plan = RetryPlan(
        id=job.id,
        kind=job.kind,
        state=job.state,
        outcome=outcome,
        holder=job.holder if outcome is RetryOutcome.HELD else None,
        repeats=[] if choice.clears else [*(step.name for step in failed), *joins],
        awaited=sorted(awaited),
        signals=discarded_signals,
        undo_jobs=undo_jobs,
        newer=job.newer,
        is_outdated=is_outdated,
        late_winners=late_winners,
        stays_cancelled=stays_cancelled,
        notes=[],
        changes=changes,
    )
    if outcome in (RetryOutcome.LEASED, RetryOutcome.RUNNER, RetryOutcome.DONE, RetryOutcome.NO_SUCH_STEP):
        return plan
    if late_winners:
        return structs.replace(plan, notes=[_late_winners_note(late_winners)])
    step_notes = _step_notes(job, steps) if continues or choice.from_step is not None else ()
    notes = [*step_notes]
    if choice.from_step is not None:
        notes += [*_repeat_notes(job, steps, choice.from_step), *_race_notes(job, steps)]
    notes += _notes(job, plan)
    if outcome is RetryOutcome.NEEDS_CHOICE and (is_outdated or not (later or has_compensated)):
        notes.append(f"To run it anyway, retry it by its ID: `{ROTA} jobs retry {job.id}`.")
    return structs.replace(plan, notes=notes)


def _stays_cancelled(job: RetryFacts, steps: StepChanges) -> bool:
    """Every replay raises a cancellation that a step has stored, unless the retry removes that step."""
    gone = {*steps.deleted, *(step.name for step in removed(steps, job.steps))}
    stored = {step.name for step in job.steps if step.state is CANCELLED and not step.abandoned}
    return job.state is State.CANCELLED and bool(stored - gone)


def _first_cleared(job: RetryFacts, choice: StepChoice) -> int | None:
    if choice.restart:
        return 0
    return next((step.number for step in job.steps if step.name == choice.from_step), None)


def _clears_progress(job: RetryFacts, clears_from: int | None) -> bool:
    """Progress goes with the work that reported it, and no retry repeats the work before a `rota.Again`."""
    if clears_from is None or not job.has_progress or job.may_have_run_again:
        return False
    return job.progress_step is None or job.progress_step >= clears_from


def _received_signals(job: RetryFacts, steps: StepChanges) -> list[str]:
    return [name for name in _removed_signals(job, steps) if name not in steps.lost_waits]


def _removed_signals(job: RetryFacts, steps: StepChanges) -> list[str]:
    waits = [step for step in removed(steps, job.steps) if step.type is StepType.WAIT]
    return [step.name for step in waits if step.state is StepState.DONE]


def _late_winners(job: RetryFacts, steps: StepChanges) -> list[str]:
    """Returns the calls that have lost to a signal which the retry discards, and whose outcome has come since.

    Their messages cannot be discarded too, because the task may expect them as its next input.
    """
    if steps.clears_from is None or steps.keeps_signals:
        return []
    ready = {name for name, last_spawn in job.ready.items() if last_spawn < max(steps.clears_from, 1)}
    ready.update(set(steps.restored) - {step.name for step in removed(steps, job.steps)})
    discarded = set(_received_signals(job, steps))
    signals = [step for step in job.steps if step.name in discarded]
    return [step.name for step in Races(job.steps, job.joins).losers_to(signals, job.steps) if step.name in ready]


def _late_winners_note(names: Sequence[str]) -> str:
    return (
        f"The retry would discard the signal that has won a race, and {listed('step', names)} would win at once with "
        "a late message or result. To keep the decision, keep the signals or retry from a step after the race. For a "
        "new decision, enqueue a new job."
    )


def _repeat_notes(job: RetryFacts, steps: StepChanges, from_step: str) -> Iterator[str]:
    """Names all that runs again. The order of the calls does not tell the user that, if the task has branches."""
    gone = removed(steps, job.steps)
    again = {*steps.reopened, *(step.name for step in gone)}
    repeated = [step.name for step in job.steps if step.name in again and step.type in WITH_EFFECT]
    if repeated not in ([], [from_step]):
        yield f"It repeats {_all_listed('step', repeated)}."
    sent_after = set(job.sent_after)
    if "" in sent_after and len(gone) == job.step_count:
        yield "It repeats the enqueues and messages before its first step."
    if preceding := [step.name for step in gone if step.name in sent_after]:
        yield f"It repeats the enqueues and messages after {_all_listed('step', preceding)}."


def _race_notes(job: RetryFacts, steps: StepChanges) -> Iterator[str]:
    gone = removed(steps, job.steps)
    again = {*steps.reopened, *(step.name for step in gone)}
    earlier = [step for step in gone if (step.number or 0) < (steps.clears_from or 0)]
    if rivals := [step.name for step in earlier if step.type not in WITH_EFFECT]:
        yield f"It also waits again at {_all_listed('step', rivals)}, because a race starts again as a whole."

    races = Races(job.steps, job.joins)
    if winners := [step.name for step in races.winners_over(gone) if step.name not in again]:
        yield f"Any race that {listed('step', winners)} has won stays decided, unless you retry from there."


def _step_notes(job: RetryFacts, steps: StepChanges) -> Iterator[str]:
    repeated = {*steps.reopened, *steps.joins, *steps.deleted}
    kept = [step for step in job.steps if steps.clears_from is None or (step.number or 0) < steps.clears_from]
    failures = {step.name for step in kept if _has_failed(step) or step.name in job.joins}

    unchanged = {step.name for step in kept} - repeated
    changed = [step for step in job.steps if step.name not in unchanged and not step.abandoned]
    taken_back = [step for step in changed if step.state in (FAILED, CANCELLED) or step.name in job.joins]
    if later := [step.name for step in called_after(taken_back, job.steps, job.failed_step)]:
        names = listed("step", [step.name for step in taken_back if step.name not in later])
        verb = "was cancelled" if taken_back[0].state is CANCELLED else "failed"
        yield f"After {names} {verb}, the task ran {listed('step', later)}."
        if (steps.clears_from or 0) > 1:
            yield "If that has undone a step that stays, retry from that step instead."

    if stays := failures - repeated:
        yield f"The failure of {listed('step', sorted(stays))} stays, unless you retry from there or earlier."

    waiting = [step for step in kept if step.state is WAITING and step.name not in repeated and not step.abandoned]
    if overdue := [step.name for step in waiting if _is_overdue(step, job.now)]:
        yield f"The time of {listed('step', overdue)} has run out, unless you retry from there."


def _notes(job: RetryFacts, plan: RetryPlan) -> Iterator[str]:
    if plan.stays_cancelled:
        yield "Its task has received the cancellation, so with these steps it can only end as cancelled again."
        yield f"To run it from the beginning, use `{ROTA} jobs retry {job.id} --restart`."
    if plan.undo_jobs:
        yield f"Its failure has enqueued {listed('job', plan.undo_jobs)}, which may undo its work."
    if plan.signals:
        names = _all_listed("signal", plan.signals)
        subject = "A restart would discard" if plan.advises_restart else "It discards"
        yield f"{subject} {names}, which the job must then receive again."
    steps = plan.changes.steps or StepChanges()
    if late := [name for name in _removed_signals(job, steps) if name in steps.lost_waits]:
        yield f"It discards {_all_listed('signal', late)}, which arrived after the race was decided."
    if plan.changes.clears_progress:
        yield PROGRESS_CLEARED
    if job.may_have_run_again and steps.clears_from is not None:
        yield "Its progress stays, because an older release has not stored which work reported it."
    if plan.newer is not None:
        yield f"Job {plan.newer} is a newer version with the same key. This job may overwrite its work with older data."
    yield from _time_notes(job, plan.changes)
    if job.celery_group is not None:
        yield (
            f"It is part of the Celery group {job.celery_group}. If that is a chord which has failed, its callback "
            "does not run: send the chord again."
        )


def _is_early(job: RetryFacts) -> bool:
    """Returns whether a job has ended before a start time that is still to come."""
    return job.state in ENDED and job.epoch == 0 and job.now < job.run_after < NEVER


def _time_notes(job: RetryFacts, changes: RetryChanges) -> Iterator[str]:
    if _is_early(job):
        if changes.run_after is None:
            yield f"It was due at {viewer_time.full(job.run_after)}, but runs at once."
        else:
            yield f"It keeps its start time, {viewer_time.full(job.run_after)}."
    had_deadline = job.expires_at is not None or job.expires_s is not None
    if had_deadline and changes.expires_at is None and changes.expires_s is None:
        yield "Its deadline is removed."
    if changes.expires_at is not None and changes.expires_at <= job.now:
        deadline = viewer_time.full(changes.expires_at)
        yield f"Its deadline, {deadline}, has passed, so it expires. Another retry removes that."


def _has_failed(step: Step) -> bool:
    return step.state is FAILED and step.result is None and not step.abandoned


def _is_overdue(step: Step, now: datetime) -> bool:
    """Rota cannot start such a sleep or timeout again, because the task may have computed it from a fixed deadline."""
    has_timer = step.type in (StepType.SLEEP, StepType.WAIT, StepType.RECEIVE)
    return has_timer and step.due_at is not None and step.due_at <= now


def _all_listed(noun: str, names: Sequence[str]) -> str:
    """Names each step or signal, because the user may have to act on any of them."""
    return listed(noun, names, shown=len(names))


def listed(noun: str, items: Sequence[object], *, shown: int = NAMES_SHOWN) -> str:
    """Names the first few steps or jobs, and counts the others."""
    names = ", ".join(repr(item) if isinstance(item, str) else str(item) for item in items[:shown])
    more = f" and {len(items) - shown:,} more" if len(items) > shown else ""
    return f"{noun}{'s' if len(items) > 1 else ''} {names}{more}"
