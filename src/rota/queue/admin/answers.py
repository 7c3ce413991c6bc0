"""What `app.jobs` returns to a program."""

from collections.abc import Iterable, Sequence
from typing import Any

from msgspec import field, structs

from rota.model.ids import JobId
from rota.queue.admin.actions import CHANGES, ActionResult
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.arguments.metadata import metadata_of
from rota.queue.job import JobRow
from rota.queue.monitor.waits import Waiting
from rota.queue.payloads.codec import readable
from rota.queue.record import Record
from rota.queue.status import JobStatus, status_of


# `JobStatus` must not get these fields, because programs send it to their users as it is.
class ListedJob(JobStatus, frozen=True, kw_only=True):
    """A `JobStatus` with the job's input, as `app.jobs.list` returns it.

    Attributes:
        payload: Its payload, as JSON values. For `@app.task`, a dict of the arguments.
        metadata: Its metadata.
    """

    payload: Any
    metadata: dict[str, Any]


class JobChanges(Record, frozen=True):
    """What `app.jobs.retry` or `app.jobs.cancel` did.

    Attributes:
        changed: The jobs that were queued again, cancelled or asked to stop, newest first. They include children
            and the dependents that were retried.
        skipped: The jobs that were left unchanged, each with its reason, such as `key_held` or `needs_choice`. See
            docs/reference/administration.md.
        dependents: The other jobs that are cancelled because they wait for a changed job, newest first. Those of a
            job that was asked to stop end when it has stopped.
    """

    changed: list[JobId]
    skipped: dict[JobId, str]
    dependents: list[JobId] = field(default_factory=list)


def listed_job(row: JobRow, *, result: Any, waits: Sequence[Waiting]) -> ListedJob:
    """Builds a listed job from its row, its decoded result and the events that it waits for."""
    return ListedJob(
        **structs.asdict(status_of(row, result=result, waits=waits)),
        payload=readable(HiddenFields().mask(row.payload or "{}")),
        metadata=metadata_of(row.trace),
    )


def changes_of(results: Sequence[ActionResult], *, named: Iterable[JobId]) -> JobChanges:
    """Sums up the results of an action. `named` are the jobs that the program has given by id."""
    changed = {result.id for result in results if result.outcome in CHANGES}
    reasons = dict.fromkeys(named, "no_match") | {result.id: result.outcome.value for result in results}
    dependents = {job_id for result in results for job_id in result.dependents} - changed
    skipped = {job_id: reason for job_id, reason in reasons.items() if job_id not in changed}
    return JobChanges(sorted(changed, reverse=True), skipped, sorted(dependents, reverse=True))
