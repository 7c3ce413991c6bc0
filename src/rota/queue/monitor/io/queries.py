"""The queries for monitoring the queue.

Every method raises `DatabaseAway` if the database is unavailable, and `SchemaError` if Rota's schema is missing. The
`now` arguments are for tests; without them the database's clock is used.
"""

import json
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.io.statements import queue_statements
from rota.queue.job import JobRow, Scope, State
from rota.queue.limits import Override
from rota.queue.monitor.io.statistics import Spawn, Statistics, monitor_statements, scopes_of
from rota.queue.monitor.overview import (
    COUNTS_MAX,
    ERROR_MAX,
    EVERYTHING,
    FAILED_MAX,
    EndedCount,
    Failure,
    JobCount,
    KeyHolder,
    Overview,
    Viewer,
)
lazy from rota.interfaces.commands import QueuedCall, QueuePosition
lazy from rota.queue.fleet.capacity_report import calls_of, competing_kinds, convert_facts, position_of_queued
lazy from rota.queue.io.store import Store
lazy from rota.queue.monitor.facts import (
    AHEAD_MAX,
    PACE_MAX,
    RIVALS_MAX,
    Facts,
    FleetFacts,
    PauseFacts,
    RivalKind,
    RunningJob,
    UnfilledChunk,
    WorkerFacts,
)
lazy from rota.queue.monitor.io.conditions import end_facts, job_ahead, key_uses, open_transactions, unknown_since
lazy from rota.queue.monitor.io.waits import WaitQueries
lazy from rota.queue.monitor.io.webhooks import target_facts
lazy from rota.queue.monitor.queues import QueueList
lazy from rota.queue.monitor.series import Series, Span

FAILURES_SEARCHED: Final = 2000
"""How many of the last failures are read to find a tenant's, before its own are sorted instead."""


