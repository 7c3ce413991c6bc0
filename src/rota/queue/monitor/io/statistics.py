"""Reads job counts and chart data from the summaries of schema/statistics.sql, and keeps these current.

Workers advance the rollup once a minute. A reader that finds it far behind advances it too, so nothing depends on a
running worker. A reader that cannot write gets the same numbers, more slowly.
"""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database
from rota.io.postgres.statements import Statements
from rota.model.ids import JobId
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.job import ENDED, State
lazy from rota.io.health.housekeeping import HousekeepingFailures
lazy from rota.queue.monitor.overview import JobCount, Viewer, counted_at
lazy from rota.queue.monitor.queues import QUEUES_MAX, RATE_SAMPLE_MAX, QueueList, QueueSummary
lazy from rota.queue.monitor.search import ALL_IDS, IdBounds, SearchFilter
lazy from rota.queue.monitor.series import STEPS, Point, Series, Span

QUEUED_LIVE_MAX: Final = 25_000
"""The most open jobs that each reader counts for itself, which takes about 10 ms. Longer queues share a count."""
OVERDUE_COUNT_S: Final = 30.0
"""How long a shared count is still used after its renewal was due, as while another session renews it."""
OVERDUE_COUNT_ON_PAGES_S: Final = 900.0
"""The same for a reader that renews the count in the background, and shows the new one with its next update."""
SLOW_COUNT_REUSE_S: Final = 5.0
"""A shared count that is reused for longer than this took over 100 ms, which is too long to make a command wait."""
SLOW_COUNT_AGE_S: Final = 120.0
"""How old such a count may be before a command waits for a new one. Workers renew it sooner."""
WORKERS_COUNT_AGE_S: Final = 30.0
"""The age at which a worker renews a slow count. It bounds the cost, however many workers there are."""
WORKERS_QUICK_COUNT_AGE_S: Final = 600.0
"""The same for a quick count. A command renews that itself, so the worker only has to notice when it becomes slow."""
UNCOUNTED_MAX: Final = 2000
"""A reader advances the rollup if it would otherwise read more ended jobs, or more changes, than this."""
UNMEASURED_MAX: Final = 50_000
"""The most ended jobs that a listing by age reads to find its range of ids, if the rollup is behind."""
ROLLUP_EVERY_S: Final = 2.0
"""The least time between two rollups by readers. Each one rewrites a row for every tenant whose jobs ended."""
ROLLUP_ROWS: Final = 200_000
"""The jobs in one step of the rollup, which takes about a second."""
CATCH_UP_S: Final = 20.0
"""The longest that a reader advances the rollup, as after an upgrade. It then counts the remaining jobs itself."""
WITHOUT_TENANT: Final = "none"
"""The scope of the jobs that have no tenant."""

Spawn = Callable[[Coroutine[Any, Any, None]], None]
"""Runs a coroutine in the background."""

log = get_logger("rota.statistics")


def monitor_statements(database: Database) -> Statements:
    """Returns the statements under `sql/`, bound to `database`."""
    return Statements(database, "rota.queue.monitor.io.sql")


def scope_of(tenant: str) -> str:
    """Returns the scope under which the summaries store a tenant's jobs."""
    return f"={tenant}"


def scopes_of(viewer: Viewer) -> list[str]:
    """Returns the scopes that add up to the jobs that `viewer` may see."""
    if viewer.tenant is None:
        return ["all"]
    return [scope_of(viewer.tenant), WITHOUT_TENANT]


