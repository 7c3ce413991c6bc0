"""After an outage, the owner of an expired lease gets one grace period to report."""

import asyncio
from datetime import timedelta

import pytest

from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, NewJob
from rota.worker.io.leases.watchdog_release import expire

OWNER = "host:1:owner"


@pytest.fixture
async def store(migrated_dsn):
    store = Store(Database(Target(migrated_dsn)))
    await store.enqueue(NewJob("one"))
    yield store
    await store.database.stop()


async def test_every_sweep_respects_the_grace_period_and_none_extends_it(store):
    now, minute = await store.clock(), timedelta(minutes=1)
    for _ in range(2):
        assert await store.claim([ClaimRequest("one", 1, 10, 5)], holder=OWNER, now=now)
        assert not await store.sweep(outage_grace_s=150, now=(now := now + minute))
        assert not await store.sweep(now=(now := now + minute))
        assert not await store.sweep(outage_grace_s=150, now=(now := now + minute))
        assert await store.sweep(outage_grace_s=150, now=(now := now + minute))


@pytest.mark.parametrize("lease_s", [600, 0.001])
async def test_a_worker_that_is_known_to_be_dead_gets_none(store, lease_s):
    await store.claim([ClaimRequest("one", 1, lease_s, 5)], holder=OWNER)
    await asyncio.sleep(0.002)
    assert not await store.sweep(outage_grace_s=600)
    assert await expire(store.database.target, OWNER) == 1
    assert await store.sweep(outage_grace_s=600)


async def test_a_disowned_lease_gets_none(store):
    await store.claim([ClaimRequest("one", 1, 600, 5)], holder=OWNER)
    await store.disown(OWNER, known=[], before=await store.clock())
    assert await store.sweep(outage_grace_s=600)
