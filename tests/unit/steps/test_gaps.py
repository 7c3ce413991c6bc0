"""A replay does not run a lost step after the steps that have followed it."""

import asyncio

import pytest

import rota
from rota.steps.gaps import Gaps, rolled_back_error
from rota.testing import in_memory
from tests.unit.steps.stored import step


def stored(name, number, turn, after_turn, type="step", *, state="done", **fields):
    return step(name, type, state, number=number, turn=turn, after_turn=after_turn, **{"epoch": 1} | fields)


LOAD = stored("load", 2, 2, 1)
BESIDE = [stored("beside", 2, 2, 0), stored("load", 3, 3, 2)]


@pytest.mark.parametrize(
    ("steps", "is_gap"),
    [
        pytest.param([LOAD], True, id="lost"),
        pytest.param([stored("load", 2, 2, 1, "spawn")], True, id="followed by a spawn"),
        pytest.param([stored("nap", 2, 2, 1, "sleep"), stored("load", 3, 3, 2)], True, id="followed later"),
        pytest.param([stored("own", 1, None, 0, state="waiting", error_class="E"), LOAD], True, id="last try lost"),
        pytest.param([LOAD, stored("own", 3, None, 0, state="waiting", epoch=2)], True, id="begun by a replay"),
        pytest.param(BESIDE, True, id="lost in a branch"),
        pytest.param([stored("nap", 2, 2, 1, "sleep")], False, id="no effect"),
        pytest.param([stored("load", 2, None, 1, state="waiting")], False, id="tried again"),
        pytest.param([stored("first", 1, 1, 0), LOAD], False, id="added by a deployment"),
        pytest.param([stored("first", 1, 1, 0, state="waiting", abandoned=True), LOAD], False, id="abandoned"),
        pytest.param([stored("beside", 2, 1, 0), stored("load", 3, 2, 1)], False, id="running in a crash"),
        pytest.param([BESIDE[0], stored("load", 3, 3, 2, epoch=2)], False, id="being written in a crash"),
        pytest.param([*BESIDE, stored("go", 4, None, 0, "wait", state="waiting")], False, id="dropped by a wait"),
        pytest.param([LOAD, stored("again", 3, 3, 0, epoch=2)], False, id="run again"),
        pytest.param([stored("own", 1, 1, 0, state="waiting"), stored("load", 3, 3, 2)], False, id="manual retry"),
        pytest.param(
            [stored("own", 1, None, 0, state="waiting", epoch=2, error_class="E"), LOAD], False, id="retried and failed"
        ),
        pytest.param([stored("retried", 1, 4, 0, error_class="E"), stored("load", 3, 3, 2)], False, id="retried"),
    ],
)
def test_only_a_received_outcome_without_a_record_is_a_gap(steps, is_gap):
    gaps, own = Gaps(steps), next((one for one in steps if one.name == "own"), None)
    gaps.check_may_run("own", own, called={"load"})
    if is_gap:
        with pytest.raises(rota.StepError, match="'own' would run after step 'load'"):
            gaps.check_may_run("own", own, called=())
    else:
        gaps.check_may_run("own", own, called=())


def test_a_step_that_was_rolled_back_runs_again_but_must_have_the_same_result():
    own = stored("own", 1, None, 0, state="waiting", error=rolled_back_error("7"))
    gaps = Gaps([own, LOAD])
    gaps.check_may_run("own", own, called=())
    gaps.check_same_result(own, "7", called=())
    with pytest.raises(rota.StepError, match="now has another result"):
        gaps.check_same_result(own, "8", called=())
    Gaps([own, LOAD, stored("check", 3, 3, 2, state="failed")]).check_same_result(own, "8", called=())


@pytest.mark.parametrize("is_concurrent", [False, True])
async def test_a_run_that_is_stopped_after_a_failover_is_not_replayed_out_of_order(is_concurrent):
    app, table = rota.App(), ["old"]

    async def truncate():
        table.clear()

    async def load():
        table.append("new")

    @app.job(retry=rota.Fixed(1))
    async def flow(ctx):
        if is_concurrent:
            await asyncio.gather(ctx.step("truncate", truncate), ctx.step("beside", asyncio.sleep, 0))
        else:
            await ctx.step("truncate", truncate)
        await ctx.step("load", load)
        if ctx.job.lease.epoch == 1:
            queue._store.steps.roll_back(ctx.job.id, ["truncate"])
            raise TimeoutError

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        for _ in range(2):
            ran = (await queue.drain(for_s=10))[-1]
            assert ran.state == "failed" and "'truncate' would run after step 'load'" in ran.reason
            await app.jobs.retry(ids=[job.id])
        await queue.drain()
        await app.jobs.retry(ids=[job.id], from_step="load")
        assert (await queue.drain())[-1].state == "done"
    assert table == ["new"]
