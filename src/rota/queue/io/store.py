"""`Store`, the queue in PostgreSQL.

Most methods run the one statement of the same name under `sql/`; the queue's rules are in those statements. Start with
`sql/claim.sql`. Operations that take several statements are delegated to `completion.Completions`.

`rota.queue.memory.store` implements the same methods in memory, and `tests/conformance` checks that the two agree.
"""

import asyncio
import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import asdict
from datetime import datetime
from uuid import UUID

from rota.errors import BatchNotFound, JobNotFound, StepError
from rota.ids import BatchId, Holder, JobId
from rota.io.postgres.database import Connection, Database
from rota.lease import Lease, Renewal
from rota.queue.capacity_report import NO_FACTS, UNCLAIMED_MAX, ServerFacts, encode_facts
from rota.queue.claim_cursor import ClaimCursor
from rota.queue.conditions import ALL_QUEUES, Served
from rota.queue.declared_kinds import DeclaredKind
from rota.queue.history import (
    LOG_LINES_KEPT,
    LOG_LINES_MAX,
    LOG_RUNS_KEPT,
    LogEntry,
    OverlapReport,
    StoredLogEntry,
    Try,
    TryEnd,
)
from rota.queue.io.batch_results import SqlBatchReader
from rota.queue.io.completion import SWEEP_MAX, Completions
from rota.queue.io.enqueue import BATCHES_MAX, close_batches, enqueue, enqueue_many
from rota.queue.io.passes import hold_pass, put_pass, read_passes
from rota.queue.io.rows import (
    STATES,
    claimed_jobs,
    cursor_columns,
    finish_parameters,
    job_from_row,
    many_finishes,
    one_batch,
    pause_from_row,
    server_from_row,
)
from rota.queue.io.schedules import SqlSchedules
from rota.queue.io.statements import queue_statements
from rota.queue.io.steps import SqlSteps
from rota.queue.io.streams import SqlStreams
from rota.queue.job import (
    CANCEL_GRACE_S,
    Admitted,
    Answer,
    BatchStatus,
    ClaimedJob,
    ClaimRequest,
    Dedupe,
    Enqueued,
    FailedJob,
    Finish,
    FullKind,
    JobFilter,
    JobRow,
    NewJob,
    Outcome,
    Poll,
    Release,
    Retried,
    State,
    Swept,
)
from rota.queue.limits import Override
from rota.queue.pause import Pause, PauseScope
from rota.queue.payloads.codec import encode
from rota.queue.periodic import MarkPass, PassRow, PutPass
from rota.queue.retention import SCAN_ROWS, Keep, Pruned, Rule
from rota.queue.servers import CLOCK_AHEAD_S, LIVE_S, STALE_S, OrphanKind, Server, ServerRow


