"""The jobs of one unique key under concurrent transactions, and in `rota jobs why`."""

from datetime import UTC, datetime, timedelta

import asyncpg
import pytest

import rota
from rota.io.postgres.database import Database, Target, statement
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome
from rota.queue.monitor.explain import explain
from rota.queue.monitor.io.queries import MonitorQueries
from tests.statements import arguments

JOB = NewJob("work", dedupe=rota.queued_key("k"))


@pytest.fixture
async def store(migrated_dsn):
    made = Store(Database(Target(migrated_dsn)))
    yield made
    await made.database.stop()


@pytest.fixture
async def conns(migrated_dsn):
    made = [await asyncpg.connect(migrated_dsn) for _ in range(2)]
    yield made
    for conn in made:
        await conn.close()


async def claim(store, kind="work"):
    return await store.claim([ClaimRequest(kind, 5, 300, 3)], holder=Holder("here:1:aa"))


async def claimed_ids(store):
    await store.admit()
    return [job.id for job in await claim(store)]


async def test_dropped_duplicates_hold_the_job_until_their_transactions_end(store, conns):
    first = await store.enqueue(JOB)
    for conn in conns:
        await conn.execute("BEGIN")
        assert not (await store.enqueue(JOB, conn=conn, now=datetime.now(UTC) - timedelta(hours=1))).created
    for conn, end in zip(conns, ("COMMIT", "ROLLBACK"), strict=True):
        assert await claimed_ids(store) == []
        await conn.execute(end)
    assert await claimed_ids(store) == [first.id]


async def test_overlapping_transactions_do_not_hold_the_job_for_ever(store, conns):
    first = await store.enqueue(JOB, now=datetime.now(UTC) - timedelta(minutes=1))
    await conns[0].execute("BEGIN")
    assert not (await store.enqueue(JOB, conn=conns[0])).created
    second = await store.enqueue(JOB)
    await conns[1].execute("BEGIN")
    assert (await store.enqueue(JOB, conn=conns[1])).id == second.id != first.id
    await conns[0].execute("COMMIT")
    assert await claimed_ids(store) == [first.id]


async def test_a_job_waits_for_one_that_its_enqueue_could_not_see(store, conns):
    await conns[0].execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    first = await store.enqueue(JOB)
    (running,) = await claim(store)
    second = await store.enqueue(JOB, conn=conns[0])
    await conns[0].execute("COMMIT")
    assert await claimed_ids(store) == []

    (row,) = await store.show(second.id)
    gate = explain(await MonitorQueries(store.database).facts(row)).gates[0]
    assert gate.words == f"It waits for job {first.id}, because the jobs of the unique key k run one at a time."

    await store.finish([Finish(running.lease, Outcome.DONE)])
    assert await claimed_ids(store) == [second.id]


async def test_a_retried_job_does_not_start_beside_a_claim_that_is_under_way(store, conns):
    await store.enqueue(NewJob("other", dedupe=JOB.dedupe))
    (failed,) = await claim(store, "other")
    await store.finish([Finish(failed.lease, Outcome.FAILED)])
    await conns[0].execute("UPDATE rota.ended_jobs SET dedupe_key = NULL, dedupe_scope = NULL")  # As after a step.
    await store.enqueue(JOB)
    await conns[0].execute("BEGIN")
    request = arguments("claim.sql", kinds=["work"], free=[1], lease_s=[300.0], max_tries=[3], holder=Holder("b:1:aa"))
    assert await conns[0].fetch(statement("rota.queue.io.sql", "claim.sql", "rota"), *request)
    assert (await store.retry(failed.id)).outcome == "queued"
    assert await claim(store, "other") == []


async def test_an_autoscaler_sees_a_parked_job_whose_key_is_free(store, conns):
    first = await store.enqueue(NewJob("other", dedupe=JOB.dedupe))
    await store.enqueue(NewJob("work", dedupe=rota.replace_key("k")))
    await store.admit()
    examined = "SELECT array_agg(kind) FROM rota.jobs_to_examine(now())"
    assert await conns[0].fetchval(examined) is None
    await store.cancel([first.id])
    assert await conns[0].fetchval(examined) == ["work"]


async def test_why_finds_a_cycle_through_a_key(store, conns):
    first = await store.enqueue(NewJob("other", dedupe=JOB.dedupe, after=((await store.enqueue(NewJob("a"))).id,)))
    second = await store.enqueue(NewJob("work", dedupe=rota.replace_key("k")))
    await conns[0].execute("UPDATE rota.dependencies SET awaited_id = $1", second.id)
    await store.admit()
    (row,) = await store.show(second.id)
    assert (await MonitorQueries(store.database).facts(row)).cycle.jobs == [first.id, second.id]
