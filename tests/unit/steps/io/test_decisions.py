"""A replay repeats the decisions of the first run: races, timeouts and cancellations."""

import asyncio
import itertools
import threading
import time
from concurrent import futures
from contextlib import suppress

import anyio
import pytest
from msgspec import structs

import rota
from rota.steps import idle
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@pytest.fixture(params=[False, True], ids=["straight", "replayed"])
def replay_steps(request):
    return request.param


async def never():
    await asyncio.Event().wait()


async def finish(app, queue, job):
    await queue.drain(for_s=10_000)
    status = await app.status(job)
    assert status.state == "done", status.error
    return status.result


async def by_wait(ctx, *, cancels):
    paid, late = asyncio.create_task(ctx.wait("paid")), asyncio.create_task(ctx.sleep("deadline", 60))
    done, pending = await asyncio.wait([paid, late], return_when=asyncio.FIRST_COMPLETED)
    for task in pending if cancels else ():
        task.cancel()
    return "paid" if paid in done else "late"


async def by_first(ctx):
    return (await ctx.first(paid=ctx.wait("paid"), late=ctx.sleep("deadline", 60)))[0]


async def by_first_reversed(ctx):
    return (await ctx.first(late=ctx.sleep("deadline", 60), paid=lambda: ctx.wait("paid")))[0]


RACES = [lambda ctx: by_wait(ctx, cancels=False), lambda ctx: by_wait(ctx, cancels=True), by_first, by_first_reversed]


@pytest.mark.parametrize("race", RACES)
@pytest.mark.parametrize("worker_is_down", [False, True])
@pytest.mark.parametrize(("paid_after_s", "expected"), [(30, "ship"), (90, "void")])
async def test_a_race_has_the_same_winner_on_every_run(
    app, *, race, worker_is_down, paid_after_s, expected, replay_steps
):
    trail = []

    @app.job
    async def order(ctx):
        action = "ship" if await race(ctx) == "paid" else "void"
        await ctx.step(action, trail.append, action)
        await ctx.sleep("archive", 1000)
        return action

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(order)
        await queue.drain()
        if worker_is_down:
            queue.clock.advance(paid_after_s)
        else:
            await queue.drain(for_s=paid_after_s)
        with suppress(rota.SignalRefused):
            await app.signal(job, "paid")
        queue.clock.advance(100)
        assert (await finish(app, queue, job), trail) == (expected, [expected])


@pytest.mark.parametrize(("paid_after_s", "expected"), [(30, ["paid", 5]), (90, ["late", None])])
def test_a_plain_function_races_too(app, paid_after_s, expected, replay_steps):
    @app.task
    def order():
        ctx = rota.current()
        outcome = ctx.first_sync(paid=lambda: ctx.wait("paid"), late=lambda: ctx.sleep("deadline", 60))
        ctx.sleep_sync("archive", 1000)
        return list(outcome)

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = order.enqueue()
        queue.sync.drain(for_s=paid_after_s)
        with suppress(rota.SignalRefused):
            app.sync.signal(job, "paid", 5)
        queue.sync.drain(for_s=2000)
        assert app.sync.result(job) == expected


@pytest.mark.parametrize("branches", [{}, {"paid": True}, {"paid": lambda: 1}])
async def test_a_race_needs_calls(app, branches):
    @app.job
    async def order(ctx):
        await ctx.first(**branches)

    with in_memory(app) as queue:
        await app.enqueue(order)
        (ran,) = await queue.drain()
    assert ran.state == "failed" and "StepError" in ran.reason and "lambda: ctx.wait('paid')" in ran.reason


