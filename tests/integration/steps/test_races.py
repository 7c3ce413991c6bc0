"""Races and timeouts keep their outcome in coroutines, threads and child processes, with a real worker and database."""

import asyncio
from datetime import timedelta

import pytest

import rota
from rota.queue.io.steps import SqlSteps
from rota.queue.steps import NEVER
from tests.integration.steps import races_program as program
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("handler", "isolation"),
    [
        (program.awaiting, "async"),
        (program.awaiting, "process"),
        (program.blocking, "thread"),
        (program.blocking, "process"),
    ],
)
async def test_a_late_signal_is_refused(bench, handler, isolation):
    bench.app.job("flow", isolation=isolation, max_tries=1)(handler)
    async with working(bench.app):
        job = await bench.app.enqueue("flow", tenant="acme")
        await until(lambda: bench.value("SELECT count(*) FROM rota.steps WHERE name = 'approval'"), what="it waits")
        await bench.reaches(job.id, lambda row: row.run_after == NEVER)
        with pytest.raises(rota.SignalRefused, match="lost a race"):
            await bench.app.signal(job, "paid")
        await bench.app.signal(job, "approval")
        assert await bench.app.result(job, timeout_s=WAIT_S) == ["late", "TimeoutError"]
    assert "paid" in [step.name for step in await bench.app.steps(job) if step.abandoned]


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_a_late_worker_takes_the_messages_that_came_before_the_end_of_a_sleep(bench, isolation):
    app = bench.app
    app.job("auction", isolation=isolation, max_tries=1)(program.auction)
    close = await bench.value("SELECT now() - interval '1 minute'")
    job = await app.enqueue("auction", close)
    for topic in ("first", "last"):
        for amount, before_s in ((10, 3), (20, 2), (30, 1), (99, -1)):
            sent_at = close - timedelta(seconds=before_s)
            await bench.value(f"SELECT rota.send('{job.id}', '{topic}', '{amount}', at => '{sent_at}')")
    async with working(app):
        assert await app.result(job, timeout_s=WAIT_S) == [[10, 20, 30]] * 2
    assert await bench.value("SELECT array_agg(value) FROM rota.messages") == ["99", "99"]


async def test_a_replay_needs_no_query_for_each_finished_join(bench, monkeypatch):
    reads, dependencies = [], SqlSteps.dependencies
    monkeypatch.setattr(SqlSteps, "dependencies", lambda *args: reads.append(args[2]) or dependencies(*args))

    @bench.app.job
    async def double(ctx, number: int) -> int:
        return 2 * number

    @bench.app.job
    async def flow(ctx):
        async def one(number):
            async with semaphore:
                child = await ctx.spawn(f"spawn-{number}", double, number)
                return (await ctx.join(f"join-{number}", [child]))[0]

        semaphore = asyncio.Semaphore(3)
        return await asyncio.gather(*map(one, range(40)))

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S) == list(range(0, 80, 2))
    assert len(reads) < 2 * 40
