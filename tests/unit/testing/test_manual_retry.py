"""The test queue decides a manual retry as the database does."""

import pytest

import rota
from rota.testing import in_memory


@pytest.mark.parametrize(("choice", "flights"), [("restart", 2), ("keep_steps", 1)])
async def test_a_retry_completes_an_undo_and_then_needs_a_choice(choice, flights):
    app, effects, broken = rota.App(), [], {"hotel", "cancel"}

    def do(name):
        if name in broken:
            raise ConnectionError
        effects.append(name)

    @app.job(max_tries=1)
    async def trip(ctx):
        await ctx.step("flight", do, "flight")
        try:
            await ctx.step("hotel", do, "hotel")
        except rota.StepFailed:
            await ctx.step("cancel", do, "cancel")
            raise

    with in_memory(app) as queue:
        job = await app.enqueue(trip)
        await queue.drain()
        broken.clear()
        queue.retry(job)
        await queue.drain()
        assert effects == ["flight", "cancel"]
        with pytest.raises(AssertionError, match="pass restart"):
            queue.retry(job)
        queue.retry(job, **{choice: True})
        await queue.drain()
        assert (queue.job(job.id).state, effects.count("flight")) == ("done", flights)
