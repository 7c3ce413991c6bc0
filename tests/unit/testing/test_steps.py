"""Steps, signals, children and `after` in the in-memory queue of `rota.testing`."""

import asyncio
import threading
from dataclasses import dataclass
from datetime import timedelta

import pytest

import rota
from rota.testing import in_memory
from rota.testing.answers import NoAnswer


@dataclass
class Receipt:
    cents: int


@pytest.fixture
def app():
    return rota.App()


@pytest.fixture
def calls():
    return []


@pytest.fixture(params=["coroutine", "thread", "process"])
def order(request, app, calls):
    def charge(cents: int) -> Receipt:
        calls.append("charge")
        return Receipt(cents)

    async def as_coroutine(ctx, cents: int):
        calls.append("start")
        receipt = await ctx.step("charge", charge, cents)
        await ctx.sleep("cool-off", 3600)
        return [receipt.cents, await ctx.wait("approval", timeout_s=timedelta(days=1), default="late")]

    def as_function(ctx, cents: int):
        calls.append("start")
        receipt = ctx.step("charge", charge, cents)
        ctx.sleep("cool-off", 3600)
        return [receipt.cents, ctx.wait("approval", timeout_s=timedelta(days=1), default="late")]

    options = {"timeout_s": 60} if request.param == "process" else {}
    if options:
        as_function.__qualname__ = "as_function"
    return app.job("order", max_tries=1, **options)(as_coroutine if request.param == "coroutine" else as_function)


async def test_a_sleep_follows_the_clock_and_a_signal_resumes_the_job(app, order, calls):
    with in_memory(app) as queue:
        job = await app.enqueue(order, 500)
        (run,) = await queue.drain(for_s=3599)
        assert (run.state, run.waits_for, run.error) == ("queued", ("cool-off",), None)
        (run,) = await queue.drain(for_s=1)
        assert run.waits_for == ("approval",)
        assert await app.signal(job, "approval", "ann")
        await queue.drain()
        assert await app.result(job) == [500, "ann"]
    assert calls == ["start", "charge", "start", "start"]


def test_a_wait_times_out_and_then_refuses_its_signal(app, order):
    with in_memory(app) as queue:
        job = app.sync.enqueue(order, 500)
        queue.sync.drain(for_s=timedelta(hours=25))
        assert app.sync.result(job) == [500, "late"]
        with pytest.raises(rota.SignalRefused, match="approval"):
            app.sync.signal(job, "approval")


def test_replay_steps_runs_the_handler_again_after_each_step(app, order, calls):
    with in_memory(app, replay_steps=True) as queue:
        job = app.sync.enqueue(order, 500)
        app.sync.signal(job, "approval")
        runs = queue.sync.drain(for_s=3600)
        assert app.sync.result(job) == [500, True]
    assert [run.waits_for for run in runs] == [("charge",), ("cool-off",), ("cool-off",), ("approval",), ()]
    assert (calls.count("start"), calls.count("charge")) == (5, 1)


def test_run_one_runs_steps_until_the_job_must_wait(app, order, calls):
    with in_memory(app) as queue:
        for _ in range(2):
            assert queue.sync.run_one(order, 500).waits_for == ("cool-off",)
        assert not queue.jobs
    assert calls == ["start", "charge"] * 2


def test_a_signal_runs_the_job_at_once_in_eager_mode(app):
    @app.job
    def approve(ctx, _payload):
        return ctx.wait("approval")

    with in_memory(app, runs_at_once=True):
        job = app.sync.enqueue(approve)
        app.sync.signal(job, "approval", 7)
        assert app.sync.result(job) == 7


async def test_the_result_of_a_waiting_job_names_what_it_waits_for(app):
    @app.job
    async def approve(ctx, _payload):
        await ctx.wait("approval")

    @app.job
    async def parent(ctx, _payload):
        await ctx.join("all", [await ctx.spawn("child", approve)])

    with in_memory(app) as queue:
        job = await app.enqueue(parent)
        later = await app.enqueue(parent, after=[job])
        await queue.drain(for_s=timedelta(days=3650))
        (child,) = queue.assert_enqueued(approve)
        for waiting, text in ((child.id, "signal approval"), (job, "1 job of join all"), (later, "1 earlier job")):
            with pytest.raises(rota.ResultTimeout, match=f"is waiting for {text}"):
                await app.result(waiting)