async def test_as_completed_yields_each_result_once_in_the_order_of_the_first_run(app):
    saved, ended = [], {name: asyncio.Event() for name in "abcdef"}
    ended["f"].set()

    async def fetch(name):
        await ended[chr(ord(name) + 1)].wait()
        ended[name].set()
        return name

    @app.job
    async def flow(ctx):
        for number, result in enumerate(asyncio.as_completed([ctx.step(name, fetch, name) for name in "abcde"])):
            await ctx.step(f"save-{number}", saved.append, await result)
            await ctx.sleep(f"pause-{number}", 10)

    with in_memory(app) as queue:
        await finish(app, queue, await app.enqueue(flow))
    assert saved == list("edcba")


async def test_the_sets_of_asyncio_wait_have_the_same_order_on_every_run(app):
    saved, all_tasks = [], []

    @app.job
    async def flow(ctx):
        pending = {asyncio.create_task(ctx.step(name, str, name)) for name in "abcdefgh"}
        # This keeps the next run's tasks from getting the same addresses.
        all_tasks.extend(pending)
        numbers = itertools.count()
        while pending:
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                await ctx.step(f"save-{(number := next(numbers))}", saved.append, task.result())
                await ctx.sleep(f"pause-{number}", 10)

    with in_memory(app) as queue:
        await finish(app, queue, await app.enqueue(flow))
    assert sorted(saved) == list("abcdefgh")


async def with_wait_for(call, timeout_s=0.05):
    return await asyncio.wait_for(call, timeout_s)


async def with_timeout(call, timeout_s=0.05):
    async with asyncio.timeout(timeout_s):
        return await call


async def with_anyio(call):
    with anyio.fail_after(0.05):
        return await call


async def with_wait(call, timeout_s=0.05):
    done, _ = await asyncio.wait([task := asyncio.create_task(call)], timeout=timeout_s)
    if not done:
        task.cancel()
        raise TimeoutError
    return task.result()


@pytest.mark.parametrize("limited", [with_wait_for, with_timeout, with_wait])
@pytest.mark.parametrize("primary_is", ["a coroutine", "a function", "a wait"])
async def test_a_call_that_timed_out_stays_abandoned(app, limited, primary_is):
    calls = []

    async def slow_once():
        calls.append("primary")
        return "primary" if len(calls) > 1 else await never()

    def slow_in_a_thread():
        calls.append("primary")
        while not rota.current().should_stop:
            time.sleep(0.005)
        return "primary"

    def fallback():
        return "fallback"

    @app.job
    async def flow(ctx):
        function = slow_once if primary_is == "a coroutine" else slow_in_a_thread
        try:
            answer = await limited(ctx.wait("primary") if primary_is == "a wait" else ctx.step("primary", function))
        except TimeoutError:
            answer = await ctx.step("fallback", fallback)
        await ctx.wait("approval")
        return answer

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        if primary_is == "a wait":
            with pytest.raises(rota.SignalRefused):
                await app.signal(job, "primary", "primary")
        await app.signal(job, "approval")
        assert await finish(app, queue, job) == "fallback"
        assert [step.name for step in await app.steps(job) if step.abandoned] == ["primary"]
    assert len(calls) <= 1


@pytest.mark.parametrize("limited", [with_wait_for, with_timeout, with_anyio])
async def test_a_timeout_that_fires_only_in_a_replay_changes_nothing(app, limited, monkeypatch):
    async def quick():
        return "primary"

    @app.job
    async def flow(ctx):
        call = ctx.step("primary", quick)
        try:
            answer = await (call if ctx.job.lease.epoch == 1 else limited(call))
        except TimeoutError:
            answer = "fallback"
        await ctx.sleep("pause", 10)
        return answer

    async def slow_load(self, *, blocking):
        await asyncio.sleep(0.1)
        return await load(self, blocking=blocking)

    load = rota.testing.steps.StepsOfRun.load
    monkeypatch.setattr(rota.testing.steps.StepsOfRun, "load", slow_load)
    with in_memory(app) as queue:
        assert await finish(app, queue, await app.enqueue(flow)) == "primary"


