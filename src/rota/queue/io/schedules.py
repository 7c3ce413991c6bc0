"""Stores schedules, and enqueues their runs. The rules are in `rota.queue.schedules`."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

import asyncpg
import msgspec
from msgspec import Raw, structs

from rota.errors import EnqueueError, RotaError
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Connection
from rota.io.postgres.error_classes import is_unavailable
from rota.io.postgres.statements import Statements
from rota.queue.io.enqueue import enqueue_many
from rota.queue.job import State
from rota.queue.payloads.codec import cut_text
from rota.queue.payloads.scalars import from_json
from rota.queue.schedules import (
    DeleteSchedule,
    GetSchedule,
    LastRun,
    ListSchedules,
    PauseSchedule,
    RunSchedule,
    ScheduleRequest,
    ScheduleRow,
    SetSchedule,
    advance,
)

BATCH: Final = 100
"""The most schedules in one transaction. Computing their times blocks the event loop for some milliseconds."""
RETRY_S: Final = 60.0
"""How long a broken schedule is left alone. Another worker may know its time zone."""
ERROR_BYTES_MAX: Final = 500
_FILES: Final = {
    GetSchedule: "get_schedule.sql",
    PauseSchedule: "pause_schedule.sql",
    RunSchedule: "run_schedule.sql",
    DeleteSchedule: "delete_schedule.sql",
    ListSchedules: "list_schedules.sql",
}

log: Final = get_logger("rota.worker")


def schedule_statement(request: ScheduleRequest, *, now: datetime | None = None) -> tuple[str, Sequence[Any]]:
    """Returns the file and the parameters for a request."""
    if isinstance(request, PauseSchedule | RunSchedule):
        return _FILES[type(request)], (*structs.astuple(request), now)
    if not isinstance(request, SetSchedule):
        return _FILES[type(request)], structs.astuple(request)
    columns = structs.asdict(request) | {"payload": None, "metadata": Raw(request.metadata)}
    return "set_schedule.sql", (msgspec.json.encode(columns).decode(), request.payload, now)


def schedule_rows(rows: Sequence[Any]) -> list[ScheduleRow]:
    """Converts the result of such a statement."""
    # The hook reads the subclass that freezegun puts in place of `datetime`.
    return [msgspec.json.decode(row["schedule"], type=ScheduleRow, dec_hook=from_json) for row in rows]


class _CreatedMeanwhile(Exception):
    """Rolls back a new schedule that has replaced another."""


class SqlSchedules:
    """The table `schedules`. The argument `now` is for tests."""

    def __init__(self, sql: Statements) -> None:
        self._sql = sql

    async def apply(
        self, request: ScheduleRequest, *, conn: Connection | None = None, now: datetime | None = None
    ) -> list[ScheduleRow]:
        """Runs a request, and returns the rows that it has read, written or deleted."""
        name, args = schedule_statement(request, now=now)
        try:
            return schedule_rows(await self._sql.fetch(name, *args, conn=conn))
        except asyncpg.InvalidParameterValueError as error:
            raise EnqueueError(str(error).removeprefix("rota: ")) from None

    async def set_if_unchanged(self, request: SetSchedule, before: ScheduleRow | None) -> ScheduleRow | None:
        """Stores a schedule, unless its definition differs from `before`, which is None for a new one.

        Returns:
            The stored row, or None if another user has created, changed or deleted the schedule.
        """
        key = request.tenant, request.name
        with suppress(_CreatedMeanwhile):
            async with self._sql.database.transaction() as conn:
                locked = schedule_rows(await self._sql.fetch("lock_schedule.sql", *key, conn=conn))
                if [row.definition for row in locked] != ([] if before is None else [before.definition]):
                    return None
                (row,) = await self.apply(request, conn=conn)
                # A row that does not exist cannot be locked.
                if before is None and await self._sql.fetch("replaced_schedule.sql", *key, conn=conn):
                    raise _CreatedMeanwhile
                return row
        return None

    async def last_runs(
        self, rows: Sequence[ScheduleRow], *, conn: Connection | None = None, now: datetime | None = None
    ) -> list[LastRun | None]:
        """Returns the latest run of each schedule, if it is still stored."""
        keys, ids = [row.key for row in rows], [row.last_job_id for row in rows]
        runs = await self._sql.fetch("schedule_runs.sql", keys, ids, now, conn=conn)
        return [state and LastRun(State(state), finished_at) for state, finished_at in runs]

    async def enqueue_due(self, *, now: datetime | None = None) -> int:
        """Advances up to `BATCH` due schedules and enqueues their runs, atomically. Returns the number of schedules."""
        async with self._sql.database.transaction() as conn:
            held = await self._sql.fetch("hold_schedules.sql", BATCH, now, conn=conn)
            if held:
                await self._advance_or_split(held, conn, now)
        return len(held)

    async def _advance_or_split(self, held: Sequence[Any], conn: Connection, now: datetime | None) -> None:
        """Halves a batch that fails, until the broken schedule is alone and gets the error."""
        try:
            async with conn.transaction():
                await self._advance(held, conn, now)
        except Exception as error:
            if is_unavailable(error):
                raise
            if half := len(held) // 2:
                await self._advance_or_split(held[:half], conn, now)
                await self._advance_or_split(held[half:], conn, now)
                return
            tenant, name, _, at, _ = held[0]
            # The further lines of a database error may quote the payload.
            text = str(error) if isinstance(error, RotaError) else f"{type(error).__name__}: {error}"
            text = cut_text(text.partition("\n")[0], bytes_max=ERROR_BYTES_MAX)
            await self._sql.fetch("fail_schedule.sql", tenant, name, text, at + timedelta(seconds=RETRY_S), conn=conn)
            log.warning("the run of a schedule cannot be enqueued", schedule=name, tenant=tenant or None, error=text)

    async def _advance(self, held: Sequence[Any], conn: Connection, now: datetime | None) -> None:
        rows, at = schedule_rows(held), held[0]["now"]
        last_runs = await self.last_runs(rows, conn=conn, now=now)
        steps = [advance(row, last, now=at) for row, last in zip(rows, last_runs, strict=True)]
        added = iter(await enqueue_many(self._sql, [step.run for step in steps if step.run], conn=conn, now=now))
        await self._sql.fetch(
            "advance_schedules.sql",
            [row["address"] for row in held],
            [step.due_at for step in steps],
            [step.run_due_at for step in steps],
            [next(added).id if step.run else None for step in steps],
            conn=conn,
        )
