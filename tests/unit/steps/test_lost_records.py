"""A run whose newest records are gone, as after a failover to an asynchronous standby, is replayed."""

import pytest

import rota
from rota.steps.io import records
from rota.testing import in_memory
from tests.conformance.queues import UNKNOWN_ID


@pytest.fixture
def app():
    app = rota.App()

    @app.job
    async def child(ctx):
        return "child"

    return app


def lose_records(queue, ctx):
    """Deletes the steps and the children of the first run."""
    if ctx.job.lease.epoch == 1:
        store = queue._store
        for child_id in store.rows.open.keys() - {ctx.job.id}:
            del store.rows.open[child_id]
        store.steps.delete_job(ctx.job.id)


@pytest.mark.parametrize("ending", ["join", "caught", "timeout", "after", "return", "fail", "again", "wait"])
async def test_a_lost_child_is_spawned_again(app, caplog, ending):
    children = []

    @app.job(max_tries=1)
    async def flow(ctx):
        if ending == "again" and len(children) == 2:
            return
        children.append(child := await ctx.spawn("child", "child"))
        lose_records(queue, ctx)
        match ending:
            case "join" | "timeout":
                await ctx.join("join", [child], timeout_s=60 if ending == "timeout" else None)
            case "caught":
                try:
                    await ctx.join("join", [child])
                except rota.StepError:
                    children.clear()
            case "after":
                await ctx.spawn("next", "child", after=[child])
            case "fail" if len(children) == 1:
                raise rota.Fail("The child is gone")
            case "again":
                raise rota.Again
            case "wait":
                await ctx.wait("never", timeout_s=60)

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=0)
        assert children[0].id != children[1].id and await app.result(children[1]) == "child"
        await queue.drain(for_s=60)
        await app.result(job)
    assert caplog.text.count("step records lost") == 1


async def test_a_lost_step_runs_again_with_its_key(app, monkeypatch):
    monkeypatch.setattr(records, "FAILOVER_S_MIN", 0.0)
    keys = []

    @app.job(max_tries=1)
    def flow(ctx):
        ctx.step_sync("charge", lambda: keys.append(ctx.current_step.key))
        lose_records(queue, ctx)

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        await app.result(job)
    assert keys == [keys[0]] * 2


@pytest.mark.parametrize("loses", [False, True])
async def test_a_join_of_a_job_that_does_not_exist_fails(app, loses):
    runs = []

    @app.job
    async def flow(ctx):
        runs.append(await ctx.spawn("child", "child"))
        if loses:
            lose_records(queue, ctx)
        await ctx.join("join", [UNKNOWN_ID])

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        with pytest.raises(rota.JobFailed, match=f"there is no job {UNKNOWN_ID}"):
            await app.result(job)
    assert len(runs) == 1 + loses


async def test_a_job_that_may_run_only_once_fails_with_the_reason(app):
    @app.job(at_most_once=True)
    async def flow(ctx):
        await ctx.spawn("child", "child")
        lose_records(queue, ctx)

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        with pytest.raises(rota.JobFailed, match="lost the record of step 'child'"):
            await app.result(job)