@pytest.mark.parametrize("replay_steps", [False, True])
async def test_a_join_gets_results_and_failures_in_order(app, replay_steps):
    @app.job(max_tries=1)
    async def part(ctx, number: int) -> int:
        await ctx.sleep("slow", 10 - number)
        return 6 // number

    @app.job
    async def film(ctx, _payload):
        parts = await asyncio.gather(*(ctx.spawn(f"part-{number}", part, number) for number in range(3)))
        results = await ctx.join("parts", parts, check=False)
        return [type(one).__name__ if isinstance(one, Exception) else one for one in results]

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(film)
        await queue.drain(for_s=10)
        assert await app.result(job) == ["JobFailed", 6, 3]
        queue.assert_enqueued(part, count=3)


async def test_a_failed_try_of_a_step_is_the_error_of_its_run(app):
    async def flaky():
        raise ConnectionError("refused")

    @app.job(max_tries=2, retry=rota.Fixed(30))
    async def tolerant(ctx, _payload):
        try:
            await ctx.step("call", flaky)
        except rota.StepFailed:
            return "gave up"

    with in_memory(app, replay_steps=True) as queue:
        job = await app.enqueue(tolerant)
        with pytest.raises(ConnectionError, match="refused"):
            await queue.drain(reraise=True)
        assert (queue.job(job.id).tries, queue.ran[0].waits_for) == (0, ("call",))
        await queue.drain(for_s=30, reraise=True)
        assert await app.result(job) == "gave up"


async def test_a_command_without_an_answer_fails_the_test_from_inside_a_step(app):
    @app.job
    async def encode(ctx, _payload):
        async def run():
            await ctx.run("ffmpeg", {})

        await ctx.step("encode", run, max_tries=1)

    with in_memory(app) as queue:
        await app.enqueue(encode)
        with pytest.raises(NoAnswer):
            await queue.drain()


async def test_retry_continues_a_job_or_starts_at_a_step(app, calls):
    @app.job(max_tries=1)
    async def ship(ctx, _payload):
        await ctx.step("pack", calls.append, "pack")
        await ctx.step("label", calls.append, "label")
        await ctx.step("send", lambda: 1 // (calls.count("label") - 1))

    with in_memory(app) as queue:
        job = await app.enqueue(ship)
        await queue.drain()
        queue.retry(job)
        (run,) = await queue.drain()
        assert (run.state, calls) == ("failed", ["pack", "label"])
        queue.retry(job, from_step="label")
        (run,) = await queue.drain()
        assert (run.state, calls) == ("done", ["pack", "label", "label"])
        with pytest.raises(AssertionError, match="is done"):
            queue.retry(job)


async def test_retry_does_not_repeat_a_failed_step_that_the_handler_has_dealt_with(app, calls):
    def charge():
        calls.append("charge")
        raise ConnectionError

    @app.job(max_tries=1)
    async def order(ctx, _payload):
        try:
            await ctx.step("charge", charge)
        except rota.StepFailed:
            await ctx.step("invoice", asyncio.sleep, 0.001)
        raise RuntimeError("after both")

    with in_memory(app) as queue:
        job = await app.enqueue(order)
        await queue.drain()
        queue.retry(job)
        await queue.drain()
        assert calls == ["charge"]
        assert [(step.name, step.state) for step in await app.steps(job)] == [("charge", "failed"), ("invoice", "done")]


async def test_after_waits_for_jobs_and_follows_their_failure(app):
    @app.job(max_tries=1)
    async def divide(ctx, number: int):
        return 1 // number

    with in_memory(app) as queue:
        good, bad = await app.enqueue(divide, 1, delay_s=60), await app.enqueue(divide, 0)
        jobs = [
            await app.enqueue(divide, 1, after=[good]),
            await app.enqueue(divide, 1, after=[good, bad]),
            await app.enqueue(divide, 1, after=[good, bad], if_failed="run"),
        ]
        await queue.drain()
        assert [queue.job(job.id).state for job in jobs] == ["queued", "cancelled", "queued"]
        await queue.drain(for_s=60)
        assert [queue.job(job.id).state for job in jobs] == ["done", "cancelled", "done"]
        batch = await app.enqueue_batch([app.new(divide, 1, after=[bad])])
        assert (await app.batch_status(batch.id)).ended_at is not None


def test_a_plain_handler_can_await_steps_on_its_own_event_loop(app):
    @app.job
    def bridge(ctx, _payload):
        async def inner():
            return await ctx.step("answer", lambda: 42)

        return asyncio.run(inner())

    with in_memory(app) as queue:
        assert queue.sync.run_one(bridge, reraise=True).result == 42


async def test_the_plain_step_of_a_coroutine_does_not_block_the_loop(app):
    @app.job
    async def where(ctx, _payload):
        return await ctx.step("thread", threading.get_ident)

    with in_memory(app) as queue:
        assert (await queue.run_one(where, reraise=True)).result != threading.get_ident()