@pytest.mark.parametrize("limited", [with_wait_for, with_timeout, with_wait])
async def test_a_replay_does_not_wait_for_a_timeout_again(app, limited):
    @app.job
    async def flow(ctx):
        with suppress(TimeoutError):
            await limited(ctx.step("primary", never), 0.05 if ctx.job.lease.epoch == 1 else 100_000)
        await ctx.sleep("pause", 10)

    with in_memory(app) as queue:
        await finish(app, queue, await app.enqueue(flow))


async def test_an_outcome_waits_for_the_calls_that_preceded_it(app):
    @app.job
    async def flow(ctx):
        answer = asyncio.create_task(ctx.wait("answer"))
        done, _ = await asyncio.wait([answer], timeout=0.05)
        if not done:
            await ctx.step("remind", int)
        await answer
        await ctx.sleep("pause", 10)
        return "at once" if done else "after a reminder"

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        await app.signal(job, "answer")
        assert await finish(app, queue, job) == "after a reminder"


async def test_a_step_that_a_task_group_cancelled_is_not_tried_again_until_an_operator_retries(app, replay_steps):
    trail, works = [], set()

    async def book(what):
        trail.append(what)
        if what not in works:
            raise ConnectionError

    @app.job(retry=rota.Fixed(10))
    async def trip(ctx):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(ctx.step("flight", book, "flight", max_tries=5, retry=rota.Fixed(60)))
                group.create_task(ctx.step("hotel", book, "hotel", max_tries=2))
        except* rota.StepFailed:
            await ctx.step("refund", trail.append, "refund")
            await ctx.sleep("settle", 1000)
            raise

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(trip)
        await queue.drain()
        works.add("flight")
        await queue.drain(for_s=2000)
        assert (queue.job(job.id).state, trail) == ("failed", ["flight", "hotel", "hotel", "refund"])
        works.add("hotel")
        queue.retry(job, keep_steps=True)
        await finish(app, queue, job)
    assert sorted(trail[4:]) == ["flight", "hotel"]


async def test_a_replay_that_does_not_cancel_an_abandoned_step_fails(app):
    @app.job
    async def flow(ctx):
        with suppress(TimeoutError):
            call = ctx.step("primary", never)
            await (with_timeout(call) if ctx.job.lease.epoch == 1 else call)
        await ctx.sleep("pause", 10)

    with in_memory(app) as queue:
        await app.enqueue(flow)
        ran = (await queue.drain(for_s=10))[-1]
    assert ran.state == "failed" and "cancelled step 'primary'" in ran.reason


@pytest.mark.parametrize(
    ("request_", "waits_s"), [(rota.Snooze(60), 60), (rota.GiveBack(after_s=5), 5), (rota.Yield(), 0)], ids=repr
)
async def test_postponing_a_step_suspends_the_job(app, request_, waits_s):
    trail, postponed = [], []

    def ship():
        if len(postponed) < 3:
            postponed.append(queue.clock())
            raise request_
        trail.append(f"ship in try {rota.current().current_step.tries}")

    @app.job(max_tries=1)
    async def order(ctx):
        await ctx.step("charge", trail.append, "charge")
        try:
            await ctx.step("ship", ship)
        except Exception:
            await ctx.step("refund", trail.append, "refund")
            raise

    with in_memory(app) as queue:
        await finish(app, queue, await app.enqueue(order))
    assert trail == ["charge", "ship in try 1"]
    assert (postponed[2] - postponed[0]).total_seconds() == 2 * waits_s


@pytest.mark.parametrize(
    "error", [rota.Snooze(60.0, "later"), rota.GiveBack("busy"), rota.NoRunner("none", after_s=60)]
)
@pytest.mark.parametrize("is_named", [False, True])
async def test_a_task_receives_a_postponement_only_if_the_step_names_it(app, error, is_named):
    tries, caught = [], []
    named = rota.NotNow if isinstance(error, rota.NotNow) else type(error)

    def encode():
        tries.append(1)
        if len(tries) == 1:
            raise error

    @app.job
    async def flow(ctx):
        try:
            await ctx.step("encode", encode, raises=named if is_named else Exception)
        except named as got:
            caught.append(repr(got))
        await ctx.sleep("replay", 1)

    with in_memory(app, replay_steps=False) as queue:
        await finish(app, queue, await app.enqueue(flow))
    assert (len(tries), caught) == ((1, [repr(error)] * 2) if is_named else (2, []))


