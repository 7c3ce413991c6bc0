"""An old snapshot keeps dead entries in the indexes. Claim cursors let claims and polls skip them."""

import json
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta

import asyncpg
import pytest

from rota.io.postgres.database import Connection, Database, Target
from rota.io.postgres.schema_source import definitions
from rota.model.ids import Holder
from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, ClaimRequest, Finish, NewJob, Outcome, Poll
from rota.worker.claiming.io import claimer as claims_module
from rota.worker.claiming.io.claimer import Claimer
from tests.claims import AS_WORKER
from tests.statements import arguments

pytestmark = pytest.mark.ci

HOLDER = Holder("here:1:aa")
DEAD = 20_000
PAGES_MAX = 60
"""Without dead entries, a claim of one job touches about fifty pages, mostly to write."""


class Measured(Store):
    """A store that measures how many pages each claim and poll touches."""

    pages = 0

    def __init__(self, database: Database) -> None:
        super().__init__(database)
        self._real_fetch, self._sql.fetch = self._sql.fetch, self._fetch

    async def claim(self, asks: object, *, marks: object = (), **options: object) -> list[ClaimedJob]:
        self.marks = marks
        return await super().claim(asks, marks=marks, **options)  # type: ignore[arg-type]

    async def poll(self, kinds: object, *, marks: object = (), **options: object) -> Poll:
        self.marks = marks
        self.none_expired_s = options.get("none_expired_s")
        return await super().poll(kinds, marks=marks, **options)  # type: ignore[arg-type]

    async def _fetch(self, name: str, /, *args: object, conn: Connection | None = None, **named) -> list[object]:
        async with self.database.acquire() as own:
            if name in ("claim.sql", "poll.sql"):
                transaction = own.transaction()
                await transaction.start()
                explain = "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + self._sql.text(name)
                explained = await own.fetchval(explain, *arguments(name, **named))
                await transaction.rollback()
                (plan,) = json.loads(explained)
                self.pages = plan["Plan"]["Shared Hit Blocks"] + plan["Plan"]["Shared Read Blocks"]
            return await self._real_fetch(name, *args, conn=own, **named)


@pytest.fixture
async def store(any_migrated_dsn: str) -> AsyncIterator[Measured]:
    database = Database(Target(any_migrated_dsn), size=2)
    await database.start()
    await database.fetch("ALTER TABLE rota.open_jobs SET (autovacuum_enabled = false)")
    snapshot = await asyncpg.connect(any_migrated_dsn)
    try:
        await snapshot.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        await snapshot.fetch("SELECT FROM rota.open_jobs")
        yield Measured(database)
    finally:
        await snapshot.close()
        await database.stop()


async def leave_dead_entries(store: Store, *, priority: int = 0) -> None:
    """Adds, claims and deletes many jobs, leaving their dead index entries behind."""
    now = datetime.now(UTC)
    for sql in (
        "INSERT INTO rota.open_jobs (id, kind, payload, priority, run_after) "
        "SELECT gen_random_uuid(), 'work', '{}', $2, clock_timestamp() - interval '1 minute' "
        "FROM generate_series(1, $1) AS n",
        "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'h', tries = 1, "
        "lease_until = clock_timestamp() - interval '1 hour' "
        f"WHERE kind = 'work' AND $1 > 0 AND priority = $2 AND {AS_WORKER}",
        "DELETE FROM rota.open_jobs WHERE state || '' = 'leased' AND $1 > 0 AND priority = $2",
    ):
        await store.database.fetch(sql, DEAD, priority)
    assert datetime.now(UTC) - now < timedelta(minutes=5)


@pytest.mark.soak
async def test_cost_of_claims_and_polls_does_not_grow_with_dead_entries(
    store: Measured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They read few pages at first, many with 20,000 dead entries, and few again with cursors."""
    clock = [1000.0]
    monkeypatch.setattr(claims_module, "lease_clock", lambda: clock[0])
    claims = Claimer(store, holder=HOLDER)
    ask = ClaimRequest("work", 1, 300.0, 3)

    async def take() -> int:
        await store.enqueue(NewJob("work"))
        (job,) = await claims.take([ask])
        await store.finish([Finish(job.lease, Outcome.DONE)])
        return store.pages

    await take()  # The first claim reads the catalogue, to plan the functions that it calls.
    assert await take() < PAGES_MAX
    await leave_dead_entries(store)
    clock[0] += 10.0
    assert await take() > 10 * PAGES_MAX, "a full scan reads the dead entries"
    assert store.marks == []
    assert await claims.take([ask]) == []
    # The first poll is also a full scan, and finds no expired lease.
    await claims.poll(["work"], full=[], grace_s=30.0)
    assert (store.marks, store.none_expired_s) == ((), None)
    assert store.pages > 10 * PAGES_MAX
    for _ in range(2):
        await leave_dead_entries(store)
        # Set the duration of the full scans, because this test's clock does not advance during them.
        for scans in (claims._cursors.full_scans("work"), claims._full_scans):
            scans.record(sent_at=clock[0], took_s=5.0)
        clock[0] += 1.0
        seen = await claims.poll(["work"], full=[], grace_s=30.0)
        assert (seen.next_due_s, seen.expired) == (None, False)
        assert store.marks
        assert store.none_expired_s == 1.0
        assert store.pages < PAGES_MAX
        assert await take() < PAGES_MAX
        assert store.marks
    # A new priority is found without scanning the dead entries of the others.
    await store.enqueue(NewJob("work", priority=5))
    (job,) = await claims.take([ask])
    assert job.priority == 5
    assert store.pages < PAGES_MAX


@pytest.mark.soak
async def test_cursors_of_different_priorities_hide_no_jobs(store: Measured) -> None:
    """Several priorities have dead entries and a cursor, with live jobs in and between them."""
    # The first claim on a connection also reads the catalog, to plan its functions.
    await store.enqueue(NewJob("other"))
    await store.claim([ClaimRequest("other", 1, 300.0, 3)], holder=HOLDER)
    for priority in (0, 5):
        await leave_dead_entries(store, priority=priority)
    added = [(await store.enqueue(NewJob("work", priority=priority))).id for priority in (5, 3, 0, -1)]
    marks = [ClaimCursor("work", priority, age_s=1.0) for priority in (0, 5)]
    jobs = await store.claim([ClaimRequest("work", 9, 300.0, 3)], holder=HOLDER, marks=marks)
    assert [job.id for job in jobs] == added
    assert store.pages < 3 * PAGES_MAX


def test_statements_use_the_cursor_margin() -> None:
    """The SQL must agree with `rota.queue.claims.claim_cursor.MARGIN_S`."""
    (function,) = [each for each in definitions("FUNCTION") if each.name == "cursor_time"]
    assert "secs => 1 + coalesce(" in function.text
