"""How a worker treats its own leases when the database responds late."""

import asyncio

import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, NewJob, State
from rota.worker.claiming.events import Claim
from rota.worker.claiming.io import claimer, driver
from tests.integration.worker.test_worker import made_bench, working


@pytest.fixture
async def bench(migrated_dsn):
    async with made_bench(migrated_dsn) as made:
        yield made


async def test_worker_delays_its_sweep_for_a_limited_time_while_it_holds_an_expired_lease(
    migrated_dsn, psql, monkeypatch
):
    holder, now, holds_expired = Holder("host:1:late"), 100.0, True
    monkeypatch.setattr(claimer, "lease_clock", lambda: now)
    store = Store(Database(Target(migrated_dsn)), holder=holder)
    queue = claimer.Claimer(store, holder=holder, holds_expired=lambda: holds_expired)

    async def sweeps():
        return (await queue.poll([], full=[], grace_s=10)).expired

    try:
        await store.enqueue(NewJob("one"))
        await queue.take([ClaimRequest("one", 1, 600, 1)])
        psql(migrated_dsn, "UPDATE rota.open_jobs SET lease_until = now() - interval '1 second'")
        assert not await sweeps()
        now += claimer.SWEEP_WAIT_S
        assert await sweeps()

        holds_expired = False
        assert await sweeps()

        # While a claim's response is overdue, the expired lease may be one that it will return.
        monkeypatch.setattr(store, "claim", lambda *_, **__: asyncio.Future())
        unanswered = asyncio.create_task(queue.run(Claim([ClaimRequest("one", 1, 3, 1)])))
        assert await sweeps()
        now += 3
        assert not await sweeps()
        unanswered.cancel()
    finally:
        await store.database.stop()


async def test_the_lease_of_a_job_that_begins_late_is_renewed_before_its_first_progress(bench, monkeypatch):
    renewed = asyncio.Event()

    @bench.app.job(lease_s=600, heartbeat_s=10)
    async def send(ctx: rota.Context) -> None:
        await renewed.wait()

    clock = driver.lease_clock
    monkeypatch.setattr(driver, "lease_clock", lambda: clock() - 200)
    added = await bench.app.enqueue(send)
    async with working(bench.app):
        await bench.reaches(added.id, lambda row: row.state is State.LEASED and row.heartbeat_at > row.started_at)
        renewed.set()
        row = await bench.ends(added.id)
    assert (row.state, row.tries) == (State.DONE, 1)
