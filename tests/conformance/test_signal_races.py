"""A wait refuses its signal once it has lost a race, even before a worker has noticed that."""

import pytest

from rota.errors import SignalRefused
from rota.queue.steps import Close, Join, Order, Probe, Receive, SetRivals, Sleep, StepType, Succeeded, Wait
from tests.conformance.step_calls import end_sleeps, send, signal, started, suspend, write

TIMEOUT = "paid (asyncio timeout)"


async def racing(queue, *rivals):
    lease = await started(queue)
    await write(queue, Wait(lease, "paid", 1))
    assert (await write(queue, SetRivals(lease, "paid", 1, rivals))).rivals == list(rivals)
    return lease


async def is_accepted(queue, lease):
    try:
        return await signal(queue, lease.job_id, "paid")
    except SignalRefused as refusal:
        assert "has lost a race" in str(refusal)
        return False


@pytest.mark.parametrize("has_event", [False, True])
@pytest.mark.parametrize("rival", ["sleep", "wake", "timeout", "signal", "message", "join", "step"])
async def test_the_event_of_a_rival_refuses_the_signal(queue, rival, has_event):
    lease = await racing(queue, "rival", "not stored")
    job, other = lease.job_id, await queue.add()
    start, event = {
        "sleep": (Sleep(lease, "rival", 2, 2 if has_event else 3), None),
        "wake": (Sleep(lease, "rival", 2, 60), lambda: end_sleeps(queue, job)),
        "timeout": (Wait(lease, "rival", 2, 2 if has_event else 3), None),
        "signal": (Wait(lease, "rival", 2), lambda: signal(queue, job, "rival")),
        "message": (Receive(lease, "rival", 2, "chat"), lambda: send(queue, job, "chat", "1")),
        "join": (Join(lease, "rival", 2, (other,)), lambda: queue.cancel(other)),
        "step": (None, lambda: write(queue, Succeeded(lease, "rival", 2, "1"))),
    }[rival]
    if start is not None:
        await write(queue, start)
    if has_event and event is not None:
        await event()
    queue.advance(3)
    assert await is_accepted(queue, lease) is not has_event


async def test_an_abandoned_wait_refuses_its_signal_and_an_abandoned_rival_does_not_count(queue):
    for name, number, called in (("paid", 1, StepType.WAIT), ("rival", 2, StepType.SLEEP)):
        lease = await racing(queue, "rival")
        await write(queue, Sleep(lease, "rival", 2, 1 if name == "rival" else 60))
        await write(queue, Order(lease, name, number, called, True, turn=1, after_turn=0))
        queue.advance(2)
        assert await is_accepted(queue, lease) is (name == "rival")


@pytest.mark.parametrize("how", ["closed", "timeout"])
async def test_what_a_failed_try_has_cancelled_takes_its_signal_again(queue, how):
    lease = await racing(queue, TIMEOUT)
    await write(queue, Close(lease, "paid", 1) if how == "closed" else Sleep(lease, TIMEOUT, 2, 0))
    assert not await is_accepted(queue, lease)
    await queue.release_one(lease)
    assert await is_accepted(queue, lease)


@pytest.mark.parametrize("names", [("paid", TIMEOUT), ("paid",)])
async def test_a_timeout_counts_only_if_the_job_is_suspended_at_it(queue, names):
    lease = await racing(queue, TIMEOUT)
    await write(queue, Sleep(lease, TIMEOUT, 2, 1))
    await suspend(queue, lease, *names)
    queue.advance(2)
    assert await is_accepted(queue, lease) is (TIMEOUT not in names)


async def test_a_job_is_not_left_suspended_at_a_closed_wait(queue):
    lease = await racing(queue)
    await write(queue, Close(lease, "paid", 1))
    assert await suspend(queue, lease, "paid") == queue.now


async def test_a_probe_stores_no_step(queue):
    lease = await started(queue)
    await signal(queue, lease.job_id, "paid")
    step = await write(queue, Probe(lease, "paid", 1, StepType.WAIT, ("paid",)))
    assert (step.number, step.is_being_signalled) == (None, False)
