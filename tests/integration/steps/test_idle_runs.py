"""A wait keeps no other job from starting and uses up no timeout, whatever code is around it."""

import asyncio
import time
from contextlib import suppress
from random import Random

import pytest

import rota
from rota.queue.steps import NEVER
from rota.steps import idle
from rota.steps.io.scheduler import Scheduler
from rota.testing import drain, in_memory
from rota.worker import eviction
from rota.worker.io.execution.steps import idle_runs
from tests.integration.steps import waiting_program as program
from tests.integration.steps.waiting_program import behind_a_future
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture


@pytest.fixture
def constant_polls(monkeypatch):
    """Makes a run check its calls in every iteration of the event loop, as it does on an overloaded machine."""
    monkeypatch.setattr(Scheduler, "_poll_s", lambda *_: 0)


async def count_is(bench, rows, count):
    await until(lambda: bench.value(f"SELECT count(*) = {count} FROM rota.{rows}"), what=f"{count} {rows}")


async def all_wait(bench, count):
    await count_is(bench, "steps WHERE name = 'go'", count)


async def approve(bench, jobs):
    for job in jobs:
        await bench.app.signal(job, "go", "yes")
    assert [await bench.app.result(job, timeout_s=WAIT_S) for job in jobs] == ["yes"] * len(jobs)


@pytest.mark.soak
@pytest.mark.parametrize("isolation", ["auto", "process"])
async def test_a_wait_holds_no_slot_and_outlasts_the_timeout(bench, isolation):
    for shape in program.SHAPES:
        bench.app.job(shape.__name__, limit=1, timeout_s=4, max_tries=1, isolation=isolation)(shape)
    async with working(bench.app) as worker:
        jobs = [await bench.app.enqueue(shape.__name__) for shape in program.SHAPES * 2]
        await all_wait(bench, len(jobs))
        await asyncio.sleep(5)
        await approve(bench, jobs)
    assert not any(worker.running.values())


@pytest.mark.parametrize("seed", range(3))
async def test_a_wait_keeps_no_job_from_starting_under_any_limit(bench, seed):
    random, jobs = Random(seed), []
    shapes = [shape for shape in program.SHAPES if shape is not program.polling]
    for number, limit in enumerate([{"limit": 1}, {"fleet_limit": 1}, {"tenant_limit": 1}, {}] * 2):
        others = {"compensate": random.random() < 0.5, "timeout_s": random.choice([None, 600])}
        bench.app.job(f"kind{number}", max_tries=1, **limit, **others)(random.choice(shapes))
        key = None if limit else rota.KeyLimit(str(number), concurrency=1)
        jobs += [await bench.app.enqueue(f"kind{number}", tenant="acme", key_limit=key) for _ in range(2)]
    async with working(bench.app):
        await all_wait(bench, len(jobs))
        await approve(bench, jobs)


async def test_a_job_with_a_timeout_is_suspended_in_gather(bench):
    bench.app.job("flow", timeout_s=600)(program.in_gather)
    async with working(bench.app):
        await bench.reaches((await bench.app.enqueue("flow")).id, lambda row: row.run_after == NEVER)


async def test_a_run_is_suspended_where_it_would_have_stalled(bench):
    bench.app.job("flow", lease_s=3, max_tries=1)(program.hidden)
    async with working(bench.app):
        job = await bench.app.enqueue("flow")
        await count_is(bench, "open_jobs WHERE released_as = 'suspended' AND run_after < now() + '1 hour'", 1)
        await approve(bench, [job])


async def test_the_timeout_applies_again_after_the_wait(bench):
    @bench.app.job(timeout_s=2, max_tries=1)
    async def flow(ctx):
        await behind_a_future(ctx, ctx.sleep("nap", 0.6))
        await asyncio.Event().wait()

    async with working(bench.app):
        assert "exceeded its timeout" in (await bench.ends((await bench.app.enqueue(flow)).id)).last_error


async def test_runs_continue_within_the_limit(bench):
    working_now, counts = set(), []

    @bench.app.job(limit=2)
    async def flow(ctx):
        answer = await behind_a_future(ctx)
        working_now.add(ctx.job.id)
        counts.append(len(working_now))
        await asyncio.sleep(0.1)
        working_now.remove(ctx.job.id)
        return answer

    async with working(bench.app):
        jobs = [await bench.app.enqueue(flow) for _ in range(8)]
        await all_wait(bench, 8)
        await approve(bench, jobs)
    assert len(counts) == 8 and max(counts) <= 2


