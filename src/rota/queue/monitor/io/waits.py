"""Reads what jobs wait for: for lists, for `rota jobs why`, for `rota top` and for `rota doctor`."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final

import msgspec

from rota.io.postgres.database import Connection, Database
from rota.model.ids import JobId
from rota.queue.arguments.signals import UNREAD_MAX
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.job import JobRow, State
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.substates import Substate
lazy from rota.queue.monitor.cycles import Cycle, Waiter, cycle_of, cycles_among
lazy from rota.queue.monitor.facts import AwaitedJob, WaitFacts
lazy from rota.queue.monitor.wait_blockers import WAITS_SHOWN
lazy from rota.queue.monitor.wait_health import EndlessWaits, StraySignals, UnservedJobs, WaitHealth
lazy from rota.queue.monitor.waits import WAIT_TYPES, WaitCounts, Waiting, WaitType, due_at, is_deferred

AWAITED_SHOWN: Final = 5
"""The most jobs of one join that an explanation names."""
SIGNALS_SHOWN: Final = 10
"""The most unreceived signals, and names of unread messages, that an explanation lists."""
FOLLOWED_MAX: Final = 20_000
"""The most jobs that an explanation follows in its search for a cycle."""
ALL_FOLLOWED_MAX: Final = 100_000
"""The same for `rota doctor`."""
GROUPS_MAX: Final = 1000
"""The most groups of jobs that each check of `rota doctor` examines."""
COUNTED_MAX: Final = 10_000
"""The most jobs that `counts` examines, because `rota top` calls it every two seconds."""


class WaitQueries:
    """Runs the queries about waiting jobs. A role that may not read steps and dependencies sees no waits.

    Args:
        database: The database.
        conn: The connection of an open transaction, if the queries belong to one.
    """

    def __init__(self, database: Database, *, conn: Connection | None = None) -> None:
        self._schema = database.target.schema
        self._fetch = partial(monitor_statements(database).fetch, conn=conn)
        self._allowed: bool | None = None
        self._reads_messages = False
        self._reads_open_jobs = False
        self._reads_rejected = False

    async def allowed(self) -> bool:
        """Returns whether the role may read steps and dependencies."""
        if self._allowed is None:
            (row,) = await self._fetch("may_read_steps.sql")
            self._allowed = bool(row["allowed"])
            self._reads_messages = bool(row["messages"])
            self._reads_open_jobs = bool(row["open_jobs"])
            self._reads_rejected = bool(row["rejected_values"])
        return self._allowed

    async def unread_messages(self, job_id: JobId, *, limit: int, value_chars: int | None = None) -> list[Any]:
        """Returns the rows of a job's oldest unread messages, or none if the role may not read them."""
        if not (await self.allowed() and self._reads_messages):
            return []
        return list(await self._fetch("unread_messages.sql", job_id, limit, value_chars))

    async def rejected_values(self, job_id: JobId, *, limit: int, value_chars: int | None) -> list[Any]:
        """Returns the rows of a job's latest rejected values, or none if the role may not read them."""
        if not (await self.allowed() and self._reads_rejected):
            return []
        return list(await self._fetch("rejected_values.sql", job_id, limit, value_chars))

    async def waits(self, jobs: Iterable[JobRow]) -> dict[JobId, list[Waiting]]:
        """Returns what each of these jobs waits for, and leaves out those that are not waiting."""
        return await self.waits_by_id([job.id for job in jobs if is_deferred(job)])

    async def substates(self, jobs: Iterable[JobRow]) -> dict[JobId, Substate]:
        """Returns why these jobs are not due, and leaves out the others. It is empty if the role has only the view."""
        deferred = [job for job in jobs if is_deferred(job)]
        if not deferred:
            return {}
        await self.allowed()  # It also sets `_reads_open_jobs`.
        if not self._reads_open_jobs:
            return {}
        rows = await self._fetch("substates.sql", [job.id for job in deferred], deferred[0].now)
        return {row["id"]: Substate(row["substate"]) for row in rows if row["substate"] is not None}

    async def waits_by_id(self, ids: Sequence[JobId], *, now: datetime | None = None) -> dict[JobId, list[Waiting]]:
        """Like `waits`, for jobs whose rows have not been read."""
        rows_by_job = await self._rows(ids, now)
        waits = {}
        for job_id, rows in rows_by_job.items():
            if not any(row["is_over"] for row in rows):
                waits[job_id] = [_waiting(row) for row in rows]
        return waits

    async def _rows(self, ids: Sequence[JobId], now: datetime | None) -> dict[JobId, list[Any]]:
        rows: dict[JobId, list[Any]] = defaultdict(list)
        if ids and await self.allowed():
            for row in await self._fetch("waits.sql", list(set(ids)), now):
                rows[row["job_id"]].append(row)
        return rows

    async def facts(self, job: JobRow, *, now: datetime | None = None) -> WaitFacts | None:
        """Reads the facts that explain a waiting job. Returns None for any other job."""
        if not is_deferred(job):
            return None
        if due_at(job) is None and not await self.allowed():
            return WaitFacts(is_unreadable=True)
        rows_by_job = await self._rows([job.id], now)
        rows = rows_by_job.get(job.id)
        if not rows:
            return None
        if any(row["is_over"] for row in rows):
            return self._facts_of_ended_wait(rows)

        waits = [_waiting(row) for row in rows]
        signals = await self._fetch("unreceived_signals.sql", job.id, SIGNALS_SHOWN)
        messages = await self.unread_messages(job.id, limit=UNREAD_MAX)
        message_names = list(dict.fromkeys(row["name"] for row in messages))
        joins = [wait.name or "" for wait in waits[:WAITS_SHOWN] if wait.jobs]
        awaited = await self._fetch("awaited.sql", job.id, joins, AWAITED_SHOWN) if joins else []
        their_waits = await self.waits_by_id([row["id"] for row in awaited], now=now)
        repair = self._repair if any(row["is_uncopied"] for row in awaited) else None
        return WaitFacts(
            waits,
            signals=[row["name"] for row in signals],
            messages=message_names[:SIGNALS_SHOWN],
            awaited=[_awaited_job(row, their_waits.get(row["id"], ()), job.now) for row in awaited],
            repair=repair,
        )

    def _facts_of_ended_wait(self, rows: Sequence[Any]) -> WaitFacts | None:
        """Explains a job that is not due although one of its waits is over. `rows` are those of waits.sql."""
        if not any(row["is_unmoved"] for row in rows):
            return None  # An operator has postponed it.
        ended = next(row for row in rows if row["is_over"])
        if ended["type"] != WaitType.AFTER:
            return WaitFacts(missed=True, needs_poll=ended["has_changes"])
        if ended["has_changes"]:
            return WaitFacts(needs_poll=True)
        return WaitFacts(repair=self._repair)

    async def cycle(self, job: JobRow, *, now: datetime | None = None) -> Cycle | None:
        """Returns a cycle that keeps this job waiting."""
        may_wait = job.state is State.LEASED or is_deferred(job)
        if not may_wait or not await self.allowed():
            return None
        return cycle_of(job.id, await self._waiters(job.id, FOLLOWED_MAX, now))

    async def _waiters(self, start: JobId | None, most: int, now: datetime | None) -> list[Waiter]:
        rows = await self._fetch("reachable_waits.sql", start, most, now)
        return [msgspec.json.decode(row["waiter"], type=Waiter) for row in rows]

    async def counts(self) -> WaitCounts:
        """Counts the waiting jobs by the first event that each waits for."""
        if not await self.allowed():
            return WaitCounts()
        rows = await self._fetch("wait_counts.sql", COUNTED_MAX)
        return WaitCounts(
            {WAIT_TYPES[row["type"]]: row["jobs"] for row in rows if row["type"] is not None},
            exact=sum(row["jobs"] for row in rows) < COUNTED_MAX,
        )

    async def health(self, *, examined_max: int, now: datetime | None = None) -> WaitHealth | None:
        """Examines all dependencies, and the steps of the oldest jobs. Returns None if the role may not."""
        if not await self.allowed():
            return None
        (row,) = await self._fetch("wait_health.sql", LIVE_S, GROUPS_MAX, examined_max, now)
        stopped_after = None if row["is_complete"] else examined_max
        waiters = await self._waiters(None, min(examined_max, ALL_FOLLOWED_MAX), now)
        return WaitHealth(
            jobs=row["jobs"],
            endless=msgspec.json.decode(row["endless"], type=list[EndlessWaits]),
            strays=msgspec.json.decode(row["strays"], type=list[StraySignals]),
            unserved=msgspec.json.decode(row["unserved"], type=list[UnservedJobs]),
            missed=row["missed"],
            missed_count=row["missed_count"],
            stopped_after=stopped_after,
            uncopied=row["uncopied"],
            repair=self._repair,
            cycles=cycles_among(waiters),
        )

    @property
    def _repair(self) -> str:
        """The statement that makes the triggers apply the outcomes of all awaited jobs again."""
        return (
            f"INSERT INTO {self._schema}.dependency_changes (job_id) "  # noqa: S608 - it is only displayed
            f"SELECT DISTINCT awaited_id FROM {self._schema}.dependencies WHERE NOT final"
        )


def _waiting(row: Any) -> Waiting:
    return Waiting(
        type=WAIT_TYPES[row["type"]],
        name=row["name"],
        since=row["since"],
        due_at=row["due_at"],
        jobs=row["jobs"],
        jobs_open=row["jobs_open"],
        tries=row["tries"],
        error=row["error"],
    )


def _awaited_job(row: Any, waits: Sequence[Waiting], now: datetime) -> AwaitedJob:
    """Converts a row of awaited.sql."""
    return AwaitedJob(
        id=row["id"],
        kind=row["kind"],
        state=State(row["state"] or State.CANCELLED),
        run_after=row["run_after"] or now,
        join=row["step"] or None,
        waits=waits,
        key_stage=row["key_stage"],
    )
