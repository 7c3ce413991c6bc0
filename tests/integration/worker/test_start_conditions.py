"""Queues, deadlines, order keys and key limits with real workers and concurrent transactions."""

import asyncio
import shutil
from collections import Counter, defaultdict
from pathlib import Path

import asyncpg
import pytest

import rota
from rota import testing
from rota.queue.conditions import Served
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, Outcome
from rota.queue.limits import Limits
from rota.worker.claiming.io import condition_loop
from tests.integration.console.running_worker import working
from tests.integration.programs import ROTA, running

pytestmark = pytest.mark.ci


@pytest.fixture
async def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.1))
    yield app
    await app.stop()


async def value(app, expression):
    return (await (await app._database()).fetch(f"SELECT {expression}"))[0][0]


@pytest.mark.soak
async def test_each_worker_runs_the_jobs_of_its_queues(app, tmp_path):
    shutil.copy(Path(__file__).with_name("conditions_program.py"), tmp_path / "shop.py")

    def worker(name, *flags):
        environ = {"ROTA_DSN": app.settings.dsn, "WORKER": name}
        return running([*ROTA, "worker", "shop:app", *flags], folder=tmp_path, environ=environ, name=name)

    nowhere = await app.enqueue("in_child", queue="nowhere", priority=9)
    expected = [
        (app.new("in_child"), "usual"),
        (app.new("in_child", queue="default"), "usual"),
        (app.new("in_child", queue="build:big"), "other"),
        (app.new("in_child", {"retry_on": "build:big"}), "other"),
        (app.new("mail", tenant="acme"), "other"),
    ]
    jobs = await app.enqueue_many([job for job, _ in expected])
    with worker("usual", "--role", "default"), worker("other", "-Q", "build:big,mail"):
        assert [await app.result(job, timeout_s=120) for job in jobs] == [name for _, name in expected]
    assert (await app.status(nowhere)).state == "queued"


@pytest.mark.parametrize("options", [{}, {"prefetch": 5}, {"limits": Limits(fleet=9)}, {"limits": Limits(fair=True)}])
async def test_each_claim_keeps_to_its_queues(app, options):
    store = Store(await app._database(), served=Served(("a",), ("guest",)))
    kinds = ["guest", "own"]
    jobs = {
        (await app.enqueue(kind, queue=queue, tenant="acme")).id: (kind, queue)
        for kind in kinds
        for queue in (None, "b", "a")
    }
    claim = store.claim_turns if "limits" in options else store.claim
    claimed = await claim([ClaimRequest(kind, 9, 60, 3, **options) for kind in kinds], holder="test")
    assert {jobs[job.id] for job in claimed} == {("guest", "a"), ("own", "a"), ("own", None)}
    assert (await store.poll(kinds, holder="test")).next_due_s is None
    assert await store.next_priorities(kinds) == {}


async def test_a_muted_kind_still_wakes_the_workers_of_another_queue(app):
    store, woken = await app._store(), asyncio.Event()
    await store.wait("usual", kinds=["work"], seconds=300)
    assert await store.mute("usual", kinds=["work"], seconds=300) == {"work"}
    conn = await asyncpg.connect(app.settings.dsn)
    await conn.add_listener("rota_wake", lambda *_: woken.set())
    await app.enqueue("work", queue="urgent")
    await asyncio.wait_for(woken.wait(), 30)
    await conn.close()


@pytest.mark.soak
async def test_competing_workers_keep_order_and_limits_through_retries_and_steps(app):
    events, active, most = defaultdict(list), Counter(), Counter()

    async def apply(ctx: rota.Context, payload: list[int]):
        account, number = payload
        events[account].append(number)
        if number == 3:
            await ctx.sleep("pause", 0.02)
        active[account % 2] += 1
        most[account % 2] = max(most[account % 2], active[account % 2])
        await asyncio.sleep(0.005)
        active[account % 2] -= 1
        events[account].append(number)
        return rota.Retry(0.01) if number % 4 == 0 and ctx.job.tries == 1 else None

    app.job("credit")(apply)
    app.job("debit", fair=True)(apply)

    async def produce(account):
        limit = rota.KeyLimit(f"bank:{account % 2}", concurrency=2)
        for number in range(8):
            last = await app.enqueue(
                ["credit", "debit"][number % 2],
                [account, number],
                order_key=f"account:{account}",
                key_limit=limit,
                priority=number,
                tenant=f"tenant {account % 3}",
            )
        await app.result(last, timeout_s=120)

    async with working(app), working(app):
        await asyncio.gather(*map(produce, range(10)))
    assert [(seen == sorted(seen), len(set(seen))) for seen in events.values()] == [(True, 8)] * 10
    assert max(most.values()) <= 2


