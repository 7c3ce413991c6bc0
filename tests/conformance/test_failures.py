"""What both stores keep of a failed try, and when they enqueue an `on_failure` job."""

import json

import msgspec
import pytest

from rota.queue.failures import CHAIN_MAX, PAYLOAD_BYTES_MAX, Failure, JobFailure, fingerprint
from rota.queue.job import Finish, NewJob, Outcome, State
from tests.conformance.queues import HOLDER, LEASE_S, OTHER, Queue
from tests.reference.leases import LEASE_EXPIRED

BROKEN = Failure("shop.Declined", "é cause", "Traceback …\nshop.Declined: no")


async def declare(queue: Queue, holder=HOLDER, **kinds):
    await queue.call("declare_on_failure", holder, kinds or {"work": "report"}, now=queue.now)


async def reports(queue: Queue):
    return [row for row in await queue.rows() if row.kind == "report"]


def payload_of(row):
    return msgspec.json.decode(row.payload, type=JobFailure)


async def finish(queue: Queue, lease):
    await queue.finish_one(lease, Outcome.FAILED, error="no", failure=BROKEN)


async def finish_alone(queue: Queue, lease):
    await queue.finish_each(lease, outcome=Outcome.FAILED, error="no", failure=BROKEN)


async def retry(queue: Queue, lease):
    await queue.finish_one(lease, Outcome.RETRY, error="no", failure=BROKEN)


@pytest.mark.parametrize("end", [finish, finish_alone, retry])
async def test_a_failed_try_keeps_its_class_fingerprint_and_traceback(queue: Queue, end):
    job_id = await queue.add()
    await end(queue, await queue.claim_one(job_id))
    (stored,) = await queue.tries(job_id)
    assert (stored.error_class, stored.traceback) == (BROKEN.error_class, BROKEN.traceback)
    assert stored.fingerprint == fingerprint("work", BROKEN)


async def test_only_failed_tries_have_a_fingerprint(queue: Queue):
    job_id = await queue.add()
    await queue.release_one(await queue.claim_one(job_id), reason="later")
    await queue.claim_one(job_id)
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    await queue.finish_one(await queue.claim_one(job_id))
    assert [(one.error_class, one.fingerprint) for one in await queue.tries(job_id)] == [
        (None, None),
        ("LeaseExpired", fingerprint("work", LEASE_EXPIRED)),
        (None, None),
    ]


@pytest.mark.parametrize("end", [finish, finish_alone])
async def test_the_final_failure_enqueues_one_job_even_if_it_is_written_twice(queue: Queue, end):
    await declare(queue)
    job_id = await queue.add(payload='{"n": 1}', tenant="acme", priority=7)
    await retry(queue, await queue.claim_one(job_id))
    assert await reports(queue) == []
    lease = await queue.claim_one(job_id)
    await end(queue, lease)
    await end(queue, lease)
    (row,) = await reports(queue)
    assert (row.state, row.tenant, row.priority, row.parent_id) == (State.QUEUED, "acme", 7, job_id)
    assert payload_of(row) == JobFailure(
        job_id, "work", "acme", {"n": 1}, "no", "shop.Declined", fingerprint("work", BROKEN), 2, queue.now
    )


async def test_a_sweep_follows_the_declaration_of_the_worker_that_ran_the_job(queue: Queue):
    await declare(queue)
    await declare(queue, OTHER, other="report")
    declared, undeclared = await queue.add(max_tries=1), await queue.add(max_tries=1)
    await queue.claim_one(declared)
    await queue.claim_one(undeclared, holder=OTHER)
    queue.advance(30 * 86_400)
    await declare(queue, OTHER, other="report")  # This deletes old declarations, but not one that a lease needs.
    assert [one.state for one in await queue.sweep()] == [State.FAILED] * 2
    await queue.sweep()
    (row,) = await reports(queue)
    assert (payload_of(row).job_id, payload_of(row).error_class) == (declared, "LeaseExpired")


async def test_successes_and_cancellations_enqueue_nothing(queue: Queue):
    await declare(queue)
    await queue.cancel(await queue.add())
    await queue.finish_one(await queue.claim_one(await queue.add()))
    await queue.finish_one(await queue.claim_one(await queue.add()), Outcome.CANCELLED, error="not wanted")
    abandoned = await queue.add(max_tries=1)
    await queue.claim_one(abandoned)
    await queue.cancel(abandoned)
    queue.advance(LEASE_S + 1)
    assert [one.state for one in await queue.sweep()] == [State.CANCELLED]
    assert await reports(queue) == []


async def test_a_job_that_fails_again_after_a_manual_retry_is_reported_again(queue: Queue):
    await declare(queue)
    job_id = await queue.add()
    await finish(queue, await queue.claim_one(job_id))
    await queue.retry(job_id)
    queue.advance(1)
    await finish(queue, await queue.claim_one(job_id))
    assert [payload_of(row).job_id for row in await reports(queue)] == [job_id, job_id]


async def test_a_huge_payload_is_left_out(queue: Queue):
    await declare(queue)
    await finish(queue, await queue.claim_one(await queue.add(payload=json.dumps("x" * PAYLOAD_BYTES_MAX))))
    (row,) = await reports(queue)
    assert (payload_of(row).payload, payload_of(row).payload_omitted) == (None, True)


async def test_each_failed_job_of_a_batch_is_reported_and_the_batch_does_not_wait(queue: Queue):
    await declare(queue)
    batch_id, ids = await queue.add_batch(NewJob("work"), NewJob("work"), then=NewJob("then"))
    await queue.finish(*(Finish(job.lease, Outcome.FAILED, error="no") for job in await queue.claim(free=2)))
    assert sorted(payload_of(row).job_id for row in await reports(queue)) == ids
    status = await queue.batch(batch_id)
    assert (status.failed, status.open, status.then_id is not None) == (2, 0, True)


async def test_a_loop_of_failure_handlers_ends(queue: Queue):
    await declare(queue, work="work")
    await queue.add()
    for _ in range(CHAIN_MAX + 3):
        queue.advance(1)
        for job in await queue.claim():
            await finish(queue, job.lease)
    assert [row.state for row in await queue.rows()] == [State.FAILED] * (1 + CHAIN_MAX)


async def test_an_on_failure_job_has_the_priority_that_is_declared_with_it(queue):
    await queue.call("declare_on_failure", HOLDER, {"work": ("report", 0)})
    await queue.finish_one(await queue.claim_one(await queue.add(priority=3)), Outcome.FAILED, error="no")
    assert [row.priority for row in await queue.rows() if row.kind == "report"] == [0]
