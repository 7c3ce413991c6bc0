"""The methods of `Store` that end or requeue jobs: finish, release, cancel, move, admit, and sweep expired leases.

Unlike the rest of `Store`, these operations can take several statements. A list of completions is written with as few
statements as possible, and follow-up jobs are enqueued in the transaction of their completion. Every statement checks
the lease, so a worker that has lost it cannot change the job.
"""

import contextlib
import json
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import datetime
from itertools import batched
from operator import attrgetter
from typing import Any, Final, NamedTuple
from uuid import UUID

import asyncpg
from msgspec import structs

from rota.errors import DatabaseAway
from rota.io.postgres.database import LOCK_TIMEOUT_MS, Connection
from rota.model.ids import BatchId, JobId
from rota.model.lease import Lease
from rota.queue.arguments.key_order import has_keys, split_follow_ups
from rota.queue.failures import Failure
from rota.queue.history.tries import TRIES_KEPT, EndReason, TryEnd
from rota.queue.io.rows import (
    STATES,
    are_bare_successes,
    failure_columns,
    finish_parameters,
    many_finishes,
    notes_column,
    null_if_all,
    one_finish,
    swept_from_row,
)
from rota.queue.io.store.enqueueing import Enqueueing
from rota.queue.io.store.fleet import Fleet
from rota.queue.job import (
    CANCEL_GRACE_S,
    Admitted,
    Finish,
    NewJob,
    Outcome,
    Release,
    Scope,
    State,
    Swept,
    as_cancelled,
    as_first_try,
    failure_to_store,
)
from rota.queue.payloads.noted import NotedJson
lazy from rota.queue import periodic, unknown_arguments

SWEEP_MAX: Final = 1000
"""The most leases that one sweep ends, and so the most rows that it locks at once."""

REQUEUE_OUTCOMES: Final = (Outcome.RETRY, Outcome.AGAIN)
"""The outcomes after which the job is queued again."""

SUCCESSFUL: Final = (Outcome.DONE, Outcome.AGAIN)

PARENTS_MAX: Final = 10_000
"""The most jobs that one statement records as cancelled with their children, which keeps its locks short."""
KEYED_WAIT_MS: Final = 200
"""The lock timeout of a write that is made separately because it may wait for a key in another open transaction.

It is short because a waiting write occupies a pooled connection. The write is retried later.
"""

SWEEP_WAITS_MAX: Final = 3
"""After this many timeouts on jobs with a queued-scope key, a sweep leaves the remaining ones to the next sweep."""

NONE_SWEPT: Final = JobId(UUID(int=0))
"""Sorts before every job id, so that the next sweep starts with the first job."""

_id_of: Final[Callable[[Finish | Release], JobId]] = attrgetter("lease.job_id")


class Requeue(NamedTuple):
    """A job to put back into the queue. `counted` is whether its try counts, and `afresh` resets its tries to 0.

    `afresh` also clears its steps. `waits_for` names the steps at which it is suspended. With `is_first`, a
    counted try is the job's first.
    """

    lease: Lease
    counted: bool
    wait_s: float | None
    reason: str | None
    progress: str | None
    keyed: bool
    afresh: bool = False
    how: TryEnd | None = None
    failure: Failure | None = None
    waits_for: tuple[str, ...] = ()
    is_first: bool = False
    queue: str | None = None
    payload: str | None = None
    progress_step: int | None = None
    end_reason: EndReason = EndReason.OTHER
    progress_after: bytes | None = None
    chunk_max: int | None = None


