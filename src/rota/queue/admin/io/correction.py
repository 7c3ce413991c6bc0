"""Reads the plan of a correction, and applies it."""

from collections.abc import Callable
from functools import partial

from msgspec import structs

from rota.errors import StepError
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import Action, ActionOutcome, ActionResult, Actor, result_of
from rota.queue.admin.correction import CorrectionPlan, Missing, plan_correction
from rota.queue.admin.io.actions import JobActions
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_plan import StepChoice
from rota.queue.io.pauses import pauses_holding
from rota.queue.io.retries import read_facts
from rota.queue.io.rows import job_from_row
from rota.queue.io.statements import queue_statements
from rota.queue.job import JobRow, RetryOutcome
from rota.queue.pause import describe_pauses
from rota.queue.payloads.edits import edited
from rota.queue.payloads.noted import noted, notes_of


class Undecided(StepError):
    """A correction needs a decision of the operator. Nothing was changed."""

    def __init__(self, message: str, missing: Missing) -> None:
        super().__init__(message)
        self.missing = missing


async def preview_correction(database: Database, job_id: JobId, choices: list[StepChoice]) -> list[CorrectionPlan]:
    """Returns the plan for each choice, none of which may name a step. The list is empty if the job does not exist."""
    found = await read_facts(queue_statements(database).fetch, [job_id])
    return [plan_correction(facts, choice) for facts in found for choice in choices]


async def correct(
    database: Database,
    job_id: JobId,
    payload: str,
    choice: StepChoice,
    *,
    actor: Actor,
    nothing_undone: bool = False,
    check: Callable[[JobRow], None] = lambda _: None,
) -> ActionResult:
    """Retries an ended job with another payload. If the job is not retried, nothing changes.

    Args:
        database: The job's database.
        job_id: A job that the actor may change.
        payload: Validated JSON text.
        choice: What becomes of the steps.
        actor: The user.
        nothing_undone: The user has confirmed that the steps which are kept have not been undone.
        check: Gets the locked job, and may raise.

    Raises:
        Undecided: The plan needs a decision.
    """
    actions, sql = JobActions(database), admin_statements(database)
    async with actions.transaction() as transaction:
        conn = transaction.conn
        fetch = partial(queue_statements(database).fetch, conn=conn)
        await sql.fetch("lock_ended.sql", job_id, conn=conn)
        rows = await fetch("show.sql", job_id, job_id, 1)
        found = await read_facts(fetch, [job_id], choice.from_step)
        if not (rows and found):
            return ActionResult(job_id, ActionOutcome.NOT_FOUND)
        job = job_from_row(rows[0])
        check(job)

        plan = plan_correction(found[0], choice, nothing_undone=nothing_undone)
        if plan.missing is not None:
            raise Undecided(plan.question, plan.missing)
        if plan.retry.outcome is RetryOutcome.CANCELLED:
            return result_of(plan.retry)
        (result,) = await actions.apply_in(transaction, Action.RETRY, [job_id], actor=actor, choice=plan.choice)
        if result.outcome is not ActionOutcome.RETRIED:
            return result
        payload_notes = notes_of(edited(noted(job.payload or "null", job._payload_notes), payload))
        await sql.fetch("correct.sql", job_id, payload, choice.keep_steps, payload_notes, conn=conn)

        notes = list(plan.notes)
        if job.dedupe_key:
            notes.append("It keeps its uniqueness key.")
        if pauses := (await pauses_holding(database, [job_id], conn=conn)).get(job_id):
            notes.append(f"It is held by {describe_pauses(pauses)}.")
        return structs.replace(result, notes=tuple(notes))