async def test_a_stored_postponement_that_the_task_does_not_catch_fails_the_job(app):
    def encode():
        raise rota.NoSlot("busy", after_s=1)

    @app.job
    async def flow(ctx):
        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.step("encode", encode, raises=rota.NoSlot))

    with in_memory(app) as queue:
        await app.enqueue(flow)
        ran = (await queue.drain(for_s=10))[-1]
    assert ran.state == "failed" and "Step 'encode' has stored NoSlot" in ran.reason


async def test_a_step_that_cancels_its_job_does_so_on_every_run(app):
    trail = []

    def ship():
        trail.append("ship")
        if len(trail) == 1:
            raise rota.Cancelled("out of stock")

    @app.job
    async def order(ctx):
        try:
            await ctx.step("ship", ship)
        except Exception:
            await ctx.sleep("refund", 10)
            raise

    with in_memory(app) as queue:
        await app.enqueue(order)
        ran = (await queue.drain(for_s=10))[-1]
    assert (ran.state, ran.reason, trail) == ("cancelled", "out of stock", ["ship"])


async def test_a_signal_that_the_handler_has_not_received_survives_again(app):
    rounds = []

    @app.job
    async def loop(ctx):
        stop = asyncio.create_task(ctx.wait("stop"))
        for _ in range(100):
            await asyncio.sleep(0)
        if stop.done():
            return stop.result()
        rounds.append(await ctx.step("work", app.signal, ctx.job.id, "stop", "stopped"))
        return rota.Again()

    with in_memory(app) as queue:
        job = await app.enqueue(loop)
        assert (await finish(app, queue, job), rounds) == ("stopped", [True])


async def test_a_received_signal_is_not_delivered_again(app):
    received = []

    @app.job
    async def loop(ctx):
        received.append(await ctx.wait("next"))
        return rota.Again()

    with in_memory(app) as queue:
        job = await app.enqueue(loop)
        for number in range(3):
            await queue.drain()
            assert await app.signal(job, "next", number)
        await queue.drain()
    assert received == [0, 1, 2]


# When a run is suspended


async def in_the_handler(ctx, ask):
    answer = asyncio.create_task(ctx.wait("answer"))
    await ask()
    await answer


async def in_gather(ctx, ask):
    await asyncio.gather(ctx.wait("answer"), ask())


async def in_a_group(ctx, ask):
    async with asyncio.TaskGroup() as group:
        group.create_task(ask())
        await ctx.wait("answer")


async def in_the_background(ctx, ask):
    task = asyncio.create_task(ask())
    await ctx.wait("answer")
    await task


async def behind_a_shield(ctx, ask):
    await asyncio.shield(asyncio.gather(ctx.wait("answer"), ask()))


async def for_an_event_from_outside():
    event = asyncio.Event()
    asyncio.get_running_loop().call_later(0.2, event.set)
    await event.wait()


@pytest.mark.parametrize("arrange", [in_the_handler, in_gather, in_a_group, in_the_background, behind_a_shield])
@pytest.mark.parametrize(
    "pause", [lambda: asyncio.sleep(0.2), lambda: asyncio.to_thread(time.sleep, 0.2), for_an_event_from_outside]
)
async def test_a_run_is_not_suspended_during_work_outside_steps(app, arrange, pause, monkeypatch):
    asked = []
    monkeypatch.setitem(idle.QUIET_S, idle.Work.BACKGROUND, 30)

    @app.job
    async def flow(ctx):
        async def ask():
            await pause()
            await ctx.step("ask", asked.append, "asked")

        await arrange(ctx, ask)

    with in_memory(app) as queue:
        await app.enqueue(flow)
        (ran,) = await queue.drain()
    assert (asked, ran.waits_for) == (["asked"], ("answer",))


