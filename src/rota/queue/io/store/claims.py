"""The methods of `Store` that claim jobs."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from operator import attrgetter
from typing import Any, Final, TypeGuard
from uuid import UUID

import msgspec

from rota.errors import RotaError
from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.arguments.validation import PRIORITY_MIN
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.io.rows import (
    claimed_chunks,
    claimed_jobs,
    finish_parameters,
    many_finishes,
    null_if_all,
)
from rota.queue.io.store.part import StorePart
from rota.queue.job import (
    ChunkClaim,
    ClaimedJob,
    ClaimRequest,
    Finish,
    Outcome,
    Release,
    SharedClaim,
)
from rota.queue.limits import NO_LIMITS, Rate
from rota.queue.payloads.noted import NotedJson
lazy from rota.queue.claims.claim_cursor import ClaimCursor, QueueCursor, QueueHead
lazy from rota.queue.fleet.capacity_report import UNCLAIMED_MAX
lazy from rota.queue.prospects import Prospects

RESULT_LENGTH_MAX: Final = 10_000
"""A longer result would delay the claim that writes it."""
_NO_CURSORS: Final = frozendict.fromkeys(
    ["cursors", "cursor_priorities", "cursor_run_afters", "cursor_ids", "cursor_ages"]
)
_CURSOR_ORDER: Final = attrgetter("kind", "tenant", "priority")
_ENCODER: Final = msgspec.json.Encoder(enc_hook=str)
_SUMMARY: Final = msgspec.json.Decoder(tuple[dict[str, int], dict[str, int], dict[str, int], list[JobId]])
_REFILL_SUMMARY: Final = msgspec.json.Decoder(tuple[dict[str, int], list[JobId]])


class Claims(StorePart):
    """A part of `Store`."""

    async def claim(
        self,
        asks: Sequence[ClaimRequest],
        *,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        now: datetime | None = None,
    ) -> list[ClaimedJob]:
        """Leases due jobs to `holder`, and returns them in queue order.

        Args:
            asks: One request for each kind.
            holder: The worker process that claims.
            marks: Claim cursors. For a kind and priority that has one, only jobs after the cursor are considered.
            now: For tests.
        """
        parameters = self._claim_parameters(asks, marks, holder, now)
        prefetch = [request.prefetch for request in asks]
        has_queue_turns = any(map(attrgetter("turns"), marks))
        if any(prefetch) or has_queue_turns:
            return claimed_jobs(await self._sql.fetch("prefetch.sql", **parameters, prefetch=prefetch))
        return claimed_jobs(await self._sql.fetch("claim.sql", **parameters))

    async def claim_turns(
        self,
        asks: Sequence[ClaimRequest],
        *,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        now: datetime | None = None,
    ) -> list[ClaimedJob]:
        """Like `claim`, for kinds with a fleet limit, a tenant limit, a rate limit or round-robin among tenants."""
        parameters = self._claim_parameters(asks, marks, holder, now)
        return claimed_jobs(await self._sql.fetch("claim_turns.sql", **parameters, **_limit_columns(asks, marks)))

    async def claim_chunks(
        self,
        request: ClaimRequest,
        *,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        queue: QueueCursor | None = None,
        now: datetime | None = None,
    ) -> ChunkClaim:
        """Like `claim_turns`, for one chunk task. Each slot gets a chunk.

        A chunk has the next job and the following ones of the same tenant and `chunk_max`. If it is not full, it waits
        until its oldest job has been due for `wait_s`, unless it has a `chunk_max` or a job with a near deadline.
        Only a full chunk is prefetched, and only if each of its jobs could be.
        With `queue`, it takes only the jobs of that one of the worker's queues.
        """
        assert request.chunking is not None, f"{request.kind} is not a chunk task"
        limits = request.limits
        cursors = dict(cursor_columns(() if limits.by_turns else marks))
        del cursors["cursors"]
        queues, guests = self.served.queues, self.served.guests
        if queue is not None:
            queues = (queue.queue,)
            guests = guests if queue.is_default else (request.kind,)
        *rows, summary = await self._sql.fetch(
            "claim_chunks.sql",
            kind=request.kind,
            free=request.free,
            prefetch=request.prefetch,
            size=request.chunking.size,
            wait_s=request.chunking.wait_s,
            lease_s=request.lease_s,
            max_tries=request.max_tries,
            lowest=request.lowest,
            fleet_limit=limits.fleet,
            tenant_limit=limits.tenant,
            round_robin=limits.by_turns,
            last_tenant=request.after,
            rate_count=limits.rate and limits.rate.count,
            rate_window_s=limits.rate and limits.rate.per_s,
            holder=holder,
            now=now,
            queues=queues,
            guests=guests,
            **cursors,
        )
        return ChunkClaim(claimed_chunks(rows), summary["ripens_in_s"], summary["is_cut_short"])

    async def take_start(self, kind: str, rate: Rate, *, now: datetime | None = None) -> bool:
        """Counts one more call of a chunk task against its rate limit. Returns False if that has no room."""
        (row,) = await self._sql.fetch(
            "take_start.sql", kind=kind, rate_count=rate.count, rate_window_s=rate.per_s, now=now
        )
        return bool(row["is_taken"])

    async def claim_shared(
        self,
        requests: Sequence[ClaimRequest],
        *,
        places: int,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        in_order: bool = False,
        arrivals_s: float | None = None,
        successes: Sequence[Finish] = (),
        now: datetime | None = None,
    ) -> SharedClaim:
        """Like `claim` and `claim_turns` together, for kinds that compete for `places` free slots.

        Each place goes to the kind whose first job has the highest priority, then to the one with the fewest running
        jobs and places, then to the earliest request. A kind's further jobs do not overtake the first job of another
        kind that has room left, so a share may stay unfilled. A request for no jobs counts as such a kind.

        Args:
            in_order: The places go to the oldest jobs of each queue instead, whatever their kinds.
            arrivals_s: No job overtakes a more urgent one, of any kind, that was added within so many seconds.
            successes: Completions to write in the same commit, if possible. Each must pass `fits_claim`.
        """
        ids, results = success_columns(successes)
        rows = await self._sql.fetch(
            "claim_shared.sql",
            **self._shared_parameters(requests, marks, holder, now),
            places=places,
            in_order=in_order,
            arrivals_s=arrivals_s,
            success_ids=ids,
            success_results=results,
        )
        jobs, summary = _split(rows)
        return SharedClaim(jobs, *_SUMMARY.decode(summary))

    async def _refill(
        self,
        requests: Sequence[ClaimRequest],
        *,
        kinds: KindGroups,
        places: int,
        holder: Holder,
        number: int,
        queues: Sequence[str] = (),
        arrivals_s: float | None = None,
        successes: Sequence[Finish] = (),
    ) -> SharedClaim:
        """A cheap `claim_shared`, which returns no shares or priorities.

        Args:
            requests: They are filled in order. If there are none, the first jobs that name one of `queues` are claimed,
                and the starts of at-most-once jobs are recorded.
            kinds: The kinds to claim, which include those of the requests.
            number: Identifies this call to `disown`, in case it raises.
            queues: The worker's queues. At equal priority, an earlier one comes first.
        """
        parameters: dict[str, Any] = {
            "queues": self.served.queues if requests else queues,
            "guests": self.served.guests if requests else None,
            **kinds.parameters,
            "request_kinds": [one.kind for one in requests],
            "request_free": [one.free for one in requests],
            "request_lowest": [PRIORITY_MIN if one.lowest is None else one.lowest for one in requests],
            "places": places,
            "holder": holder,
            "number": number,
        }
        if arrivals_s is None and not successes:
            return SharedClaim(claimed_jobs(await self._sql.fetch("refill_only.sql", **parameters)), {}, {}, {}, [])
        ids, results = success_columns(successes)
        rows = await self._sql.fetch(
            "refill.sql", **parameters, arrivals_s=arrivals_s, success_ids=ids, success_results=results
        )
        jobs, summary = _split(rows)
        return SharedClaim(jobs, {}, {}, *_REFILL_SUMMARY.decode(summary))

    async def _look_ahead(self, kind: str, most: int, *, skip: Sequence[str] = ()) -> Prospects:
        """Returns due jobs for which a runner may be free. See look_ahead.sql."""
        rows = await self._sql.fetch(
            "look_ahead.sql",
            kind=kind,
            most=most,
            tenants_with_line=skip,
            now=None,
            queues=self.served.queues,
            guests=self.served.guests,
        )
        return Prospects(
            job_ids=[row["id"] for row in rows],
            can_start={row["id"] for row in rows if row["can_start"]},
            backlog={row["id"] for row in rows if row["is_backlog"]},
            without_runner=set(rows[0]["without_runner"] if rows else ()),
        )

    async def _claim_chosen(self, request: ClaimRequest, ids: Sequence[JobId], *, holder: Holder) -> list[ClaimedJob]:
        """Like `claim_turns`, for those of these jobs that may start."""
        limits = request.limits
        rows = await self._sql.fetch(
            "claim_chosen.sql",
            kind=request.kind,
            free=request.free,
            lease_s=request.lease_s,
            max_tries=request.max_tries,
            fleet_limit=limits.fleet,
            tenant_limit=limits.tenant,
            rate_count=limits.rate and limits.rate.count,
            rate_window_s=limits.rate and limits.rate.per_s,
            holder=holder,
            ids=ids,
            now=None,
            queues=self.served.queues,
            guests=self.served.guests,
        )
        return claimed_jobs(rows)

    async def _queue_heads(
        self,
        default_queues: Mapping[str, str],
        *,
        after: str,
        most: int,
        of_all: bool,
        marks: Sequence[ClaimCursor] = (),
    ) -> list[QueueHead]:
        """Runs queue_heads.sql, which describes the arguments."""
        rows = await self._sql.fetch(
            "queue_heads.sql",
            kinds=list(default_queues),
            default_queues=list(default_queues.values()),
            of_all=of_all,
            after=after,
            most=most,
            queues=self.served.queues and sorted(self.served.queues),
            guests=self.served.guests,
            **cursor_columns(marks),
        )
        return [QueueHead(*row) for row in rows]

    def _claim_parameters(
        self, requests: Sequence[ClaimRequest], marks: Sequence[ClaimCursor], holder: Holder, now: datetime | None
    ) -> dict[str, Any]:
        return {
            "kinds": [request.kind for request in requests],
            "free": _one_if_equal([request.free for request in requests]),
            "lease_s": _one_if_equal([request.lease_s for request in requests]),
            "max_tries": _one_if_equal([request.max_tries for request in requests]),
            "lowest": null_if_all([request.lowest for request in requests], None),
            "holder": holder,
            "now": now,
            "queues": self.served.queues,
            "guests": self.served.guests,
            **cursor_columns(marks),
        }

    def _shared_parameters(
        self, requests: Sequence[ClaimRequest], marks: Sequence[ClaimCursor], holder: Holder, now: datetime | None
    ) -> dict[str, Any]:
        return {
            **self._claim_parameters(requests, marks, holder, now),
            **_limit_columns([one for one in requests if one.limits is not NO_LIMITS and one.limits], marks),
            "prefetch": null_if_all([request.prefetch for request in requests], 0),
            "running": null_if_all([request.running for request in requests], 0),
            "ceilings": null_if_all([request.ceiling for request in requests], None),
        }

    async def next_priorities(
        self, kinds: Sequence[str], *, marks: Sequence[ClaimCursor] = (), now: datetime | None = None
    ) -> dict[str, int]:
        """Returns the priority of the job that `claim` would take next, for each of these kinds that has one."""
        rows = await self._sql.fetch(
            "next_priorities.sql",
            kinds=kinds,
            now=now,
            queues=self.served.queues,
            guests=self.served.guests,
            **cursor_columns(marks),
        )
        return dict(rows)

    async def warm(self, holder: Holder, *, connections: int) -> None:
        """Opens `connections` connections and prepares on each the statements that run for every job.

        That takes tens of milliseconds on a new connection, which would otherwise delay the first jobs.

        Raises:
            DatabaseError: A connection or a statement failed.
        """
        if self.database.proxied:
            # Behind a pooler, the server connections may be shared, and the procedure cannot commit.
            return
        await asyncio.gather(*(self._warm_one(holder) for _ in range(connections)))

    async def _warm_one(self, holder: Holder) -> None:
        async with self.database.acquire() as conn:
            await self._sql.fetch("claim.sql", **self._claim_parameters((), (), holder, None), conn=conn)
            shared = self._shared_parameters((), (), holder, None)
            await self._sql.fetch(
                "claim_shared.sql",
                **shared,
                places=0,
                in_order=False,
                arrivals_s=None,
                success_ids=[],
                success_results=[],
                conn=conn,
            )
            await self._sql.fetch("finish.sql", **finish_parameters([], holder=self.holder), conn=conn)
            await self._sql.fetch("succeed.sql", [], holder, None, conn=conn)
            # The procedure plans its two statements when it first reaches them. A nonexistent job reaches both.
            nonexistent = Finish(Lease(JobId(UUID(int=0)), 1), Outcome.DONE)
            await self._sql.fetch("finish_each.sql", **many_finishes([nonexistent], holder=holder), conn=conn)

    async def count_leases(self, kinds: Collection[str]) -> set[str]:
        """Counts the running jobs of these kinds against their limits, even those that were claimed without a limit.

        Returns the kinds for which it must be repeated, because a job was locked.
        """
        return {row["kind"] for row in await self._sql.fetch("count_leases.sql", list(kinds))}

    async def await_result(self, running: JobId, awaited: JobId, *, has_timeout: bool = False) -> None:
        """Records that a running job waits for the result of another, so that their tenant's limit cannot deadlock.

        Raises:
            RotaError: The wait could never end, because of a unique key.
        """
        (row,) = await self._sql.fetch("await_result.sql", running, awaited, has_timeout)
        if row["cycle"] is not None:
            raise RotaError(f"Cannot wait for the result of job {awaited}: {row['cycle']}.")

    async def unclaimed(self, job_id: JobId, *, kinds: Sequence[str], now: datetime | None = None) -> dict[str, int]:
        """Counts, by kind, the due and unclaimed jobs that are ahead of this job.

        A job is ahead if it has a higher priority or, while this job is queued, the same priority and an earlier due
        time. Counting stops at `UNCLAIMED_MAX`. Kinds without such jobs are omitted.
        """
        rows = await self._sql.fetch("unclaimed.sql", job_id=job_id, kinds=list(kinds), most=UNCLAIMED_MAX, now=now)
        return {row["kind"]: row["unclaimed"] for row in rows}

    async def unclaimed_above(self, priority: int, *, kinds: Sequence[str], now: datetime | None = None) -> int:
        """Counts the due and unclaimed jobs of these kinds with a higher priority, up to `UNCLAIMED_MAX`."""
        (row,) = await self._sql.fetch(
            "unclaimed_above.sql", priority=priority, kinds=list(kinds), most=UNCLAIMED_MAX, now=now
        )
        return int(row["unclaimed"])


def _limit_columns(requests: Sequence[ClaimRequest], marks: Sequence[ClaimCursor]) -> dict[str, Any]:
    """Returns the parameters that claim_turns.sql adds to those of claim.sql."""
    requests = sorted(requests, key=attrgetter("kind"))
    limits = [request.limits for request in requests]
    columns = {
        "limited_kinds": [request.kind for request in requests],
        "fleet_limits": [one.fleet for one in limits],
        "tenant_limits": [one.tenant for one in limits],
        "round_robin": [one.by_turns for one in limits],
        "last_tenants": [request.after for request in requests],
        "rate_counts": [one.rate and one.rate.count for one in limits],
        "rate_windows_s": [one.rate and one.rate.per_s for one in limits],
    }
    if not requests:
        return dict.fromkeys([*columns, "cursor_tenants"])
    return {**columns, "cursor_tenants": [mark.tenant for mark in sorted(marks, key=_CURSOR_ORDER)]}


def cursor_columns(marks: Sequence[ClaimCursor]) -> Mapping[str, Any]:
    """Returns claim cursors as the parameters that claim.sql describes."""
    if not marks:
        return _NO_CURSORS
    marks = sorted(marks, key=_CURSOR_ORDER)
    positions: dict[str, list[object]] = {}
    for number, mark in enumerate(marks, 1):
        positions.setdefault(mark.kind, [number, number])[1] = number
        if mark.turns:
            queues = [turn.queue for turn in mark.turns] + ["" for turn in mark.turns if turn.is_default]
            positions[mark.kind] += [mark.turns, queues]
    return {
        "cursors": _ENCODER.encode(positions).decode(),
        "cursor_priorities": [mark.priority for mark in marks],
        "cursor_run_afters": null_if_all([mark.run_after for mark in marks], None),
        "cursor_ids": null_if_all([mark.job_id for mark in marks], None),
        "cursor_ages": null_if_all([mark.age_s for mark in marks], None),
    }


def _one_if_equal(values: list[float]) -> list[float]:
    """Shortens a column that is the same for all kinds. The driver makes a Python call for each element."""
    return values[:1] if len(set(values)) == 1 else values


def fits_claim(write: Finish | Release) -> TypeGuard[Finish]:
    """Returns whether a claim can write this completion: a first run's success with at most a small, plain result."""
    if type(write) is not Finish or type(result := write.result) is NotedJson or len(result or "") > RESULT_LENGTH_MAX:
        return False
    return write.lease.epoch == 1 and write == Finish(write.lease, Outcome.DONE, result=result)


def success_columns(successes: Sequence[Finish]) -> tuple[object, object]:
    """Returns the first two arguments of the SQL function `succeed_with_claim`."""
    return [one.lease.job_id for one in successes] or None, [one.result for one in successes]


def _split(rows: Sequence[Any]) -> tuple[list[ClaimedJob], Any]:
    """Returns the jobs of a claim, and the last column of its one further row."""
    (summary,) = [row[-1] for row in rows if row[0] is None]
    return claimed_jobs([row[:-1] for row in rows if row[0]]), summary
