"""Builds the rows that the console's models are made from."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import UUID

from rota.console.models.overview import KindCounts, StateCounts
from rota.queue.job import JobRow, State

NOW = datetime(2026, 1, 31, 12, tzinfo=UTC)


def ago(seconds):
    return NOW - timedelta(seconds=seconds)


def job_row(state="queued", **changes):
    """Returns a job that is due and has never run, with these changes."""
    nulls = dict.fromkeys(JobRow.__dataclass_fields__)
    plain = {"id": UUID(int=1), "kind": "mail", "state": State(state), "place": "worker", "priority": 0, "tries": 0}
    return replace(
        JobRow(**nulls | plain), **{"lease_epoch": 0, "created_at": NOW, "run_after": NOW, "now": NOW} | changes
    )


def kind_row(kind, *, no_worker=False, **counts):
    """Returns the row of a task in the Overview. The counts that are not given are 0."""
    zeros = dict.fromkeys(StateCounts.__struct_fields__, 0) | {"oldest_waiting_s": None}
    return KindCounts(kind, StateCounts(**zeros | counts), no_worker)
