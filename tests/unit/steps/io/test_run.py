"""A run stores what it does after a failure, so that a manual retry can tell an undo."""

import pytest

import rota
from rota.testing import in_memory


def book_hotel():
    raise rota.Fail("Full")


async def undo_in_a_coroutine(ctx):
    await ctx.step("flight", int)
    try:
        await ctx.step("hotel", book_hotel)
    except rota.StepFailed:
        await ctx.spawn("refund", "refund")
        raise


def undo_in_a_function(ctx):
    ctx.step_sync("flight", int)
    try:
        ctx.step_sync("hotel", book_hotel)
    except rota.StepFailed as failure:
        ctx.spawn_sync("refund", "refund")
        return rota.Fail(str(failure))


@pytest.mark.parametrize("replay_steps", [False, True])
@pytest.mark.parametrize("trip", [undo_in_a_coroutine, undo_in_a_function])
async def test_an_undo_by_a_spawn_needs_a_choice(trip, replay_steps):
    app = rota.App(settings=rota.Settings())
    app.job("trip")(trip)
    app.job("refund")(lambda: None)
    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue("trip")
        await queue.drain()
        with pytest.raises(AssertionError, match="ran steps after its failure"):
            queue.retry(job)
        assert queue.job(job.id).state == "failed"
        queue.retry(job, keep_steps=True)
        assert queue.job(job.id).state == "queued"
