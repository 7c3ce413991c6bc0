"""Compensation and `app.wake` on a real worker, wherever the handler runs."""

import asyncio

import pytest

import rota
from tests.integration.steps import saga_program as program
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture

SUSPENDED = "SELECT count(*) FROM rota.open_jobs WHERE state = 'queued' AND run_after > now() + interval '10 minutes'"


async def exists(path):
    return path.exists()


async def cancelled(app, job):
    with pytest.raises(rota.JobCancelled, match="Not wanted"):
        await app.result(job, timeout_s=WAIT_S)


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["auto", "process"])
@pytest.mark.parametrize("handler", [program.order, program.plain_order])
async def test_a_cancel_during_a_step_lets_it_finish_and_then_refunds(bench, tmp_path, handler, isolation):
    app = bench.app
    app.job("order", compensate=True, isolation=isolation, retry=rota.Fixed(0))(handler)
    (tmp_path / "hold-charge").touch()
    if isolation == "process":
        (tmp_path / "crash-refund").touch()
    async with working(app):
        job = await app.enqueue("order", str(tmp_path))
        await until(lambda: exists(tmp_path / "began-charge"), what="the charge begins")
        assert [await app.cancel(job, reason=reason) for reason in ("Not wanted", "Again")] == ["leased"] * 2
        (tmp_path / "hold-charge").unlink()
        await cancelled(app, job)
    assert (tmp_path / "effects").read_text().split() == ["charge", "refund"]
    assert [step.state for step in await app.steps(job)] == ["done", "cancelled", "done", "done"]


async def test_each_job_that_has_charged_refunds_whenever_its_cancel_arrives(bench):
    app, charged, refunded = bench.app, set(), []

    @app.job(compensate=True)
    async def order(ctx):
        try:
            await ctx.step("charge", lambda: charged.add(ctx.job.id))
            await ctx.sleep("short", 0.02)
            await asyncio.gather(ctx.wait("approval"), ctx.sleep("long", 3600))
        except rota.JobCancelled:
            await ctx.step("refund", refunded.append, ctx.job.id)
            raise

    async def cancel_after(delay_s):
        job = await app.enqueue(order)
        await asyncio.sleep(delay_s)
        await app.cancel(job, reason="Not wanted")
        await cancelled(app, job)

    async with working(app):
        await asyncio.gather(*(cancel_after(number / 100) for number in range(60)))
    assert charged <= set(refunded) and len(refunded) == len(set(refunded))


async def test_force_stops_a_compensation_that_hangs(bench):
    app, began = bench.app, asyncio.Event()

    async def hang():
        began.set()
        await asyncio.Event().wait()

    @app.job(compensate=True)
    async def order(ctx):
        try:
            await ctx.wait("approval")
        except rota.JobCancelled:
            await ctx.step("refund", hang)

    async with working(app):
        job = await app.enqueue(order)
        await until(lambda: bench.value(SUSPENDED), what="the job is suspended")
        await app.cancel(job)
        await asyncio.wait_for(began.wait(), WAIT_S)
        await app.cancel(job, reason="Not wanted", force=True)
        await cancelled(app, job)


async def test_a_compensation_cannot_succeed_with_finish_with(bench):
    @bench.app.job(compensate=True)
    async def order(ctx):
        try:
            await ctx.wait("approval")
        except rota.JobCancelled:
            async with ctx.connection() as conn, ctx.finish_with(conn):
                pass

    async with working(bench.app):
        job = await bench.app.enqueue(order)
        await until(lambda: bench.value(SUSPENDED), what="the job is suspended")
        await bench.app.cancel(job)
        with pytest.raises(rota.JobFailed, match="cannot succeed"):
            await bench.app.result(job, timeout_s=WAIT_S)


async def test_a_sleep_is_ended_during_a_step_and_in_a_suspended_job(bench):
    app = bench.app

    @app.job
    async def flow(ctx):
        async def sleeper():
            await ctx.sleep("first", 3600)
            woken.set()

        woken = asyncio.Event()
        await asyncio.gather(sleeper(), ctx.step("long", woken.wait))
        await ctx.sleep("second", 3600)

    async with working(app):
        job = await app.enqueue(flow)
        await until(lambda: app.wake(job, "first"), what="the first sleep is ended")
        await until(lambda: bench.value(SUSPENDED), what="the job is suspended")
        assert await asyncio.to_thread(app.sync.wake, job) is True
        await app.result(job, timeout_s=WAIT_S)
