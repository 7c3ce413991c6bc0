"""Unique keys together with order keys, deadlines and dependencies. test_promises.py draws further combinations."""

import json

import pytest

import rota
from rota.queue.job import Outcome, State
from rota.queue.new_job import build_job
from tests.conformance.endings import ENDINGS, end
from tests.conformance.queues import LEASE_S
from tests.conformance.test_start_conditions import admit, start, start_only

QUEUED, REPLACE, MERGE = rota.queued_key("k"), rota.replace_key("k"), rota.merge_key("k")


def job(word, dedupe=None, **options):
    return build_job("work", [word], dedupe=dedupe, **options)


async def add(queue, *args, **options):
    return (await queue.enqueue(job(*args, **options))).id


async def run_all(queue):
    words = []
    while started := await start(queue):
        words += ["+".join(json.loads((await queue.row(job_id)).payload)) for job_id in started]
        await queue.finish_each(*started.values())
    return words


@pytest.mark.parametrize("together", [False, True])
@pytest.mark.parametrize(("key", "last"), [(QUEUED, "put 2"), (REPLACE, "put 3"), (MERGE, "put 2+put 3")])
async def test_a_duplicate_overtakes_no_job_of_its_order_key(queue, key, last, together):
    keys = {"put 1": key, "delete": rota.open_key("z"), "put 2": key, "put 3": key, "read": None}
    jobs = [job(*one, order_key="record") for one in keys.items()]
    for some in [jobs] if together else [[one] for one in jobs]:
        await queue.enqueue_many(some)
    assert await run_all(queue) == ["put 1", "delete", last, "read"]


@pytest.mark.parametrize("key", [QUEUED, MERGE, rota.open_key("k"), rota.forever_key("k")])
async def test_a_duplicate_without_a_deadline_removes_it(queue, key):
    (job_id,) = {await add(queue, "a", key, expires=expires) for expires in (5, None, 5)}
    queue.advance(60)
    await start_only(queue, job_id)


@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize(("key", "options"), [(QUEUED, {"order_key": "o"}), (REPLACE, {"order_key": "o"}), (MERGE, {})])
async def test_a_job_runs_again_if_its_duplicate_would_not_do_its_work(queue, key, options, crashes):
    lease = await start_only(queue, await add(queue, "first", key, **options))
    await queue.enqueue_many([job("between", **options), job("twin", key, **options)])
    if crashes:
        queue.advance(LEASE_S + 1)
        await queue.sweep()
    else:
        await queue.release_one(lease, keyed=True)
    assert await run_all(queue) == ["first", "between", "twin"]


async def test_a_dependent_waits_for_the_work_of_a_job_with_a_queued_duplicate(queue):
    lease = await start_only(queue, await add(queue, "sync", QUEUED))
    await queue.enqueue_many([job("report", after=[lease.job_id]), job("sync", QUEUED, delay_s=60)])
    await queue.finish_one(lease, Outcome.RETRY, keyed=True)
    assert await run_all(queue) == ["sync", "report"]


@pytest.mark.parametrize(("later", "expected"), [([], ["new", "old"]), (["newest"], ["newest"])])
async def test_an_older_payload_does_not_stand_in_for_a_newer_one(queue, later, expected):
    old = await start_only(queue, await add(queue, "old", REPLACE))
    await queue.finish_one(old, Outcome.FAILED)
    new = await start_only(queue, await add(queue, "new", REPLACE))
    await queue.retry(old.job_id)
    for word in later:
        await add(queue, word, REPLACE)
    await queue.release_one(new, keyed=True)
    assert await run_all(queue) == expected


async def test_a_replacement_waits_for_its_own_dependency_and_takes_effect_last(queue):
    slow, fast = await queue.add("slow"), await queue.add("fast")
    await queue.enqueue_many([job(word, REPLACE, after=[one]) for word, one in [("1", slow), ("2", fast), ("3", fast)]])
    await end(queue, fast)
    assert await run_all(queue) == []
    await end(queue, slow)
    assert await run_all(queue) == ["1", "3"]


@pytest.mark.parametrize("key", [MERGE, rota.open_key("k")])
async def test_a_failed_job_can_be_retried_while_its_duplicate_waits_behind_it(queue, key):
    failed = await add(queue, "first", key, order_key="o")
    await queue.finish_one(await start_only(queue, failed), Outcome.FAILED)
    await add(queue, "second", key, order_key="o")
    await queue.retry(failed)
    assert await run_all(queue) == ["first", "second"]


async def test_a_duration_counts_from_when_the_job_may_start(queue):
    slow = await queue.add("slow")
    jobs = [await add(queue, "", key, expires=60, after=[slow]) for key in (None, MERGE, MERGE)]
    jobs.append(await add(queue, "", expires=60))
    await queue.move(jobs[-1], delay_s=500)
    queue.advance(500)
    await admit(queue)
    await end(queue, slow)
    assert {(await queue.row(job_id)).expires_at for job_id in jobs} == {queue.at(60)}
    queue.advance(60)
    await admit(queue)
    assert set(await queue.states(jobs)) == {State.EXPIRED}


async def hand_over(queue, first, word="new", key=REPLACE, **options):
    """Starts a job, and requeues it beside a duplicate, which it returns."""
    lease = await start_only(queue, first)
    twin = await add(queue, word, key, **options)
    await queue.finish_one(lease, Outcome.RETRY, error="Own", keyed=True)
    return twin


@pytest.mark.parametrize("way", ENDINGS)
async def test_jobs_end_like_the_duplicate_that_does_their_work(queue, way):
    first = await add(queue, "old", REPLACE)
    last = await hand_over(queue, await hand_over(queue, first))
    await add(queue, "report", after=[first])
    await end(queue, last, way)
    own, its = await queue.row(first), await queue.row(last)
    assert (own.state, own.result) == (its.state, its.result)
    assert own.last_error == ("Own" if own.state is State.DONE else its.last_error)
    assert await run_all(queue) == (["report"] if own.state is State.DONE else [])


async def test_only_the_failed_duplicate_blocks_the_order_key_and_a_retry_has_its_payload(queue):
    first = await add(queue, "old", REPLACE, order_key="o")
    twin = await hand_over(queue, first, order_key="o")
    await add(queue, "next", order_key="o")
    await queue.finish_one(await start_only(queue, twin), Outcome.FAILED)
    await queue.call("skip", [twin], now=queue.now)
    assert await run_all(queue) == ["next"]
    await queue.retry(first)
    assert (await queue.retry(twin)).outcome == "queued"
    assert await run_all(queue) == ["new", "new"]


@pytest.mark.parametrize("through", ["after", "order_key"])
async def test_a_job_does_not_wait_for_a_duplicate_that_waits_for_it(queue, through):
    first = await add(queue, "old", REPLACE)
    report = await add(queue, "report", after=[first], order_key="o")
    await hand_over(queue, first, **{through: [report] if through == "after" else "o"})
    assert await run_all(queue) == ["old", "report", "new"]


@pytest.mark.parametrize("key", [QUEUED, REPLACE])
async def test_another_task_does_not_take_over(queue, key):
    lease = await start_only(queue, await add(queue, "first", key))
    await queue.add("other", dedupe=key, delay_s=60)
    await queue.release_one(lease, keyed=True)
    assert await run_all(queue) == ["first"]
