"""A batch waits for the jobs that hold the keys of its jobs, unless that wait may never end."""

from typing import Any

import pytest

import rota
from rota.queue.job import NewJob, Outcome, State, forever_key, open_key, queued_key
from rota.queue.placeholders import PATIENCE
from rota.queue.steps import Join, Receive, Sleep, Wait
from tests.conformance.apps import app_on, draining
from tests.conformance.endings import ENDINGS, end
from tests.conformance.queues import UNKNOWN_ID
from tests.conformance.step_calls import started, suspend, write
from tests.conformance.test_batch_results import reader_of, results_of

PATIENCE_S = PATIENCE.total_seconds()
KEYS = [
    open_key("k"),
    queued_key("k"),
    forever_key("k"),
    rota.replace_key("k"),
    rota.merge_key("k"),
    rota.debounce_key("k", wait_s=0.001),
    rota.throttle_key("k", window_s=1000),
]


async def outcomes(queue, batch_id):
    return [(one.state, one.result) for one in await results_of(queue, batch_id)]


async def has_ended(queue, batch_id):
    return (await queue.batch(batch_id)).ended_at is not None


@pytest.mark.parametrize("key", KEYS, ids=lambda key: key.word)
async def test_a_batch_has_a_result_for_each_job_in_order(queue, key):
    job = NewJob("work", "[1]", dedupe=key)
    holder = (await queue.enqueue(job)).id
    twice = NewJob("twice", dedupe=open_key("twice"))
    other, _ = await queue.add_batch(job)
    batch_id, ids = await queue.add_batch(twice, job, NewJob("plain"), twice, then=NewJob("sum"))
    assert (ids[1], ids[3]) == (holder, ids[0])
    for kind, job_id, result in [("twice", ids[0], "1"), ("plain", ids[2], "3")]:
        await queue.finish_one(await queue.claim_one(job_id, kind=kind), result=result)
    status = await queue.batch(batch_id)
    assert (status.jobs, status.open, status.done, status.then_id) == (4, 1, 3, None)

    queue.advance(1)
    await queue.finish_one(await queue.claim_one(holder), result="2")
    assert await outcomes(queue, batch_id) == [(State.DONE, result) for result in (1, 2, 3, 1)]
    assert await outcomes(queue, other) == [(State.DONE, 2)]
    status = await queue.batch(batch_id)
    assert (status.done, (await queue.row(status.then_id)).kind) == (4, "sum")
    assert await queue.claim() == []


@pytest.mark.parametrize("way", ["failure", "expired lease", "cancelled and released", "success at the second try"])
async def test_the_entry_ends_as_the_holder_does(queue, way):
    holder = await queue.add(dedupe=open_key("k"))
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=open_key("k")))
    await end(queue, holder, way)
    (entry,) = await results_of(queue, batch_id)
    succeeded = entry.state is State.DONE
    assert entry.state is ENDINGS[way]
    assert entry.error == (None if succeeded else (await queue.row(holder)).last_error)
    assert await has_ended(queue, batch_id)


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("key", [forever_key("k"), rota.throttle_key("k", window_s=1000)], ids=lambda key: key.word)
@pytest.mark.parametrize(("way", "result"), [("success with a result", 7), ("failure", None)])
async def test_the_holder_may_have_ended(queue, key, is_deleted, way, result):
    await end(queue, await queue.add(dedupe=key), way)
    queue.advance(100)
    if is_deleted:
        assert await queue.prune(keep_s=50) == 1
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=key))
    assert await outcomes(queue, batch_id) == [(ENDINGS[way], result)]


async def test_cancelling_or_retrying_the_entry_neither_stops_nor_repeats_the_work(queue):
    holder = await queue.add(dedupe=forever_key("k"))
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=forever_key("k")))
    (entry,) = await results_of(queue, batch_id)
    await queue.cancel(entry.id)
    assert await queue.states([holder, entry.id]) == [State.QUEUED, State.CANCELLED]
    assert await has_ended(queue, batch_id)

    await queue.retry(entry.id)
    await end(queue, holder, "failure")
    await queue.retry(entry.id)
    assert await queue.states([entry.id]) == [State.FAILED]
    await queue.retry(holder)
    await queue.retry(entry.id)
    await end(queue, holder, "success with a result")
    assert await outcomes(queue, batch_id) == [(State.DONE, 7)]
    assert await queue.claim() == []


