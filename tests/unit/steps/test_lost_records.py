"""A run whose newest records are gone, as after a failover to an asynchronous standby, restores them or is replayed."""

import pytest

import rota
from rota.queue.steps import Step, StepState, StepType
from rota.steps.io import records
from rota.steps.lost_records import Loss, loss_of
from rota.testing import in_memory
from tests.conformance.queues import UNKNOWN_ID
from tests.unit.steps.stored import step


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


@pytest.mark.parametrize(
    ("after_loss", "expected"),
    [
        (["return"], ["truncate"]),
        (["sleep"], ["truncate", "truncate"]),
        (["load", "sleep"], ["truncate", "load"]),
        (["progress", "sleep"], ["truncate"]),
        (["failing load"], ["truncate", "failing load", "failing load"]),
    ],
)
async def test_a_lost_step_runs_again_only_if_that_is_harmless(app, monkeypatch, after_loss, expected):
    monkeypatch.setattr(records, "FAILOVER_S_MIN", 0.0)
    effects = []

    def do(name):
        effects.append(name)
        if effects.count("failing load") == 1:
            raise ConnectionError

    @app.job(max_tries=2)
    def flow(ctx):
        ctx.step_sync("truncate", do, "truncate")
        lose_records(queue, ctx)
        for name in after_loss:
            if name == "sleep":
                ctx.sleep_sync(name, 60)
            elif name == "progress":
                ctx.progress(page=1)
            elif name != "return":
                ctx.step_sync(name, do, name)

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=600)
        await app.result(job)
    assert effects == expected


async def test_a_replay_for_a_lost_child_keeps_the_signal_and_the_failure_that_later_steps_depend_on(app):
    effects = []

    def hotel():
        effects.append("hotel")
        raise rota.Fail("Full")

    @app.job(max_tries=1)
    async def flow(ctx):
        paid = await ctx.wait("paid", timeout_s=60)
        with pytest.raises(rota.StepFailed):
            await ctx.step("hotel", hotel)
        child = await ctx.spawn("child", "child")
        lose_records(queue, ctx)
        await ctx.step("refund", effects.append, "refund")
        return paid, await ctx.join("join", [child])

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await app.signal(job, "paid", 5)
        await queue.drain(for_s=600)
        assert await app.result(job) == (5, ["child"])
    assert effects == ["hotel", "refund"]


async def test_a_lost_step_that_enqueued_the_job_of_a_join_runs_again(app):
    @app.job(max_tries=1)
    async def flow(ctx):
        async def add():
            return str((await app.enqueue("child")).id)

        child = await ctx.step("add", add)
        lose_records(queue, ctx)
        return await ctx.join("join", [child])

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        assert await app.result(job) == ["child"]


@pytest.mark.parametrize(("state", "has_effects"), [(StepState.DONE, True), (StepState.FAILED, False)])
def test_a_step_in_a_transaction_is_lost_with_its_changes(state, has_effects):
    debit = Step("debit", StepType.STEP, state, 1, turn=1, after_turn=0)
    mail = Step("mail", StepType.STEP, StepState.DONE, 2, turn=2, after_turn=1)
    loss = loss_of([debit, mail], {"mail"}, with_conn={"debit"}, tried={})
    assert (loss.has_effects, loss.to_restore) == (has_effects, [] if has_effects else [debit])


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


@pytest.mark.parametrize("lost", ["step", "spawn"])
async def test_no_enqueue_follows_a_lost_record(app, monkeypatch, lost):
    monkeypatch.setattr(records, "FAILOVER_S_MIN", 0.0)
    seen = []

    @app.job(max_tries=1)
    async def flow(ctx):
        await (ctx.step("first", int) if lost == "step" else ctx.spawn("first", "child"))
        lose_records(queue, ctx)
        await app.enqueue("child")
        seen.append((ctx.job.lease.epoch, queue._store.steps.ended(ctx.job.id)))

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        await app.result(job)
    assert seen == [(1 if lost == "step" else 2, {"first"})]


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


@pytest.mark.parametrize(
    ("later", "options", "is_restored"),
    [
        (step("load", after_turn=1), {}, True),
        (step("load", "spawn", after_turn=1), {}, True),
        (step("load", "sleep", after_turn=1), {}, False),
        (step("load", after_turn=0), {}, False),
        (step("load", "sleep"), {"tried": {"other": 1}}, True),
        (step("load", "sleep"), {"tried": {"other": 0}}, False),
        (step("load", "sleep"), {"progress_step": 1}, True),
    ],
)
def test_a_lost_record_is_restored_if_an_effect_has_followed_it(later, options, is_restored):
    first, second = step("truncate", number=1, turn=1, after_turn=0), step("index", number=2, turn=2, after_turn=1)
    loss = loss_of([first, second, later], {"load"}, **{"with_conn": (), "tried": {}} | options)
    assert loss == Loss(["truncate", "index"], has_effects=False, to_restore=[first] * is_restored)


@pytest.mark.parametrize(
    ("type", "state", "is_restored"),
    [
        ("wait", "done", True),
        ("receive", "timed_out", True),
        ("receive", "done", False),
        ("join", "done", False),
        ("spawn", "done", False),
    ],
)
def test_a_record_that_depends_on_other_rows_is_left_to_a_replay(type, state, is_restored):
    lost = step("lost", type, state, number=1, turn=1)
    loss = loss_of([lost], (), with_conn=(), tried={"load": 1})
    assert loss == Loss(["lost"], has_effects=type == "spawn", to_restore=[lost] * is_restored)
