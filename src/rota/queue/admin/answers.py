"""What `app.jobs` returns to a program."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.admin.actions import CHANGES, ActionOutcome, ActionResult
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.arguments.metadata import metadata_of
from rota.queue.job import JobRow, State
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
            and dependents.
        skipped: The jobs that were left unchanged, each with its reason, such as `key_held` or `needs_choice`. See
            docs/reference/administration.md.
    """

    changed: list[JobId]
    skipped: dict[JobId, str]


def listed_job(row: JobRow, *, result: Any, waits: Sequence[Waiting]) -> ListedJob:
    """Builds a listed job from its row, its decoded result and the events that it waits for."""
    return ListedJob(
        **structs.asdict(status_of(row, result=result, waits=waits)),
        payload=readable(HiddenFields().mask(row.payload or "{}")),
        metadata=metadata_of(row.trace),
    )


def cancel_results(states: Mapping[JobId, State]) -> list[ActionResult]:
    """Converts the states that a store's `cancel` returns."""
    return [
        ActionResult(job_id, ActionOutcome.CANCELLED if state is State.CANCELLED else ActionOutcome.STOPPING)
        for job_id, state in states.items()
    ]


def changes_of(results: Sequence[ActionResult], *, named: Iterable[JobId]) -> JobChanges:
    """Sums up the results of an action. `named` are the jobs that the program has given by id."""
    changed = {result.id for result in results if result.outcome in CHANGES}
    reasons = dict.fromkeys(named, "no_match") | {result.id: result.outcome.value for result in results}
    return JobChanges(sorted(changed, reverse=True), {one: why for one, why in reasons.items() if one not in changed})