@pytest.mark.parametrize(("way", "tenant"), [("success with a result", None), ("failure", "acme")])
async def test_a_tenant_gets_no_job_with_the_data_of_another(queue, way, tenant):
    holder = await queue.add(tenant="umbrella", dedupe=open_key("k"), _tenant_from=UNKNOWN_ID)
    lease = await queue.claim_one(holder)
    trace = '\n{"user": 7}'
    duplicate = NewJob("work", tenant="acme", dedupe=open_key("k"), trace=trace, _tenant_from=UNKNOWN_ID)
    batch_id, _ = await queue.add_batch(duplicate)
    await queue.release_one(lease)
    await end(queue, holder, way)
    (entry,) = await results_of(queue, batch_id)
    row = await queue.row(entry.id)
    assert (row.state, row.tenant, row.trace) == (ENDINGS[way], tenant, tenant and trace)
    assert "Broken" not in (row.last_error or "")


async def again(queue, job_id, **options):
    await queue.finish_one(await queue.claim_one(job_id), Outcome.AGAIN, **options)


async def an_hour_passes(queue):
    """Also makes the first poll of each batch that much older, because PostgreSQL times a poll with its own clock."""
    queue.advance(PATIENCE_S + 1)
    if queue.memory is None:
        await queue.inner.database.fetch(
            "UPDATE rota.batches SET first_polled_at = first_polled_at - $1::interval", PATIENCE
        )


async def keeps_polling(queue, batch_id, job_id):
    await reader_of(queue).polled(batch_id, job_id)
    await an_hour_passes(queue)
    await reader_of(queue).polled(batch_id, job_id)


async def test_a_batch_waits_for_a_holder_that_repeats_for_an_hour(queue):
    holder = await queue.add(dedupe=open_key("k"))
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=open_key("k")))
    await an_hour_passes(queue)
    for _ in range(30):
        await again(queue, holder)
    queue.advance(PATIENCE_S - 60)
    await again(queue, holder)
    assert not await has_ended(queue, batch_id)

    queue.advance(120)
    await again(queue, holder)
    (entry,) = await results_of(queue, batch_id)
    assert entry.state is State.FAILED
    assert f"job {holder}, which holds its key: that job has been repeating with rota.Again" in entry.error
    assert await has_ended(queue, batch_id)

    await queue.retry(entry.id)
    await again(queue, holder)
    await end(queue, holder, "success with a result")
    assert await outcomes(queue, batch_id) == [(State.DONE, 7)]


async def test_repeating_ends_the_wait_also_if_the_holder_has_left_its_work_to_a_duplicate(queue):
    key = rota.replace_key("k")
    holder = await queue.add(dedupe=key)
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=key))
    lease = await queue.claim_one(holder)
    duplicate = await queue.add(dedupe=key)
    await queue.finish_one(lease, Outcome.RETRY, error="Not yet")
    await again(queue, duplicate, wait_s=2 * PATIENCE_S)
    assert not await has_ended(queue, batch_id)
    queue.advance(2 * PATIENCE_S)
    await again(queue, duplicate)
    assert await outcomes(queue, batch_id) == [(State.FAILED, None)]


@pytest.mark.parametrize(
    ("steps", "state"),
    [
        (["signal"], State.FAILED),
        (["message"], State.FAILED),
        (["timed signal"], State.QUEUED),
        (["timed message"], State.QUEUED),
        (["sleep"], State.QUEUED),
        (["signal", "sleep"], State.QUEUED),
    ],
)
async def test_a_batch_waits_for_its_creator_unless_only_a_sender_can_wake_that(queue, steps, state):
    lease = await started(queue, dedupe=open_key("k"))
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=open_key("k")), created_by=lease.job_id)
    writes = {
        "signal": Wait(lease, "signal", 1),
        "message": Receive(lease, "message", 1, "topic"),
        "timed signal": Wait(lease, "timed signal", 1, 60.0),
        "timed message": Receive(lease, "timed message", 1, "topic", 60.0),
        "sleep": Sleep(lease, "sleep", 2, 60.0),
    }
    for name in steps:
        await write(queue, writes[name])
    await suspend(queue, lease, *steps)
    assert await outcomes(queue, batch_id) == [(state, None)]


async def test_a_batch_waits_for_a_creator_that_polls_it_for_an_hour(queue):
    creator = (await started(queue, dedupe=open_key("k"))).job_id
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=open_key("k")), created_by=creator)
    await an_hour_passes(queue)
    for _ in range(3):
        await reader_of(queue).polled(batch_id, creator)
    assert not await has_ended(queue, batch_id)
    await keeps_polling(queue, batch_id, creator)
    (entry,) = await results_of(queue, batch_id)
    assert "that job waits for the batch" in entry.error