@pytest.mark.matrix
@pytest.mark.parametrize("case", ["limit", "process", "thread", "fleet_limit", "tenant_limit", "key", "no slot"])
async def test_work_after_an_abandoned_wait_keeps_the_limit(bench, case, tmp_path, monkeypatch):
    if case == "no slot":
        # A run that must stay keeps its wait, after which it may exceed the limit.
        monkeypatch.setattr(eviction, "slot_wait_s", lambda report: idle.HOLD_S if report.must_stay else 0)
    handler = program.works_on_its_own_loop if case == "thread" else program.works_after_waiting
    limit = {} if case == "key" else {case if "limit" in case else "limit": 1}
    jobs = []
    for name in [shape.__name__ for shape in (*program.TIMED, program.against_a_timer)]:
        bench.app.job(name, max_tries=1, isolation="process" if case == "process" else "auto", **limit)(handler)
        (folder := tmp_path / name).mkdir()
        key = None if limit else rota.KeyLimit(name, concurrency=1)
        jobs += [await bench.app.enqueue(name, [name, str(folder)], tenant="acme", key_limit=key) for _ in range(3)]
    async with working(bench.app):
        assert [await bench.app.result(job, timeout_s=WAIT_S) for job in jobs] == [[None, 1]] * len(jobs)


@pytest.mark.ci
async def test_a_timeout_that_is_overdue_when_its_run_becomes_idle_keeps_the_limit(bench, tmp_path):
    @bench.app.job("flow", limit=1, max_tries=1)
    async def flow(ctx, blocks_loop):
        if blocks_loop:
            asyncio.get_running_loop().call_later(idle.IDLE_AFTER_S / 2, time.sleep, 0.9)
        return await program.works_after_waiting(ctx, ["in_wait", tmp_path])

    jobs = [await bench.app.enqueue("flow", blocks_loop) for blocks_loop in (False, True)]
    async with working(bench.app):
        assert [await bench.app.result(job, timeout_s=WAIT_S) for job in jobs] == [[None, 1]] * 2


@pytest.mark.ci
async def test_work_after_a_suspension_inside_a_timeout_keeps_the_limit(bench):
    working_now, counts = [], []

    async def flow(ctx):
        answer = await getattr(program, ctx.job.kind)(ctx, 3600)
        working_now.append(ctx.job.kind)
        counts.append(working_now.count(ctx.job.kind))
        await asyncio.sleep(0.6)
        working_now.remove(ctx.job.kind)
        await ctx.sleep("replay", 0.1)
        return answer

    kinds = [shape.__name__ for shape in program.TIMED[:6]]
    for kind in kinds:
        bench.app.job(kind, limit=1, max_tries=1)(flow)
    async with working(bench.app):
        jobs = [await bench.app.enqueue(kind) for kind in 2 * kinds]
        await count_is(bench, "open_jobs WHERE released_as = 'suspended'", len(jobs))
        await approve(bench, jobs)
    assert max(counts) == 1


@pytest.mark.ci
async def test_a_signal_that_comes_in_time_waits_for_a_slot_beyond_the_timeout(bench):
    app, busy = bench.app, set()

    async def flow(ctx):
        kind = ctx.job.kind
        if ctx.payload:
            busy.add(kind)
            await app.signal(ctx.payload, "go", "yes")
            await asyncio.sleep(3.5)
            return busy.remove(kind)
        await ctx.step("block", app.enqueue, kind, str(ctx.job.id))
        return await getattr(program, kind)(ctx, 3), kind in busy, ctx.job.lease.epoch

    for shape in program.TIMED:
        app.job(shape.__name__, limit=1, max_tries=1)(flow)
    async with working(app):
        for job in [await app.enqueue(shape.__name__) for shape in program.TIMED]:
            assert await app.result(job, timeout_s=WAIT_S) == ("yes", False, 1)


