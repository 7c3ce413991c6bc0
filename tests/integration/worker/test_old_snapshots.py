"""`ctx.finish_with` in a transaction whose snapshot is older than the job's last heartbeat."""

from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import asyncpg
import psycopg
import pytest

import rota
from rota.queue.io.statements import queue_sql
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release, State
from rota.queue.new_job import build_job
from rota.worker.io.execution.ctx.finish_with import FinishWith
from rota.worker.io.leases.heartbeat import FinalWrites, write_final
from tests.integration.worker import flow_program, test_finish_with
from tests.integration.worker.test_finish_with import HOLDER, FakeHost, block, committed, insert, lease_on
from tests.integration.worker.test_flow import data, kinds
from tests.integration.worker.test_worker import made_bench, working
from tests.statements import arguments

caller, shared_dsn = test_finish_with.caller, test_finish_with.shared_dsn
LATER = datetime.now(UTC) + timedelta(days=1)


@pytest.fixture
async def bench(any_migrated_dsn):
    async with made_bench(any_migrated_dsn, heartbeat_s=0.2) as made:
        await made.conn.execute("CREATE TABLE data (what text)")
        yield made


async def claim(bench, **options):
    await bench.store.enqueue(NewJob("work", "null", **options))
    (job,) = await bench.store.claim([ClaimRequest("work", 1, 300.0, 3)], holder=HOLDER)
    return job.lease


@asynccontextmanager
async def old_snapshot(bench, lease, isolation="repeatable_read"):
    conn = await asyncpg.connect(bench.store.database.target.dsn)
    try:
        async with conn.transaction(isolation=isolation):
            await conn.execute("INSERT INTO data VALUES ('long')")
            renewal = arguments(
                "renew.sql", ids=[lease.job_id], epochs=[lease.epoch], lease_s=[300.0], progress=["50"], holder=HOLDER
            )
            assert await bench.conn.fetchval(queue_sql("renew.sql", "rota"), *renewal, column=1) is False
            yield conn
    finally:
        await conn.close()


def finish(conn, lease, *follow_ups):
    return FinishWith(conn, lease=lease, host=FakeHost(*follow_ups), result=7)


@pytest.mark.ci
@pytest.mark.matrix
def test_it_commits_with_every_library(caller):
    for isolation, follow_ups in (("REPEATABLE READ", []), ("SERIALIZABLE", [NewJob("next")])):
        lease = lease_on(caller.dsn)
        caller.begin()
        caller.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}")
        insert(caller, "a")
        committed(caller.dsn, "UPDATE rota.open_jobs SET heartbeat_at = now() RETURNING id")
        block(caller, finish(caller.conn, lease, *follow_ups), lambda: None)
        caller.commit()
    committed(caller.dsn, queue_sql("apply_dependency_changes.sql", "rota"))
    assert committed(caller.dsn, "SELECT what FROM data") == ["a", "a"]
    assert committed(caller.dsn, "SELECT result FROM rota.ended_jobs WHERE state = 'done'") == [7, 7]
    assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs") == ["next"]


@pytest.mark.ci
@pytest.mark.parametrize(("isolation", "dies"), [("thread", False), ("process", False), ("process", True)])
async def test_a_task_that_reports_progress_succeeds_in_its_first_try(bench, isolation, dies):
    bench.app.job("work", isolation=isolation, max_tries=1)(flow_program.write_late)
    job = await bench.app.enqueue("work", (bench.store.database.target.dsn, dies))
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.last_error, await bench.app.result(job)) == (State.DONE, None, "own")
    assert await data(bench) == ["long"]
    assert await bench.conn.fetch("SELECT FROM rota.tries UNION ALL SELECT FROM rota.pending_successes") == []


async def test_a_snapshot_without_a_later_heartbeat_ends_the_job_itself(bench):
    lease = await claim(bench)
    async with bench.conn.transaction(isolation="serializable"):
        await finish(bench.conn, lease)
    assert await bench.value("SELECT state FROM rota.jobs") == "done"


@pytest.mark.ci
@pytest.mark.parametrize(
    "lose",
    [
        lambda store, lease: store.sweep(now=LATER),
        lambda store, lease: store.release([Release(lease)]),
        lambda store, lease: store.cancel([lease.job_id]),
        lambda store, lease: store.finish([Finish(lease, Outcome.FAILED)]),
    ],
    ids=["swept", "released", "cancelled", "failed"],
)
async def test_a_lease_that_was_lost_after_the_snapshot_commits_nothing(bench, lose):
    lease = await claim(bench)
    async with old_snapshot(bench, lease) as conn:
        await lose(bench.store, lease)
        with pytest.raises(asyncpg.SerializationError):
            await finish(conn, lease)
    assert await data(bench) == []


