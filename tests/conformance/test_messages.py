"""Messages: each is received once and in order, wakes its job, and returns if the handler has not received it."""

import pytest

from rota.errors import JobNotFound, SignalRefused
from rota.queue.arguments.signals import UNREAD_BYTES_MAX
from rota.queue.job import Outcome, forever_key, open_key, queued_key, replace_key, throttle_key
from rota.queue.steps import NEVER, RESULT_BYTES_MAX, Discard, Order, Receive, StepType, Wait
from tests.conformance.queues import OTHER, UNKNOWN_ID
from tests.conformance.step_calls import due_at, load, send, signal, started, states, suspend, write, write_all


def receive(lease, number, topic="chat", timeout_s=None):
    return Receive(lease, f"r{number}", number, topic, timeout_s, turn=number, after_turn=number - 1)


def abandon(lease, number):
    return Order(lease, f"r{number}", number, StepType.RECEIVE, True, turn=number, after_turn=number - 1)


async def send_all(queue, job_id, *values):
    for value in values:
        assert await send(queue, job_id, "chat", value) is True


async def unread(queue, lease, first=100):
    """Receives what is left."""
    values = []
    while (step := await write(queue, receive(lease, first + len(values), timeout_s=0))).state == "done":
        values.append(step.result)
    return values


async def test_messages_are_received_in_order_and_once(queue):
    lease = await started(queue)
    await send_all(queue, lease.job_id, "1", "1", "2", "3")
    await send(queue, lease.job_id, "other", "0")
    # By name, r10 would come before r9.
    sooner, later = await write_all(queue, receive(lease, 9), receive(lease, 10))
    assert (sooner.result, sooner.type, sooner.turn, later.result) == ("1", "receive", 9, "1")
    assert await write(queue, receive(lease, 9)) == sooner
    assert [step.result for step in await write_all(queue, receive(lease, 99), receive(lease, 100))] == ["2", "3"]
    assert await unread(queue, lease, 200) == []
    assert (await write(queue, receive(lease, 300, "other"))).result == "0"


async def test_a_message_wakes_the_job_that_waits_for_its_name(queue):
    lease = await started(queue)
    await write(queue, receive(lease, 1))
    assert await suspend(queue, lease, "r1") == NEVER
    await queue.listen()
    await queue.wait(OTHER, kinds=["work"], seconds=600)
    queue.advance(5)
    await send(queue, lease.job_id, "other", "0")
    assert (await due_at(queue, lease.job_id), await queue.notifications()) == (NEVER, [])
    await send_all(queue, lease.job_id, "1")
    assert (await due_at(queue, lease.job_id), await queue.notifications()) == (queue.now, ["work"])
    step = await write(queue, receive(await queue.claim_one(lease.job_id), 1))
    assert (step.result, step.ended_at) == ("1", queue.now)


async def test_a_message_between_the_receive_and_the_suspension_makes_the_job_due(queue):
    lease = await started(queue)
    await write(queue, receive(lease, 1))
    await send_all(queue, lease.job_id, "1")
    assert await suspend(queue, lease, "r1") == queue.now


async def test_a_receive_keeps_its_timeout_when_another_takes_the_message(queue):
    lease, timeout_at = await started(queue), queue.at(60)
    await write_all(queue, receive(lease, 1), receive(lease, 2, timeout_s=60))
    queue.advance(10)
    await send_all(queue, lease.job_id, "1")
    first, second = await write_all(queue, receive(lease, 1), receive(lease, 2, timeout_s=999))
    assert (first.result, second.state, second.due_at) == ("1", "waiting", timeout_at)
    queue.advance(50)
    assert (await write(queue, receive(lease, 2))).state == "timed_out"
    await send_all(queue, lease.job_id, "2")
    assert (await write(queue, receive(lease, 2))).state == "timed_out"
    assert await unread(queue, lease) == ["2"]


