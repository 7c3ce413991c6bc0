"""Actions on all jobs that match a filter."""

import asyncio

import asyncpg
import pytest

import rota
from rota.errors import DatabaseAway
from rota.queue.admin.actions import Action, Actor
from rota.queue.admin.bulk import SKIPPED_MAX
from rota.queue.admin.io import actions, bulk, bulk_runner
from rota.queue.admin.io.bulk import BulkActions
from rota.queue.admin.io.bulk_runner import BulkRunner
from rota.queue.job import Finish, Outcome, State
from rota.queue.monitor.io import search
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from tests.integration.queue.admin.seeding import add, claim, one, query, state_of, states

ROOT, ACME, GLOBEX = Actor("root", None), Actor("ann", "acme"), Actor("gus", "globex")
ANY, FAILED = SearchFilter(), SearchFilter(states=(State.FAILED,))


@pytest.fixture
async def bulks(app, monkeypatch):
    monkeypatch.setattr(bulk_runner, "CHUNK_MAX", 10)
    return BulkActions(await app._database())


@pytest.fixture
async def runner(app, bulks):
    return BulkRunner(await app._database())


async def drain(runner):
    while await runner.step():
        pass


@pytest.mark.ci
async def test_it_counts_and_then_changes_only_the_matching_jobs(app, bulks, runner):
    await add(app, "failed", kind="mail", count=25)
    await add(app, "failed", kind="other")
    await add(app, "done", kind="mail")
    wanted = SearchFilter(kinds=("mail",))
    preview = await bulks.preview(Action.RETRY, wanted, actor=ROOT)
    assert (preview.count, preview.exact) == (25, True)
    started = await bulks.start(Action.RETRY, wanted, actor=ROOT)
    await runner.step()
    assert (await bulks.get(started.id, actor=ROOT)).handled == 10
    await drain(runner)
    ended = await bulks.get(started.id, actor=ROOT)
    assert (ended.state, ended.total, ended.outcomes, ended.filter) == ("done", 25, {"retried": 25}, wanted)
    assert await states(app) == {"queued": 25, "failed": 1, "done": 1}


@pytest.mark.ci
async def test_jobs_that_are_enqueued_or_end_after_the_count_are_left_alone(app, bulks, runner):
    counted = await one(app, "failed")
    await one(app, kind="slow")
    (running,) = await claim(app, "slow")
    preview = await bulks.preview(Action.DELETE, FAILED, actor=ROOT)
    later = await one(app, "failed")
    await (await app._store()).finish([Finish(running.lease, Outcome.FAILED, error="Late")])
    await bulks.start(Action.DELETE, FAILED, actor=ROOT, as_of=preview.as_of)
    await drain(runner)
    assert [await state_of(app, job_id) for job_id in (counted, running.id, later)] == [None, "failed", "failed"]


async def test_a_large_selection_is_counted_in_steps_until_the_time_is_up(app, bulks, monkeypatch):
    monkeypatch.setattr(search, "EXAMINED_MAX", 10)
    monkeypatch.setattr(bulk, "COUNT_S", 60.0)
    await add(app, count=25, payload={"a": 1})
    by_payload = SearchFilter(payload=(PayloadMatch.parse("a=1"),))

    async def counted(wanted):
        preview = await bulks.preview(Action.CANCEL, wanted, actor=ROOT)
        return preview.count, preview.exact

    assert await counted(by_payload) == (25, True)
    monkeypatch.setattr(bulk, "COUNT_S", 0.0)
    assert [await counted(by_payload), await counted(ANY)] == [(10, False), (25, True)]


@pytest.mark.ci
async def test_a_job_that_fails_again_is_not_retried_twice(app, bulks, runner):
    await add(app, "failed", count=15)
    started = await bulks.start(Action.RETRY, FAILED, actor=ROOT)
    await runner.step()
    again = [Finish(job.lease, Outcome.FAILED, error="Again") for job in await claim(app, "failed", 10)]
    await (await app._store()).finish(again)
    await drain(runner)
    assert (await bulks.get(started.id, actor=ROOT)).outcomes == {"retried": 15}
    assert await states(app) == {"failed": 10, "queued": 5}


@pytest.mark.ci
async def test_held_keys_are_counted_with_a_few_examples(app, bulks, runner):
    ids = [await one(app, "failed", dedupe=rota.open_key("k")) for _ in range(SKIPPED_MAX + 5)]
    started = await bulks.start(Action.RETRY, FAILED, actor=ROOT)
    await drain(runner)
    ended = await bulks.get(started.id, actor=ROOT)
    assert ended.outcomes == {"retried": 1, "key_held": SKIPPED_MAX + 4}
    assert [result.holder for result in ended.skipped] == [ids[-1]] * SKIPPED_MAX