class Statistics:
    """The summaries in one schema of one database.

    Args:
        database: The database.
        spawn: If given, the shared count of a long queue is renewed with it, and the caller gets the previous count.
        failures: Receives the outcomes of `roll_up` and `keep_queue_counted`.
        primary: The primary, if `database` may be its standby. Only a primary can tell which jobs are prefetched.
    """

    def __init__(
        self,
        database: Database,
        *,
        spawn: Spawn | None = None,
        failures: HousekeepingFailures | None = None,
        primary: Database | None = None,
    ) -> None:
        self._sql = monitor_statements(database)
        self._primary = None if primary is None else monitor_statements(primary)
        self._spawn = spawn
        self._failures = failures or HousekeepingFailures()

    async def counts(self, scopes: Sequence[str], *, ended: bool, now: datetime | None = None) -> list[JobCount] | None:
        """Counts the jobs of these scopes by kind and state. Returns None if the role may not read the summaries."""
        (access,) = await self._sql.fetch("access.sql", QUEUED_LIVE_MAX)
        if not access["readable"]:
            return None
        if ended and access["writable"]:
            await self._catch_up()
        queued = await self._shared_queued_counts(scopes, access)
        rows = await self._sql.fetch("counts.sql", scopes, queued is None, ended, now)
        counts = list(queued or ())
        counts += [JobCount(**{**row, "state": State(row["state"])}) for row in rows]
        primary = self._primary if access["is_standby"] else self._sql
        if primary is None or not any(one.state is State.LEASED for one in counts):
            return counts
        prefetched = {row["kind"]: row["jobs"] for row in await primary.fetch("prefetched_counts.sql", scopes)}
        return [_with_prefetched(count, prefetched.get(count.kind, 0)) for count in counts]

    async def queues(self, scopes: Sequence[str], *, name: str | None) -> QueueList:
        """Describes the queues of these scopes' jobs. Returns none if the role may not read what that takes."""
        (access,) = await self._sql.fetch("access.sql", QUEUED_LIVE_MAX)
        if not (access["readable"] and access["queues_readable"]):
            return QueueList()
        shared = await self._shared_queued_counts(scopes, access)
        rows = await self._sql.fetch(
            "queues.sql", scopes, shared is not None, LIVE_S, RATE_SAMPLE_MAX, QUEUES_MAX, name
        )
        queues = sorted((QueueSummary(*row[:-1]) for row in rows), key=lambda one: one.queue)
        total = rows[0]["total"] if rows else 0
        return QueueList(queues, total, as_of=counted_at(shared or ()))

    async def queued_kinds(self, scope: str) -> list[str] | None:
        """Returns the kinds that had queued jobs in a scope at the last shared count, or None if none is in use."""
        (access,) = await self._sql.fetch("access.sql", QUEUED_LIVE_MAX)
        if not access["readable"]:
            return None
        queued = await self._shared_queued_counts([scope], access)
        if queued is None:
            return None
        return [count.kind for count in queued]

    async def series(self, span: Span, scopes: Sequence[str], *, kind: str | None) -> Series:
        """Returns the chart data of these scopes, for one kind or for all."""
        (access,) = await self._sql.fetch("access.sql", None)
        if access["readable"] and access["writable"]:
            await self._catch_up()
        step_s, points = STEPS[span]
        rows = await self._sql.fetch("series.sql", scopes, kind, step_s, points)
        return Series(span, step_s, [Point(**row) for row in rows])

    async def id_range(self, wanted: SearchFilter, *, may_write: bool = True) -> tuple[JobId, JobId]:
        """Returns a range that has the id of every job that was created in the filter's time range."""
        (access,) = await self._sql.fetch("access.sql", None)
        if not access["readable"]:
            return ALL_IDS
        if access["writable"] and may_write:
            await self._catch_up()
        has_open = not ENDED.issuperset(wanted.possible_states)
        rows = await self._sql.fetch("id_bounds.sql", wanted.since, wanted.until, has_open, UNMEASURED_MAX)
        if not rows:
            return ALL_IDS
        return IdBounds(**rows[0]).id_range(wanted)

    async def roll_up(self, *, for_s: float = float("inf")) -> None:
        """Advances the rollup until it is current or `for_s` seconds have passed, unless another session does so.

        A failure is only logged: counts are exact without the rollup, and retention must not depend on it.
        """
        deadline = lease_clock() + for_s
        try:
            with self._failures.noting("the rollup of ended jobs"):
                while True:
                    rows = await self._sql.fetch("roll_up.sql", ROLLUP_ROWS)
                    if not rows[0]["more"] or lease_clock() >= deadline:
                        break
        except Exception as error:
            log.warning("the rollup of ended jobs failed", error=str(error))

    async def keep_queue_counted(self) -> None:
        """Renews the shared count of a long queue, so that commands need not wait for it. A failure is only logged."""
        await self._count(self._renew_if_old)

    async def _renew_if_old(self) -> None:
        (access,) = await self._sql.fetch("access.sql", QUEUED_LIVE_MAX)
        if not (access["readable"] and access["long_queue"]):
            return
        for last in await self._sql.fetch("shared_count_age.sql"):  # There is at most one.
            is_slow = last["reuse_s"] > SLOW_COUNT_REUSE_S
            age_s_max = WORKERS_COUNT_AGE_S if is_slow else WORKERS_QUICK_COUNT_AGE_S
            if 0 <= last["age_s"] < age_s_max:
                return
        await self._renew_shared()

    async def _count(self, renew: Callable[[], Awaitable[None]]) -> None:
        """Renews the shared count. If that fails, each reader counts the queue itself."""
        try:
            with self._failures.noting("counting queued jobs"):
                await renew()
        except Exception as error:
            log.warning("queued jobs could not be counted", error=str(error))

    async def _catch_up(self) -> None:
        rows = await self._sql.fetch("rollup_is_behind.sql", UNCOUNTED_MAX, ROLLUP_EVERY_S)
        if rows[0]["behind"]:
            await self.roll_up(for_s=CATCH_UP_S)

    async def _shared_queued_counts(self, scopes: Sequence[str], access: Any) -> list[JobCount] | None:
        """Returns the shared count, or None if the queue is short or there is no recent count."""
        if not access["long_queue"]:
            return None
        if self._spawn is not None and access["writable"]:
            previous = await self._read_shared(scopes, OVERDUE_COUNT_ON_PAGES_S)
            if previous is not None:
                self._spawn(self._renew_shared())
                return previous
        for last in await self._sql.fetch("shared_count_age.sql"):
            if last["reuse_s"] > SLOW_COUNT_REUSE_S and 0 <= last["age_s"] < SLOW_COUNT_AGE_S:
                return await self._read_shared(scopes, SLOW_COUNT_AGE_S)
        if access["writable"]:
            await self._count(self._renew_shared)
        return await self._read_shared(scopes, OVERDUE_COUNT_S)

    async def _renew_shared(self) -> None:
        await self._sql.fetch("count_queued.sql")

    async def _read_shared(self, scopes: Sequence[str], overdue_s: float) -> list[JobCount] | None:
        rows = await self._sql.fetch("shared_queued_counts.sql", scopes, overdue_s)
        if not rows:
            return None
        return [_shared_count(row) for row in rows if row["kind"] is not None]


def _shared_count(row: Any) -> JobCount:
    return JobCount(
        row["kind"],
        State.QUEUED,
        row["count"],
        due=row["due"],
        oldest_due_s=row["oldest_due_s"],
        as_of=row["counted_at"],
        retrying=row["retrying"],
        suspended=row["suspended"],
        waiting_for_key=row["keyed"],
    )


def _with_prefetched(count: JobCount, prefetched: int) -> JobCount:
    """Adds the number of its kind's prefetched jobs to a count of leased jobs."""
    if count.state is not State.LEASED:
        return count
    # More jobs may have been claimed since the count.
    return replace(count, prefetched=min(count.count, prefetched))
