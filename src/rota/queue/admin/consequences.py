"""Words the consequences of an action on jobs: before it from its plans, and afterwards from its results."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from rota.model.ids import JobId
from rota.queue.admin.actions import CHANGES, REFUSALS, ActionOutcome, ActionResult
from rota.queue.admin.cancel_plan import CancelPlan, Dependent
from rota.queue.history.retry_plan import NAMES_SHOWN, listed
from rota.queue.job import State
from rota.queue.pause import PauseTarget, does_not_start


@dataclass(frozen=True, slots=True)
class AffectedJob:
    """A job that a consequence concerns."""

    id: JobId
    kind: str
    state: State


@dataclass(frozen=True, slots=True)
class Consequence:
    """Something that a cancellation or a deletion does besides ending its jobs, and the jobs that it concerns."""

    text: str
    jobs: tuple[AffectedJob, ...] = ()

    def __str__(self) -> str:
        names = ", ".join(f"{job.id} ({job.kind})" for job in self.jobs[:NAMES_SHOWN])
        if len(self.jobs) > NAMES_SHOWN:
            names += f" and {len(self.jobs) - NAMES_SHOWN:,} more"
        return f"{self.text}: {names}." if names else f"{self.text}."


def consequences(plans: Sequence[CancelPlan]) -> list[Consequence]:
    """Returns what the user must know before these plans are applied."""
    changed = [plan for plan in plans if plan.outcome in CHANGES]
    stopping = [plan for plan in changed if plan.outcome is ActionOutcome.STOPPING]
    at_once = [one for plan in changed if plan.outcome is not ActionOutcome.STOPPING for one in plan.dependents]
    later = [one for plan in stopping for one in plan.dependents]
    released = {one.id: one for plan in changed for one in plan.released}
    running = [plan for plan in stopping if not plan.compensates]
    compensating = [plan for plan in changed if plan.compensates]
    uncompensated = [plan for plan in changed if plan.skips_compensation]
    groups: list[tuple[Sequence[CancelPlan | Dependent], str, str]] = [
        (at_once, "dependent is cancelled too", "dependents are cancelled too"),
        (running, "job is running, and is only asked to stop", "jobs are running, and are only asked to stop"),
        (compensating, "job first runs the steps that undo its work", "jobs first run the steps that undo their work"),
        (
            later,
            "dependent is cancelled when the job that it waits for has stopped",
            "dependents are cancelled when the jobs that they wait for have stopped",
        ),
        (
            uncompensated,
            "job ends without the steps that undo its work",
            "jobs end without the steps that undo their work",
        ),
        (
            [*released.values()],
            "other job stops waiting, and continues without the result",
            "other jobs stop waiting, and continue without the results",
        ),
    ]
    found = [
        Consequence(_counted(len(jobs), one, many), tuple(AffectedJob(job.id, job.kind, job.state) for job in jobs))
        for jobs, one, many in groups
        if jobs
    ]
    if any(plan.is_partial for plan in plans):
        found.append(Consequence("There may be more dependents than this preview has counted"))
    if skipped := sorted(plan.kind for plan in changed if plan.is_next_run):
        found.append(Consequence(f"This skips the next run of the {listed('schedule', skipped)}"))
    if spared := sorted(plan.kind for plan in plans if plan.outcome is ActionOutcome.PERIODIC):
        names = listed("schedule", spared)
        found.append(Consequence(f"This spares the next run of the {names}. To skip a run, select it alone"))
    return found


def refusals(outcomes: Mapping[AffectedJob, ActionOutcome]) -> list[Consequence]:
    """Groups the jobs that an action refuses by the reason, for a preview that does not list each job."""
    found = []
    for outcome, reason in REFUSALS.items():
        if jobs := tuple(job for job in outcomes if outcomes[job] is outcome):
            found.append(
                Consequence(f"{_counted(len(jobs), 'job', 'jobs')} will be skipped. {reason.rstrip('.')}", jobs)
            )
    return found


def result_of_cancel(plan: CancelPlan) -> ActionResult:
    """Returns the result of a cancellation or a deletion, given the plan that was applied."""
    notes = {
        "It is cancelled after the steps that undo its work.": plan.compensates,
        "The steps that undo its work do not run.": plan.skips_compensation,
        f"The schedule {plan.kind!r} skips this run.": plan.is_next_run and plan.outcome in CHANGES,
    }
    return ActionResult(
        plan.id,
        plan.outcome,
        notes=tuple(note for note, applies in notes.items() if applies),
        dependents=tuple(one.id for one in plan.dependents),
        compensates=plan.compensates,
    )


def result_of_run_now(job_id: JobId, pauses: Sequence[PauseTarget]) -> ActionResult:
    """Returns the result for a job that was made due, given the pauses that hold it."""
    notes = (does_not_start(pauses),) if pauses else ()
    return ActionResult(job_id, ActionOutcome.MADE_DUE, notes=notes, is_paused=bool(pauses))


@dataclass(frozen=True, slots=True)
class SideEffects:
    """What an action has done besides the outcomes of its own jobs.

    Attributes:
        dependents: The number of jobs that were cancelled with them.
        later_dependents: The number of jobs that are cancelled when those that were asked to stop have done so.
        paused: The number of jobs that were retried or made due, but that a pause holds.
    """

    dependents: int = 0
    later_dependents: int = 0
    paused: int = 0

    def plus(self, results: Sequence[ActionResult]) -> Self:
        """Adds the side effects of further results."""
        later = sum(len(result.dependents) for result in results if result.outcome is ActionOutcome.STOPPING)
        at_once = sum(len(result.dependents) for result in results) - later
        paused = sum(result.is_paused for result in results)
        return type(self)(self.dependents + at_once, self.later_dependents + later, self.paused + paused)


NO_EFFECTS: Final = SideEffects()


def describe_results(results: Sequence[ActionResult]) -> list[str]:
    """Returns a sentence for each kind of change: `4 jobs were cancelled, and 4 dependents with them.`"""
    outcomes = Counter(result.outcome for result in results)
    effects = NO_EFFECTS.plus(results)
    return [
        f"{jobs_were(count)} {words}{side_effect(outcome, count, effects)}."
        for outcome, words in CHANGES.items()
        if (count := outcomes[outcome])
    ]


def name_dependents(results: Sequence[ActionResult]) -> list[str]:
    """Returns the sentence, if any, that names the dependents of these results."""
    dependents = [job_id for result in results for job_id in result.dependents]
    return [f"Dependents: {listed('job', dependents)}."] if dependents else []


def side_effect(outcome: ActionOutcome, count: int, effects: SideEffects) -> str:
    """Returns the clause, if any, that follows the words for `count` jobs with this outcome."""
    them = "it" if count == 1 else "them"
    match outcome:
        case ActionOutcome.CANCELLED if effects.dependents:
            return f", and {_counted(effects.dependents, 'dependent', 'dependents')} with {them}"
        case ActionOutcome.DELETED if effects.dependents:
            return f", and {_counted(effects.dependents, 'dependent was', 'dependents were')} cancelled"
        case ActionOutcome.STOPPING if effects.later_dependents:
            return (
                f", and {_counted(effects.later_dependents, 'dependent', 'dependents')} will be cancelled with {them}"
            )
        case ActionOutcome.RETRIED | ActionOutcome.MADE_DUE if effects.paused:
            held = them if effects.paused == count else f"{effects.paused:,} of them"
            return f", but a pause holds {held}"
    return ""


def jobs_were(count: int) -> str:
    """Returns `1 job was` or `2 jobs were`."""
    return _counted(count, "job was", "jobs were")


def _counted(count: int, one: str, many: str) -> str:
    return f"1 {one}" if count == 1 else f"{count:,} {many}"
