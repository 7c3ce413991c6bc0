"""Placeholders in memory: the jobs through which a batch waits for the holders of keys. See schema/batches.sql."""

from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

from rota.model.ids import JobId
from rota.queue.arguments.metadata import shared_trace
from rota.queue.conditions import Conditions
from rota.queue.job import JobRow, NewJob, State
from rota.queue.key_sharing import is_one_task
from rota.queue.memory.rows import MemoryRows
from rota.queue.steps import Dependency

_CONDITIONS: Final = (
    "dedupe_key", "dedupe_scope", "max_tries", "timeout_s", "expires_at", "key_stage",
    "order_key", "limit_key", "key_concurrency", "key_rate_count", "key_rate_s",
)  # fmt: skip
"""The columns that concern a job's start or its runs, and which a placeholder lacks."""


@dataclass(slots=True)
class Placeholder:
    """The wait of one placeholder.

    Attributes:
        holder: The job that holds the key.
        repeats_since: When the holder first raised `rota.Again` during the wait.
    """

    holder: JobId
    repeats_since: datetime | None = None


def placeholder_for(job: NewJob) -> NewJob:
    """Returns a duplicate without its key and the other options that concern its start or its runs."""
    return NewJob(
        job.kind,
        job.payload,
        priority=job.priority,
        tenant=job.tenant,
        trace=job.trace,
        parent_id=job.parent_id,
        batch_id=job.batch_id,
        conditions=job.conditions and Conditions(queue=job.conditions.queue),
        _baggage=job._baggage,
        _payload_notes=job._payload_notes,
    )


def placeholder_in_place_of(row: JobRow, new_id: JobId) -> JobRow:
    """Like `placeholder_for`, for a stored job that has not started."""
    cleared: dict[str, Any] = dict.fromkeys(_CONDITIONS)
    return replace(row, id=new_id, run_after=row.created_at, **cleared)


def end_placeholder(
    rows: MemoryRows, row: JobRow, outcome: Dependency, holders_tenant: str | None, *, due: datetime, at: datetime
) -> JobRow:
    """Ends a placeholder with the outcome of its holder, like the SQL function `end_placeholders`."""
    if outcome.state is State.DONE and not is_one_task(outcome.kind, row.kind, row._payload_notes):
        reason = "It did not run, because a job of another task held its key"
        return rows.write(row, state=State.CANCELLED, last_error=reason, run_after=due, finished_at=at)
    error = outcome.error
    if outcome.other_tenant and outcome.state is not State.DONE:
        error = f"Its duplicate, a job of another tenant, ended as {outcome.state}"
    has_holders_data = outcome.result not in (None, "null") or (error is not None and not outcome.other_tenant)
    keeps_tenant = row.tenant in (None, holders_tenant) or not has_holders_data
    return rows.write(
        row,
        state=outcome.state,
        result=outcome.result,
        _result_notes=outcome.notes,
        last_error=error,
        tenant=row.tenant if keeps_tenant else None,
        trace=row.trace if keeps_tenant else shared_trace(row.trace, None),
        run_after=due,
        finished_at=at,
    )