@pytest.mark.ci
async def test_a_timeout_that_gets_no_slot_does_not_start_again(bench, monkeypatch, constant_polls):
    monkeypatch.setattr(eviction, "slot_wait_s", lambda _: 0)
    app, freed = bench.app, asyncio.Event()

    async def flow(ctx):
        if ctx.payload:
            return await freed.wait()
        await ctx.step("block", app.enqueue, ctx.job.kind, True)
        with suppress(TimeoutError):
            return await getattr(program, ctx.job.kind)(ctx, 3600 if freed.is_set() else 2)

    for shape in program.TIMED[:5]:
        app.job(shape.__name__, limit=1, max_tries=1)(flow)
    async with working(app):
        jobs = [await app.enqueue(shape.__name__) for shape in program.TIMED[:5]]
        await count_is(bench, "open_jobs WHERE released_as = 'suspended'", len(jobs))
        freed.set()
        assert [await app.result(job, timeout_s=WAIT_S) for job in jobs] == [None] * len(jobs)


@pytest.mark.soak
async def test_a_timeout_still_fires_after_it_has_waited_for_a_slot(bench):
    @bench.app.job(max_tries=1)
    async def flow(ctx, suspends: bool):
        async def talk():
            await ctx.wait("go")
            if suspends:
                await ctx.sleep("nap", 0.1)
            await ctx.wait("never")

        with pytest.raises(TimeoutError):
            await asyncio.wait_for(talk(), 3)
        return "yes"

    async with working(bench.app):
        jobs = [await bench.app.enqueue(flow, suspends) for suspends in (False, True)]
        await count_is(bench, "steps WHERE watched_epoch = 1", 2)
        await approve(bench, jobs)


@pytest.mark.matrix
@pytest.mark.parametrize("event", ["signal", "message", "wake", "join"])
async def test_an_event_reaches_an_idle_run_without_a_poll(bench, event, monkeypatch):
    monkeypatch.setattr(idle_runs, "QUERY_S", 3600)
    app = bench.app
    other = await app.enqueue("other")

    @app.job(lease_s=600)
    async def flow(ctx):
        calls = {
            "signal": lambda: ctx.wait("go"),
            "message": lambda: ctx.receive("go", "go"),
            "wake": lambda: ctx.sleep("go", 3600),
            "join": lambda: ctx.join("go", [other]),
        }
        await behind_a_future(ctx, calls[event]())
        return ctx.job.lease.epoch

    async with working(app):
        job = await app.enqueue(flow)
        await count_is(bench, "steps WHERE watched_epoch = 1", 1)
        await count_is(bench, "steps, pg_stat_activity WHERE query ^@ 'LISTEN' AND datname = current_database()", 1)
        await {
            "signal": lambda: app.signal(job, "go"),
            "message": lambda: app.send(job, "go", 1),
            "wake": lambda: app.wake(job),
            "join": lambda: app.cancel(other),
        }[event]()
        assert await app.result(job, timeout_s=WAIT_S) == 1


@pytest.mark.matrix
@pytest.mark.parametrize("compensate", [False, True])
async def test_an_idle_run_can_be_cancelled(bench, compensate):
    bench.app.job("flow", compensate=compensate, lease_s=600)(program.hidden)
    async with working(bench.app):
        job = await bench.app.enqueue("flow")
        await count_is(bench, "steps WHERE watched_epoch = 1", 1)
        await bench.app.cancel(job)
        assert (await bench.ends(job.id)).state == "cancelled"


@pytest.mark.parametrize("shape", [program.hidden, program.in_a_thread])
async def test_the_runs_in_memory_are_bounded(bench, shape, monkeypatch):
    monkeypatch.setattr(eviction, "COROUTINES_MAX", 2)
    monkeypatch.setattr(eviction, "THREADS_MAX", 2)
    bench.app.job("flow", limit=2)(shape)
    async with working(bench.app):
        jobs = [await bench.app.enqueue("flow") for _ in range(7)]
        await all_wait(bench, 7)
        await until(lambda: bench.value("SELECT count(*) <= 4 FROM rota.jobs WHERE state = 'leased'"), what="eviction")
        await approve(bench, jobs)


