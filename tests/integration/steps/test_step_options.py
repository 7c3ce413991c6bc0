"""The options `step_threads` and `read_only` once, on a worker in the test's process."""

import asyncio
import threading
import time
from contextlib import suppress

import rota
from rota.testing import drain


async def test_step_threads_limits_the_plain_steps_that_run_at_once(migrated_dsn):
    app, only_one = rota.App(dsn=migrated_dsn), threading.Lock()

    def is_alone() -> bool:
        if not only_one.acquire(blocking=False):
            return False
        time.sleep(0.02)
        only_one.release()
        return True

    @app.job(step_threads=1)
    async def crowd(ctx) -> list[bool]:
        return await asyncio.gather(*(ctx.step(name, is_alone) for name in "abc"))

    async with app:
        job = await app.enqueue(crowd)
        await drain(app)
        assert await app.result(job, timeout_s=0) == [True] * 3


async def test_a_job_does_not_wait_for_a_read_only_step_that_has_timed_out(migrated_dsn):
    app, freed = rota.App(dsn=migrated_dsn), threading.Event()

    @app.job(max_tries=1)
    async def lookup(ctx) -> None:
        with suppress(rota.StepFailed):
            await ctx.step("read", freed.wait, 600, timeout_s=0.02, read_only=True)
        await ctx.step("fallback", freed.set)

    try:
        async with app:
            job = await app.enqueue(lookup)
            await drain(app)
            assert [step.state for step in await app.steps(job)] == ["failed", "done"]
    finally:
        freed.set()