@pytest.mark.parametrize("polls", [False, True])
async def test_the_next_job_of_a_waiting_creators_key_runs_outside_the_batch(queue, polls):
    lease = await started(queue, dedupe=queued_key("k"))
    jobs = NewJob("plain"), NewJob("work", dedupe=queued_key("k")), NewJob("plain")
    batch_id, (_, successor, _) = await queue.add_batch(*jobs, created_by=lease.job_id)
    if polls:
        await keeps_polling(queue, batch_id, lease.job_id)
    else:
        await write(queue, Wait(lease, "end", 1))
        await suspend(queue, lease, "end")
    assert await outcomes(queue, batch_id) == [(State.QUEUED, None), (State.FAILED, None), (State.QUEUED, None)]
    row = await queue.row(successor)
    assert (row.state, row.batch_id) == (State.QUEUED, None)


@pytest.mark.parametrize("polls_first", [False, True])
async def test_a_batch_does_not_wait_for_a_job_that_joins_its_polling_creator(queue, polls_first):
    parent, child = await started(queue, dedupe=open_key("k")), await started(queue)
    batch_id, _ = await queue.add_batch(NewJob("work", dedupe=open_key("k")), created_by=child.job_id)
    if polls_first:
        await keeps_polling(queue, batch_id, child.job_id)
    await write(queue, Join(parent, "all", 1, (child.job_id,)))
    await suspend(queue, parent, "all")
    assert await has_ended(queue, batch_id) == polls_first
    await keeps_polling(queue, batch_id, child.job_id)
    assert await outcomes(queue, batch_id) == [(State.FAILED, None)]


async def test_one_of_two_batches_stops_waiting_for_the_creator_of_the_other(queue):
    first, second = [(await started(queue, dedupe=open_key(key))).job_id for key in "ab"]
    of_first, _ = await queue.add_batch(NewJob("work", dedupe=open_key("b")), created_by=first)
    of_second, _ = await queue.add_batch(NewJob("work", dedupe=open_key("a")), created_by=second)
    await keeps_polling(queue, of_first, first)
    await keeps_polling(queue, of_second, first)
    assert not await has_ended(queue, of_first)
    await keeps_polling(queue, of_second, second)
    assert await has_ended(queue, of_first) != await has_ended(queue, of_second)


async def test_a_task_that_holds_a_key_of_its_own_batch_may_look_at_it(target):
    app, seen = app_on(target), []

    @app.task
    async def crawl(page: str) -> str:
        if page == "root":
            links = [crawl.using(dedupe=open_key(link)).new(link) for link in ("leaf", page)]
            batch = await app.enqueue_batch(links, then=report.new())
            assert (await app.batch_status(batch.id)).open
        return page

    @app.task
    async def report() -> None:
        seen.extend([one.result or one.error async for one in rota.current().batch_results()])

    async with draining(app) as drain:
        await app.enqueue(crawl.using(dedupe=open_key("root")).new("root"))
        await drain()
    assert seen == ["leaf", "root"]


async def test_the_entry_has_the_result_of_the_holder_with_its_type(target):
    app = app_on(target)

    # Only the notes of this result say that its JSON string stands for bytes.
    @app.task
    async def render() -> Any:
        return b"page"

    async with draining(app) as drain:
        job = render.using(dedupe=open_key("k")).new()
        batch = await app.enqueue_batch([job, job])
        await drain()
        assert [one.result for one in await app.batch_results(batch.id)] == [b"page", b"page"]


@pytest.mark.parametrize(("polls", "state"), [(False, State.DONE), (True, State.FAILED)])
async def test_a_look_that_is_replayed_after_a_long_sleep_is_no_polling(polls, state):
    app, batches = app_on(None), []

    @app.task
    async def crawl() -> None:
        ctx = rota.current()
        batch = await app.enqueue_batch([crawl.using(dedupe=open_key("k")).new()])
        batches.append(batch.id)
        await app.batch_status(batch.id)
        await ctx.sleep("long", 2 * PATIENCE_S)
        if polls:
            await app.batch_status(batch.id)

    async with draining(app) as drain:
        await app.enqueue(crawl.using(dedupe=open_key("k")).new())
        await drain(for_s=3 * PATIENCE_S)
        assert [one.state for one in await app.batch_results(batches[0])] == [state]
