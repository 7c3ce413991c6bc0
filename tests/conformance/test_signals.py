"""Signals: each is stored once, wakes the job that waits for it, and is decided against the wait's timeout."""

import pytest

from rota.errors import JobNotFound, SignalRefused
from rota.queue.job import Outcome
from rota.queue.steps import NEVER, RESULT_BYTES_MAX, Sleep, Succeeded, Wait
from tests.conformance.queues import OTHER, UNKNOWN_ID, plain
from tests.conformance.step_calls import due_at, load, signal, started, states, suspend, write, write_all


async def test_a_signal_wakes_the_job_that_waits_for_it(queue):
    lease = await started(queue)
    await write(queue, Wait(lease, "approval", 1))
    assert await suspend(queue, lease, "approval") == NEVER
    await queue.listen()
    await queue.wait(OTHER, kinds=["work"], seconds=600)
    queue.advance(5)

    assert await signal(queue, lease.job_id, "other") is True
    assert (await due_at(queue, lease.job_id), await queue.notifications()) == (NEVER, [])
    assert await signal(queue, lease.job_id, "approval", '{"by": "ann"}') is True
    assert (await due_at(queue, lease.job_id), await queue.notifications()) == (queue.now, ["work"])
    step, other = (await load(queue, lease.job_id)).steps
    assert (step.state, step.number, plain(step.result), step.ended_at) == ("done", 1, '{"by": "ann"}', queue.now)
    assert (other.name, other.number) == ("other", None)


async def test_a_signal_that_comes_first_is_received_later(queue):
    job_id = await queue.add(delay_s=60)
    due = await due_at(queue, job_id)
    assert await signal(queue, job_id, "approval", "1") is True
    assert await due_at(queue, job_id) == due
    queue.advance(60)
    step = await write(queue, Wait(await queue.claim_one(job_id), "approval", 3, 0))
    assert (step.state, step.result, step.number, step.started_at) == ("done", "1", 3, queue.now)
    assert (await load(queue, job_id)).steps == [step]


async def test_a_signal_between_the_wait_and_the_suspension_makes_the_job_due(queue):
    lease = await started(queue)
    await write_all(queue, Wait(lease, "approval", 1), Wait(lease, "other", 2))
    await signal(queue, lease.job_id, "approval")
    await queue.listen()
    await queue.wait(OTHER, kinds=["work"], seconds=600)
    assert await suspend(queue, lease, "other", "approval") == queue.now
    assert await queue.notifications() == ["work"]


async def test_a_signal_does_not_end_the_backoff_of_the_job(queue):
    lease = await started(queue)
    await write(queue, Wait(lease, "approval", 1))
    await suspend(queue, lease, "approval")
    await queue.move(lease.job_id, delay_s=0)
    await queue.finish_one(await queue.claim_one(lease.job_id), Outcome.RETRY, error="down", wait_s=60)
    await signal(queue, lease.job_id, "approval")
    assert await due_at(queue, lease.job_id) == queue.at(60)


async def test_the_first_signal_of_a_name_wins(queue):
    one, two = await queue.add(), await queue.add()
    assert [await signal(queue, one, "approval", value) for value in "12"] == [True, False]
    assert await signal(queue, two, "approval", "3") is True
    assert [step.result for step in (await load(queue, one)).steps] == ["1"]


async def test_a_signal_after_the_timeout_is_refused(queue):
    lease = await started(queue)
    await write(queue, Wait(lease, "approval", 1, 30))
    assert await suspend(queue, lease, "approval") == queue.at(30)
    queue.advance(30)
    lease = await queue.claim_one(lease.job_id)
    step = await write(queue, Wait(lease, "approval", 1, 30))
    assert (step.state, step.ended_at) == ("timed_out", queue.now)
    with pytest.raises(SignalRefused, match=r"'approval'.* timed out"):
        await signal(queue, lease.job_id, "approval")
    assert await write(queue, Wait(lease, "approval", 1, 30)) == step


async def test_the_time_of_a_signal_decides_although_the_worker_is_late(queue):
    lease = await started(queue)
    await write_all(queue, Wait(lease, "early", 1, 30), Wait(lease, "late", 2, 30))
    due = await suspend(queue, lease, "early", "late")
    queue.advance(30)
    assert await signal(queue, lease.job_id, "early") is True
    queue.advance(10)
    with pytest.raises(SignalRefused, match=r"'late'.* timed out"):
        await signal(queue, lease.job_id, "late")
    assert await due_at(queue, lease.job_id) == due
    lease = await queue.claim_one(lease.job_id)
    steps = await write_all(queue, Wait(lease, "early", 1, 30), Wait(lease, "late", 2, 30))
    assert [step.state for step in steps] == ["done", "timed_out"]


async def test_a_signal_named_like_another_step_does_not_break_the_job(queue):
    lease = await started(queue)
    for name in ("charge", "nap"):
        await signal(queue, lease.job_id, name, "1")
    charge, nap = await write_all(queue, Succeeded(lease, "charge", 1, "2"), Sleep(lease, "nap", 2, 5))
    assert (charge.type, charge.result, charge.number) == ("step", "2", 1)
    assert (nap.type, nap.state, nap.result, nap.ended_at, nap.due_in_s) == ("sleep", "waiting", None, None, 5)
    for name in ("charge", "nap"):
        with pytest.raises(SignalRefused, match=f"'{name}'.* not a wait"):
            await signal(queue, lease.job_id, name)
    assert (await load(queue, lease.job_id)).steps == [charge, nap]


async def test_invalid_signals_are_refused(queue):
    lease = await started(queue)
    for name in ("", "x" * 201):
        with pytest.raises(SignalRefused, match="1 to 200 characters"):
            await signal(queue, lease.job_id, name)
    with pytest.raises(SignalRefused, match=r"'big'.* larger than"):
        await signal(queue, lease.job_id, "big", f'"{"x" * RESULT_BYTES_MAX}"')
    with pytest.raises(JobNotFound, match=str(UNKNOWN_ID)):
        await signal(queue, UNKNOWN_ID, "approval")
    await queue.finish_one(lease)
    with pytest.raises(SignalRefused, match=r"'approval'.* has ended \(done\)"):
        await signal(queue, lease.job_id, "approval")
    assert await states(queue, lease.job_id) == {}


async def test_a_value_is_stored_as_written_up_to_the_limit(queue):
    lease = await started(queue)
    value = '{"zz":1,"a":"%s"}' % ("x" * (RESULT_BYTES_MAX - 15))
    assert len(value) == RESULT_BYTES_MAX
    assert await signal(queue, lease.job_id, "go", value)
    assert (await write(queue, Wait(lease, "go", 1))).result[:14] == value[:14]
