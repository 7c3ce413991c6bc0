"""The store's part for the ends of tries: finished, given back, cancelled, or run out.

One method for each statement, as in `rota.queue.io.store`. A batch of ends goes by as few statements as its sorts
allow; what follows from an end is written in its transaction. A lease is compared in each of them (I3).
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import datetime
from operator import attrgetter
from typing import Any, Final, NamedTuple
from uuid import UUID

import asyncpg

from rota.errors import DatabaseAway
from rota.ids import BatchId, Holder, JobId
from rota.io.cancellation import run_shielded
from rota.io.postgres.database import LOCK_TIMEOUT_MS, Connection
from rota.lease import Lease
from rota.queue import periodic
from rota.queue.history import TRIES_KEPT, TryEnd
from rota.queue.io.enqueue import EnqueueStore
from rota.queue.io.rows import STATES, are_bare_successes, many_ends, one_end, swept_of, unless
from rota.queue.job import CANCEL_GRACE_S, Finish, NewJob, Outcome, Release, Scope, State, Swept
from rota.queue.key_order import has_keys, split_follow_ups

SWEEP_MAX: Final = 1000
"""Leases that one sweep ends: so many rows it locks at once."""

GOING_ON: Final = (Outcome.RETRY, Outcome.AGAIN)
"""Ends of tries after which the job is queued again."""

WENT_WELL: Final = (Outcome.DONE, Outcome.AGAIN)

KEYED_WAIT_MS: Final = 200
"""How long a write that goes apart, because of a key, waits for somebody's open transaction before it comes again: each
that waits keeps a connection from all others."""

SWEEP_WAITS_MAX: Final = 3
"""How many jobs with such keys a sweep waits for in vain before it leaves the others to the next one."""

NONE_SWEPT: Final = JobId(UUID(int=0))
"""Before all jobs: a sweep begins with the first."""

_id_of: Final[Callable[[Finish | Release], JobId]] = attrgetter("lease.job_id")


class Return(NamedTuple):
    """A job on its way back to the queue; `counted`: its try was one that counts."""

    lease: Lease
    counted: bool
    wait_s: float | None
    reason: str | None
    progress: str | None
    keyed: bool
    afresh: bool = False
    how: TryEnd | None = None


class CompletionStore(EnqueueStore):
    """How tries end, in one schema of one database."""

    _swept_to: JobId = NONE_SWEPT
    """The last job with a queued-scope key that a sweep asked for before it gave up: the next one begins behind it."""

    async def finish(self, finishes: Iterable[Finish], *, now: datetime | None = None) -> dict[JobId, State]:
        """Writes how tries ended; the ids that were written, with their state. One that is missing was refused."""
        ordered = sorted(finishes, key=_id_of)
        if ordered and are_bare_successes(ordered):
            return await self._succeed(ordered, now=now)
        ends = [one for one in ordered if not one.follow_ups and one.follows is None and one.outcome not in GOING_ON]
        written: dict[JobId, State] = {}
        if ends:
            written = await self._closing(await self._finish(ends, now=now), now=now)
        if len(ends) < len(ordered):
            written |= await self._finish_others(ordered, now=now)
        return written

    async def _succeed(self, ends: Sequence[Finish], *, now: datetime | None) -> dict[JobId, State]:
        written = dict.fromkeys(map(_id_of, ends), State.DONE)
        (answer,) = await self._fetch("succeed.sql", list(written), self.holder, now)
        for job_id in answer["refused"] or ():
            del written[job_id]
        await self._close(answer["batches"], now=now)
        return written

    async def _finish_others(self, ordered: Sequence[Finish], *, now: datetime | None) -> dict[JobId, State]:
        """Those that are more than the ends of their jobs."""
        runs = [finish for finish in ordered if finish.follows is not None and finish.outcome not in GOING_ON]
        others = [finish for finish in ordered if finish.follows is None or finish.outcome in GOING_ON]
        returns = [_returned(one) for one in others if not one.follow_ups and one.outcome in GOING_ON]
        following = [finish for finish in others if finish.follow_ups]
        written: dict[JobId, State] = {}
        if returns:
            written |= await self._return(returns, now=now)
        if plain := [finish for finish in following if not _takes_keys(finish)]:
            written |= await self._follow(plain, now=now)
        for finish in filter(_takes_keys, following):
            written |= await self._follow([finish], now=now)
        for run in runs:
            written |= await self._end_run(run, run.follows or "", now=now)
        return written

    async def _finish(
        self, ends: Sequence[Finish], *, now: datetime | None, conn: Connection | None = None
    ) -> list[Any]:
        return await self._fetch("finish.sql", *many_ends(ends, holder=self.holder, now=now), conn=conn)

    async def _follow(self, finishes: Sequence[Finish], *, now: datetime | None) -> dict[JobId, State]:
        """Ends with the jobs that follow from them, in one transaction: all of it or nothing.

        An end that takes keys has to be the only one, because the lock order is kept within one end.
        """
        async with self._apart_if(_takes_keys(finishes[0])) as conn:
            rows = await self._follow_on(conn, finishes, now=now)
        return await self._closing(rows, now=now)

    async def _follow_on(self, conn: Connection, finishes: Sequence[Finish], *, now: datetime | None) -> list[Any]:
        """The same in the transaction of `conn`; what was written.

        A job that somebody asked to cancel before its end was written ends cancelled, and nothing follows from it.
        """
        ids, epochs = [f.lease.job_id for f in finishes], [f.lease.epoch for f in finishes]
        held = {row["id"]: row for row in await self._fetch("hold.sql", ids, epochs, self.holder, conn=conn)}
        ends: list[Finish] = []
        returns: list[Return] = []
        before: list[NewJob] = []
        after: list[NewJob] = []
        for finish in finishes:
            row = held.get(finish.lease.job_id)
            if row is None:
                continue
            if row["cancel_asked"]:
                ends.append(Finish(finish.lease, Outcome.CANCELLED, progress=finish.progress))
                continue
            requeued = finish.outcome in GOING_ON
            if requeued:
                returns.append(_returned(finish)._replace(keyed=row["dedupe_scope"] == Scope.QUEUED))
            else:
                ends.append(finish)
            if finish.outcome in WENT_WELL and not has_keys(finish.follow_ups):
                after += finish.follow_ups
            elif finish.outcome in WENT_WELL:
                first, second = split_follow_ups(
                    finish.follow_ups, key=row["dedupe_key"], scope=row["dedupe_scope"], requeued=requeued
                )
                before += first
                after += second
        await self.enqueue_many(before, conn=conn, now=now)
        rows = await self._finish(ends, now=now, conn=conn) if ends else []
        for batch in _release_batches(returns):
            rows = [*rows, *await self._release(batch, now=now, conn=conn)]
        await self.enqueue_many(after, conn=conn, now=now)
        return rows

    async def _end_run(self, finish: Finish, name: str, *, now: datetime | None) -> dict[JobId, State]:
        """Ends the run of a pass and writes its next run, in one transaction."""
        async with self._apart_if(True) as conn:
            await self.hold_pass(name, conn=conn)
            passes = await self.passes(name, now=now, conn=conn)
            if finish.follow_ups:
                rows = await self._follow_on(conn, [finish], now=now)
            else:
                rows = await self._finish([finish], now=now, conn=conn)
            for put in periodic.next_runs(passes, ends=finish.lease.job_id) if rows else ():
                await self.put_pass(put, now=now, conn=conn)
        return await self._closing(rows, now=now)

    async def finish_each(
        self, finishes: Sequence[Finish], *, conn: Connection | None = None, now: datetime | None = None
    ) -> dict[JobId, State]:
        """Writes ends of jobs, each in a commit of its own; answers like `finish`.

        After an error some may be written. They are one call where the connection allows transactions of its own.

        Args:
            finishes: ends that `finish_one.sql` can write: of jobs that do not go on, and that nothing follows.
            conn: a connection that is in no transaction; else one of the pool's.
            now: for tests.
        """
        if self.database.target.pooler != "none":
            written: dict[JobId, State] = {}
            for finish in finishes:
                rows = await self._fetch("finish_one.sql", *one_end(finish, holder=self.holder, now=now), conn=conn)
                written |= await self._closing(rows, now=now)
            return written
        (answer,) = await self._fetch("finish_each.sql", *many_ends(finishes, holder=self.holder, now=now), conn=conn)
        await self._close(answer["batches"], now=now)
        refused = answer["refused"] or ()
        return {end.lease.job_id: STATES[end.outcome] for place, end in enumerate(finishes, 1) if place not in refused}

    async def _closing(self, rows: Sequence[Any], *, now: datetime | None) -> dict[JobId, State]:
        """What was written, from rows of (id, state, batch); batches that may have ended with it are closed."""
        await self._close([row[2] for row in rows if row[2] is not None], now=now)
        return {row[0]: STATES[row[1]] for row in rows}

    async def _close(self, batches: Sequence[Any] | None, *, now: datetime | None) -> None:
        if batches:
            # The jobs have ended whatever happens here, and every worker looks after batches now and then.
            with contextlib.suppress(DatabaseAway):
                await self.close_batches([BatchId(found) for found in set(batches)], now=now)

    async def unstart(self, leases: Iterable[Lease], *, per_s: float) -> list[JobId]:
        """Takes back that jobs of a kind with a rate per so many seconds started; for jobs that are given back unbegun.

        Returns: those whose start no longer counts; once each.
        """
        ordered = sorted(leases)
        rows = await self._fetch(
            "unstart.sql", [lease.job_id for lease in ordered], [lease.epoch for lease in ordered], per_s,
            self.holder,
        )  # fmt: skip
        return [JobId(row["id"]) for row in rows]

    async def release(self, releases: Iterable[Release], *, now: datetime | None = None) -> dict[JobId, State]:
        """Returns jobs to the queue without counting the try; answers like `finish`."""
        ordered = sorted(releases, key=_id_of)
        for per_s in {one.unstart_s for one in ordered if one.unstart_s is not None}:
            await self.unstart((one.lease for one in ordered if one.unstart_s == per_s), per_s=per_s)
        returns = [
            Return(
                release.lease, False, release.wait_s, release.reason, release.progress, release.keyed, how=release.how
            )
            for release in ordered
        ]
        return await self._return(returns, now=now)

    async def _return(self, returns: Sequence["Return"], *, now: datetime | None) -> dict[JobId, State]:
        """Back to the queue; a job that may have to wait for a twin's transaction goes alone, behind the others."""
        written: dict[JobId, State] = {}
        for batch in _release_batches(returns):
            written |= await self._closing(await self._release(batch, now=now), now=now)
        return written

    async def _release(
        self, batch: Sequence[Return], *, now: datetime | None, conn: Connection | None = None
    ) -> list[Any]:
        args = (
            [entry.lease.job_id for entry in batch],
            [entry.lease.epoch for entry in batch],
            unless([entry.counted for entry in batch], False),
            [entry.wait_s for entry in batch],
            [entry.reason for entry in batch],
            unless([entry.progress for entry in batch], None),
            unless([entry.afresh for entry in batch], False),
            now,
            unless([entry.how for entry in batch], None),
            TRIES_KEPT,
            self.holder,
        )
        if batch[0].keyed:
            return await self._requeue_keyed("release.sql", *args, conn=conn)
        return await self._fetch("release.sql", *args, False, conn=conn)

    async def held_rows(self, ids: Sequence[JobId], *, conn: Connection | None = None) -> set[JobId]:
        """Which of these open jobs somebody's transaction holds, so that writing their ends would wait for it."""
        return {JobId(row["id"]) for row in await self._fetch("held_rows.sql", list(ids), conn=conn)}

    async def disown(
        self, holder: Holder, *, known: Sequence[JobId], before: datetime, now: datetime | None = None
    ) -> int:
        """Returns to the queue, without a try, what this holder leased without knowing: a claim's answer was lost.

        Args:
            holder: the process that asks, while no claim of its own is under way.
            known: the jobs whose leases it holds.
            before: a time that `clock` gave since that claim: leases that were claimed later are left alone, so that
                this statement does no harm however late it arrives.

        Returns: how many jobs went back.
        """
        return len(await self._fetch("disown.sql", holder, list(known), before, now))

    async def sweep(
        self,
        *,
        grace_s: float = CANCEL_GRACE_S,
        limit: int = SWEEP_MAX,
        takes: Collection[str] | None = None,
        now: datetime | None = None,
    ) -> list[Swept]:
        """Ends leases that ran out, at most `limit`; jobs with a queued-scope key one at a time, behind the others.

        A job on its last try is failed only if its kind is in `takes`, the kinds that this server takes (None: all).
        """
        kinds = None if takes is None else list(takes)
        rows = await self._fetch("sweep.sql", limit, grace_s, None, now, kinds, False)
        over = [row for row in rows if row["state"] != State.LEASED]
        keyed = [row["id"] for row in rows if row["state"] == State.LEASED]
        in_vain = 0
        # They may have to wait for an uncommitted twin. Those that do in vain must not keep the next sweep from others.
        for job_id in sorted(keyed, key=lambda job_id: (job_id <= self._swept_to, job_id)):
            if in_vain >= SWEEP_WAITS_MAX:
                break
            self._swept_to = job_id
            try:
                over += await self._requeue_keyed("sweep.sql", 1, grace_s, job_id, now, kinds)
            except DatabaseAway:
                in_vain += 1
        else:
            self._swept_to = NONE_SWEPT
        await self._closing([(row["id"], row["state"], row["batch_id"]) for row in over], now=now)
        return [swept_of(row) for row in over]

    async def cancel(
        self, ids: Iterable[JobId], *, children: bool = False, reason: str = "Cancelled", now: datetime | None = None
    ) -> dict[JobId, State]:
        """Cancels open jobs: CANCELLED at once, or LEASED where the holder was asked to stop.

        Args:
            ids: the jobs.
            children: also what they added as their children, and the children of those.
            reason: kept with the jobs.
            now: for tests.
        """
        asked = set(ids)
        if not children:
            return await self._cancel(asked, reason=reason, now=now)
        # A handler may cancel its own job with its children, and is cancelled itself before it comes to them.
        states, cancelled = await run_shielded(self._cancel_family(asked, reason=reason, now=now))
        if cancelled:
            raise asyncio.CancelledError
        return states

    async def _cancel_family(self, asked: set[JobId], *, reason: str, now: datetime | None) -> dict[JobId, State]:
        states = await self._cancel(asked, reason=reason, now=now)
        while True:
            # Until none is new: a job that ended meanwhile may have added more on its way.
            found = {JobId(row["id"]) for row in await self._fetch("descendants.sql", sorted(asked))} - states.keys()
            if not found:
                return states
            asked |= found
            states |= await self._cancel(found, reason=reason, now=now)

    async def _cancel(self, ids: Iterable[JobId], *, reason: str, now: datetime | None) -> dict[JobId, State]:
        rows = await self._change_rows("cancel.sql", sorted(ids), reason, now)
        return await self._closing([(row["id"], row["state"], row["batch_id"]) for row in rows], now=now)

    async def _change_rows(self, name: str, ids: Sequence[JobId], *args: Any) -> list[Any]:
        """Runs a statement that locks the rows of `ids`, without waiting for one row while it holds another.

        An enqueue locks queued rows in the order of their keys, not of their ids, and the two could deadlock. So the
        free rows are changed together, and then each row that another transaction holds.
        """
        if len(ids) <= 1:
            return await self._fetch(name, ids, *args)
        async with self.database.transaction() as conn:
            held = await self.held_rows(ids, conn=conn)
            rows = await self._fetch(name, [job_id for job_id in ids if job_id not in held], *args, conn=conn)
        for job_id in sorted(held):
            rows += await self._fetch(name, [job_id], *args)
        return rows

    async def _requeue_keyed(self, name: str, *args: Any, conn: Connection | None = None) -> list[Any]:
        """Runs a statement that puts one job with a queued-scope key back into the queue.

        A twin that commits after the statement's snapshot causes a unique violation. That twin does the job's work, so
        the statement is repeated with its last parameter set, and ends the job. Looking for the twin again would not
        do: it may have been claimed by then, and the next one may be about to commit.
        """
        try:
            # Within a transaction, `conn.transaction` is a savepoint.
            async with self._apart_if(True) if conn is None else conn.transaction() as own:
                return await self._fetch(name, *args, False, conn=own if conn is None else conn)
        except asyncpg.UniqueViolationError:
            return await self._fetch(name, *args, True, conn=conn)

    def _apart_if(self, apart: bool) -> AbstractAsyncContextManager[Connection]:
        """A transaction; one that may have to wait for somebody else's gives up soon."""
        return self.database.transaction(lock_timeout_ms=KEYED_WAIT_MS if apart else LOCK_TIMEOUT_MS)


def _takes_keys(finish: Finish) -> bool:
    """Whether writing this end with its follow-ups may wait for a key."""
    return (finish.keyed and finish.outcome in GOING_ON) or has_keys(finish.follow_ups)


def _release_batches(returns: Sequence[Return]) -> list[list[Return]]:
    """The statements for these jobs: one for all without a queued-scope key, then one for each of the others."""
    plain = [entry for entry in returns if not entry.keyed]
    return ([plain] if plain else []) + [[entry] for entry in returns if entry.keyed]


def _returned(finish: Finish) -> Return:
    """The end of a try after which the job goes on."""
    again = finish.outcome is Outcome.AGAIN
    return Return(finish.lease, True, finish.wait_s, finish.error, finish.progress, finish.keyed, again, finish.how)