async def test_nothing_overrules_the_success_of_a_worker_that_dies_after_the_commit(bench):
    lease = await claim(bench)
    async with old_snapshot(bench, lease) as conn:
        dependent = await bench.store.enqueue(NewJob("next", after=(lease.job_id,)))
        await finish(conn, lease)
        assert await bench.store.sweep(now=LATER) == []
    for overrule in (
        lambda: bench.store.release([Release(lease)]),
        lambda: bench.store.finish([Finish(lease, Outcome.FAILED)]),
        lambda: bench.conn.fetch(
            queue_sql("sweep.sql", "rota"),
            *arguments(
                "sweep.sql", limit=9, grace_s=1.0, now=LATER, strict=[], outage_grace_s=0.0, had_duplicate=False
            ),
        ),
    ):
        with pytest.raises(Exception, match="tries_pkey"):
            await overrule()
    await bench.store.cancel([lease.job_id])
    assert await bench.store.sweep(now=LATER) == []
    row = await bench.conn.fetchrow("SELECT state, result, progress, payload FROM rota.ended_jobs")
    assert tuple(row) == ("done", "7", "50", "null")
    (job,) = await bench.store.claim([ClaimRequest("next", 1, 300.0, 3)], holder=HOLDER)
    assert job.id == dependent.id


async def test_a_worker_that_must_exit_gives_back_its_other_jobs(bench):
    lease, other = await claim(bench), await claim(bench)
    async with old_snapshot(bench, lease) as conn:
        await finish(conn, lease)
    await write_final(bench.store, FinalWrites([], [Release(lease), Release(other)], None))
    assert await bench.value("SELECT array_agg(state ORDER BY id) FROM rota.jobs") == ["done", "queued"]


@pytest.mark.ci
async def test_a_job_whose_worker_dies_before_the_commit_runs_again(bench):
    lease = await claim(bench)
    async with old_snapshot(bench, lease) as conn:
        await finish(conn, lease, NewJob("next"))
        await conn.execute("ROLLBACK")
    assert not await bench.store.apply_success(lease)
    assert [one.state for one in await bench.store.sweep(now=LATER)] == [State.QUEUED]
    assert (await data(bench), await kinds(bench)) == ([], ["work"])


async def test_a_run_cannot_succeed_twice(bench):
    lease, host = await claim(bench), FakeHost()
    async with old_snapshot(bench, lease) as conn:
        await FinishWith(conn, lease=lease, host=host, result=1)
    with pytest.raises(rota.LeaseLost):
        await FinishWith(bench.conn, lease=lease, host=host, result=2)


@pytest.mark.ci
async def test_serializable_jobs_do_not_conflict_with_each_other(bench):
    first, second = await claim(bench), await claim(bench)
    async with old_snapshot(bench, first, "serializable") as one, old_snapshot(bench, second, "serializable") as two:
        await finish(one, first, NewJob("next"))
        await finish(two, second, NewJob("next"))
    assert await bench.store.apply_success(first)
    assert await bench.value("SELECT count(*) FROM rota.jobs WHERE state = 'done'") == 2


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("key", [rota.open_key("k"), rota.queued_key("k")], ids=["open", "queued"])
async def test_a_follow_up_can_take_over_the_key(bench, key):
    lease = await claim(bench, dedupe=key)
    async with old_snapshot(bench, lease) as conn:
        with pytest.raises(Exception, match="does not exist"):
            await finish(conn, lease, NewJob("invalid", dedupe=key, after=(uuid4(),)))
    async with old_snapshot(bench, lease) as conn:
        jobs = [build_job(kind, None, order_key="o", dedupe=key if kind == "b" else None) for kind in "abc"]
        await finish(conn, lease, *jobs)
    assert await bench.store.apply_success(lease)
    assert await kinds(bench) == ["work", "a", "b", "c"]


async def test_a_success_that_cannot_be_applied_yet_does_not_stop_the_sweep(bench):
    lease, other = await claim(bench), await claim(bench)
    async with old_snapshot(bench, lease) as conn:
        await finish(conn, lease)
    await bench.conn.execute("ALTER TABLE rota.ended_jobs ADD CONSTRAINT closed CHECK (false)")
    await bench.conn.execute("UPDATE rota.open_jobs SET lease_until = now()")
    assert [one.lease for one in await bench.store.sweep()] == [other]
    assert "closed" in await bench.value("SELECT last_error FROM rota.jobs WHERE state = 'leased'")
    await bench.conn.execute("ALTER TABLE rota.ended_jobs DROP CONSTRAINT closed")
    await bench.store.sweep()
    assert await bench.value("SELECT state FROM rota.ended_jobs") == "done"


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("is_open", [False, True])
async def test_a_long_step_commits_and_the_worker_ends_the_job_without_a_poll(migrated_dsn, is_open):
    async with made_bench(migrated_dsn, heartbeat_s=0.2, poll_s=60) as bench:
        await bench.conn.execute("CREATE TABLE data (what text)")

        @bench.app.job(max_tries=1)
        def work(ctx: rota.Context) -> None:
            with psycopg.connect(migrated_dsn) as conn:
                conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
                if is_open:
                    conn.execute("SELECT 1")
                ctx.step("long", lambda: flow_program.await_heartbeat(ctx, conn, migrated_dsn), conn=conn)
                ctx.finish_with(conn).write()

        job = await bench.app.enqueue(work, dedupe=rota.queued_key("k"))
        async with working(bench.app):
            row = await bench.ends(job.id, within_s=30)
        assert (row.state, row.last_error, await data(bench)) == (State.DONE, None, ["long"])
        assert await bench.value("SELECT dedupe_key FROM rota.jobs") is None