async def test_an_abort_stops_it_between_chunks(app, bulks, runner):
    await add(app, count=25)
    started = await bulks.start(Action.CANCEL, ANY, actor=ROOT)
    await runner.step()
    await bulks.abort(started.id, actor=ROOT)
    assert not await runner.step()
    ended = await bulks.get(started.id, actor=ROOT)
    assert (ended.state, ended.aborted_by, ended.changed) == ("aborted", "root", 10)
    assert await states(app) == {"cancelled": 10, "queued": 15}


@pytest.mark.ci
async def test_a_tenant_selects_its_own_jobs_and_sees_its_own_actions(app, bulks, runner):
    own, shared, other = [await one(app, tenant=tenant) for tenant in ("acme", None, "globex")]
    foreign = await bulks.start(Action.DELETE, SearchFilter(tenant="globex"), actor=ACME)
    started = await bulks.start(Action.CANCEL, ANY, actor=ACME)
    assert (foreign.total, started.total) == (0, 1)
    assert await bulks.abort(started.id, actor=GLOBEX) is None
    await drain(runner)
    assert [await state_of(app, job_id) for job_id in (own, shared, other)] == ["cancelled", "queued", "queued"]
    await bulks.start(Action.RETRY, SearchFilter(tenant="acme"), actor=ROOT)
    assert [len(await bulks.page(actor=actor, limit=10)) for actor in (ROOT, ACME, GLOBEX)] == [3, 2, 0]


async def test_another_runner_continues_once_the_claim_has_lapsed(app, bulks, runner):
    await add(app, count=25)
    started = await bulks.start(Action.DELETE, ANY, actor=ROOT)
    await runner.step()
    other = BulkRunner(await app._database())
    assert not await other.step()
    await query(app, "UPDATE rota.all_bulk_actions SET claimed_at = now() - interval '1 minute'")
    await drain(other)
    assert (await bulks.get(started.id, actor=ROOT)).outcomes == {"deleted": 25}


@pytest.mark.ci
async def test_racing_runners_count_each_job_once(app, bulks, monkeypatch):
    monkeypatch.setattr(bulk_runner, "CLAIM_S", -1.0)
    await add(app, "failed", count=100)
    started = await bulks.start(Action.RETRY, FAILED, actor=ROOT)
    database = await app._database()
    await asyncio.gather(*(drain(BulkRunner(database)) for _ in range(3)))
    ended = await bulks.get(started.id, actor=ROOT)
    assert (ended.state, ended.outcomes) == ("done", {"retried": 100})


async def test_a_chunk_that_times_out_is_rolled_back_and_repeated(app, bulks, runner, migrated_dsn, monkeypatch):
    monkeypatch.setattr(actions, "KEY_WAIT_MS", 50)
    await add(app, "failed", count=3)
    await one(app, "failed", dedupe=rota.open_key("k"))
    started = await bulks.start(Action.RETRY, FAILED, actor=ROOT)
    conn = await asyncpg.connect(migrated_dsn)
    try:
        async with conn.transaction():
            await app.enqueue("twin", dedupe=rota.open_key("k"), conn=conn)
            with pytest.raises(DatabaseAway):
                await runner.step()
            assert await states(app) == {"failed": 4}
    finally:
        await conn.close()
    await drain(runner)
    assert (await bulks.get(started.id, actor=ROOT)).outcomes == {"retried": 3, "key_held": 1}


async def test_a_lasting_error_fails_the_action(app, bulks, runner):
    await one(app, "failed")
    started = await bulks.start(Action.DELETE, FAILED, actor=ROOT)
    await query(app, "DROP TABLE rota.job_logs")
    await drain(runner)
    ended = await bulks.get(started.id, actor=ROOT)
    assert ended.state == "failed" and "rota migrate up" in ended.error
    assert await states(app) == {"failed": 1}


@pytest.mark.ci
async def test_old_actions_are_pruned_when_one_starts(app, bulks, runner):
    await bulks.start(Action.RETRY, ANY, actor=ROOT)
    await drain(runner)
    await query(app, "UPDATE rota.all_bulk_actions SET ended_at = now() - interval '31 days'")
    started = await bulks.start(Action.RETRY, ANY, actor=ROOT)
    assert [found.id for found in await bulks.page(actor=ROOT, limit=10)] == [started.id]
