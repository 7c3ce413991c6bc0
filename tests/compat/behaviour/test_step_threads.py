"""How many plain steps of a job run at once."""

import pytest

from tests.compat.releases import as_on

pytestmark = pytest.mark.ci

PROGRAM = """
    import contextlib
    from rota.steps.io import threads
    threads.BLOCKED_S = 1000  # A busy machine must not raise the limit.
    COUNTS = {}  # A replay runs no step.

    async def fans_out(ctx, payload):
        how, count, each_s, timeout_s = payload
        running, counts = set(), COUNTS.setdefault(ctx.job.id, [])

        def work(number):
            running.add(number)
            counts.append(len(running))
            time.sleep(each_s)
            running.remove(number)

        with contextlib.suppress(TimeoutError):
            await globals()[how]([ctx.step(str(number), work, number) for number in range(count)], timeout_s)
        return max(counts)

    async def timeout(steps, timeout_s):
        async with asyncio.timeout(timeout_s):
            await asyncio.gather(*steps)

    async def each(steps, timeout_s):
        await asyncio.gather(*(asyncio.wait_for(step, timeout_s) for step in steps))

    async def in_order(steps, timeout_s):
        async with asyncio.timeout(timeout_s):
            for task in list(map(asyncio.create_task, steps)):
                await task

    async def completed(steps, timeout_s):
        async with asyncio.timeout(timeout_s):
            for step in asyncio.as_completed(steps):
                await step

    async def group(steps, timeout_s):
        await asyncio.wait_for(ticks_in_group(steps, 0.2), timeout_s)

    async def polls(steps, timeout_s):
        pending = set(map(asyncio.create_task, steps))
        while pending:
            _, pending = await asyncio.wait(pending, timeout=timeout_s)

    async def shields(steps, timeout_s):
        everything = asyncio.gather(*steps)
        while not everything.done():
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(asyncio.shield(everything), timeout_s)

    async def ticks_in_group(steps, timeout_s):
        async with asyncio.TaskGroup() as tasks:
            last = list(map(tasks.create_task, steps))[-1]
            while not last.done():
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(timeout_s):
                        await asyncio.Event().wait()

    async def sleeps_beside(steps, timeout_s):
        await asyncio.gather(rota.current().sleep("pause", timeout_s), *steps)

    def declare(**options):
        app.job("async", max_tries=1, timeout_s=100, **options)(fans_out)
        app.job("child", max_tries=1, isolation="process", **options)(fans_out)
        app.job("thread", max_tries=1, **options)(lambda ctx, payload: asyncio.run(fans_out(ctx, payload)))
"""


def most_at_once(site, jobs, options=""):
    site.write(f"{PROGRAM}\n    declare({options})")
    site.run(f"for kind, *payload in {jobs}: app.sync.enqueue(kind, payload)")
    site.worker()
    states, counts = zip(*site.outcomes(), strict=True)
    assert set(states) == {"done"}
    return counts


@pytest.mark.ci
@as_on("0.4.0")
def test_a_timeout_that_cancels_no_step_or_can_be_met_leaves_the_limit(site):
    jobs = [("async", how, 64, 0.5, 0.7) for how in ("polls", "shields", "ticks_in_group", "sleeps_beside")]
    counts = most_at_once(site, [*jobs, ("async", "timeout", 40, 2, 24)])
    assert max(counts) <= 32, counts


@pytest.mark.ci
@as_on("0.5.0")
def test_a_timeout_that_would_be_missed_raises_the_limit(site):
    ways = ("timeout", "each", "in_order", "completed", "group")
    assert min(most_at_once(site, [("async", how, 40, 4, 7) for how in ways])) > 32


@as_on()
def test_step_threads_holds_even_before_a_timeout(site):
    jobs = [(kind, "timeout", 30, 0.5, 2) for kind in ("async", "child", "thread")]
    assert most_at_once(site, jobs, "step_threads=2") == (2, 2, 2)
