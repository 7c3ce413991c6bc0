"""An operator's actions on jobs by id."""

import asyncio
from uuid import uuid4

import asyncpg
import pytest

import rota
from rota.queue.admin.actions import CHANGES, REFUSALS, Action, ActionOutcome, Actor
from rota.queue.admin.io import actions
from rota.queue.admin.io.actions import JobActions
from tests.integration.queue.admin.seeding import add, add_log, claim, one, query, state_of

ROOT, ACME = Actor("root", None), Actor("ann", "acme")
STATES = ("scheduled", "queued", "leased", "done", "failed", "cancelled")


async def results(app, action, *ids, actor=ROOT):
    return await JobActions(await app._database()).apply(Action(action), ids, actor=actor)


async def outcomes(app, action, *ids, actor=ROOT):
    return [result.outcome for result in await results(app, action, *ids, actor=actor)]


def test_each_outcome_has_its_words():
    assert sorted([*CHANGES, *REFUSALS]) == sorted(ActionOutcome)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("action", "expected", "after"),
    [
        ("retry", "queued queued running done retried retried", "queued queued leased done queued queued"),
        ("run_now", "made_due already_due running ended ended ended", "queued queued leased done failed cancelled"),
        (
            "cancel",
            "cancelled cancelled stopping ended ended ended",
            "cancelled cancelled leased done failed cancelled",
        ),
        ("delete", "deleted deleted running deleted deleted deleted", "None None leased None None None"),
    ],
)
async def test_each_action_on_each_state(app, action, expected, after):
    ids = [await one(app, state) for state in STATES]
    assert await outcomes(app, action, *ids, uuid4(), ids[0]) == [*expected.split(), "not_found"]
    assert [str(await state_of(app, job_id)) for job_id in ids] == after.split()


async def test_retried_and_expedited_jobs_can_be_claimed(app):
    failed, scheduled = await one(app, "failed", kind="mail"), await one(app, "scheduled", kind="mail")
    await results(app, "retry", failed)
    await results(app, "run_now", scheduled)
    assert {(job.id, job.tries) for job in await claim(app, "mail", 2)} == {(failed, 1), (scheduled, 1)}


async def test_a_tenant_changes_only_its_own_jobs(app):
    ids = [await one(app, tenant=tenant) for tenant in ("acme", None, "globex")]
    assert await outcomes(app, "cancel", *ids, actor=ACME) == ["cancelled", "not_owned", "not_found"]
    assert [await state_of(app, job_id) for job_id in ids] == ["cancelled", "queued", "queued"]
    assert (await query(app, "SELECT last_error FROM rota.jobs WHERE id = $1", ids[0]))[0][0] == "Cancelled by ann"


async def test_a_held_key_refuses_a_retry_and_names_only_a_visible_holder(app):
    failed = await one(app, "failed", tenant="acme", dedupe=rota.open_key("k"))
    holder = await one(app, tenant="globex", dedupe=rota.open_key("k"))
    for actor, named in ((ROOT, holder), (ACME, None)):
        (result,) = await results(app, "retry", failed, actor=actor)
        assert (result.outcome, result.holder) == ("key_held", named)
    assert await state_of(app, failed) == "failed"


async def test_of_two_failed_jobs_with_one_key_the_newer_is_retried(app):
    older, newer = [await one(app, "failed", dedupe=rota.queued_key("k")) for _ in range(2)]
    assert [(result.outcome, result.holder) for result in await results(app, "retry", older, newer)] == [
        ("key_held", newer),
        ("retried", None),
    ]


async def test_deleting_removes_tries_and_logs_and_frees_only_open_keys(app):
    failed, kept = await add(app, "failed", count=2)
    for job_id in (failed, kept):
        await add_log(app, job_id, ["line"])
    opened, forever = await one(app, dedupe=rota.open_key("a")), await one(app, dedupe=rota.forever_key("b"))
    assert await outcomes(app, "delete", failed, opened, forever) == ["deleted"] * 3
    for table in ("tries", "job_logs"):
        assert [row[0] for row in await query(app, f"SELECT job_id FROM rota.{table}")] == [kept]
    assert (await app.enqueue("x", dedupe=rota.open_key("a"))).created
    assert not (await app.enqueue("x", dedupe=rota.forever_key("b"))).created


async def test_a_batch_counts_its_jobs_before_they_can_be_deleted(app):
    batch = await app.enqueue_batch([app.new("part"), app.new("part")], then=app.new("report"))
    first, second = (job.id for job in batch.jobs)
    await results(app, "cancel", first)
    assert await outcomes(app, "delete", first, second) == ["batch_open", "batch_open"]
    await results(app, "cancel", second)
    assert await outcomes(app, "delete", first, second) == ["deleted", "deleted"]
    status = await app.batch_status(batch.id)
    assert (status.cancelled, await state_of(app, status.then_id)) == (2, "queued")


async def test_a_cancelled_job_that_may_still_run_is_not_deleted(app):
    job_id = await one(app, "cancelled")
    await query(app, "UPDATE rota.ended_jobs SET runs_until = now() + interval '1 minute'")
    assert await outcomes(app, "delete", job_id) == ["running"]


async def test_a_runner_job_is_neither_retried_nor_deleted(app):
    job_id = (await query(app, "SELECT id FROM rota.enqueue('session', place => 'CloudPool')"))[0][0]
    found = [await outcomes(app, action, job_id) for action in ("delete", "cancel", "retry", "delete")]
    assert found == [["runner_job"], ["cancelled"], ["runner_job"], ["runner_job"]]


async def test_a_locked_job_is_skipped_and_one_claimed_meanwhile_is_not_deleted(app, migrated_dsn, monkeypatch):
    held, free = await add(app, count=2)
    conn = await asyncpg.connect(migrated_dsn)
    try:
        async with conn.transaction():
            await conn.execute("UPDATE rota.open_jobs SET state = 'leased' WHERE id = $1", held)
            monkeypatch.setattr(actions, "LOCK_WAITS_S", (0.0, 0.01))
            assert await outcomes(app, "delete", held, free) == ["locked", "deleted"]
            monkeypatch.setattr(actions, "LOCK_WAITS_S", (0.02,) * 1000)
            waiting = asyncio.create_task(outcomes(app, "delete", held))
            await asyncio.sleep(0.1)
        assert await waiting == ["running"]
    finally:
        await conn.close()


async def test_a_tenant_cannot_suppress_built_in_jobs(app):
    job_id = (await query(app, "SELECT id FROM rota.enqueue('rota.webhook', tenant => 'acme')"))[0][0]
    assert [await outcomes(app, "cancel", job_id, actor=actor) for actor in (ACME, ROOT)] == [
        ["built_in"],
        ["cancelled"],
    ]


async def test_the_scheduled_run_of_a_periodic_task_is_not_used_up_early(app):
    job_id = await one(app, "scheduled", kind="invoice", dedupe=rota.open_key("pass:invoice"))
    assert await outcomes(app, "run_now", job_id) == ["periodic"]