@pytest.mark.parametrize("key", [{"order_key": "k"}, {"key_limit": rota.KeyLimit("k", concurrency=1)}])
async def test_open_transactions_lose_no_job_and_block_no_completion(app, key):
    store, request = await app._store(), [ClaimRequest("work", 9, 60, 3)]

    async def started():
        async with asyncio.timeout(60):
            while not (jobs := await store.claim(request, holder="test")):
                await store.admit()
        (job,) = jobs
        return job

    conn = await asyncpg.connect(app.settings.dsn)
    async with conn.transaction(isolation="repeatable_read"):
        late = await app.enqueue("work", conn=conn, **key)
        await app.enqueue("work", **key)
        first = await started()
    assert not (await store.admit()).kinds
    async with conn.transaction():
        await conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", late.id)
        await store.finish([Finish(first.lease, Outcome.DONE)])
        assert not (await store.admit()).kinds
    await conn.close()
    assert (await started()).id == late.id


async def test_an_admission_reports_each_job(app):
    await app.enqueue_many([app.new("work", order_key=key) for key in "aabc"])
    assert (await (await app._store()).admit()).kinds == ["work"] * 3


async def test_a_worker_without_jobs_does_not_wait_for_a_larger_admission(app, monkeypatch):
    for name in ("GATHER_S", "PAUSE_S_MAX", "BEHIND_S"):
        monkeypatch.setattr(condition_loop, name, 3600)
    app.job("work")(lambda: "done")
    jobs = await app.enqueue_many([app.new("work", order_key=key) for key in "abc" * 3])
    async with working(app):
        assert [await app.result(job, timeout_s=60) for job in jobs] == ["done"] * 9


async def test_demand_counts_what_could_start_in_each_queue(app):
    app.job("work")(lambda: None)
    async with working(app):
        while not await value(app, "count(*) FROM rota.declared_kinds"):
            await asyncio.sleep(0.01)

    async def demand():
        return [await value(app, f"rota.demand(role => '{role}')") for role in ("all", "default", "build:big")]

    limited = app.new("work", queue="build:big", key_limit=rota.KeyLimit("k", concurrency=3))
    await app.enqueue_many([limited] * 20)
    assert await demand() == [1, 0, 1]
    await (await app._store()).admit()
    await app.enqueue_many([app.new("work")] * 2)
    assert await demand() == [5, 2, 3]
    await (await app._store()).claim([ClaimRequest("work", 9, 60, 3)], holder="test")
    assert await demand() == [5, 2, 3]
    await app.enqueue_many([app.new("work", queue="build:big")] * 20)
    assert await value(app, "rota.workers_needed()") == 3


@pytest.mark.soak
async def test_sql_has_the_same_options_and_a_drain_skips_the_window_of_a_rate(app):
    @app.job
    def work(ctx):
        return ctx.metadata

    rate = """limit_key => 'k', key_rate_count => 1, key_rate_s => 3600, metadata => '{"by": "sql"}'"""
    jobs = [await value(app, f"id FROM rota.enqueue_with('work', {rate}, expires_s => 5000)") for _ in range(3)]
    await testing.drain(app, for_s=9000)
    assert await app.result(jobs[1]) == {"by": "sql"}
    with pytest.raises(rota.JobFailed, match="expired: It did not start by"):
        await app.result(jobs[2])
    for invalid in (
        "queue => 'a,b'",
        "expires_s => 0",
        "expires_s => 'NaN'",
        "expires_at => 'infinity'",
        "order_key => ''",
        "limit_key => 'k'",
        "key_concurrency => 1",
        "metadata => '[]'",
    ):
        with pytest.raises(asyncpg.InvalidParameterValueError, match=f"^rota: .*{invalid.split()[0]}"):
            await value(app, f"rota.enqueue_with('work', {invalid})")