class Store:
    """Low-level access to the queue's tables in one schema of one database.

    Every method raises `DatabaseAway` if the database is unavailable (the same call may succeed later), and
    `SchemaError` if the schema is missing. The argument `now` is for tests: by default the database's clock is used.
    Where a method takes `conn`, it runs on that connection and in its transaction, instead of on a pooled connection.

    Args:
        database: The database to use.
        holder: If given, only this holder's leases can be renewed or completed. An epoch alone does not always identify
            a lease: after a restore, or a failover to a lagging standby, the same epoch can be issued a second time.
        served: The queues whose jobs the claims and polls see.

    Attributes:
        schedules: The stored schedules.
        steps: The steps and signals of jobs.
        streams: The items that jobs emit.
    """

    def __init__(self, database: Database, *, holder: Holder | None = None, served: Served = ALL_QUEUES) -> None:
        self._served = (served.queues, served.guests)
        self.database = database
        self.holder = holder
        self._sql = queue_statements(database)
        self._completions = Completions(self._sql, holder)
        self.schedules = SqlSchedules(self._sql)
        self.steps = SqlSteps(self._sql, holder)
        self.streams = SqlStreams(self._sql, holder)

    # Enqueueing and batches

    async def enqueue(self, job: NewJob, *, conn: Connection | None = None, now: datetime | None = None) -> Enqueued:
        """Adds one job.

        Raises:
            asyncpg.InvalidParameterValueError: The database rejects the job as invalid.
        """
        return await enqueue(self._sql, job, conn=conn, now=now)

    async def enqueue_many(
        self, jobs: Sequence[NewJob], *, conn: Connection | None = None, now: datetime | None = None
    ) -> list[Enqueued]:
        """Adds jobs atomically, and returns one result for each, in the order of `jobs`."""
        return await enqueue_many(self._sql, jobs, conn=conn, now=now)

    async def begin_batch(
        self, batch_id: BatchId, *, jobs: int, then: NewJob | None, conn: Connection, now: datetime | None = None
    ) -> None:
        """Creates a batch with the follow-up `then`. Call it in the transaction that adds the batch's jobs."""
        await self._sql.fetch("begin_batch.sql", *one_batch(batch_id, jobs=jobs, then=then, now=now), conn=conn)

    async def close_batches(
        self, ids: Iterable[BatchId] | None = None, *, limit: int = BATCHES_MAX, now: datetime | None = None
    ) -> dict[BatchId, JobId | None]:
        """Closes those of the given batches (by default, of all) that have no open job, and enqueues their follow-ups.

        Returns:
            For each batch that was closed, the id of its follow-up, or None if it has none.
        """
        return await close_batches(self._sql, ids, limit=limit, now=now)

    async def batch(self, batch_id: BatchId) -> BatchStatus:
        """Returns the status of a batch.

        Raises:
            BatchNotFound: The batch does not exist, or has been pruned.
        """
        rows = await self._sql.fetch("batch.sql", batch_id)
        if not rows:
            raise BatchNotFound(f"There is no batch {batch_id}. It may have ended longer ago than its retention.")
        return BatchStatus(**rows[0])

    @property
    def batch_reader(self) -> SqlBatchReader:
        """Reads the results of a batch's jobs."""
        return SqlBatchReader(self._sql.fetch)

    # Claiming and leases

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
        prefetch = [request.prefetch for request in asks]
        rows = await self._sql.fetch(
            "prefetch.sql" if any(prefetch) else "claim.sql",
            [request.kind for request in asks],
            [request.free for request in asks],
            [request.lease_s for request in asks],
            [request.max_tries for request in asks],
            [request.lowest for request in asks],
            *cursor_columns(marks),
            holder,
            now,
            *([prefetch] if any(prefetch) else []),
            *self._served,
        )
        return claimed_jobs(rows)

    async def claim_turns(
        self,
        asks: Sequence[ClaimRequest],
        *,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        now: datetime | None = None,
    ) -> list[ClaimedJob]:
        """Like `claim`, for kinds with a fleet limit, a tenant limit, a rate limit or round-robin among tenants."""
        ordered = sorted(asks, key=lambda request: request.kind)
        limits = [request.limits for request in ordered]
        marks = sorted(marks, key=lambda cursor: cursor.tenant)
        rows = await self._sql.fetch(
            "claim_turns.sql",
            [request.kind for request in ordered],
            [request.free for request in ordered],
            [request.lease_s for request in ordered],
            [request.max_tries for request in ordered],
            [request.lowest for request in ordered],
            [limit.fleet for limit in limits],
            [limit.tenant for limit in limits],
            [limit.by_turns for limit in limits],
            [request.after for request in ordered],
            [None if limit.rate is None else limit.rate.count for limit in limits],
            [None if limit.rate is None else limit.rate.per_s for limit in limits],
            holder,
            now,
            *cursor_columns(marks),
            [cursor.tenant for cursor in marks],
            *self._served,
        )
        return claimed_jobs(rows)

    async def next_priorities(
        self, kinds: Sequence[str], *, marks: Sequence[ClaimCursor] = (), now: datetime | None = None
    ) -> dict[str, int]:
        """Returns the priority of the job that `claim` would take next, for each of these kinds that has one."""
        return dict(await self._sql.fetch("next_priorities.sql", kinds, *cursor_columns(marks), now, *self._served))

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
            await self._sql.fetch(
                "claim.sql", [], [], [], [], [], *cursor_columns(()), holder, None, *self._served, conn=conn
            )
            await self._sql.fetch("finish.sql", *finish_parameters([], holder=self.holder), conn=conn)
            await self._sql.fetch("succeed.sql", [], holder, None, conn=conn)
            # The procedure plans its two statements when it first reaches them. A nonexistent job reaches both.
            nonexistent = Finish(Lease(JobId(UUID(int=0)), 1), Outcome.DONE)
            await self._sql.fetch("finish_each.sql", *many_finishes([nonexistent], holder=holder), conn=conn)

    async def renew(self, renewals: Iterable[Renewal], *, now: datetime | None = None) -> dict[JobId, bool | None]:
        """Extends leases.

        Returns:
            For each lease that is still valid, whether cancellation of its job was requested. None means that the lease
            was not extended because another transaction has locked the row: try again. Lost leases are omitted.
        """
        ordered = sorted(renewals, key=lambda renewal: renewal.lease)
        rows = await self._sql.fetch(
            "renew.sql",
            [renewal.lease.job_id for renewal in ordered],
            [renewal.lease.epoch for renewal in ordered],
            [renewal.lease_s for renewal in ordered],
            [None if renewal.progress is None else encode(renewal.progress) for renewal in ordered],
            now,
            self.holder,
        )
        return {JobId(row["id"]): row["cancel_asked"] for row in rows}

    async def record_start(self, lease: Lease, *, once: bool = False, solo: bool = False) -> bool:
        """Records that a handler is about to be called, and returns whether it may be.

        Args:
            lease: The job's lease.
            once: The job must never start again, so `release` and `sweep` fail it.
            solo: It is the only suspect that its worker runs, so a crash counts against it.
        """
        return bool(await self._sql.fetch("record_start.sql", lease.job_id, lease.epoch, self.holder, once, solo))

    async def clock(self) -> datetime:
        """Returns the database's current time."""
        row = (await self._sql.fetch("clock.sql"))[0]
        now: datetime = row["now"]
        return now

    async def set_back(self, *, ahead_s: float = CLOCK_AHEAD_S, now: datetime | None = None) -> tuple[int, int]:
        """Repairs timestamps that are more than `ahead_s` seconds in the future because the clock was set back.

        Leases restart from now, jobs that were enqueued without a delay become due, and starts in the future stop
        counting towards rate limits.

        Returns:
            The number of leases restarted and the number of jobs made due.
        """
        row = (await self._sql.fetch("set_back.sql", ahead_s, now))[0]
        return row["leases"], row["due"]

    async def poll(
        self,
        kinds: Sequence[str],
        *,
        holder: Holder,
        full: Sequence[FullKind] = (),
        grace_s: float = CANCEL_GRACE_S,
        marks: Sequence[ClaimCursor] = (),
        none_expired_s: float | None = None,
        takes: Collection[str] | None = None,
        now: datetime | None = None,
    ) -> Poll:
        """Runs a worker's periodic read-only query: due jobs, expired leases, cancellations and pauses.

        Args:
            kinds: The kinds for which the worker has free slots.
            holder: The worker process.
            full: The kinds without a free slot, for which more urgent waiting jobs are reported.
            grace_s: As for `sweep`.
            marks: Claim cursors, as for `claim`.
            none_expired_s: How many seconds ago a poll found no expired lease. Older index entries are skipped.
            takes: As for `sweep`.
            now: For tests.
        """
        row = (
            await self._sql.fetch(
                "poll.sql",
                list(kinds),
                holder,
                grace_s,
                [one.kind for one in full],
                [one.lowest for one in full],
                [one.running for one in full],
                *cursor_columns(marks),
                none_expired_s,
                now,
                None if takes is None else list(takes),
                *self._served,
            )
        )[0]
        urgent: dict[str, list[int]] = {}
        for kind, priority in zip(row["urgent_kinds"], row["urgent_priorities"], strict=True):
            urgent.setdefault(kind, []).append(priority)
        cancels = tuple(JobId(job_id) for job_id in row["cancels"])
        overrides = {kind: Override.from_dict(values) for kind, values in json.loads(row["overrides"] or "{}").items()}
        return Poll(
            row["next_due_s"], row["expired"], cancels, urgent, tuple(row["paused"]), row["webhooks"], overrides,
            row["conditions_due_s"], row["schedule_due_s"],
        )  # fmt: skip

    async def admit(self, *, now: datetime | None = None) -> Admitted:
        """Lets jobs start whose order key and key limit allow it, and ends those that are past their deadline."""
        (row,) = await self._sql.fetch("admit.sql", now)
        expired = await self._completions.expire(now=now) if row["expires"] else {}
        return Admitted(frozenset(row["kinds"] or ()), expired, row["due_s"])

    async def count_leases(self, kinds: Collection[str]) -> set[str]:
        """Counts the running jobs of these kinds against their limits, even those that were claimed without a limit.

        Returns the kinds for which it must be repeated, because a job was locked.
        """
        return {row["kind"] for row in await self._sql.fetch("count_leases.sql", list(kinds))}

    async def wait(self, holder: Holder, *, kinds: Sequence[str], seconds: float) -> int:
        """Registers an idle worker, so that enqueueing one of `kinds` notifies. Returns the number of idle workers."""
        return int((await self._sql.fetch("wait.sql", holder, list(kinds), seconds))[0]["workers"])

    async def mute(self, holder: Holder, *, kinds: Collection[str], seconds: float) -> set[str]:
        """Sets the kinds that a registered worker polls for, which notify no worker. Returns those that it has got."""
        return {kind for row in await self._sql.fetch("mute.sql", holder, list(kinds), seconds) for kind in row[0]}

    async def needs_polling(self, holder: Holder, *, kinds: Collection[str]) -> set[str]:
        """Returns the formerly muted kinds that may have an uncommitted job which sends no notification."""
        return {row["kind"] for row in await self._sql.fetch("needs_polling.sql", holder, list(kinds))}

    async def relay(self, holder: Holder, *, kinds: Collection[str]) -> None:
        """Notifies the other idle workers of these kinds, even if they are muted."""
        await self._sql.fetch("relay.sql", holder, list(kinds))

    async def awake(self, holder: Holder) -> None:
        """Removes the registration made by `wait`."""
        await self._sql.fetch("awake.sql", holder)

    async def wake(self, kinds: Collection[str]) -> None:
        """Notifies the idle workers of these kinds, as an enqueue does."""
        await self._sql.fetch("wake.sql", list(kinds), None)

    # Ending tries

    async def finish(self, finishes: Iterable[Finish], *, now: datetime | None = None) -> dict[JobId, State]:
        """Records the outcomes of tries.

        Returns:
            The new state of each job that was written. A job is omitted if its lease was not valid.
        """
        return await self._completions.finish(finishes, now=now)

    async def finish_each(
        self, finishes: Sequence[Finish], *, conn: Connection | None = None, now: datetime | None = None
    ) -> dict[JobId, State]:
        """Like `finish`, with one commit for each job. If it raises, some jobs may already be written.

        Args:
            finishes: Completions that end their job and have no follow-ups.
            conn: A connection that is not in a transaction.
            now: For tests.
        """
        return await self._completions.finish_each(finishes, conn=conn, now=now)

    async def release(self, releases: Iterable[Release], *, now: datetime | None = None) -> dict[JobId, State]:
        """Requeues jobs without counting their tries. The result is that of `finish`."""
        return await self._completions.release(releases, now=now)

    async def unstart(self, leases: Iterable[Lease], *, per_s: float) -> list[JobId]:
        """Refunds the rate limit for jobs that were claimed but never started. `per_s` is the limit's window.

        Returns:
            The jobs that were refunded. Repeating the call does not refund a job twice.
        """
        return await self._completions.unstart(leases, per_s=per_s)

    async def held_rows(self, ids: Sequence[JobId], *, conn: Connection | None = None) -> set[JobId]:
        """Returns those of the open jobs whose rows another transaction has locked, so that a write would wait."""
        return await self._completions.held_rows(ids, conn=conn)

    async def disown(
        self, holder: Holder, *, known: Sequence[JobId], before: datetime, now: datetime | None = None
    ) -> int:
        """Gives up, without counting a try, the jobs that `holder` leased in a claim whose response was lost.

        Args:
            holder: The calling process. It must not have a claim in progress.
            known: The jobs whose leases it knows that it holds.
            before: A time that `clock` returned after the lost claim. Later leases are left alone, so the statement is
                harmless however late it arrives.
            now: For tests.

        Returns:
            The number of jobs given up.
        """
        return len(await self._sql.fetch("disown.sql", holder, list(known), before, now))

    async def sweep(
        self,
        *,
        grace_s: float = CANCEL_GRACE_S,
        limit: int = SWEEP_MAX,
        takes: Collection[str] | None = None,
        strict: Collection[str] = (),
        now: datetime | None = None,
    ) -> list[Swept]:
        """Ends expired leases, and requeues or ends their jobs.

        Args:
            grace_s: How long a cancelled job may keep its lease.
            limit: The most leases to end.
            takes: The kinds that this worker runs (None for all). A job on its last try is failed only if its kind is
                one of them.
            strict: Those whose jobs with one try fail even if they are not to blame.
            now: For tests.
        """
        return await self._completions.sweep(grace_s=grace_s, limit=limit, takes=takes, strict=strict, now=now)

    # Changing open jobs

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
            children: Whether to cancel their descendants too.
            reason: Stored with the jobs.
            force: Whether jobs that compensate are cancelled like any other.
            now: For tests.

        Returns:
            For each open job, `CANCELLED` if it was queued, or `LEASED` if its worker has been asked to stop it.
            A job that compensates keeps its state.
        """
        return await self._completions.cancel(ids, children=children, reason=reason, force=force, now=now)

    async def move(
        self,
        ids: Iterable[JobId],
        *,
        priority: int | None = None,
        run_after: datetime | None = None,
        delay_s: float | None = None,
        now: datetime | None = None,
    ) -> dict[JobId, State]:
        """Changes the priority of queued jobs, their due time, or both.

        Returns:
            For each open job, `QUEUED` if it was changed, or `LEASED` if it is running and was left unchanged.
        """
        rows = await self._completions.change_rows("move.sql", sorted(ids), priority, run_after, delay_s, now)
        return {row["id"]: STATES[row["state"]] for row in rows}

    # Retention and history

    async def keep(self, rules: Sequence[Keep]) -> list[Keep]:
        """Stores the retention periods of an application's kinds, where they differ from the settings.

        Args:
            rules: One rule for each kind of the application.

        Returns:
            The stored rules of all applications.
        """
        rows = await self._sql.fetch(
            "keep.sql",
            [rule.kind for rule in rules],
            [rule.keep_s for rule in rules],
            [rule.keep_failed_s for rule in rules],
        )
        return [Keep(row["kind"], row["keep_s"], row["keep_failed_s"]) for row in rows]

    async def prune(
        self,
        rule: Rule,
        *,
        since: datetime | None = None,
        limit: int = 1000,
        look_at: int = SCAN_ROWS,
        now: datetime | None = None,
    ) -> Pruned:
        """Deletes ended jobs whose retention period is over.

        Args:
            rule: Which jobs to delete, and after how long.
            since: A time before which all such jobs are known to be deleted.
            limit: The most jobs to delete.
            look_at: Roughly the most ended jobs to scan, including those of other rules.
            now: For tests.

        Returns:
            The number deleted, and a time `before`. If the number is below `limit`, all that ended earlier are gone.
        """
        (row,) = await self._sql.fetch(
            "prune.sql", rule.kind, list(rule.others), rule.failed, rule.keep_s, since, limit, now, look_at
        )
        return Pruned(**row)

    async def prune_batches(self, *, keep_s: float, limit: int = 1000, now: datetime | None = None) -> int:
        """Deletes batches closed over `keep_s` seconds ago, and expired throttle keys, at most `limit` of each."""
        removed: int = (await self._sql.fetch("prune_batches.sql", keep_s, limit, now))[0]["removed"]
        return removed

    async def tries(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[Try]:
        """Returns the stored tries of these jobs, by job and epoch. A job that succeeded at once has none."""
        return [
            Try(**{**row, "job_id": JobId(row["job_id"]), "ended": TryEnd(row["ended"])})
            for row in await self._sql.fetch("tries.sql", list(ids), now)
        ]

    async def stopped(
        self,
        stops: Iterable[OverlapReport],
        *,
        holder: Holder,
        conn: Connection | None = None,
        now: datetime | None = None,
    ) -> dict[Lease, float]:
        """Records when `holder` really stopped the runs whose leases it had lost.

        Returns:
            For each recorded run, how many seconds it overlapped with other holders' runs. A run is omitted if it was
            already recorded, or if its lease has not been swept yet.
        """
        ordered = sorted(stops, key=lambda report: report.lease)
        rows = await self._sql.fetch(
            "stopped.sql",
            [report.lease.job_id for report in ordered],
            [report.lease.epoch for report in ordered],
            holder,
            [report.ago_s for report in ordered],
            now,
            conn=conn,
        )
        return {Lease(JobId(row["id"]), row["epoch"]): row["overlap_s"] for row in rows}

    async def overlap_s(self, *, now: datetime | None = None) -> float:
        """Returns the total seconds for which two holders ran the same job at once. Anything but 0 is a fault."""
        overlap_s: float = (await self._sql.fetch("overlap.sql", now))[0]["overlap_s"]
        return overlap_s

    async def log(self, lines: Sequence[LogEntry], *, clock: float, now: datetime | None = None) -> None:
        """Stores the log records of handlers. `clock` is the current reading of the lease clock."""
        await self._sql.fetch(
            "log.sql",
            [entry.lease.job_id for entry in lines],
            [entry.lease.epoch for entry in lines],
            [entry.number for entry in lines],
            [max(0.0, clock - entry.logged_at) for entry in lines],
            [entry.level for entry in lines],
            [entry.event for entry in lines],
            [entry.fields for entry in lines],
            LOG_RUNS_KEPT,
            LOG_LINES_KEPT,
            now,
        )

    async def logs(self, ids: Iterable[JobId], *, limit: int = LOG_LINES_MAX) -> list[StoredLogEntry]:
        """Returns the last `limit` log records of each of these jobs, oldest first."""
        return [
            StoredLogEntry(**{**row, "job_id": JobId(row["job_id"])})
            for row in await self._sql.fetch("logs.sql", list(ids), limit)
        ]

    # Results and failed jobs

    async def results(self, ids: Iterable[JobId]) -> dict[JobId, Answer]:
        """Returns the state and result of each job. Jobs that do not exist are omitted."""
        return {
            JobId(row["id"]): Answer(State(row["state"]), row["result"], row["last_error"], row["kind"])
            for row in await self._sql.fetch("results.sql", list(ids))
        }

    async def failed_count(
        self,
        *,
        kinds: Sequence[str] | None = None,
        since_s: float | None = None,
        runners: bool = False,
        now: datetime | None = None,
    ) -> dict[str, int]:
        """Counts failed jobs by kind, optionally only those of `kinds` or those of the last `since_s` seconds.

        It counts the jobs of workers or, with `runners`, those of runners, which cannot be retried.
        """
        rows = await self._sql.fetch("failed_count.sql", None if kinds is None else list(kinds), since_s, now, runners)
        return {row["kind"]: row["count"] for row in rows}

    async def failed(
        self,
        *,
        kinds: Sequence[str] | None = None,
        since_s: float | None = None,
        above: JobId | None = None,
        limit: int = 1000,
        now: datetime | None = None,
    ) -> list[FailedJob]:
        """Returns one page of failed jobs, ordered by id. For the next page, pass its last id as `above`."""
        rows = await self._sql.fetch("failed.sql", None if kinds is None else list(kinds), since_s, above, limit, now)
        return [FailedJob(JobId(row["id"]), row["keyed"]) for row in rows]

    async def retry_many(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[JobId]:
        """Requeues failed jobs and returns their ids. Jobs with an open- or queued-scope key are left to `retry`."""
        return sorted(JobId(row["id"]) for row in await self._sql.fetch("retry_many.sql", sorted(ids), now))

    async def retry(
        self, job_id: JobId, *, from_step: str | None = None, restart: bool = False, now: datetime | None = None
    ) -> Retried:
        """Requeues an ended job, or makes a queued job due immediately. A job with steps continues where it stopped.

        Args:
            job_id: The job.
            from_step: Clears this step and all later ones, so that they run again.
            restart: Clears all steps.
            now: For tests.

        Raises:
            JobNotFound: The job does not exist, or has been pruned.
            StepError: The job has no step `from_step`. Nothing was changed.
        """
        if from_step is None and not restart:
            return await self._retry(job_id, now=now)
        async with self.database.transaction() as conn:
            retried = await self._retry(job_id, now=now, conn=conn)
            first = None if restart else from_step
            if retried.outcome == "queued" and not await self._sql.fetch("clear_steps.sql", job_id, first, conn=conn):
                raise StepError(f"Job {job_id} has no step {from_step!r}. `rota jobs show {job_id}` lists its steps.")
        return retried

    async def _retry(self, job_id: JobId, *, now: datetime | None, conn: Connection | None = None) -> Retried:
        rows = await self._sql.fetch("retry.sql", job_id, now, conn=conn)
        rows = rows or await self._sql.fetch("retry.sql", job_id, now, conn=conn)
        if not rows:
            raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
        holder = rows[0]["holder"]
        return Retried(job_id, rows[0]["outcome"], None if holder is None else JobId(holder))

    # Reading jobs

    async def page(
        self, wanted: JobFilter, *, limit: int, below: JobId | None = None, now: datetime | None = None
    ) -> list[JobRow]:
        """Returns one page of matching jobs, newest first. For the next page, pass its last id as `below`."""
        rows = await self._sql.fetch(
            "list.sql",
            None if wanted.kinds is None else list(wanted.kinds),
            None if wanted.states is None else [state.value for state in wanted.states],
            wanted.tenant,
            wanted.older_s,
            wanted.newer_s,
            below,
            limit,
            now,
        )
        return [job_from_row(row) for row in rows]

    async def find(self, key: Dedupe, *, now: datetime | None = None) -> JobId | None:
        """Returns the job that holds a key, which an enqueue with that key would return."""
        rows = await self._sql.fetch("find.sql", key.key, key.word, now)
        return JobId(rows[0]["id"]) if rows else None

    async def show(self, lowest: JobId, highest: JobId | None = None, *, limit: int = 10) -> list[JobRow]:
        """Returns the job `lowest`, or the jobs with ids from `lowest` to `highest`, with payloads and results."""
        rows = await self._sql.fetch("show.sql", lowest, highest or lowest, limit)
        return [job_from_row(row) for row in rows]

    async def unclaimed(self, job_id: JobId, *, kinds: Sequence[str], now: datetime | None = None) -> dict[str, int]:
        """Counts, by kind, the due and unclaimed jobs that are ahead of this job.

        A job is ahead if it has a higher priority or, while this job is queued, the same priority and an earlier due
        time. Counting stops at `UNCLAIMED_MAX`. Kinds without such jobs are omitted.
        """
        rows = await self._sql.fetch("unclaimed.sql", job_id, list(kinds), UNCLAIMED_MAX, now)
        return {row["kind"]: row["unclaimed"] for row in rows}

    async def unclaimed_above(self, priority: int, *, kinds: Sequence[str], now: datetime | None = None) -> int:
        """Counts the due and unclaimed jobs of these kinds with a higher priority, up to `UNCLAIMED_MAX`."""
        (row,) = await self._sql.fetch("unclaimed_above.sql", priority, list(kinds), UNCLAIMED_MAX, now)
        return int(row["unclaimed"])

    # Servers

    async def serve(
        self,
        server: Server,
        *,
        running: Mapping[str, int],
        draining: bool = False,
        facts: ServerFacts = NO_FACTS,
        declared: Mapping[str, DeclaredKind] | None = None,
        stale_s: float = STALE_S,
        now: datetime | None = None,
    ) -> datetime:
        """Registers a worker process or refreshes its row, and deletes the rows not refreshed for `stale_s` seconds.

        Returns:
            The database's current time.
        """
        rows = await self._sql.fetch(
            "serve.sql", server.holder, server.host, server.pid, server.version, server.role, server.settings_digest,
            json.dumps(dict(server.kinds)), json.dumps(dict(running)),
            json.dumps({name: asdict(declared) for name, declared in server.passes.items()}), draining,
            json.dumps(dict(server.limits)), stale_s, encode_facts(facts),
            json.dumps({name: asdict(kind) for name, kind in (declared or {}).items()}), now,
            None if server.settings is None else json.dumps(dict(server.settings)),
        )  # fmt: skip
        seen_at: datetime = rows[0]["seen_at"]
        return seen_at

    async def declare_on_failure(
        self, holder: Holder, kinds: Mapping[str, str], *, now: datetime | None = None
    ) -> None:
        """Stores the `on_failure` kind of each kind. It applies to the jobs whose last try `holder` runs."""
        await self._sql.fetch("declare_on_failure.sql", holder, json.dumps(dict(kinds)), now)

    async def leave(self, holder: Holder) -> None:
        """Removes the registration made by `serve`."""
        await self._sql.fetch("leave.sql", holder)

    async def report_housekeeping(self, holder: Holder, failures: str) -> None:
        """Stores the housekeeping tasks that keep failing in a worker process, given as JSON."""
        await self._sql.fetch("report_housekeeping.sql", holder, failures)

    async def servers(self, *, live_s: float = LIVE_S, now: datetime | None = None) -> list[ServerRow]:
        """Returns the worker processes by host and start time. Those seen in the last `live_s` seconds are `live`."""
        return [server_from_row(row) for row in await self._sql.fetch("servers.sql", live_s, now)]

    async def orphan_kinds(self, *, live_s: float = LIVE_S, now: datetime | None = None) -> list[OrphanKind]:
        """Returns the kinds with due jobs, and the passes, that no live worker runs."""
        rows = await self._sql.fetch("orphan_kinds.sql", live_s, now)
        return [OrphanKind(row["kind"], row["due_at"], row["is_pass"]) for row in rows]

    # Passes (periodic tasks)

    async def passes(
        self, name: str | None = None, *, now: datetime | None = None, conn: Connection | None = None
    ) -> list[PassRow]:
        """Returns the pass `name`, or all passes, each with its open run. Removed passes are included."""
        return await read_passes(self._sql, name, now=now, conn=conn)

    async def hold_pass(self, name: str, *, conn: Connection) -> None:
        """Locks a pass until the transaction of `conn` ends."""
        await hold_pass(self._sql, name, conn=conn)

    async def put_pass(self, put: PutPass, *, now: datetime | None = None, conn: Connection | None = None) -> bool:
        """Writes a pass and makes sure that it has an open run. Returns False if its row differs from `put.seen`."""
        return await put_pass(self._sql, put, now=now, conn=conn)

    async def mark_pass(self, mark: MarkPass, *, now: datetime | None = None) -> None:
        """Records whether any live worker still declares a pass."""
        await self._sql.fetch("mark_pass.sql", mark.name, mark.missing, mark.removed, now)

    async def run_pass(self, name: str, *, now: datetime | None = None) -> tuple[JobId, State] | None:
        """Makes a run of a pass due immediately.

        Returns:
            The run's id and state, which is `LEASED` if it is already running. None if there is no such pass.
        """
        rows = await self._sql.fetch("run_pass.sql", name, now)
        return (JobId(rows[0]["id"]), State(rows[0]["state"])) if rows else None

    # Pauses

    async def pause(
        self,
        scope: PauseScope,
        name: str = "",
        *,
        note: str | None = None,
        paused_by: str,
        for_s: float | None = None,
        by_job: JobId | None = None,
        now: datetime | None = None,
    ) -> None:
        """Pauses a kind, a tenant or the whole queue. An existing pause is replaced, but keeps its start time."""
        await self._sql.fetch("pause.sql", scope.value, name, note, paused_by, for_s, now, by_job)

    async def await_result(self, running: JobId, awaited: JobId) -> None:
        """Records that a running job waits for the result of another, so that their tenant's limit cannot deadlock."""
        await self._sql.fetch("await_result.sql", running, awaited)

    async def resume(self, scope: PauseScope, name: str = "", *, now: datetime | None = None) -> Pause | None:
        """Removes a pause and returns it. Returns None if there was none."""
        rows = await self._sql.fetch("resume.sql", scope.value, name, now)
        return pause_from_row(rows[0]) if rows else None

    async def pauses(self, *, now: datetime | None = None) -> list[Pause]:
        """Returns the pauses that are in effect."""
        return [pause_from_row(row) for row in await self._sql.fetch("pauses.sql", now)]