async def test_a_message_after_the_timeout_stays_unread_although_the_worker_is_late(queue):
    lease = await started(queue)
    await write_all(queue, receive(lease, 1, timeout_s=30), receive(lease, 2, timeout_s=30))
    queue.advance(30)
    await send_all(queue, lease.job_id, "1")
    queue.advance(10)
    await send_all(queue, lease.job_id, "2")
    first, second = await write_all(queue, receive(lease, 1), receive(lease, 2))
    assert (first.result, second.state, second.result) == ("1", "timed_out", None)
    assert await unread(queue, lease) == ["2"]


async def test_a_key_is_a_duplicate_for_as_long_as_the_job_exists(queue):
    lease, other = await started(queue), await queue.add(delay_s=60)
    assert [await send(queue, lease.job_id, "chat", value, "k") for value in "12"] == [True, False]
    assert await send(queue, lease.job_id, "other", "1", "k") and await send(queue, other, "chat", "1", "k")
    assert await unread(queue, lease) == ["1"]
    assert await send(queue, lease.job_id, "chat", "3", "k") is False
    await queue.finish_one(lease, Outcome.AGAIN)
    assert await send(queue, lease.job_id, "chat", "4", "k") is False
    lease = await queue.claim_one(lease.job_id)
    assert await unread(queue, lease) == []
    await queue.finish_one(lease)
    assert await send(queue, lease.job_id, "chat", "5", "k") is False
    with pytest.raises(SignalRefused, match=r"The message 'chat' .* the job has ended \(done\)"):
        await send(queue, lease.job_id, "chat", "6")
    queue.advance(10)
    assert await queue.prune(keep_s=1) == 1
    for job_id in (lease.job_id, UNKNOWN_ID):
        with pytest.raises(JobNotFound):
            await send(queue, job_id, "chat", "7", "k")


async def test_an_abandoned_receive_returns_its_message_to_the_front(queue):
    lease = await started(queue)
    await send(queue, lease.job_id, "chat", "1", "k")
    await send_all(queue, lease.job_id, "2", "3")
    await write_all(queue, receive(lease, 1), receive(lease, 2))
    await write(queue, abandon(lease, 2))
    *_, next_one = await write_all(queue, abandon(lease, 1), abandon(lease, 1), receive(lease, 3))
    assert next_one.result == "1"
    # A write that was already on its way takes nothing.
    await write(queue, abandon(lease, 4))
    assert [step.result for step in await write_all(queue, receive(lease, 1), receive(lease, 4))] == [None, None]
    assert await unread(queue, lease) == ["2", "3"]
    assert await send(queue, lease.job_id, "chat", "1", "k") is False


async def test_a_returned_message_wakes_another_receive(queue):
    lease = await started(queue)
    await send_all(queue, lease.job_id, "1")
    await write_all(queue, receive(lease, 1), receive(lease, 2))
    await write(queue, abandon(lease, 1))
    assert await suspend(queue, lease, "r2") == queue.now


async def test_again_keeps_only_the_messages_that_the_handler_has_not_received(queue):
    lease = await started(queue)
    await send_all(queue, lease.job_id, "1", "2", "3")
    await write_all(queue, receive(lease, 1), Receive(lease, "without a turn", 2, "chat"))
    await queue.finish_one(lease, Outcome.AGAIN)
    assert await unread(queue, await queue.claim_one(lease.job_id)) == ["2", "3"]


@pytest.mark.parametrize(
    ("options", "expected"), [({}, ["3"]), ({"from_step": "r2"}, ["2", "3"]), ({"restart": True}, ["1", "2", "3"])]
)
async def test_a_retry_makes_the_messages_of_cleared_steps_unread(queue, options, expected):
    lease = await started(queue)
    await send_all(queue, lease.job_id, "1", "2", "3")
    await write_all(queue, receive(lease, 1), receive(lease, 2))
    await queue.finish_one(lease, Outcome.FAILED, error="bug")
    await queue.call("retry", lease.job_id, now=queue.now, **options)
    assert await unread(queue, await queue.claim_one(lease.job_id)) == expected