class Completions(Enqueueing, Fleet):
    """A part of `Store`."""

    _swept_to = NONE_SWEPT
    """The last job with a queued-scope key that a sweep tried before it gave up. The next sweep starts after it."""

    async def finish(self, finishes: Iterable[Finish], *, now: datetime | None = None) -> dict[JobId, State]:
        """Records the outcomes of tries, with the cheapest statement that can write them.

        Returns:
            The new state of each job that was written. A job is omitted if its lease was not valid.
        """
        finishes = list(finishes)
        if finishes and are_bare_successes(finishes):
            return await self._succeed(finishes, now=now)
        ordered = sorted(finishes, key=_id_of)
        if interrupted := [one.lease for one in ordered if one.first_try_wait_s is not None]:
            ordered = await self._after_progress(ordered, interrupted)
        simple = [
            one for one in ordered if not one.follow_ups and one.follows is None and one.outcome not in REQUEUE_OUTCOMES
        ]
        written: dict[JobId, State] = {}
        if simple:
            written = await self._states_after_closing(await self._finish(simple, now=now), now=now)
        if len(simple) < len(ordered):
            written |= await self._finish_others(ordered, now=now)
        return written

    async def _after_progress(self, finishes: Sequence[Finish], interrupted: Sequence[Lease]) -> list[Finish]:
        """Turns interrupted tries that have finished a step into first tries. Only those keep `first_try_wait_s`."""
        ids, epochs = [lease.job_id for lease in interrupted], [lease.epoch for lease in interrupted]
        progressed = {row["id"] for row in await self._sql.fetch("progressed.sql", ids, epochs)}
        return [
            as_first_try(one) if one.lease.job_id in progressed else structs.replace(one, first_try_wait_s=None)
            for one in finishes
        ]

    async def _succeed(self, finishes: Sequence[Finish], *, now: datetime | None) -> dict[JobId, State]:
        written = dict.fromkeys(map(_id_of, finishes), State.DONE)
        (result,) = await self._sql.fetch("succeed.sql", list(written), self.holder, now)
        for job_id in result["refused"] or ():
            del written[job_id]
        await self._close_batches(result["batches"], now=now)
        return written

    async def _finish_others(self, ordered: Sequence[Finish], *, now: datetime | None) -> dict[JobId, State]:
        """Writes the completions that do more than end a job: requeues, follow-ups and runs of passes."""
        runs = [finish for finish in ordered if finish.follows is not None and finish.outcome not in REQUEUE_OUTCOMES]
        others = [finish for finish in ordered if finish.follows is None or finish.outcome in REQUEUE_OUTCOMES]
        requeues = [_as_requeue(one) for one in others if not one.follow_ups and one.outcome in REQUEUE_OUTCOMES]
        with_follow_ups = [finish for finish in others if finish.follow_ups]
        written: dict[JobId, State] = {}
        if requeues:
            written |= await self._requeue(requeues, now=now)
        if plain := [finish for finish in with_follow_ups if not _locks_keys(finish)]:
            written |= await self._finish_with_follow_ups(plain, now=now)
        for finish in filter(_locks_keys, with_follow_ups):
            written |= await self._finish_with_follow_ups([finish], now=now)
        for run in runs:
            written |= await self._finish_pass_run(run, run.follows or "", now=now)
        return written

    async def _finish(
        self, finishes: Sequence[Finish], *, now: datetime | None, conn: Connection | None = None
    ) -> list[Any]:
        return await self._sql.fetch(
            "finish.sql", **finish_parameters(finishes, holder=self.holder, now=now), conn=conn
        )

    async def _finish_with_follow_ups(self, finishes: Sequence[Finish], *, now: datetime | None) -> dict[JobId, State]:
        """Writes completions and their follow-up jobs in one transaction.

        A completion that locks keys must be the only one in `finishes`, because the lock order is kept only within one
        completion.
        """
        async with self._transaction(keyed=_locks_keys(finishes[0])) as conn:
            rows = await self._finish_with_follow_ups_on(conn, finishes, now=now)
        return await self._states_after_closing(rows, now=now)

    async def _finish_with_follow_ups_on(
        self, conn: Connection, finishes: Sequence[Finish], *, now: datetime | None
    ) -> list[Any]:
        """Writes completions and their follow-up jobs in the transaction of `conn`, and returns the written rows.

        If cancellation was requested before the completion is written, the job ends as cancelled and gets no
        follow-ups.
        """
        ids, epochs = [f.lease.job_id for f in finishes], [f.lease.epoch for f in finishes]
        held = {row["id"]: row for row in await self._sql.fetch("hold.sql", ids, epochs, self.holder, conn=conn)}
        ending: list[Finish] = []
        requeues: list[Requeue] = []
        before: list[NewJob] = []
        after: list[NewJob] = []
        for finish in finishes:
            row = held.get(finish.lease.job_id)
            if row is None:
                continue
            if row["cancel_asked"]:
                ending.append(as_cancelled(finish))
                continue
            requeued = finish.outcome in REQUEUE_OUTCOMES
            if requeued:
                requeues.append(_as_requeue(finish)._replace(keyed=row["dedupe_scope"] == Scope.QUEUED))
            else:
                ending.append(finish)
            if finish.outcome in SUCCESSFUL and not has_keys(finish.follow_ups):
                after += finish.follow_ups
            elif finish.outcome in SUCCESSFUL:
                first, second = split_follow_ups(
                    finish.follow_ups, key=row["dedupe_key"], scope=row["dedupe_scope"], requeued=requeued
                )
                before += first
                after += second
        await self.enqueue_many(before, conn=conn, now=now)
        rows = await self._finish(ending, now=now, conn=conn) if ending else []
        for batch in _group_requeues(requeues):
            rows = [*rows, *await self._release(batch, now=now, conn=conn)]
        await self.enqueue_many(after, conn=conn, now=now)
        return rows

    async def _finish_pass_run(self, finish: Finish, name: str, *, now: datetime | None) -> dict[JobId, State]:
        """Completes a run of the pass `name` and schedules its next run, in one transaction."""
        async with self._transaction(keyed=True) as conn:
            await self.hold_pass(name, conn=conn)
            passes = await self.passes(name, now=now, conn=conn)
            if finish.follow_ups:
                rows = await self._finish_with_follow_ups_on(conn, [finish], now=now)
            else:
                rows = await self._finish([finish], now=now, conn=conn)
            for put in periodic.next_runs(passes, ends=finish.lease.job_id) if rows else ():
                await self.put_pass(put, now=now, conn=conn)
        return await self._states_after_closing(rows, now=now)

    async def finish_each(
        self, finishes: Sequence[Finish], *, conn: Connection | None = None, now: datetime | None = None
    ) -> dict[JobId, State]:
        """Like `finish`, with one commit for each job. If it raises, some jobs may already be written.

        Args:
            finishes: Completions that end their job and have no follow-ups.
            conn: A connection that is not in a transaction.
            now: For tests.
        """
        done = Outcome.DONE
        if self.database.proxied or any(one.outcome is not done or type(one.result) is NotedJson for one in finishes):
            written: dict[JobId, State] = {}
            for finish in finishes:
                if finish.outcome is not done:
                    rows = await self._finish([finish], now=now, conn=conn)
                else:
                    rows = await self._sql.fetch(
                        "finish_one.sql", *one_finish(finish, holder=self.holder, now=now), conn=conn
                    )
                written |= await self._states_after_closing(rows, now=now)
            return written
        (result,) = await self._sql.fetch(
            "finish_each.sql", **many_finishes(finishes, holder=self.holder, now=now), conn=conn
        )
        await self._close_batches(result["batches"], now=now)
        refused = result["refused"] or ()
        return {
            finish.lease.job_id: STATES[finish.outcome]
            for position, finish in enumerate(finishes, 1)
            if position not in refused
        }

    async def _states_after_closing(self, rows: Sequence[Any], *, now: datetime | None) -> dict[JobId, State]:
        """Closes the batches that these (id, state, batch id) rows may have completed, and returns the state by id."""
        await self._close_batches([row[2] for row in rows if row[2] is not None], now=now)
        return {row[0]: STATES[row[1]] for row in rows}

    async def _close_batches(self, batches: Sequence[Any] | None, *, now: datetime | None) -> None:
        if batches:
            # The jobs have ended even if this fails, and every worker closes finished batches periodically.
            with contextlib.suppress(DatabaseAway):
                await self.close_batches([BatchId(batch_id) for batch_id in set(batches)], now=now)

    async def unstart(self, leases: Iterable[Lease], *, per_s: float) -> list[JobId]:
        """Refunds the rate limit for jobs that were claimed but never started. `per_s` is the limit's window.

        Returns:
            The jobs that were refunded. Repeating the call does not refund a job twice.
        """
        ordered = sorted(leases)
        ids, epochs = [lease.job_id for lease in ordered], [lease.epoch for lease in ordered]
        rows = await self._sql.fetch("unstart.sql", ids, epochs, per_s, self.holder)
        return [JobId(row["id"]) for row in rows]

    async def release(self, releases: Iterable[Release], *, now: datetime | None = None) -> dict[JobId, State]:
        """Requeues jobs without counting their tries. The result is that of `finish`."""
        ordered = sorted(releases, key=_id_of)
        failed: dict[JobId, State] = {}
        if unknown := [one.lease for one in ordered if one.end_reason is EndReason.UNKNOWN_ARGUMENT]:
            ordered, over = unknown_arguments.after_waiting(ordered, await self._time_unknown(unknown, now=now))
            failed = await self.finish(over, now=now)
        for per_s in {one.unstart_s for one in ordered if one.unstart_s is not None}:
            await self.unstart((one.lease for one in ordered if one.unstart_s == per_s), per_s=per_s)
        requeues = [
            Requeue(
                one.lease,
                False,
                one.wait_s,
                one.reason,
                one.progress,
                one.keyed,
                False,
                one.how,
                one.failure,
                one.waits_for,
                progress_step=one.progress_step,
                progress_after=one.progress_after,
                end_reason=one.end_reason,
                chunk_max=one.chunk_max,
            )
            for one in ordered
        ]
        return await self._requeue(requeues, now=now) | failed

    async def _time_unknown(self, leases: Sequence[Lease], *, now: datetime | None) -> dict[JobId, float]:
        """Returns how long each of these jobs has waited for a worker that knows its arguments."""
        ids, epochs = [lease.job_id for lease in leases], [lease.epoch for lease in leases]
        rows = await self._sql.fetch("time_unknown.sql", ids, epochs, self.holder, now)
        return {JobId(row["id"]): row["waited_s"] for row in rows}

    async def _requeue(self, requeues: Sequence[Requeue], *, now: datetime | None) -> dict[JobId, State]:
        """Requeues jobs. Those that may wait for a duplicate's transaction are written last, one at a time."""
        written: dict[JobId, State] = {}
        for batch in _group_requeues(requeues):
            written |= await self._states_after_closing(await self._release(batch, now=now), now=now)
        return written

    async def _release(
        self, batch: Sequence[Requeue], *, now: datetime | None, conn: Connection | None = None
    ) -> list[Any]:
        parameters: dict[str, Any] = {
            "ids": [entry.lease.job_id for entry in batch],
            "epochs": [entry.lease.epoch for entry in batch],
            "how": null_if_all([entry.how for entry in batch], None),
            "end_reasons": null_if_all([entry.end_reason for entry in batch], EndReason.OTHER),
            "counted": null_if_all([entry.counted for entry in batch], False),
            "afresh": null_if_all([entry.afresh for entry in batch], False),
            "waits_for": null_if_all([json.dumps(one.waits_for) if one.waits_for else None for one in batch], None),
            **failure_columns([entry.failure for entry in batch]),
            "is_first": null_if_all([entry.is_first for entry in batch], False),
            "waits_s": [entry.wait_s for entry in batch],
            "reasons": [entry.reason for entry in batch],
            "progress": null_if_all([entry.progress for entry in batch], None),
            "progress_steps": null_if_all([entry.progress_step for entry in batch], None),
            "progress_after": null_if_all([entry.progress_after for entry in batch], None),
            "queues": null_if_all([entry.queue for entry in batch], None),
            "payloads": null_if_all([entry.payload for entry in batch], None),
            "notes": notes_column([entry.payload for entry in batch]),
            "chunk_max": null_if_all([entry.chunk_max for entry in batch], None),
            "tries_kept": TRIES_KEPT,
            "holder": self.holder,
            "now": now,
        }
        if batch[0].keyed:
            return await self._requeue_keyed("release.sql", **parameters, conn=conn)
        return await self._sql.fetch("release.sql", **parameters, had_duplicate=False, conn=conn)

    async def apply_success(self, lease: Lease) -> bool:
        """Ends a job whose success `ctx.finish_with` has left pending. Returns False if its run has no outcome yet."""
        (row,) = await self._sql.fetch("apply_success.sql", lease.job_id, lease.epoch)
        return not row["needs_outcome"]

    async def apply_left_changes(self) -> None:
        """Applies the successes and the changes of dependencies that their own transactions have left."""
        await self._sql.fetch("apply_dependency_changes.sql")

    async def held_rows(self, ids: Sequence[JobId], *, conn: Connection | None = None) -> set[JobId]:
        """Returns those of the open jobs whose rows another transaction has locked, so that a write would wait."""
        return {JobId(row["id"]) for row in await self._sql.fetch("held_rows.sql", list(ids), conn=conn)}

    async def sweep(
        self,
        *,
        grace_s: float = CANCEL_GRACE_S,
        limit: int = SWEEP_MAX,
        takes: Collection[str] | None = None,
        strict: Collection[str] = (),
        outage_grace_s: float = 0.0,
        now: datetime | None = None,
    ) -> list[Swept]:
        """Ends expired leases, and requeues or ends their jobs.

        It calls `apply_left_changes` first.

        Args:
            grace_s: How long a cancelled job may keep its lease.
            limit: The most leases to end.
            takes: The kinds that this worker runs (None for all). A job on its last try is failed only if its kind is
                one of them.
            strict: Those whose jobs with one try fail even if they are not to blame.
            outage_grace_s: The time to report that the owner of an expired lease gets first, once for each lease.
            now: For tests.
        """
        await self.apply_left_changes()
        kinds = None if takes is None else list(takes)
        rules: dict[str, Any] = {"grace_s": grace_s, "takes": kinds, "strict": list(strict), "now": now}
        rows = await self._sql.fetch(
            "sweep.sql", **rules, limit=limit, outage_grace_s=outage_grace_s, only_job=None, had_duplicate=False
        )
        swept = [row for row in rows if row["state"] != State.LEASED]
        keyed = [row["id"] for row in rows if row["state"] == State.LEASED]
        timeouts = 0
        # These may have to wait for an uncommitted duplicate. The order rotates, so that jobs which keep timing out do
        # not starve the others.
        for job_id in sorted(keyed, key=lambda job_id: (job_id <= self._swept_to, job_id)):
            if timeouts >= SWEEP_WAITS_MAX:
                break
            self._swept_to = job_id
            try:
                swept += await self._requeue_keyed("sweep.sql", **rules, limit=1, outage_grace_s=0.0, only_job=job_id)
            except DatabaseAway:
                timeouts += 1
        else:
            self._swept_to = NONE_SWEPT
        await self._states_after_closing([(row["id"], row["state"], row["batch_id"]) for row in swept], now=now)
        return [swept_from_row(row) for row in swept]

    async def admit(self, *, now: datetime | None = None) -> Admitted:
        """Lets jobs start whose order key and key limit allow it, and ends those that are past their deadline."""
        (row,) = await self._sql.fetch("admit.sql", now)
        expired = await self._expire(now=now) if row["expires"] else {}
        return Admitted(row["kinds"] or [], expired, row["due_s"], row["waited_s"] or 0.0)

    async def hold_key(
        self, key: str, *, for_s: float, by_job: JobId | None = None, now: datetime | None = None
    ) -> None:
        """Lets no job of a limit key start for so many seconds. It never shortens a hold, but 0 ends it."""
        if self.database.is_callers:
            await self._sql.fetch("hold_key_at_commit.sql", key, for_s, by_job)
        else:
            await self._sql.fetch("hold_key.sql", key, for_s, by_job, now)

    async def _expire(self, *, now: datetime | None) -> dict[JobId, str]:
        """Ends jobs that have not started by their deadline, and returns the kind of each."""
        rows = await self._sql.fetch("expire.sql", now)
        await self._close_batches([row["batch_id"] for row in rows if row["batch_id"] is not None], now=now)
        return {row["id"]: row["kind"] for row in rows}

    async def cancel(
        self,
        ids: Iterable[JobId],
        *,
        children: bool = False,
        reason: str = "Cancelled",
        force: bool = False,
        now: datetime | None = None,
    ) -> dict[JobId, State]:
        """Cancels open jobs.

        Args:
            ids: The jobs to cancel.
            children: Whether to cancel their descendants too, including those that are added later.
            reason: Stored with the jobs.
            force: Whether jobs that compensate are cancelled like any other.
            now: For tests.

        Returns:
            For each open job, `CANCELLED` if it was queued, or `LEASED` if its worker has been asked to stop it.
            A job that compensates keeps its state.
        """
        targets = set(ids)
        if not children:
            return await self._cancel(targets, reason=reason, force=force, now=now)
        # A handler may cancel its own job. It must not be stopped before it reaches the children.
        return await self.database.run_whole(
            self._cancel_with_descendants(targets, reason=reason, force=force, now=now)
        )

    async def _cancel_with_descendants(
        self, targets: set[JobId], *, reason: str, force: bool, now: datetime | None
    ) -> dict[JobId, State]:
        """Repeats until no new descendant appears. schema/cancellations.sql deals with those that come later."""
        states: dict[JobId, State] = {}
        recorded: set[JobId] = set()
        parents, still_open = targets, targets
        while parents or still_open:
            chunks = [list(chunk) for chunk in batched(sorted(parents), PARENTS_MAX, strict=False)]
            for chunk in chunks:
                await self._sql.fetch("cancel_parents.sql", chunk, reason)
            if still_open:
                states |= await self._cancel(still_open, reason=reason, force=force, now=now, children=True)
            for chunk in chunks:
                await self._sql.fetch("lock_ended_parents.sql", chunk)
            recorded |= parents
            family = await self._sql.fetch("descendants.sql", sorted(targets), force)
            parents = {JobId(row["id"]) for row in family} - recorded
            still_open = {JobId(row["id"]) for row in family if row["is_open"]} - states.keys()
        return states

    async def _cancel(
        self, ids: Iterable[JobId], *, reason: str, force: bool, now: datetime | None, children: bool = False
    ) -> dict[JobId, State]:
        if self.database.is_callers:
            rows = await self._sql.fetch("cancel_at_commit.sql", sorted(ids), reason, force, children)
        else:
            rows = await self._change_rows("cancel.sql", sorted(ids), reason, now, force)
        return await self._states_after_closing([(row["id"], row["state"], row["batch_id"]) for row in rows], now=now)

    async def move(
        self,
        ids: Iterable[JobId],
        *,
        priority: int | None = None,
        run_after: datetime | None = None,
        delay_s: float | None = None,
        queue: str | None = None,
        now: datetime | None = None,
    ) -> dict[JobId, State]:
        """Changes the priority, the due time or the queue of queued jobs.

        Returns:
            For each open job, `QUEUED` if it was changed, or `LEASED` if it is running and was left unchanged.
        """
        given, running = set(ids), set[JobId]()
        if self.database.is_callers:
            running = {row["id"] for row in await self._sql.fetch("lock_queued.sql", sorted(given), True)}
        rows = await self._change_rows("move.sql", sorted(given - running), priority, run_after, delay_s, queue, now)
        return {row["id"]: STATES[row["state"]] for row in rows} | dict.fromkeys(running, State.LEASED)

    async def _change_rows(self, name: str, ids: Sequence[JobId], *args: Any) -> list[Any]:
        """Runs a statement that locks the rows of `ids`, without waiting for one row while it holds another.

        An enqueue locks queued rows in key order, not in id order, so the two could deadlock. The unlocked rows are
        therefore changed together, and each row that another transaction has locked is changed separately.
        """
        if len(ids) <= 1:
            return await self._sql.fetch(name, ids, *args)
        async with self.database.transaction() as conn:
            held = await self.held_rows(ids, conn=conn)
            rows = await self._sql.fetch(name, [job_id for job_id in ids if job_id not in held], *args, conn=conn)
        for job_id in sorted(held):
            rows += await self._sql.fetch(name, [job_id], *args)
        return rows

    async def _requeue_keyed(self, name: str, *, conn: Connection | None = None, **named: Any) -> list[Any]:
        """Runs a statement that requeues one job with a queued-scope key.

        A duplicate that commits after the statement's snapshot causes a unique violation. The statement is repeated
        with `had_duplicate`, so that the job gives up its key. Searching for the duplicate again
        would not be enough: it may have been claimed by then, with another one about to commit.
        """
        try:
            # Within a transaction, `conn.transaction` is a savepoint.
            async with self._transaction(keyed=True) if conn is None else conn.transaction() as own:
                return await self._sql.fetch(name, **named, had_duplicate=False, conn=own if conn is None else conn)
        except asyncpg.UniqueViolationError:
            return await self._sql.fetch(name, **named, had_duplicate=True, conn=conn)

    def _transaction(self, *, keyed: bool) -> AbstractAsyncContextManager[Connection]:
        """Opens a transaction, with a short lock timeout if it may have to wait for a key."""
        return self.database.transaction(lock_timeout_ms=KEYED_WAIT_MS if keyed else LOCK_TIMEOUT_MS)


def _locks_keys(finish: Finish) -> bool:
    """Returns whether writing this completion and its follow-ups may wait for a key."""
    return (finish.keyed and finish.outcome in REQUEUE_OUTCOMES) or has_keys(finish.follow_ups)


def _group_requeues(requeues: Sequence[Requeue]) -> list[list[Requeue]]:
    """Groups jobs by statement: one group for all without a queued-scope key, then one for each with such a key."""
    plain = [entry for entry in requeues if not entry.keyed]
    return ([plain] if plain else []) + [[entry] for entry in requeues if entry.keyed]


def _as_requeue(finish: Finish) -> Requeue:
    """Converts a completion that queues its job again."""
    again = finish.outcome is Outcome.AGAIN
    return Requeue(
        finish.lease,
        True,
        finish.wait_s,
        finish.error,
        finish.progress,
        finish.keyed,
        again,
        finish.how,
        failure_to_store(finish),
        is_first=finish.first_try_wait_s is not None,
        queue=finish.queue,
        payload=finish.payload,
        progress_step=finish.progress_step,
        progress_after=finish.progress_after,
    )
