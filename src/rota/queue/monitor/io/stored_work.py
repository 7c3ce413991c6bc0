"""Reads the work that a new version of a program inherits, page by page and without holding a snapshot."""

from collections.abc import AsyncIterator, Collection, Sequence
from typing import Any, Final

import msgspec

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.fleet.origins import Module
from rota.queue.monitor.code_fit import Restriction, Source, Work
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.payloads.noted import noted

PAGE_ROWS: Final = 200
"""Each row may have a megabyte of JSON."""


class StoredWork:
    """The open jobs, stored schedules and follow-up jobs of one database."""

    def __init__(self, database: Database) -> None:
        self._fetch = monitor_statements(database).fetch

    async def apps(self) -> dict[str, Sequence[Module]]:
        """Returns the modules of the app that declared each task last, where that is known."""
        rows = await self._fetch("stored_apps.sql")
        return {row["kind"]: msgspec.json.decode(row["app"], type=list[Module]) for row in rows}

    async def restrictions(self) -> dict[Restriction, set[str]]:
        """Returns the tasks that are paused, and those whose limits are overridden."""
        (row,) = await self._fetch("stored_restrictions.sql")
        return {Restriction.PAUSE: set(row["paused"]), Restriction.OVERRIDE: set(row["overridden"])}

    async def extent(self) -> tuple[JobId | None, int]:
        """Returns the highest ID of an open job, and the number of those that workers run."""
        (row,) = await self._fetch("stored_extent.sql")
        return row["last_id"], row["jobs"]

    async def jobs(self, kinds: Collection[str], *, last_id: JobId | None) -> AsyncIterator[list[Work]]:
        """Yields the open jobs that workers run, up to the page with an ID. Other kinds have no payload."""
        async for rows in self._pages("stored_jobs.sql", list(kinds), PAGE_ROWS, key=("id",)):
            yield [
                Work(Source.JOB, str(row["id"]), row["kind"], _payload(row), row["is_pass_run"], row["is_celery"])
                for row in rows
                if row["place"] == "worker"
            ]
            if last_id is None or rows[-1]["id"] >= last_id:
                return

    async def schedules(self) -> AsyncIterator[list[Work]]:
        """Yields the stored schedules."""
        async for rows in self._pages("stored_schedules.sql", PAGE_ROWS, key=("tenant", "name")):
            yield [Work(Source.SCHEDULE, _schedule_name(row), row["kind"], _payload(row)) for row in rows]

    async def follow_ups(self) -> AsyncIterator[list[Work]]:
        """Yields the jobs that the open batches will add."""
        async for rows in self._pages("stored_follow_ups.sql", PAGE_ROWS, key=("id",)):
            yield [Work(Source.BATCH, str(row["id"]), row["kind"], _payload(row)) for row in rows]

    async def values(self, ids: Sequence[str]) -> AsyncIterator[list[tuple[str, str, str]]]:
        """Yields the step results, signals and messages of these jobs that have notes: job ID, value and notes."""
        for statement, column in (("stored_steps.sql", "name"), ("stored_messages.sql", "number")):
            async for rows in self._pages(statement, ids, PAGE_ROWS, key=("job_id", column)):
                yield [(str(row["job_id"]), row["value"], row["notes"]) for row in rows]

    async def _pages(self, statement: str, *args: Any, key: Sequence[str]) -> AsyncIterator[Sequence[Any]]:
        """Runs a statement whose last parameters are the `key` of the previous page's last row."""
        after = [None] * len(key)
        while rows := await self._fetch(statement, *args, *after):
            yield rows
            if len(rows) < PAGE_ROWS:
                return
            after = [rows[-1][column] for column in key]


def _payload(row: Any) -> str:
    return noted(row["payload"] or "null", row["notes"])


def _schedule_name(row: Any) -> str:
    return f"{row['name']} of the tenant {row['tenant']}" if row["tenant"] else str(row["name"])
