"""A signal that was sent in time decides its race, however late its transaction ends."""

import asyncio
from contextlib import asynccontextmanager, suppress

import asyncpg
import pytest

import rota
from rota.queue.io.steps import SqlSteps
from rota.queue.steps import Step
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

__all__ = ["bench"]  # a fixture

HOUR_S = 3600


@asynccontextmanager
async def transaction(bench, isolation="read committed"):
    conn = await asyncpg.connect(bench.app.settings.dsn)
    try:
        await conn.execute(f"BEGIN ISOLATION LEVEL {isolation}")
        yield conn
    finally:
        await conn.close()


@pytest.fixture
def probes(monkeypatch):
    """The writes that have found a signal in an open transaction."""
    found, write = [], SqlSteps.write

    async def watching(*args, **options):
        steps = await write(*args, **options)
        found.extend(step for step in steps if isinstance(step, Step) and step.is_being_signalled)
        return steps

    monkeypatch.setattr(SqlSteps, "write", watching)
    return found


async def first(ctx, _gate):
    return (await ctx.first(paid=ctx.wait("paid"), late=ctx.sleep("deadline", HOUR_S)))[0]


async def against_a_step(ctx, gate):
    return (await ctx.first(paid=ctx.wait("paid"), late=ctx.step("work", gate.wait)))[0]


async def against_a_join(ctx, _gate):
    child = await ctx.spawn("child", "unserved")
    return (await ctx.first(paid=ctx.wait("paid"), late=ctx.join("join", [child], check=False)))[0]


async def by_wait(ctx, _gate):
    paid, late = asyncio.create_task(ctx.wait("paid")), asyncio.create_task(ctx.sleep("deadline", HOUR_S))
    done, pending = await asyncio.wait([paid, late], return_when=asyncio.FIRST_COMPLETED)
    pending.pop().cancel()
    return "paid" if paid in done else "late"


async def stored_timeout(ctx, _gate):
    with suppress(TimeoutError):
        return await asyncio.wait_for(asyncio.gather(ctx.wait("paid")), HOUR_S) and "paid"
    return "late"


async def timeout_in_memory(ctx, gate):
    """Its timeout expires when the gate opens."""

    async def expire():
        await gate.wait()
        await asyncio.sleep(0.1)
        timeout.reschedule(0)

    with suppress(TimeoutError):
        async with asyncio.timeout(50) as timeout:
            expiring = asyncio.create_task(expire())
            try:
                return await ctx.wait("paid") and "paid"
            finally:
                expiring.cancel()
    return "late"


def cases():
    for decide in (first, against_a_step, against_a_join, by_wait, stored_timeout, timeout_in_memory):
        for ending in ("COMMIT", "ROLLBACK"):
            is_basic = ending == "COMMIT" and decide in (by_wait, against_a_step)
            yield pytest.param(decide, ending, marks=() if is_basic else pytest.mark.ci)


@pytest.mark.parametrize(("decide", "ending"), list(cases()))
async def test_the_rival_waits_for_the_transaction_without_a_slot(bench, probes, decide, ending):
    app, gate = bench.app, asyncio.Event()

    @app.job(max_tries=1)
    async def order(ctx):
        winner = await decide(ctx, gate)
        await ctx.sleep("replay", 0.01)
        return winner

    async with working(app), transaction(bench) as conn:
        job = await app.enqueue(order)
        await until(lambda: bench.value("SELECT count(*) FROM rota.steps WHERE name = 'paid'"), what="it waits")
        if decide not in (against_a_step, timeout_in_memory):
            await bench.reaches(job.id, lambda row: row.state == "queued")
        assert await app.signal(job, "paid", conn=conn)

        gate.set()
        for step in await app.steps(job):
            if step.type == "sleep":
                await app.wake(job, step.name)
            elif step.type == "spawn":
                await app.cancel(step.child_id)
        await until(lambda: probes, what="the worker finds the transaction")
        if decide is not timeout_in_memory:
            await bench.reaches(job.id, lambda row: row.state == "queued")
        await conn.execute(ending)
        assert await app.result(job, timeout_s=WAIT_S) == ("paid" if ending == "COMMIT" else "late")


@pytest.mark.ci
@pytest.mark.parametrize("ending", ["COMMIT", "ROLLBACK"])
async def test_a_timeout_in_memory_does_not_overtake_the_signal_of_another_task(bench, probes, ending):
    @bench.app.job(max_tries=1)
    async def order(ctx):
        done, _ = await asyncio.wait([paid := asyncio.create_task(ctx.wait("paid"))], timeout=3)
        paid.cancel()
        return "paid" if done else "late"

    job = await bench.app.enqueue(order)
    async with transaction(bench) as conn:
        assert await bench.app.signal(job, "paid", conn=conn)
        async with working(bench.app):
            await until(lambda: len(probes) > 1, what="the stored timeout waits for the transaction too")
            await conn.execute(ending)
            assert await bench.app.result(job, timeout_s=WAIT_S) == ("paid" if ending == "COMMIT" else "late")


async def suspended(bench, handler):
    bench.app.job("flow")(handler)
    job = await bench.app.enqueue("flow")
    async with working(bench.app):
        await bench.reaches(job.id, lambda row: row.state == "queued" and row.lease_epoch)
    return job


@pytest.mark.parametrize(
    "isolation",
    ["read committed", *(pytest.param(level, marks=pytest.mark.ci) for level in ("repeatable read", "serializable"))],
)
async def test_only_one_of_two_racing_signals_is_accepted(bench, isolation):
    async def flow(ctx):
        await ctx.first(approve=ctx.wait("approve"), reject=ctx.wait("reject"))

    job = await suspended(bench, flow)
    async with transaction(bench, isolation) as one, transaction(bench, isolation) as two:
        assert await bench.app.signal(job, "reject", conn=one)
        with pytest.raises(rota.SignalRefused, match="lost a race"):
            await bench.app.signal(job, "approve", conn=one)
        second = asyncio.create_task(bench.app.signal(job, "approve", conn=two))
        await until(lambda: bench.value("SELECT pg_blocking_pids($1)", two.get_server_pid()), what="it is blocked")
        await one.execute("COMMIT")
        with pytest.raises(rota.SignalRefused if isolation == "read committed" else asyncpg.SerializationError):
            await second


async def test_a_signal_does_not_overtake_the_messages_of_its_transaction(bench):
    job = await bench.app.enqueue("flow")
    async with transaction(bench) as conn:
        await bench.app.send(job, "item", 1, conn=conn)
        await bench.app.signal(job, "done", conn=conn)
        await conn.execute("COMMIT")
    assert await bench.value("SELECT m.sent_at < s.ended_at FROM rota.messages AS m, rota.steps AS s")
