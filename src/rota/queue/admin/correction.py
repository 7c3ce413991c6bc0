"""Plans a correction: a retry with another payload. The page, the admin API and the command all follow this plan.

Unlike a plain retry, it keeps a start time that is still to come. Every job with steps needs a choice, because they ran
with the old payload. So `keep_steps` alone does not show that the operator has checked for undone work.
"""

from enum import Enum, auto

from msgspec import Struct, structs

from rota.queue.history.retry_plan import NO_CHOICE, PROGRESS_CLEARED, RetryFacts, RetryPlan, StepChoice, plan_retries
from rota.queue.job import ENDED, RetryOutcome


class Missing(Enum):
    """A decision that the operator must make before a job can be corrected."""

    STEP_CHOICE = auto()
    """What becomes of the steps."""
    NOTHING_UNDONE = auto()
    """The confirmation that the steps after the failure have undone none of those that are kept."""


class CorrectionPlan(Struct, frozen=True, kw_only=True):
    """What a correction does to a job.

    Attributes:
        choice: The choice with which the job is retried.
        retry: The plan of that retry.
        notes: Sentences on whatever makes the job differ from a fresh one.
        may_be_undone: Whether the task has run steps after its failure, which may have undone earlier ones.
        missing: The decision that the correction lacks, if any. Nothing is changed then.
    """

    choice: StepChoice
    retry: RetryPlan
    notes: list[str]
    may_be_undone: bool
    missing: Missing | None

    @property
    def question(self) -> str:
        """Says why the correction needs a decision. Each surface adds the names of its options."""
        if self.missing is Missing.STEP_CHOICE:
            return " ".join(["The job has steps that ran with the old payload.", *self.notes])
        return " ".join([*self.notes, "The steps after the failure may have undone work that would count as done."])


def plan_correction(job: RetryFacts, choice: StepChoice, *, nothing_undone: bool = False) -> CorrectionPlan:
    """Plans the correction of a job. Only `keep_steps` keeps the progress, which comes from the old payload."""
    # The progress is cleared whichever work has reported it.
    job = structs.replace(job, progress_step=None, may_have_run_again=False)
    has_choice = choice.keep_steps or choice.clears
    own_choice = structs.replace(choice, keep_steps=not choice.clears, keep_start=True)
    retry = plan_retries([job], own_choice)[job.id]
    may_be_undone = plan_retries([job], NO_CHOICE)[job.id].advises_restart

    missing = None
    if job.state in ENDED and retry.outcome is not RetryOutcome.DONE:
        if job.step_count and not has_choice:
            missing = Missing.STEP_CHOICE
        elif may_be_undone and choice.keep_steps and not nothing_undone:
            missing = Missing.NOTHING_UNDONE

    notes = list(retry.notes)
    if job.has_progress and not has_choice and missing is None:
        notes.append(PROGRESS_CLEARED)
    return CorrectionPlan(choice=own_choice, retry=retry, notes=notes, may_be_undone=may_be_undone, missing=missing)