async def test_a_rejected_message_frees_its_receive_and_its_key(queue):
    lease, timeout_at = await started(queue), queue.at(60)
    await send(queue, lease.job_id, "chat", '"bad"', "k")
    await write(queue, receive(lease, 1, timeout_s=60))
    discard = Discard(lease, "r1", 1, StepType.RECEIVE, "not a number")
    step = await write(queue, discard)
    assert (step.state, step.result, step.tries, step.error, step.turn) == ("waiting", None, 1, "not a number", None)
    assert (await write(queue, receive(lease, 1))).due_at == timeout_at
    assert await send(queue, lease.job_id, "chat", "1", "k") is True
    await write(queue, receive(lease, 1))
    assert (await write(queue, discard)).result == "1"


@pytest.mark.parametrize("comes_first", [True, False])
async def test_a_discarded_signal_leaves_the_wait_with_its_timeout(queue, comes_first):
    lease, timeout_at = await started(queue), queue.at(60)
    if not comes_first:
        await write(queue, Wait(lease, "go", 1, 60))
    await signal(queue, lease.job_id, "go", '"bad"')
    await write(queue, Wait(lease, "go", 1, 60))
    queue.advance(10)
    await write(queue, Discard(lease, "go", 1, StepType.WAIT, "not a number", 1, 60))
    assert await suspend(queue, lease, "go") == timeout_at
    assert await signal(queue, lease.job_id, "go", "1") is True
    assert (await load(queue, lease.job_id)).steps[0].result == "1"
    assert await due_at(queue, lease.job_id) == queue.now


@pytest.mark.ci
async def test_unread_messages_and_signals_are_limited_in_size(queue):
    lease, value = await started(queue), '"' + "x" * (RESULT_BYTES_MAX - 2) + '"'
    for number in range(UNREAD_BYTES_MAX // RESULT_BYTES_MAX):
        await send(queue, lease.job_id, "chat", value)
        await signal(queue, lease.job_id, f"s{number}", value)
    with pytest.raises(SignalRefused, match="unread messages would exceed the limit of 32 MiB"):
        await send(queue, lease.job_id, "chat", "1")
    with pytest.raises(SignalRefused, match="unreceived signals would exceed the limit of 32 MiB"):
        await signal(queue, lease.job_id, "more", "1")
    await write_all(queue, receive(lease, 1), Wait(lease, "awaited", 2))
    assert await send(queue, lease.job_id, "chat", "1") and await signal(queue, lease.job_id, "awaited")
    assert await signal(queue, lease.job_id, "s0") is False


async def test_a_receive_replaces_a_signal_of_its_name(queue):
    lease = await started(queue)
    await signal(queue, lease.job_id, "r1")
    assert (await write(queue, receive(lease, 1))).result is None
    assert await states(queue, lease.job_id) == {"r1": "waiting"}


async def test_a_key_finds_the_job_that_an_enqueue_would_return(queue):
    keys = [open_key("k"), queued_key("k"), forever_key("k"), throttle_key("k", window_s=60)]

    async def found():
        jobs = [await queue.call("find", key, now=queue.now) for key in keys]
        return [job and job.id for job in jobs]

    assert await found() == [None] * 4
    ids = [await queue.add(f"kind{number}", dedupe=key) for number, key in enumerate(keys)]
    assert await found() == ids and (await queue.call("find", replace_key("k"))).id == ids[1]
    leases = [await queue.claim_one(job_id, kind=f"kind{number}") for number, job_id in enumerate(ids)]
    await write(queue, receive(leases[1], 1))
    await suspend(queue, leases.pop(1), "r1")
    assert await found() == [ids[0], None, ids[2], ids[3]]
    await queue.finish_each(*leases)
    queue.advance(60)
    assert await found() == [None, None, ids[2], None]
