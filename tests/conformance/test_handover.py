"""What is sent together with a duplicate enqueue goes to a successor if its job ends without receiving it."""

import pytest

from rota.queue.job import NewJob, Outcome, open_key
from rota.queue.memory.handover import StandbyEnqueue
from rota.queue.steps import Order, StepType, Wait
from tests.conformance.step_calls import send, started, write
from tests.conformance.test_messages import abandon, receive, unread

KEY = open_key("chat")


async def holder_of(queue):
    found = await queue.call("find", KEY)
    return found and found.id


async def enqueue_and_send(queue, *values, payload="{}", signal=None):
    """One transaction. Each value is its own idempotency key."""
    queue.advance(1)
    if queue.memory is not None:
        job = NewJob("work", payload, dedupe=KEY)
        added, steps = queue.memory.enqueue(job), queue.memory.steps
        enqueue = None if added.created else StandbyEnqueue(job)
        for value in values:
            steps.send(added.id, "chat", value, value, enqueue=enqueue)
        if signal:
            steps.signal(added.id, signal, "7", enqueue=enqueue)
        return
    async with queue.inner.database.acquire() as conn, conn.transaction():
        job_id = await conn.fetchval(
            "SELECT id FROM rota.enqueue('work', $1::text::jsonb, dedupe_key => 'chat', at => $2)", payload, queue.now
        )
        for value in values:
            await conn.execute("SELECT rota.send($1, 'chat', $2::text::jsonb, $2, $3)", job_id, value, queue.now)
        if signal:
            await conn.execute("SELECT rota.signal($1, $2, '7', $3)", job_id, signal, queue.now)


async def successor(queue, lease, outcome=Outcome.DONE):
    """Ends a run, and claims the job that holds the key afterwards, if any."""
    queue.advance(1)
    await queue.finish_one(lease, outcome)
    job_id = await holder_of(queue)
    return job_id and await queue.claim_one(job_id)


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED])
async def test_a_successor_gets_the_payload_and_the_messages_from_the_first_unserved_enqueue_on(queue, outcome):
    first = await started(queue, dedupe=KEY)
    await enqueue_and_send(queue, "1", '"spare"', payload="1")
    await write(queue, receive(first, 1))
    await enqueue_and_send(queue, "2", "3", payload="2")
    await send(queue, first.job_id, "chat", "4")
    await enqueue_and_send(queue, "5", payload="5")
    second = await successor(queue, first, outcome)
    assert (await queue.row(second.job_id)).payload == "2"
    assert [await send(queue, lease.job_id, "chat", "2", "2") for lease in (first, second)] == [False, False]
    assert await unread(queue, second) == ["2", "3", "4", "5"]
    assert await successor(queue, second) is None


async def test_jobs_that_read_one_message_each_follow_each_other(queue):
    lease, received = await started(queue, dedupe=KEY), []
    for value in "1234":
        await enqueue_and_send(queue, value)
    while lease:
        received.append((await write(queue, receive(lease, 1))).result)
        await write(queue, receive(lease, 2))
        await write(queue, abandon(lease, 2))
        lease = await successor(queue, lease)
    assert received == list("1234")


async def test_a_successor_that_reads_nothing_has_none_itself(queue):
    lease = await started(queue, dedupe=KEY)
    for value in "123":
        await enqueue_and_send(queue, value)
    assert await successor(queue, await successor(queue, lease)) is None


async def test_spare_messages_start_no_job(queue):
    await enqueue_and_send(queue, "1", "2", signal="go")
    lease = await queue.claim_one(await holder_of(queue))
    await enqueue_and_send(queue)
    await enqueue_and_send(queue, "1")
    await send(queue, lease.job_id, "chat", "3")
    assert await successor(queue, lease) is None


async def test_a_cancellation_covers_only_what_was_sent_before_it(queue):
    lease = await started(queue, dedupe=KEY)
    await enqueue_and_send(queue, "1")
    await queue.cancel(lease.job_id)
    await enqueue_and_send(queue, "2")
    assert await unread(queue, await successor(queue, lease, Outcome.CANCELLED)) == ["2"]


@pytest.mark.parametrize("again", [False, True])
@pytest.mark.parametrize("abandoned", [False, True])
async def test_a_signal_is_handed_over_unless_it_was_received(queue, abandoned, again):
    lease = await started(queue, dedupe=KEY)
    await enqueue_and_send(queue, signal="early")
    await write(queue, Wait(lease, "early", 1, turn=1, after_turn=0))
    await enqueue_and_send(queue, signal="late")
    if abandoned:
        await write(queue, Order(lease, "late", 2, StepType.WAIT, True, turn=2, after_turn=1))
    if again:
        lease = await successor(queue, lease, Outcome.AGAIN)
    lease = await successor(queue, lease)
    assert (await write(queue, Wait(lease, "late", 1))).result == "7"
    assert (await write(queue, Wait(lease, "early", 2))).result is None
    assert await successor(queue, lease) is None
