"""Steps in several tasks of one handler: `gather`, `TaskGroup` and `asyncio.wait`."""

import asyncio
import threading
from contextlib import ExitStack

import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@pytest.fixture
def memory(app):
    """Starts the in-memory queue, once the handlers are declared."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(in_memory(app))


async def with_gather(*calls):
    return await asyncio.gather(*calls)


async def with_returned_exceptions(*calls):
    return await asyncio.gather(*calls, return_exceptions=True)


async def with_task_group(*calls):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(call) for call in calls]
    return [task.result() for task in tasks]


async def with_the_first_in_the_body(first, *calls):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(call) for call in calls]
        result = await first
    return [result, *(task.result() for task in tasks)]


@pytest.mark.parametrize(
    "run_all", [with_gather, with_returned_exceptions, with_task_group, with_the_first_in_the_body]
)
async def test_branches_go_as_far_as_they_can_and_the_job_waits_for_the_earliest(app, memory, run_all):
    trail = []

    async def work(name):
        await asyncio.sleep(0.08)
        trail.append(name)
        return name

    @app.job
    async def flow(ctx):
        async def chain():
            return await ctx.step("a", work, "a") + await ctx.step("b", work, "b")

        try:
            results = await run_all(ctx.wait("approval"), chain(), ctx.sleep("long", 500), ctx.sleep("short", 100))
            trail.append(results)
        finally:
            trail.append("left")

    queue = memory()
    job = await app.enqueue(flow)
    await queue.drain()
    assert trail == ["a", "b", "left"]
    assert (queue.job(job.id).run_after - queue.clock()).total_seconds() == 100
    await app.signal(job, "approval", "yes")
    assert len(await queue.drain(for_s=500)) == 3
    assert trail[3:] == ["left", "left", ["yes", "ab", None, None], "left"]
    assert (queue.job(job.id).state, queue.job(job.id).tries) == ("done", 1)
    assert asyncio.current_task().cancelling() == 0


async def test_the_first_of_two_signals_continues_the_handler(app, memory):
    @app.job
    async def flow(ctx):
        tasks = [asyncio.create_task(ctx.wait(name), name=name) for name in ("yes", "no")]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        answers.append([task.get_name() for task in done])

    queue = memory()
    answers, job = [], await app.enqueue(flow)
    await queue.drain()
    await app.signal(job, "no")
    await queue.drain()
    assert (answers, queue.job(job.id).state) == ([["no"]], "done")


async def test_a_cancelled_sleep_is_not_waited_for(app, memory):
    @app.job
    async def flow(ctx):
        async def cancel():
            await asyncio.sleep(0.01)
            task.cancel()

        task = asyncio.create_task(ctx.sleep("short", 1))
        await ctx.step("cancel", cancel)
        await ctx.sleep("long", 100)

    queue = memory()
    job = await app.enqueue(flow)
    await queue.drain()
    assert (queue.job(job.id).run_after - queue.clock()).total_seconds() == 100


async def test_a_step_in_progress_is_recorded_when_another_branch_fails_the_try(app, memory):
    trail = []

    async def slow():
        await asyncio.sleep(0.02)
        trail.append("slow")

    @app.job(retry=rota.Fixed(0))
    async def flow(ctx):
        async def branch():
            await ctx.step("slow", slow)
            await ctx.step("later", trail.append, f"later in try {ctx.job.tries}")

        async def fails_once():
            if ctx.job.tries == 1:
                raise ConnectionError

        await asyncio.gather(branch(), fails_once())

    queue = memory()
    await app.enqueue(flow)
    await queue.drain()
    assert trail == ["slow", "later in try 2"]


async def test_a_plain_function_whose_caller_has_given_up_is_still_recorded(app, memory):
    release, trail = threading.Event(), []

    def slow():
        release.wait(60)
        trail.append("slow")
        return "result"

    @app.job(retry=rota.Fixed(0))
    async def flow(ctx):
        try:
            async with asyncio.timeout(0.01):
                return await ctx.step("slow", slow)
        finally:
            release.set()

    queue = memory()
    await app.enqueue(flow)
    first, second = await queue.drain()
    assert (type(first.error), second.result, trail) == (TimeoutError, "result", ["slow"])


async def test_an_error_during_a_suspension_is_logged_and_counts_no_try(app, memory, caplog):
    @app.job(max_tries=1)
    async def flow(ctx):
        try:
            await ctx.wait("approval")
        finally:
            raise OSError("cannot clean up")

    queue = memory()
    job = await app.enqueue(flow)
    await queue.drain()
    assert (queue.job(job.id).state, queue.job(job.id).tries) == ("queued", 0)
    assert "error of a suspended handler ignored" in caplog.text and "cannot clean up" in caplog.text


async def test_finish_with_does_not_complete_a_suspended_job(app, memory):
    @app.job
    async def flow(ctx):
        try:
            await ctx.wait("approval")
        finally:
            await ctx.finish_with(None)

    queue = memory()
    job = await app.enqueue(flow)
    (ran,) = await queue.drain()
    assert (ran.waits_for, queue.job(job.id).state) == (("approval",), "queued")
