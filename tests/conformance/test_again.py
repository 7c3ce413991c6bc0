"""A job that runs again with a new payload."""

import pytest

import rota
from rota.queue.job import Finish, Outcome, State
from tests.conformance.queues import LEASE_S
from tests.conformance.test_duplicates import MERGE, QUEUED, REPLACE, add, job, run_all
from tests.conformance.test_start_conditions import start_only

NEXT = '["next"]'


async def test_each_job_of_a_write_gets_its_own_payload(queue):
    kept, changed, followed = [await start_only(queue, await add(queue, word)) for word in ("kept", "b", "c")]
    await queue.finish(
        Finish(kept, Outcome.AGAIN),
        Finish(changed, Outcome.AGAIN, payload=NEXT),
        Finish(followed, Outcome.AGAIN, payload='["other"]', follow_ups=(job("follow-up"),)),
    )
    assert sorted(await run_all(queue)) == ["follow-up", "kept", "next", "other"]


async def test_a_lost_lease_cannot_change_the_payload(queue):
    lease = await start_only(queue, await add(queue, "first"))
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    assert await queue.finish_one(lease, Outcome.AGAIN, payload=NEXT) is None
    assert await run_all(queue) == ["first"]


async def test_a_cancelled_job_keeps_the_payload_that_belongs_to_its_steps(queue):
    lease = await start_only(queue, await add(queue, "first"))
    await queue.cancel(lease.job_id)
    assert await queue.finish_one(lease, Outcome.AGAIN, payload=NEXT) is State.CANCELLED
    await queue.retry(lease.job_id)
    assert await run_all(queue) == ["first"]


async def test_a_manual_retry_has_the_latest_payload(queue):
    job_id = await add(queue, "first")
    await queue.finish_one(await start_only(queue, job_id), Outcome.AGAIN, payload=NEXT)
    await queue.finish_one(await start_only(queue, job_id), Outcome.FAILED)
    await queue.retry(job_id)
    assert await run_all(queue) == ["next"]


@pytest.mark.parametrize(
    ("key", "expected"),
    [(QUEUED, ["next", "twin"]), (MERGE, ["next", "twin"]), (REPLACE, ["twin"]), (rota.open_key("k"), ["next"])],
)
async def test_only_a_replacement_discards_the_new_payload(queue, key, expected):
    lease = await start_only(queue, await add(queue, "first", key))
    await add(queue, "twin", key)
    await queue.finish_one(lease, Outcome.AGAIN, payload=NEXT, keyed=True)
    assert sorted(await run_all(queue)) == expected
