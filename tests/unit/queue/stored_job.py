"""Builds the ids and rows of jobs for tests that need no store."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import UUID

from rota.queue.job import JobRow, State

NOW = datetime(2030, 1, 1, 12, tzinfo=UTC)
A, B, C = (UUID(int=number) for number in (1, 2, 3))


def at(seconds):
    return NOW + timedelta(seconds=seconds)


def job_row(**fields):
    """Returns a due job that was enqueued a minute ago, with these fields replaced."""
    queued = JobRow(
        id=A,
        kind="mail",
        tenant=None,
        priority=0,
        state=State.QUEUED,
        place="worker",
        tries=0,
        max_tries=None,
        run_after=at(-30),
        created_at=at(-60),
        started_at=None,
        finished_at=None,
        heartbeat_at=None,
        lease_until=None,
        lease_epoch=0,
        leased_by=None,
        dedupe_key=None,
        dedupe_scope=None,
        last_error=None,
        progress=None,
        cancel_asked_at=None,
        now=NOW,
    )
    return replace(queued, **fields)