class MonitorQueries:
    """Runs the monitoring queries against one schema of one database.

    Args:
        database: The database.
        spawn: As for `Statistics`.
        primary: As for `Statistics`.
    """

    def __init__(self, database: Database, *, spawn: Spawn | None = None, primary: Database | None = None) -> None:
        self.database = database
        self._statistics = Statistics(database, spawn=spawn, primary=primary)
        self._fetch = queue_statements(database).fetch

    async def counts(self, *, ended: bool, viewer: Viewer = EVERYTHING, now: datetime | None = None) -> list[JobCount]:
        """Counts jobs by kind and state, the largest count first. `ended` includes ended jobs."""
        counts = await self._statistics.counts(scopes_of(viewer), ended=ended, now=now)
        if counts is None:
            # The role may read the jobs but not their summaries.
            rows = await self._fetch("counts.sql", ended, viewer.tenant, COUNTS_MAX, now)
            counts = [JobCount(**{**row, "state": State(row["state"])}) for row in rows]
        return sorted(counts, key=lambda one: (-one.count, one.kind, one.state))[:COUNTS_MAX]

    async def queues(self, *, viewer: Viewer = EVERYTHING, name: str | None = None) -> QueueList:
        """Returns the depth, the longest wait, the rate and the workers of each queue, or of the queue `name`."""
        return await self._statistics.queues(scopes_of(viewer), name=name)

    async def prefetched(self, jobs: Sequence[JobRow]) -> set[JobId]:
        """Returns the ids of those of these jobs that wait in their worker for a slot."""
        leased = [job.id for job in jobs if job.state is State.LEASED]
        if not leased:
            return set()
        rows = await monitor_statements(self.database).fetch("prefetched.sql", leased)
        return {JobId(row["id"]) for row in rows}

    async def demanded(self, kinds: Sequence[str]) -> list[str]:
        """Returns those of `kinds` that have running jobs, or jobs that could start now."""
        if not kinds:
            return []
        return [row["kind"] for row in await self._fetch("demanded_kinds.sql", kinds)]

    async def series(self, span: Span, *, viewer: Viewer = EVERYTHING, kind: str | None = None) -> Series:
        """Returns the data of the charts, for one kind or for all."""
        return await self._statistics.series(span, scopes_of(viewer), kind=kind)

    async def ended(
        self, *, within_s: float, viewer: Viewer = EVERYTHING, now: datetime | None = None
    ) -> list[EndedCount]:
        """Counts the jobs that ended within the last `within_s` seconds, by kind and state."""
        rows = await self._fetch("ended.sql", within_s, viewer.tenant, now)
        return [EndedCount(row["kind"], State(row["state"]), row["count"]) for row in rows]

    async def failed(self, *, viewer: Viewer = EVERYTHING, limit: int = FAILED_MAX) -> list[Failure]:
        """Returns the most recently failed jobs, newest first, with truncated errors."""
        rows = await self._fetch("last_failed.sql", viewer.tenant, limit, ERROR_MAX, FAILURES_SEARCHED)
        return [
            Failure(JobId(row["id"]), row["kind"], row["tenant"], row["tries"], row["finished_at"], row["error"])
            for row in rows
        ]

    async def known_kinds(self, *, ended_max: int = 10_000) -> list[str]:
        """Returns the kinds of servers, passes, open jobs and the newest `ended_max` ended jobs."""
        return [row["kind"] for row in await self._fetch("known_kinds.sql", ended_max)]

    async def adjacent_ids(self, ids: Sequence[JobId]) -> list[JobId]:
        """Returns the ids of the jobs that sort just before and just after each of these."""
        return [JobId(row["id"]) for row in await self._fetch("adjacent_ids.sql", ids)]

    async def connections_allowed(self) -> int:
        """Returns how many connections this role may have to this database."""
        rows = await self._fetch("connections_allowed.sql")
        return int(rows[0]["allowed"])

    async def clock_ahead_s(self) -> float:
        """Returns how many seconds the database's clock is ahead of this machine's, accurate to half a round trip."""
        before = datetime.now(UTC)
        now = await Store(self.database).clock()
        round_trip = datetime.now(UTC) - before
        halfway = before + round_trip / 2
        return (now - halfway).total_seconds()

    async def facts(self, job: JobRow, *, now: datetime | None = None) -> Facts:
        """Reads the facts that explain a job: the workers of its kind, pauses, limits, and the jobs ahead of it."""
        place, calls = await self._exec_position_and_calls(job, now)
        rows = await self._fetch(
            "why.sql",
            job_id=job.id,
            live_s=LIVE_S,
            ahead_max=AHEAD_MAX,
            pace_max=PACE_MAX,
            rivals_max=RIVALS_MAX,
            now=now,
        )
        if not rows:
            # The job has ended and been deleted since it was read.
            return Facts(job)
        row = rows[0]
        fleet = await self._fleet_facts(job, row, now)
        waits = WaitQueries(self.database)
        unread = await _count_left_unread(waits, job)
        return Facts(
            job,
            takers=[_worker_facts(values) for values in json.loads(row["takers"])],
            place=place,
            calls=calls,
            waiting=await waits.facts(job, now=now),
            unread=unread,
            cycle=await waits.cycle(job, now=now),
            roles=row["roles"],
            kinds=row["kinds"],
            is_unknown=row["is_unknown"],
            pauses=[PauseFacts(**values) for values in json.loads(row["pauses"])],
            fleet=fleet,
            chunk=await self._unfilled_chunk(job, row, now),
            holder_seen_s=row["holder_seen_s"],
            is_prefetched=bool(await self.prefetched([job])),
            ahead=row["ahead"],
            ahead_higher=row["ahead_higher"],
            ahead_top=row["ahead_top"],
            ended=row["ended"],
            ended_s=row["ended_s"] or 0.0,
            rivals=[RivalKind(**values) for values in json.loads(row["rivals"])],
            target=await target_facts(self.database, job),
            end=await end_facts(self.database, job),
            key_uses=await key_uses(self.database, job),
            job_ahead=await job_ahead(self.database, job),
            unknown_since=await unknown_since(self.database, job),
            transactions=await open_transactions(self.database, job),
        )

    async def _unfilled_chunk(self, job: JobRow, row: Any, now: datetime | None) -> UnfilledChunk | None:
        """Returns the chunk in which a job waits for more jobs, if it does. `row` is from why.sql."""
        limits = json.loads(row["limits"])
        if "chunk_size" not in limits:
            return None
        size = limits["chunk_size"]
        rows = await self._fetch("why_chunk.sql", job_id=job.id, size=size, wait_s=limits["chunk_wait_s"], now=now)
        return UnfilledChunk(rows[0]["jobs"], size, rows[0]["starts_in_s"]) if rows else None

    async def _fleet_facts(self, job: JobRow, row: Any, now: datetime | None) -> FleetFacts:
        """Takes the limits of the job's kind from a row of why.sql, and reads how much of its rate limit is used."""
        limits = json.loads(row["limits"])
        override = json.loads(row["override"] or "{}")
        tenants_take_turns = limits.get("fair") or limits.get("tenant") is not None
        tenants_waiting = row["tenants_waiting"] if tenants_take_turns else None
        fleet = FleetFacts(
            limit=limits.get("fleet"),
            running=row["running"],
            tenant_limit=limits.get("tenant"),
            tenant_running=row["tenant_running"],
            tenant_jobs=[RunningJob(**values) for values in json.loads(row["tenant_jobs"])],
            rate_count=limits.get("rate_count"),
            rate_s=limits.get("rate_s", 0.0),
            tenants_waiting=tenants_waiting,
            override=Override.from_dict(override),
        )
        if fleet.rate_count is None:
            return fleet
        rates = await self._fetch("why_rate.sql", kind=job.kind, window_s=limits["rate_s"], now=now)
        return replace(fleet, started=rates[0]["started"], rate_opens_in_s=rates[0]["opens_in_s"])

    async def place(self, job: JobRow, *, now: datetime | None = None) -> QueuePosition | None:
        """Returns an open job's position in the queue for exec server slots.

        The position counts the waiting calls and the unclaimed jobs ahead of it. It is None if the job needs no slot,
        is not waiting for one, or the position is unknown.
        """
        place, calls = await self._exec_position_and_calls(job, now)
        if place is not None:
            return place
        return next((call.place for call in calls if call.place is not None), None)

    async def _exec_position_and_calls(
        self, job: JobRow, now: datetime | None
    ) -> tuple[QueuePosition | None, list[QueuedCall]]:
        """Returns the position of a queued job, or the exec calls of a running job."""
        store = Store(self.database)
        live = [row for row in await store.servers(now=now) if row.live]
        reports = [row.facts for row in live]
        kinds = competing_kinds(job.kind, reports)
        if job.state not in (State.QUEUED, State.LEASED):
            return None, []
        unclaimed = await store.unclaimed(job.id, kinds=kinds, now=now) if kinds else {}
        if job.state is State.LEASED:
            facts = next((row.facts for row in live if row.holder == job.leased_by), None)
            return None, calls_of(str(job.id), facts, unclaimed=sum(unclaimed.values()))
        if not kinds or job.run_after > job.now:
            return None, []
        return position_of_queued(job.kind, job.priority, reports, unclaimed=unclaimed), []

    async def key_holders(self, key: str) -> list[KeyHolder]:
        """Returns the jobs that hold a key, at most one for each scope."""
        rows = await self._fetch("key_holder.sql", key)
        return [KeyHolder(JobId(row["id"]), Scope(row["scope"]), row["exists"]) for row in rows]

    async def overview(self, viewer: Viewer) -> Overview:
        """Returns the job counts by kind and state, and the recent failures, among the jobs that `viewer` may see."""
        counts = await self.counts(ended=True, viewer=viewer)
        counts.sort(key=lambda one: (one.kind, one.state))
        return Overview(counts, await self.failed(viewer=viewer))


async def _count_left_unread(waits: WaitQueries, job: JobRow) -> int:
    """Returns how many messages an ended job has not received, and 0 for an open job."""
    if job.finished_at is None:
        return 0
    rows = await waits.unread_messages(job.id, limit=1)
    return rows[0]["total"] if rows else 0


def _worker_facts(values: dict[str, Any]) -> WorkerFacts:
    facts = convert_facts(values.pop("facts"))
    cpu_jobs = [RunningJob(**one) for one in values.pop("cpu_jobs")]
    return WorkerFacts(**values, facts=facts, cpu_jobs=cpu_jobs)