async def test_a_heartbeat_and_the_handlers_own_locks_do_not_keep_a_run_alive(app):
    @app.job
    async def flow(ctx):
        async def heartbeat():
            while True:
                await asyncio.sleep(0.01)

        async def one(number):
            async with semaphore:
                await ctx.sleep(f"sleep-{number}", 10)
            results.put_nowait(number)

        async def collect():
            return [await results.get() for _ in range(3)]

        semaphore, results, beating = asyncio.Semaphore(2), asyncio.Queue(), asyncio.create_task(heartbeat())
        try:
            return (await asyncio.gather(collect(), *map(one, range(3))))[0]
        finally:
            beating.cancel()

    with in_memory(app) as queue:
        assert await finish(app, queue, await app.enqueue(flow)) == [0, 1, 2]


@pytest.mark.parametrize("waits_in", ["the handler", "a thread"])
def test_a_plain_function_is_not_suspended_while_one_of_its_threads_works(app, waits_in):
    asked = []

    @app.job
    def flow(ctx):
        def ask():
            time.sleep(0.2)
            ctx.step_sync("ask", asked.append, "asked")

        branches = [ask, lambda: ctx.wait_sync("answer")]
        with futures.ThreadPoolExecutor(1) as pool:
            other = pool.submit(branches.pop(waits_in == "a thread"))
            branches[0]()
            other.result()

    with in_memory(app) as queue:
        app.sync.enqueue(flow)
        (ran,) = queue.sync.drain()
    assert (asked, ran.waits_for) == (["asked"], ("answer",))


def test_a_race_between_threads_keeps_its_winner(app):
    trail = []

    @app.job
    def order(ctx):
        with futures.ThreadPoolExecutor(2) as pool:
            paid, late = pool.submit(ctx.wait_sync, "paid"), pool.submit(ctx.sleep_sync, "deadline", 60)
            done, _ = futures.wait([paid, late], return_when=futures.FIRST_COMPLETED)
            action = "ship" if paid in done else "void"
            ctx.step_sync(action, trail.append, action)
            ctx.sleep_sync("archive", 1000)

    with in_memory(app) as queue:
        job = app.sync.enqueue(order)
        queue.sync.drain(for_s=90)
        app.sync.signal(job, "paid")
        queue.sync.drain(for_s=2000)
        assert (queue.job(job.id).state, trail) == ("done", ["void"])


# Timeouts


@pytest.mark.parametrize("handler_is_async", [True, False])
@pytest.mark.parametrize("step_is_async", [True, False])
async def test_a_try_of_a_step_times_out(app, handler_is_async, step_is_async):
    stopped = threading.Semaphore(0)

    async def hangs():
        try:
            await never()
        finally:
            stopped.release()

    def polls():
        while not rota.current().should_stop:
            time.sleep(0.005)
        stopped.release()

    def call(ctx):
        return ctx.step("slow", hangs if step_is_async else polls, timeout_s=0.02, max_tries=2)

    async def in_a_coroutine(ctx):
        try:
            await call(ctx)
        except rota.StepFailed as failure:
            return failure.error_class

    def in_a_function(ctx):
        try:
            call(ctx)
        except rota.StepFailed as failure:
            return failure.error_class

    app.job("flow")(in_a_coroutine if handler_is_async else in_a_function)
    with in_memory(app) as queue:
        assert await finish(app, queue, await app.enqueue("flow")) == "TimeoutError"
    assert stopped.acquire(timeout=60) and stopped.acquire(timeout=60)


