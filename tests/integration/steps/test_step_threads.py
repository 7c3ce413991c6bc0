"""How many plain steps of a job run at once, and how they meet a timeout."""

import pytest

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


def test_a_timeout_that_cancels_no_step_or_can_be_met_leaves_the_limit(site):
    jobs = [("async", how, 64, 0.5, 0.7) for how in ("polls", "shields", "ticks_in_group", "sleeps_beside")]
    counts = most_at_once(site, [*jobs, ("async", "timeout", 40, 2, 24)])
    assert max(counts) <= 32, counts


def test_a_timeout_that_would_be_missed_raises_the_limit(site):
    ways = ("timeout", "each", "in_order", "completed", "group")
    assert min(most_at_once(site, [("async", how, 40, 4, 7) for how in ways])) > 32


def test_step_threads_holds_even_before_a_timeout(site):
    jobs = [(kind, "timeout", 30, 0.5, 2) for kind in ("async", "child", "thread")]
    assert most_at_once(site, jobs, "step_threads=2") == (2, 2, 2)


def test_neither_the_loser_of_a_race_nor_many_plain_steps_make_their_job_time_out(site):
    site.write("""
        import threading
        from rota.steps.io import threads

        threads.CANCELLED_WAIT_S = 10  # Instead of 2 minutes, and still beyond the timeout.

        @app.job(max_tries=1, timeout_s=8)
        async def releases_the_loser(ctx):
            stop = threading.Event()
            await ctx.first(slow=ctx.step("slow", stop.wait), late=ctx.sleep("late", 0.2))
            await ctx.step("stop", stop.set)

        async def fans_out(ctx):
            await asyncio.gather(*(ctx.step(str(number), time.sleep, 1.8) for number in range(350)))

        for isolation in "async", "process":
            app.job(isolation, max_tries=1, timeout_s=18, isolation=isolation)(fans_out)
    """)
    site.run("[app.sync.enqueue(kind) for kind in (releases_the_loser, 'async', 'process')]")
    site.worker()
    assert site.outcomes() == [("done", None)] * 3


def test_a_fallback_follows_a_step_that_hangs_for_longer_than_its_job_may_run(site):
    site.write("""
        import contextlib

        async def awaits(ctx, how):
            read = (asyncio.to_thread, time.sleep, 6) if how == "to_thread" else (time.sleep, 6)
            with contextlib.suppress(rota.StepFailed):
                if how == "race":
                    await ctx.first(read=ctx.step("read", *read, timeout_s=60), late=asyncio.sleep(0.1))
                else:
                    await ctx.step("read", *read, timeout_s=0.1)
            return await ctx.step("fallback", str, "cached", timeout_s=2)

        def blocks(ctx, how):
            with contextlib.suppress(rota.StepFailed):
                if how == "race":
                    read = lambda: ctx.step("read", time.sleep, 6, timeout_s=60)
                    ctx.first(read=read, late=lambda: asyncio.sleep(0.1))
                else:
                    ctx.step("read", time.sleep, 6, timeout_s=0.1)
            return ctx.step("fallback", str, "cached", timeout_s=2)

        @app.task(max_tries=1, timeout_s=3)
        def task(how):
            return blocks(rota.current(), how)

        app.job("async", max_tries=1)(awaits)
        app.job("child", max_tries=1, timeout_s=3, isolation="process")(awaits)
        app.job("async-lease", max_tries=1, lease_s=3)(awaits)
        app.job("thread-lease", max_tries=1, lease_s=3)(blocks)
    """)
    site.run("""
        app.sync.enqueue("async", "to_thread", timeout_s=3)
        for how in "timeout", "race":
            task.enqueue(how)
            app.sync.enqueue("async", how, timeout_s=3)
            for kind in "child", "async-lease", "thread-lease":
                app.sync.enqueue(kind, how)
    """)
    site.worker(ROTA_TIMEOUT_GRACE_S="1")
    assert site.outcomes() == [("done", "cached")] * 11


def test_many_plain_steps_meet_a_deadline_of_their_handler(site):
    site.write("""
        async def fans_out(ctx, how):
            steps = asyncio.gather(*(ctx.step(str(number), time.sleep, 1.5) for number in range(200)))
            if how == "race":
                return len((await ctx.first(steps=steps, late=ctx.sleep("late", 9)))[1])
            if how == "wait_for":
                return len(await asyncio.wait_for(steps, 9))
            async with asyncio.timeout(9):
                return len(await steps)

        app.job("async", max_tries=1, timeout_s=60)(fans_out)
        app.job("child", max_tries=1, isolation="process")(fans_out)
        app.job("thread", max_tries=1)(lambda ctx, how: asyncio.run(fans_out(ctx, how)))
    """)
    site.run("""
        for kind in "async", "child", "thread":
            app.sync.enqueue(kind, "timeout")
        for how in "wait_for", "race":
            app.sync.enqueue("async", how)
    """)
    site.worker()
    assert site.outcomes() == [("done", 200)] * 5