@pytest.mark.matrix
@pytest.mark.parametrize("cause", ["a limit", "a background task", "an event"])
async def test_work_outside_steps_ends_although_a_suspension_has_cut_it_short(bench, cause, monkeypatch):
    monkeypatch.setattr(idle, "replay_in_s", lambda *_, **__: 0.1)

    @bench.app.job(fleet_limit=1 if cause == "a limit" else None, max_tries=1)
    async def flow(ctx, is_other: bool):
        async def ask():
            await (event.wait() if cause == "an event" else asyncio.sleep(work_s))
            await ctx.step("ask", bench.app.signal, ctx.job.id, "go", "yes")

        if is_other:
            return None
        work_s, event = 3600 if ctx.job.lease.epoch == 1 else 2, asyncio.Event()
        task, timer = asyncio.create_task(ask()), asyncio.get_running_loop().call_later(work_s, event.set)
        try:
            return (await asyncio.gather(ctx.wait("go"), *([] if cause == "a background task" else [task])))[0]
        finally:
            task.cancel()
            timer.cancel()

    async with working(bench.app):
        job, _ = await bench.app.enqueue(flow, False), await bench.app.enqueue(flow, True)
        assert await bench.app.result(job, timeout_s=WAIT_S) == "yes"


async def test_a_run_without_a_slot_releases_the_lock_that_the_running_job_needs(bench, monkeypatch):
    monkeypatch.setattr(eviction, "SLOT_WAIT_S", 0)
    lock = asyncio.Lock()

    @bench.app.job(limit=1, max_tries=1, lease_s=600)
    async def flow(ctx):
        async with lock:
            return await program.hidden(ctx)

    async with working(bench.app):
        jobs = [await bench.app.enqueue(flow) for _ in range(2)]
        await count_is(bench, "jobs WHERE state = 'leased'", 2)
        await approve(bench, jobs)


async def test_a_job_that_may_run_only_once_stays_in_memory(bench):
    bench.app.job("flow", at_most_once=True, limit=1, timeout_s=2)(program.hidden)
    async with working(bench.app):
        jobs = [await bench.app.enqueue("flow") for _ in range(2)]
        await all_wait(bench, 2)
        await asyncio.sleep(2.5)
        await approve(bench, jobs)


@pytest.mark.soak
async def test_a_stopping_worker_suspends_its_idle_runs(bench):
    bench.app.job("flow", max_tries=1, lease_s=600)(program.hidden)
    async with working(bench.app) as worker:
        job = await bench.app.enqueue("flow")
        await all_wait(bench, 1)
        worker.stop()
        await count_is(bench, "open_jobs WHERE released_as = 'suspended' AND tries = 0", 1)
    async with working(bench.app):
        await approve(bench, [job])


async def test_a_long_conversation_is_not_replayed_for_each_turn_and_lets_other_jobs_run(bench, monkeypatch):
    monkeypatch.setattr(idle, "LINGER_CALLS", 1)
    monkeypatch.setattr(idle, "LINGER_S", 600)

    @bench.app.job(limit=1)
    async def chat(ctx, turns: int):
        await ctx.step("greet", int)
        return [await ctx.receive(f"turn-{turn}", "chat") for turn in range(turns)], ctx.job.lease.epoch

    async with working(bench.app):
        job = await bench.app.enqueue(chat, 3)
        for turn in range(3):
            await count_is(bench, "steps WHERE type = 'receive'", turn + 1)
            await bench.app.result(await bench.app.enqueue(chat, 0), timeout_s=WAIT_S)
            await bench.app.send(job, "chat", turn)
        assert await bench.app.result(job, timeout_s=WAIT_S) == ([0, 1, 2], 1)


async def test_both_test_queues_suspend_an_idle_run_and_replay_it_on_changed_code(bench, monkeypatch):
    monkeypatch.setattr(idle, "TEST_PATIENCE_S", 0.3)
    monkeypatch.setattr(idle, "replay_patience_s", lambda _: 0.3)
    app = bench.app

    @app.job(max_tries=1)
    async def flow(ctx):
        if ctx.job.lease.epoch == 1:
            await ctx.step("removed", int)
        return await program.hidden(ctx), ctx.job.lease.epoch

    async def check(run):
        job = await app.enqueue(flow)
        await run(for_s=86400)
        await app.signal(job, "go", "yes")
        await run()
        assert await app.result(job, timeout_s=WAIT_S) == ("yes", 2)

    await check(lambda **options: drain(app, **options))
    with in_memory(app) as queue:
        await check(queue.drain)


@pytest.mark.ci
async def test_a_run_is_not_suspended_just_as_its_race_ends(bench, constant_polls):
    @bench.app.job(max_tries=1)
    def flow(ctx):
        return asyncio.run(program.against_a_timer(ctx, 0.8)) or "late"

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S) == "late"
