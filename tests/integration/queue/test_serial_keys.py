"""The jobs of one unique key under concurrent transactions, and in `rota jobs why`."""

from datetime import UTC, datetime, timedelta

import asyncpg
import pytest

import rota
from rota.io.postgres.database import Database, Target, statement
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State
from rota.queue.monitor.explain import explain
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.new_job import build_job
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


async def begin(conns, isolation="READ COMMITTED"):
    """Opens transactions in which a wait for a lock is an error."""
    for conn in conns:
        await conn.execute(f"BEGIN ISOLATION LEVEL {isolation}; SET LOCAL lock_timeout = '5s'; SELECT 1")


async def priority(store, job):
    (row,) = await store.show(job.id)
    return row.priority


@pytest.mark.parametrize("key", [rota.queued_key, rota.open_key, rota.forever_key])
async def test_duplicates_with_a_higher_priority_do_not_wait_for_each_other(store, conns, key):
    jobs = [await store.enqueue(NewJob("work", dedupe=key(name))) for name in "ab"]
    await begin(conns)
    for conn, name, wanted in zip(conns * 2, "abba", (5, 6, 7, 8), strict=True):
        await store.enqueue(NewJob("work", dedupe=key(name), priority=wanted), conn=conn)
    for conn in conns:
        await conn.execute("COMMIT")
    assert [await priority(store, job) for job in jobs] == [8, 7]


@pytest.mark.parametrize("key", [rota.queued_key("k"), rota.open_key("k"), rota.forever_key("k")])
@pytest.mark.parametrize("isolation", ["REPEATABLE READ", "SERIALIZABLE"])
async def test_a_raised_priority_fails_no_older_snapshot(store, conns, key, isolation):
    job = await store.enqueue(NewJob("work", dedupe=key))
    await begin(conns, isolation)
    for conn, wanted in zip(conns, (5, 6), strict=True):
        assert (await store.enqueue(NewJob("work", dedupe=key, priority=wanted), conn=conn)).id == job.id
        await conn.execute("COMMIT")
        await store.admit()
        assert await priority(store, job) == wanted


async def test_a_higher_priority_does_not_hold_the_job_of_an_open_key(store, conns):
    job = await store.enqueue(NewJob("work", dedupe=rota.open_key("k")))
    await begin(conns)
    await store.enqueue(NewJob("work", dedupe=rota.open_key("k"), priority=5), conn=conns[0])
    assert await claimed_ids(store) == [job.id]


async def test_a_locked_job_gets_its_priority_later(store, conns):
    job = await store.enqueue(JOB)
    await begin(conns)
    await store.enqueue(NewJob("work", dedupe=JOB.dedupe, priority=5), conn=conns[0])
    await conns[1].execute("SELECT FROM rota.open_jobs FOR UPDATE")
    await conns[0].execute("COMMIT")
    await store.admit()
    await conns[1].execute("COMMIT")
    await store.admit(now=datetime.now(UTC) + timedelta(minutes=1))
    assert await priority(store, job) == 5


async def test_a_role_that_cannot_update_jobs_cannot_raise_a_priority(conns):
    await conns[0].execute("BEGIN; GRANT USAGE ON SCHEMA rota TO pg_monitor; SET LOCAL ROLE pg_monitor")
    with pytest.raises(asyncpg.WithCheckOptionViolationError):
        await conns[0].execute("INSERT INTO rota.priority_requests VALUES (now(), 'priority', '', NULL, 5)")


async def test_a_dropped_duplicate_delays_no_move_cancel_or_other_job(store, conns):
    job, other = await store.enqueue(JOB), await store.enqueue(NewJob("work"))
    await begin(conns)
    for conn in conns:
        await store.enqueue(JOB, conn=conn)
    assert await store.move([job.id], priority=3) == {job.id: State.QUEUED}
    (claimed,) = await store.claim([ClaimRequest("work", 1, 300, 3)], holder=Holder("here:1:aa"))
    assert claimed.id == other.id
    assert await store.cancel([job.id]) == {job.id: State.CANCELLED}


async def test_a_transaction_holds_many_jobs_with_few_locks_and_why_names_it(store, conns):
    jobs = [NewJob("work", dedupe=rota.queued_key(f"{n:03}")) for n in range(100)]
    held = await store.enqueue_many(jobs)
    await begin(conns)
    await store.enqueue_many(jobs, conn=conns[0])
    locks = "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory'"
    assert await conns[0].fetchval(locks) < 64
    assert await claimed_ids(store) == []
    for job in held[0], held[-1]:
        (row,) = await store.show(job.id)
        gate = explain(await MonitorQueries(store.database).facts(row)).gates[-1]
        assert gate.details[0].startswith(f"PostgreSQL process {conns[0].get_server_pid()}, open for ")


async def test_any_statement_that_repeats_a_job_passes_the_turn_on(store, conns):
    await store.enqueue(NewJob("work", "[1]", dedupe=rota.merge_key("k")))
    await claim(store)
    second = await store.enqueue(NewJob("work", "[2]", dedupe=rota.merge_key("k")))
    await store.admit()
    await conns[0].execute(  # As a worker of 0.7.0 does for rota.Again.
        "UPDATE rota.open_jobs SET state = 'queued', lease_until = NULL, dedupe_key = NULL, dedupe_scope = NULL, "
        "again_epoch = lease_epoch, run_after = now() WHERE state = 'leased'"
    )
    assert await claimed_ids(store) == [second.id]


@pytest.mark.parametrize("options", [{}, {"order_key": "o"}], ids=["plain", "order"])
@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
async def test_a_job_starts_after_one_whose_end_could_not_see_it(store, conns, isolation, options):
    first = await store.enqueue(JOB)
    await claim(store)
    await begin(conns, isolation)
    end = ("DELETE FROM rota.open_jobs WHERE id = $1", first.id)
    await conns[1].execute("ROLLBACK; BEGIN")
    second = await store.enqueue(build_job("work", "{}", dedupe=JOB.dedupe, **options), conn=conns[1])
    if isolation == "READ COMMITTED":
        await conns[0].execute(*end)
    await conns[1].execute("COMMIT")
    assert await claimed_ids(store) == []
    await conns[0].execute(*end)
    await conns[0].execute("COMMIT")
    await store.admit(now=datetime.now(UTC) + timedelta(minutes=1))
    assert await claimed_ids(store) == [second.id]


async def test_the_only_job_of_a_key_leaves_no_work_for_the_admission(store, conns):
    await store.enqueue(JOB)
    (running,) = await claim(store)
    await store.finish([Finish(running.lease, Outcome.DONE)])
    assert await conns[0].fetchval("SELECT count(*) FROM rota.key_holds") == 0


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
