"""A long backlog of a paused tenant or queue costs other jobs little, and comes back whole.

Set ROTA_DEV_PAUSED_JOBS=100000 and pass `-s` to see the buffers at that size.
"""

import os

import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest
from rota.queue.limits import Limits
from rota.queue.monitor.io.queries import MonitorQueries
from rota.settings import Settings
from tests.integration.console.running_worker import working
from tests.integration.console.sites import eventually

pytestmark = pytest.mark.ci

JOBS = int(os.environ.get("ROTA_DEV_PAUSED_JOBS", "5000"))
HOLDER = Holder("test")
# For each shape: the pause, the options of the paused jobs, and the queue of the others.
SHAPES = {
    "tenant": ({"tenant": "big"}, {"tenant": "big"}, None),
    "queue": ({"queue": "bulk"}, {"queue": "bulk", "tenant": "a"}, None),
    "role": ({"queue": "default"}, {}, "urgent"),
}
WORK = """
    SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint, sum(pg_stat_get_xact_tuples_returned(oid))::bigint
    FROM pg_class WHERE relnamespace = 'rota'::regnamespace"""
PLACES = "SELECT id, run_after FROM rota.{} ORDER BY id"


@pytest.fixture
async def app(migrated_dsn):
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))

    @app.task(name="work")
    async def work(): ...

    async with app:
        await sql(app, "INSERT INTO rota.declared_kinds VALUES ('work', '{default}', '{}')")
        yield app


async def sql(app, text, *args):
    return [tuple(row) for row in await (await app._database()).fetch(text, *args)]


async def aside(app):
    return (await sql(app, "SELECT count(set_aside_due) FROM rota.open_jobs"))[0][0]


async def backlog(app, shape, jobs=600, *, for_s=None):
    pause, options, queue = SHAPES[shape]
    added = await app.enqueue_many([app.new("work", priority=n % 2, **options) for n in range(jobs)])
    await app.enqueue("work", queue=queue, delay_s=3600)
    await app.pause(**pause, for_s=for_s)
    while await (await app._store()).set_aside_paused(["work"]):
        pass
    assert await aside(app) == jobs
    return [one.id for one in added]


class CountingDatabase(Database):
    """Records the buffers and the index rows of the last statement."""

    async def fetch(self, text, *args, **options):
        async with self.transaction() as conn:
            before, rows = await conn.fetchrow(WORK), await conn.fetch(text, *args)
            self.work = [after - earlier for earlier, after in zip(before, await conn.fetchrow(WORK), strict=True)]
        return rows


async def costs(app, queue):
    database = CountingDatabase(Target(app.settings.dsn), size=1)
    store, found = Store(database), {}
    await sql(app, "VACUUM (ANALYZE, INDEX_CLEANUP ON) rota.open_jobs")
    for _ in range(2):  # The first round plans the statements.
        await store.poll(["work"], holder=HOLDER)
        found["poll"] = database.work
        for name, limits in {"plain": Limits(), "fleet": Limits(fleet=999), "fair": Limits(fair=True)}.items():
            await app.enqueue_many([app.new("work", queue=queue, tenant=tenant) for tenant in (None, "a") * 10])
            claim = store.claim_turns if limits else store.claim
            assert len(await claim([ClaimRequest("work", 20, 60, 3, limits=limits)], holder=HOLDER)) == 20
            found[name] = database.work
    await database.stop()
    await sql(app, "DELETE FROM rota.open_jobs WHERE state = 'leased'")
    return found


@pytest.mark.soak
@pytest.mark.parametrize("shape", SHAPES)
async def test_claims_and_polls_do_not_read_the_backlog(app, shape):
    # Future jobs give the indexes a comparable height.
    await app.enqueue_many([app.new("work", delay_s=3600, priority=n % 2, tenant="a") for n in range(600)])
    without = await costs(app, SHAPES[shape][2])
    await backlog(app, shape, JOBS)
    beside = await costs(app, SHAPES[shape][2])
    print(shape, without, beside)
    for name, (buffers, rows) in beside.items():
        assert buffers < 2 * without[name][0] and rows < without[name][1] + 200, name


async def test_the_jobs_stay_due_and_return_to_their_places(app):
    ids = await backlog(app, "tenant", 2100)
    places = await sql(app, PLACES.format("jobs"))
    (count,) = await MonitorQueries(await app._database()).counts(ended=False)
    assert (count.due, count.suspended, await sql(app, "SELECT rota.demand()")) == (2100, 0, [(0,)])
    async with (await app._database()).transaction() as conn:
        await conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", ids[1])
        await app.resume(tenant="big")
    assert await aside(app) == 101
    await (await app._store()).admit()
    assert await sql(app, PLACES.format("open_jobs")) == places
    assert await sql(app, "SELECT FROM rota.paused_jobs") == []


async def test_a_job_returns_when_it_or_its_task_leaves_the_queue(app):
    ids = await backlog(app, "role")
    places = await sql(app, PLACES.format("jobs"))
    await app.move(ids[0], queue="urgent")
    assert await aside(app) == 599
    await sql(app, "UPDATE rota.declared_kinds SET roles = '{video}'")
    await (await app._store()).admit()
    assert await sql(app, PLACES.format("open_jobs")) == places


async def test_the_end_of_a_timed_pause_asks_for_a_worker_and_returns_the_jobs(app):
    await backlog(app, "queue", for_s=3600)
    await app.pause(queue="bulk", for_s=0.000001)
    assert await sql(app, "SELECT rota.demand(role => 'bulk')") == [(1,)]
    await (await app._store()).admit()
    assert await aside(app) == 0
    await app.pause(queue="bulk", for_s=600)
    assert await (await app._store()).set_aside_paused(["work"]) == 600
    await sql(app, "SELECT kinds FROM rota.admit(now() + interval '601 s', false)")
    assert await aside(app) == 0


async def test_a_worker_sets_jobs_with_keys_aside_and_runs_them_after_the_pause(app, monkeypatch):
    monkeypatch.setattr("rota.worker.io.poll_loop.SET_ASIDE_EVERY_S", 0.1)
    await app.pause(tenant="big")
    unique = [{"dedupe": key(key.__name__)} for key in (rota.open_key, rota.queued_key, rota.replace_key)]
    options = [*unique, *({"order_key": str(n % 20)} for n in range(40)), *[{}] * 500]
    await app.enqueue_many([app.new("work", tenant="big", **one) for one in options])

    async def are_aside():
        return await aside(app) == 523

    async def are_done():
        return await sql(app, "SELECT state, count(*) FROM rota.jobs GROUP BY 1") == [("done", 543)]

    async with working(app):
        await eventually(are_aside)
        for one in unique:
            assert not (await app.enqueue("work", tenant="big", expires=600, **one)).created
        await app.resume(tenant="big")
        await eventually(are_done)
