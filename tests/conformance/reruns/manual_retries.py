"""Chooses and makes a manual retry as docs/guide/managing-jobs.md advises."""

import re

import rota
from rota.queue.history.retry_plan import StepChoice
from tests.conformance.reruns.histories import Retry
from tests.conformance.reruns.queues import Queue, retry_options


async def choose(queue: Queue, job_id: rota.JobId, wish: Retry) -> StepChoice:
    """Returns the wish, or the nearest choice that the manual allows.

    The operator finds out what was undone in order to pass an option. A plain retry relies on the plan alone.
    """
    undone, program = queue.world.undone, queue.tasks.program
    restart = StepChoice(restart=True, keep_signals=wish.keep_signals)
    if wish.way == "restart":
        return restart
    error = (await queue.app.status(job_id)).error or ""
    if (advice := re.search("If it is safe to repeat '(.+?)'", error)) and wish.way != "from step" and not undone:
        return StepChoice(from_step=advice[1], keep_signals=wish.keep_signals)
    if wish.way in ("plain", "in bulk"):
        plan = await queue.plan_retry(job_id, StepChoice())
        if plan.outcome == "needs_choice":
            has_cause = program.has_steps_after_failure or program.compensates or queue.world.may_fail
            assert has_cause, f"a plain retry is refused without a cause: {plan.notes}"
        elif not (plan.undo_jobs and undone):
            return StepChoice()
    if wish.way != "from step" and not undone:
        return StepChoice(keep_steps=True)
    allowed = await _possible_starts(queue, job_id)
    if not allowed:
        return restart
    step = wish.step if wish.step in allowed else allowed[-1]
    return StepChoice(from_step=step, keep_signals=wish.keep_signals)


async def _possible_starts(queue: Queue, job_id: rota.JobId) -> list[str]:
    """Returns the steps up to the first one that was undone."""
    starts = []
    for step in await queue.app.steps(job_id):
        if step.number is not None and step.name in queue.tasks.program.steps():
            starts.append(step.name)
        if step.name in queue.world.undone:
            break
    return starts


async def failed_children(queue: Queue, job_id: rota.JobId) -> list[rota.JobId]:
    children = [step.child_id for step in await queue.app.steps(job_id) if step.child_id is not None]
    return [job.id for job in await queue.app.jobs.list(ids=children, state=["failed", "cancelled"])]


async def retry_in_bulk(queue: Queue, *, version: int | None = None) -> list[rota.JobId]:
    """Retries the program's failed jobs without reading a plan, and returns those that are queued again."""
    conditions = {} if version is None else {"payload": {"version": version}}
    changes = await queue.app.jobs.retry(task=queue.tasks.workflow, state="failed", dependents=True, **conditions)
    queue.world.note(f"the operator retries {len(changes.changed)} in bulk, and skips {[*changes.skipped.values()]}")
    return changes.changed


async def retry(queue: Queue, job_id: rota.JobId, choice: StepChoice) -> None:
    """Retries a job with its dependents. If it is to continue after a child's failure, it starts with that child."""
    jobs = queue.app.jobs
    children = await failed_children(queue, job_id)
    if children and not choice.clears:
        await jobs.retry(ids=children, dependents=True)
        if not (await queue.app.status(job_id)).ended:
            return
    changes = await jobs.retry(ids=[job_id], dependents=True, **retry_options(choice))
    assert job_id in changes.changed, f"the retry is refused: {changes.skipped}"
