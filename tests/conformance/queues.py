"""A common interface to the in-memory store and PostgreSQL, so that one suite can test both."""

import asyncio
import inspect
import json
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID, uuid4

import asyncpg
from msgspec import structs

from rota.errors import EnqueueError
from rota.io.postgres.database import Database, channel
from rota.model.ids import BatchId, Holder, JobId
from rota.model.lease import Lease, Renewal
from rota.queue.history.retention import Pruned, Rule
from rota.queue.history.tries import LogEntry, OverlapReport, StoredLogEntry, Try
from rota.queue.io.store import Store
from rota.queue.job import (
    Answer,
    BatchStatus,
    ClaimedJob,
    ClaimRequest,
    Enqueued,
    Finish,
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
from tests.invariants import check_rows
from tests.reference.store import ReferenceStore

LEASE_S = 300.0
MAX_TRIES = 3
HOLDER = Holder("here:1:aa")
OTHER = Holder("there:2:bb")
FIRST_ID, LAST_ID = JobId(UUID(int=0)), JobId(UUID(int=2**128 - 1))
UNKNOWN_ID = JobId(UUID(int=7))


class Queue:
    """The store under test, with a clock that only the test advances."""

    def __init__(self, store: Store | None = None, *, dsn: str | None = None, random: Any = None) -> None:
        self.now = datetime.now(UTC).replace(microsecond=0)
        self.memory = None if store is not None else ReferenceStore(clock=lambda: self.now, random=random)
        self.inner: Any = store or self.memory
        self._dsn = dsn
        self._listener: asyncpg.Connection | None = None
        self._received: list[str] = []

    def advance(self, seconds: float) -> None:
        """Advances the clock."""
        self.now += timedelta(seconds=seconds)

    def at(self, seconds: float) -> datetime:
        """Returns the time `seconds` from now."""
        return self.now + timedelta(seconds=seconds)

    async def call(self, name: str, *args: Any, **options: Any) -> Any:
        """Calls a method of the store. For the in-memory store, it then checks the invariants."""
        result = getattr(self.inner, name)(*args, **options)
        if inspect.isawaitable(result):
            result = await result
        if self.memory is not None:
            check_rows(self.memory.rows)
        return result

    async def add(self, kind: str = "work", **options: Any) -> JobId:
        """Enqueues a job, asserts that it is not a duplicate, and returns its id."""
        added = await self.enqueue(NewJob(kind, **options))
        assert added.created
        return added.id

    async def enqueue(self, job: NewJob) -> Enqueued:
        return (await self._enqueue("enqueue", job))[0]

    async def enqueue_many(self, jobs: Sequence[NewJob]) -> list[Enqueued]:
        return await self._enqueue("enqueue_many", jobs)

    async def _enqueue(self, name: str, what: Any) -> list[Enqueued]:
        self.advance(0.001)  # Ids from the same microsecond are unordered.
        try:
            result = await self.call(name, what, now=self.now)
        except asyncpg.InvalidParameterValueError as error:
            raise EnqueueError(str(error)) from error
        return result if isinstance(result, list) else [result]

    async def claim(self, *asks: ClaimRequest, holder: Holder = HOLDER, **one: Any) -> list[ClaimedJob]:
        """Claims with the given requests, or with one request built from the keyword arguments."""
        claimed: list[ClaimedJob] = await self.call(
            "claim", asks or (claim_request(**one),), holder=holder, now=self.now
        )
        return claimed

    async def claim_one(self, job_id: JobId, *, holder: Holder = HOLDER, **one: Any) -> Lease:
        """Claims one job, and asserts that it is the given one."""
        claimed = await self.claim(claim_request(free=1, **one), holder=holder)
        assert [job.id for job in claimed] == [job_id]
        return claimed[0].lease

    async def renew(self, *leases: Lease, lease_s: float = LEASE_S, progress: Any = None) -> dict[JobId, bool]:
        renewals = [Renewal(lease, lease_s, progress) for lease in leases]
        result: dict[JobId, bool] = await self.call("renew", renewals, now=self.now)
        return result

    async def finish(self, *finishes: Finish) -> dict[JobId, State]:
        result: dict[JobId, State] = await self.call("finish", finishes, now=self.now)
        return result

    async def finish_one(self, lease: Lease, outcome: Outcome = Outcome.DONE, **options: Any) -> State | None:
        """Finishes one job and returns its new state, or None if the write was refused."""
        return (await self.finish(Finish(lease, outcome, **options))).get(lease.job_id)

    async def finish_each(self, *leases: Lease, outcome: Outcome = Outcome.DONE, **options: Any) -> dict[JobId, State]:
        """Finishes jobs, each in its own commit."""
        finishes = [Finish(lease, outcome, **options) for lease in leases]
        result: dict[JobId, State] = await self.call("finish_each", finishes, now=self.now)
        return result

    async def release(self, *releases: Release) -> dict[JobId, State]:
        result: dict[JobId, State] = await self.call("release", releases, now=self.now)
        return result

    async def release_one(self, lease: Lease, **options: Any) -> State | None:
        """Releases one job and returns its new state, or None if the write was refused."""
        return (await self.release(Release(lease, **options))).get(lease.job_id)

    async def disown(self, *known: JobId, holder: Holder = HOLDER, before: datetime | None = None) -> int:
        result: int = await self.call("disown", holder, known=known, before=before or self.now, now=self.now)
        return result

    async def sweep(self, **options: Any) -> list[Swept]:
        result: list[Swept] = await self.call("sweep", now=self.now, **options)
        return result

    async def cancel(self, *ids: JobId, reason: str = "Not wanted", **options: Any) -> dict[JobId, State]:
        result: dict[JobId, State] = await self.call("cancel", ids, reason=reason, now=self.now, **options)
        return result

    async def move(self, *ids: JobId, **options: Any) -> dict[JobId, State]:
        result: dict[JobId, State] = await self.call("move", ids, now=self.now, **options)
        return result

    async def add_batch(
        self, *jobs: NewJob, then: NewJob | None = None, created_by: JobId | None = None
    ) -> tuple[BatchId, list[JobId]]:
        """Adds jobs as one batch."""
        batch_id = BatchId(uuid4())
        options = {"jobs": len(jobs), "then": then, "created_by": created_by, "now": self.now}
        if self.memory is not None:
            self.memory.begin_batch(batch_id, **options)
        else:
            async with self.inner.database.transaction() as conn:
                await self.inner.begin_batch(batch_id, conn=conn, **options)
        added = await self.enqueue_many([structs.replace(job, batch_id=batch_id) for job in jobs])
        return batch_id, [result.id for result in added]

    async def batch(self, batch_id: BatchId) -> BatchStatus:
        status: BatchStatus = await self.call("batch", batch_id)
        return status

    async def close_batches(self, *ids: BatchId) -> dict[BatchId, JobId | None]:
        result: dict[BatchId, JobId | None] = await self.call("close_batches", ids or None, now=self.now)
        return result

    async def poll(self, *kinds: str, holder: Holder = HOLDER, **options: Any) -> Poll:
        seen: Poll = await self.call("poll", kinds or ("work",), holder=holder, now=self.now, **options)
        return Poll(seen.next_due_s, seen.expired, tuple(sorted(seen.cancels)), seen.urgent, seen.paused)

    async def wait(self, holder: Holder, *, kinds: Sequence[str], seconds: float) -> None:
        await self.call("wait", holder, kinds=kinds, seconds=seconds)

    async def awake(self, holder: Holder) -> None:
        await self.call("awake", holder)

    async def prune(self, *, keep_s: float, **options: Any) -> int:
        """Deletes the jobs, failed or not, that ended more than `keep_s` seconds ago."""
        removed = 0
        for failed in (False, True):
            removed += (await self.prune_by(Rule(None, failed, keep_s), **options)).removed
        return removed

    async def prune_by(self, rule: Rule, **options: Any) -> Pruned:
        result: Pruned = await self.call("prune", rule, now=self.now, **options)
        return result

    async def tries(self, *ids: JobId) -> list[Try]:
        result: list[Try] = await self.call("tries", ids, now=self.now)
        return result

    async def stopped(self, *stops: OverlapReport, holder: Holder = HOLDER) -> dict[Lease, float]:
        result: dict[Lease, float] = await self.call("stopped", stops, holder=holder, now=self.now)
        return result

    async def overlap_s(self) -> float:
        """Returns the total seconds for which two holders ran the same job at once."""
        return sum(one.overlap_s for one in await self.tries(*(row.id for row in await self.rows())))

    async def log(self, *lines: LogEntry, clock: float = 0.0) -> None:
        await self.call("log", lines, clock=clock, now=self.now)

    async def logs(self, *ids: JobId, **options: Any) -> list[StoredLogEntry]:
        lines: list[StoredLogEntry] = await self.call("logs", ids, **options)
        return [replace(line, fields=plain(line.fields)) for line in lines]

    async def results(self, *ids: JobId) -> dict[JobId, Answer]:
        answers: dict[JobId, Answer] = await self.call("results", ids)
        return {job_id: Answer(result.state, plain(result.result), result.error) for job_id, result in answers.items()}

    async def retry_many(self, *ids: JobId) -> list[JobId]:
        plans = await self.call("_retry_jobs", ids, now=self.now)
        return sorted(plan.id for plan in plans.values() if plan.outcome == "queued")

    async def page(self, *, limit: int = 100, below: JobId | None = None, **wanted: Any) -> list[JobRow]:
        rows = await self.call("page", JobFilter(**wanted), limit=limit, below=below, now=self.now)
        return [self._plain(row) for row in rows]

    async def retry(self, job_id: JobId) -> Retried:
        result: Retried = await self.call("retry", job_id, now=self.now)
        return result

    async def show(self, lowest: JobId, highest: JobId | None = None, *, limit: int = 10) -> list[JobRow]:
        return [self._plain(row) for row in await self.call("show", lowest, highest, limit=limit)]

    async def row(self, job_id: JobId) -> JobRow:
        """Returns the complete row of an existing job."""
        (row,) = await self.show(job_id)
        return row

    async def rows(self) -> list[JobRow]:
        """Returns all complete rows, newest first."""
        return await self.show(FIRST_ID, LAST_ID, limit=100_000)

    async def states(self, ids: Iterable[JobId]) -> list[State]:
        """Returns the states of these jobs, in the given order."""
        return [(await self.row(job_id)).state for job_id in ids]

    def _plain(self, row: JobRow) -> JobRow:
        """Normalises a row's JSON and its `now`, so that rows of both stores compare equal."""
        return replace(
            row, now=self.now, payload=plain(row.payload), progress=plain(row.progress), result=plain(row.result)
        )

    async def listen(self) -> None:
        """Starts collecting the notifications that wake workers and cancel jobs."""
        if self._dsn is not None:
            self._listener = await asyncpg.connect(self._dsn)
            await self._listener.add_listener(
                channel("rota"), lambda *notifications: self._received.append(notifications[-1])
            )

    async def close(self) -> None:
        """Closes the connection that `listen` opened."""
        if self._listener is not None:
            await self._listener.close()

    async def notifications(self) -> list[str]:
        """Returns the notifications since the last call, sorted."""
        if self.memory is not None:
            notifications = list(self.memory.notices)
            self.memory.notices.clear()
            return sorted(notifications)
        assert self._listener is not None
        # Notifications arrive in commit order, so this marker comes after all that the test has caused.
        await self._listener.execute(f"SELECT pg_notify('{channel('rota')}', 'end')")
        async with asyncio.timeout(10):
            while "end" not in self._received:
                await asyncio.sleep(0.001)
        notifications, self._received = self._received, []
        return sorted(payload for payload in notifications if payload != "end")


def claim_request(
    kind: str = "work", *, free: int = 100, lease_s: float = LEASE_S, max_tries: int = MAX_TRIES
) -> ClaimRequest:
    """Returns a claim request with this suite's defaults."""
    return ClaimRequest(kind, free, lease_s, max_tries)


def plain(text: str | None) -> str | None:
    """Normalises JSON text, because jsonb changes whitespace and key order."""
    return None if text is None else json.dumps(json.loads(text), sort_keys=True)


async def empty(database: Database) -> None:
    """Deletes everything that tests have written."""
    tables = (
        "schedules", "queue_pauses", "declared_kinds",
        "open_jobs", "ended_jobs", "forever_keys", "throttle_keys", "batches", "waiting", "starts", "servers", "passes",
        "pauses", "tries", "job_logs", "retention", "job_errors", "error_counts", "failure_handlers",
        "error_totals", "steps", "step_generations", "dependencies", "dependency_changes", "messages", "mailboxes",
        "streams", "stream_items", "lease_generations", "key_holds", "standby_enqueues", "crowded_jobs",
        "last_recipients", "rejected_values", "key_outcomes", "deleted_dependents", "cancelled_parents",
        "recorded_calls", "removed_fields",
    )  # fmt: skip
    async with database.acquire() as conn:
        await conn.execute(";".join(f"DELETE FROM rota.{table}" for table in tables))  # One round trip.