@pytest.mark.parametrize("is_async", [True, False])
@pytest.mark.parametrize(("takes_s", "expected"), [(30, ["film"]), (90, "too late")])
async def test_a_join_times_out_on_every_run(app, is_async, takes_s, expected):
    @app.job
    async def render(ctx):
        await ctx.sleep("work", takes_s)
        return "film"

    async def in_a_coroutine(ctx):
        try:
            result = await ctx.join("parts", [await ctx.spawn("part", render)], timeout_s=60)
        except TimeoutError:
            result = "too late"
        await ctx.sleep("pause", 1000)
        return result

    def in_a_function(ctx):
        try:
            result = ctx.join_sync("parts", [ctx.spawn_sync("part", render)], timeout_s=60)
        except TimeoutError:
            result = "too late"
        ctx.sleep_sync("pause", 1000)
        return result

    app.job("flow")(in_a_coroutine if is_async else in_a_function)
    with in_memory(app) as queue:
        assert await finish(app, queue, await app.enqueue("flow")) == expected


# Changed code


async def test_a_patch_applies_to_the_jobs_that_have_not_passed_it(app, replay_steps):
    deployed = False

    @app.job
    async def flow(ctx):
        if not deployed:
            await ctx.step("removed", int)
        await ctx.wait("first")
        is_new = deployed and await ctx.patched("check")
        await ctx.step("work", int)
        await ctx.wait("second")
        await ctx.sleep("pause", 10)
        return is_new

    with in_memory(app, replay_steps=replay_steps) as queue:
        before, past = await app.enqueue(flow), await app.enqueue(flow)
        await app.signal(past, "first")
        await queue.drain()
        deployed = True
        jobs = [before, past, await app.enqueue(flow)]
        for job in jobs:
            await app.signal(job, "first")
            await app.signal(job, "second")
        assert [await finish(app, queue, job) for job in jobs] == [True, False, True]


@pytest.mark.parametrize("change", ["a new step", "a removed step", "stored by 0.2.0"])
async def test_a_race_keeps_its_winner_after_a_deployment(app, change):
    deployed = False

    @app.job
    async def order(ctx):
        if change == ("a new step" if deployed else "a removed step"):
            await ctx.step("other", int)
        winner = await by_wait(ctx, cancels=False)
        await ctx.step(winner + "!", int)
        await ctx.sleep("archive", 1000)
        await ctx.sleep("delete", 1000)
        return winner

    with in_memory(app) as queue:
        job = await app.enqueue(order)
        await queue.drain(for_s=90)
        deployed = True
        if change == "stored by 0.2.0":
            steps = queue._store.steps._steps[job.id]
            steps.update({name: structs.replace(step, turn=None, after_turn=None) for name, step in steps.items()})
        await app.signal(job, "paid")
        assert await finish(app, queue, job) == "late"


async def test_the_loser_of_a_race_that_was_stored_without_an_order_is_cancelled_again(app):
    @app.job
    async def order(ctx):
        received = []

        async def payment():
            received.append(await ctx.wait("paid"))

        paid, late = asyncio.create_task(payment()), asyncio.create_task(ctx.sleep("deadline", 60))
        await asyncio.wait([paid, late], return_when=asyncio.FIRST_COMPLETED)
        paid.cancel()
        await ctx.sleep("archive", 1000)
        await ctx.sleep("delete", 1000)
        return received

    def as_stored_by_0_2_0(steps):
        for name, step in steps.items():
            steps[name] = structs.replace(step, turn=None, after_turn=None, abandoned=False)

    with in_memory(app) as queue:
        job = await app.enqueue(order)
        await queue.drain(for_s=90)
        as_stored_by_0_2_0(queue._store.steps._steps[job.id])
        await app.signal(job, "paid")
        await queue.drain(for_s=1100)
        # The signal has come before the last sleep began, so by their times the handler would have received it.
        as_stored_by_0_2_0(queue._store.steps._steps[job.id])
        assert await finish(app, queue, job) == []
