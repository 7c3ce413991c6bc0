"""A replace key with `cancel_running` stops the jobs of its key that have started."""

import pytest

import rota
from rota.queue.job import State
from tests.conformance.test_duplicates import REPLACE, add, run_all
from tests.conformance.test_serial_keys import after_a_step
from tests.conformance.test_start_conditions import start, start_only

LATEST = rota.replace_key("k", cancel_running=True)


@pytest.mark.parametrize("first_key", [LATEST, REPLACE])
async def test_the_new_job_starts_when_the_running_one_has_stopped(queue, first_key):
    other = await start_only(queue, await add(queue, "0", rota.replace_key("other")))
    lease = await start_only(queue, await add(queue, "1", first_key))
    second = await add(queue, "2", LATEST)
    assert await add(queue, "3", LATEST) == second == (await queue.call("find", LATEST)).id
    assert await queue.renew(lease, other) == {lease.job_id: True, other.job_id: False}
    assert (await queue.row(lease.job_id)).last_error == f"Replaced by job {second}"
    assert not await start(queue)
    assert await queue.release_one(lease) is State.CANCELLED
    assert await run_all(queue) == ["3"]


async def test_only_the_enqueue_that_asks_for_it_cancels(queue):
    lease = await start_only(queue, await add(queue, "1", LATEST))
    await add(queue, "2", REPLACE)
    assert await queue.renew(lease) == {lease.job_id: False}
    await add(queue, "3", LATEST)
    assert await queue.renew(lease) == {lease.job_id: True}


async def test_a_job_that_sleeps_between_steps_is_cancelled(queue):
    lease = await after_a_step(queue, "1", LATEST)
    await queue.release_one(lease, wait_s=60)
    await add(queue, "2", LATEST)
    assert await queue.states([lease.job_id]) == [State.CANCELLED]
    assert await run_all(queue) == ["2"]


async def test_a_job_that_waits_for_a_retry_gets_the_new_payload(queue):
    lease = await start_only(queue, await add(queue, "1", LATEST))
    await queue.release_one(lease, wait_s=60)
    assert await add(queue, "2", LATEST) == lease.job_id
    assert await run_all(queue) == ["2"]


async def test_a_job_whose_duplicate_has_taken_over_ends_with_that(queue):
    lease = await start_only(queue, await add(queue, "1", REPLACE))
    await add(queue, "2", REPLACE)
    await queue.release_one(lease, wait_s=60)
    await add(queue, "3", LATEST)
    assert await run_all(queue) == ["3"]
    assert await queue.states([lease.job_id]) == [State.DONE]


async def test_a_job_that_has_not_started_and_cannot_be_replaced_is_kept(queue):
    other = await queue.add("other", dedupe=LATEST)
    await add(queue, "2", LATEST)
    assert await queue.states([other]) == [State.QUEUED]
