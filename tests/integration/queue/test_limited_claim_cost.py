"""A claim with limits skips dead index entries and tenants with only future jobs, and still counts every lease."""

import asyncpg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome
from rota.queue.limits import Limits
from rota.worker.claiming.io import claimer as claimer_module
from rota.worker.claiming.io.claimer import Claimer
from tests.old_schemas import install_release

pytestmark = pytest.mark.ci

HOLDER = Holder("here:1:aa")
ENTRIES = """
    SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid))::bigint, sum(pg_stat_get_xact_numscans(indexrelid))::bigint
    FROM pg_index WHERE indrelid = 'rota.open_jobs'::regclass"""


class CountingDatabase(Database):
    """Records how many index entries and index scans of open_jobs the last statement took."""

    entries = scans = 0

    async def fetch(self, text, *args, conn=None):
        async with self.transaction() as own:
            before = await own.fetchrow(ENTRIES)
            rows = await own.fetch(text, *args)
            self.entries, self.scans = (
                now - then for now, then in zip(await own.fetchrow(ENTRIES), before, strict=True)
            )
        return rows


@pytest.fixture
async def store(any_migrated_dsn):
    database = CountingDatabase(Target(any_migrated_dsn), size=1)
    yield Store(database)
    await database.stop()


async def add(store, jobs, *, tenant="NULL", due="-1 minute"):
    await store.database.fetch(
        "INSERT INTO rota.open_jobs (id, kind, payload, tenant, run_after) "
        f"SELECT gen_random_uuid(), 'work', '1', {tenant}, now() + interval '{due}' FROM generate_series(1, $1) AS n",
        jobs,
    )


async def finish(store, jobs):
    await store.finish([Finish(job.lease, Outcome.DONE) for job in jobs])


def request(free, **limits):
    return [ClaimRequest("work", free, 300.0, 3, limits=Limits(**limits))]


@pytest.mark.matrix
@pytest.mark.parametrize("limits", [{"fleet": 500}, {"fair": True}, {"tenant": 200}], ids=str)
async def test_a_claim_skips_what_an_old_snapshot_keeps(store, any_migrated_dsn, monkeypatch, limits):
    monkeypatch.setattr(claimer_module, "lease_clock", lambda: 1000.0)
    monkeypatch.setattr("rota.queue.claims.claim_cursor.FullScans.due", lambda scans, now: scans.next_at < now)
    claimer, snapshot = Claimer(store, holder=HOLDER), await asyncpg.connect(any_migrated_dsn)
    try:
        await snapshot.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM rota.open_jobs")
        await add(store, 3000, tenant="'t' || n % 3")
        (long_job,) = await claimer.take(request(1, **limits))
        for _ in range(14):
            await finish(store, await claimer.take(request(200, **limits)))
        assert len(await claimer.take(request(6, **limits))) == 6
        assert store.database.entries < 900, "of 2,800 dead ones in each index"
        await finish(store, [long_job])
        assert len(await claimer.take(request(500, **limits))) == 193
    finally:
        await snapshot.close()


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("other_jobs", "entries"), [(0, range(700)), (20_000, range(3000, 7000))], ids=["small index", "large index"]
)
async def test_tenants_with_only_future_jobs_cost_no_scan_each(store, other_jobs, entries):
    await add(store, other_jobs, tenant="repeat('m', 450)", due="1 day")
    await add(store, 3000, tenant="'later' || n", due="1 day")
    await add(store, 5000, tenant="'later5'", due="1 day")
    await add(store, 4, tenant="(ARRAY['a', 'later1500', 'later5', 'z'])[n]")
    if other_jobs:
        await store.database.fetch("ANALYZE rota.open_jobs")
    jobs = await store.claim_turns(request(10, fair=True), holder=HOLDER)
    assert sorted(job.tenant for job in jobs) == ["a", "later1500", "later5", "z"]
    assert store.database.scans < 200
    assert store.database.entries in entries


async def test_tenants_with_many_future_jobs_cost_few_entries_each(store):
    await add(store, 9000, tenant="'later' || n % 30", due="1 day")
    await add(store, 1, tenant="'z'")
    assert [job.tenant for job in await store.claim_turns(request(10, fair=True), holder=HOLDER)] == ["z"]
    assert store.database.entries < 900


async def test_leases_of_all_generations_count(store):
    await store.enqueue_many([NewJob("work")] * 1500)
    running = []
    for _ in range(6):
        first, *others = await store.claim_turns(request(200, fleet=250), holder=HOLDER)
        running.append(first)
        await finish(store, others)
    await finish(store, running[1:3])
    assert len(await store.claim_turns(request(300, fleet=250), holder=HOLDER)) == 246
    assert await store.database.fetch("SELECT generation, earlier FROM rota.lease_generations") == [(7, [3, 4, 5, 6])]


async def test_a_lease_from_before_the_upgrade_counts_towards_the_limit(dsn, psql):
    install_release(dsn, "0.2.0")
    psql(dsn, "SELECT rota.enqueue('work') FROM generate_series(1, 300)")
    psql(dsn, "SELECT rota.claim_turns('work', 20, 300, 3, NULL, 250, NULL, false, NULL, NULL, NULL, 'h', NULL)")
    await migrate.up(Target(dsn))
    store = Store(Database(Target(dsn), size=1))
    try:
        claims = [await store.claim_turns(request(100, fleet=250), holder=HOLDER) for _ in range(4)]
    finally:
        await store.database.stop()
    assert [len(jobs) for jobs in claims] == [100, 100, 30, 0]
