"""Cancelling a job that compensates, and recording the step calls that raise its cancellation."""

import inspect
from datetime import UTC, datetime

import pytest

from rota.errors import SignalRefused
from rota.model.lease import Lease
from rota.queue.job import NewJob, Outcome, State, queued_key
from rota.queue.steps import NEVER, Failed, Interrupt, Rejected, Sleep, Spawn, StepType, Succeeded, Wait
from tests.conformance.step_calls import due_at, signal, started, states, suspend, write, write_all


async def request(queue, lease):
    reason = queue.inner.steps.compensation_request(lease)
    return await reason if inspect.isawaitable(reason) else reason


async def compensating(queue, **options):
    lease = await started(queue, **options)
    assert await request(queue, lease) is None
    return lease


async def test_a_suspended_job_is_woken_once_and_keeps_the_first_reason(queue):
    job_id = (lease := await compensating(queue)).job_id
    await write(queue, Wait(lease, "go", 1))
    await suspend(queue, lease, "go")
    assert await queue.cancel(job_id, reason="First") == {job_id: State.QUEUED}
    row = await queue.row(job_id)
    assert (row.run_after, row.compensation_asked_at, row.cancel_asked_at) == (queue.now, queue.now, None)
    lease = await queue.claim_one(job_id)
    await write(queue, Failed(lease, "refund", 2, "OSError", "down", 60))
    assert await queue.cancel(job_id, reason="Second") == {job_id: State.LEASED}
    assert await request(queue, lease) == "First"
    assert await suspend(queue, lease, "refund") == queue.at(60)
    assert await queue.cancel(job_id) == {job_id: State.QUEUED}
    assert await due_at(queue, job_id) == queue.at(60)


@pytest.mark.parametrize("ending", ["suspension", "retry", "again"])
async def test_a_running_job_is_not_stopped_and_is_due_at_once_after_its_run(queue, ending):
    job_id = (lease := await compensating(queue)).job_id
    await write(queue, Wait(lease, "go", 1))
    assert await queue.cancel(job_id) == {job_id: State.LEASED}
    assert await queue.renew(lease) == {job_id: False}
    if ending == "suspension":
        await suspend(queue, lease, "go")
    else:
        assert await queue.finish_one(lease, Outcome(ending), wait_s=600) is State.QUEUED
    assert await due_at(queue, job_id) == queue.now
    assert await request(queue, await queue.claim_one(job_id)) == "Not wanted"


async def test_only_the_first_again_after_a_request_skips_its_delay(queue):
    job_id = (lease := await compensating(queue)).job_id
    await queue.release_one(lease)
    await queue.cancel(job_id)
    for delay_s in (0, 600):
        await queue.finish_one(await queue.claim_one(job_id), Outcome.AGAIN, wait_s=600)
        assert await due_at(queue, job_id) == queue.at(delay_s)


async def test_a_request_survives_a_crash(queue):
    lease = await compensating(queue, max_tries=3)
    await queue.cancel(lease.job_id)
    queue.advance(86_400)
    assert [swept.state for swept in await queue.sweep()] == [State.QUEUED]
    assert await request(queue, lease) is None
    assert await request(queue, await queue.claim_one(lease.job_id)) == "Not wanted"


async def test_force_cancels_as_for_any_job(queue):
    running, waiting = await compensating(queue), await compensating(queue)
    await queue.release_one(waiting)
    await queue.cancel(running.job_id, waiting.job_id)
    forced = await queue.cancel(running.job_id, waiting.job_id, force=True)
    assert forced == {running.job_id: State.LEASED, waiting.job_id: State.CANCELLED}
    assert await queue.renew(running) == {running.job_id: True}
    assert (await queue.row(waiting.job_id)).compensation_asked_at is None


async def test_a_job_that_was_cancelled_before_its_first_call_begins_no_step(queue):
    lease = await started(queue)
    await queue.cancel(lease.job_id)
    assert [await request(queue, lease) for _ in range(2)] == ["Not wanted"] * 2


async def test_a_retried_job_still_compensates_and_has_no_request(queue):
    job_id = (lease := await compensating(queue)).job_id
    await write(queue, Interrupt(lease, "ship", 1, StepType.STEP, "Old"))
    await queue.cancel(job_id, reason="Old")
    await queue.finish_one(lease, Outcome.FAILED, error="down")
    await queue.retry(job_id)
    assert await states(queue, job_id) == {"ship": "cancelled"}
    assert await queue.cancel(job_id, reason="New") == {job_id: State.QUEUED}
    assert await request(queue, await queue.claim_one(job_id)) == "New"


async def test_it_gives_up_its_queued_key(queue):
    lease = await compensating(queue, dedupe=queued_key("k"))
    assert (await queue.row(lease.job_id)).dedupe_key is None


async def test_the_children_of_a_compensation_are_cancelled_only_by_force(queue):
    job_id = (lease := await compensating(queue)).job_id
    work = (await write(queue, Spawn(lease, "work", 1, NewJob("child")))).child_id
    assert await queue.cancel(job_id, children=True) == {job_id: State.LEASED, work: State.CANCELLED}
    queue.advance(1)
    assert await queue.states([await queue.add(parent_id=job_id)]) == [State.CANCELLED]
    await write(queue, Interrupt(lease, "pause", 2, StepType.SLEEP, "Why"))
    queue.advance(1)
    refund = (await write(queue, Spawn(lease, "refund", 3, NewJob("child")))).child_id
    assert await queue.states([refund]) == [State.QUEUED]
    assert await queue.cancel(job_id, children=True) == {job_id: State.LEASED}
    assert (await queue.cancel(job_id, children=True, force=True))[refund] is State.CANCELLED
    assert await queue.states([await queue.add(parent_id=job_id)]) == [State.CANCELLED]


async def test_a_second_cancellation_finds_the_children_from_before_the_compensation(queue):
    job_id = (lease := await compensating(queue)).job_id
    await queue.cancel(job_id)
    queue.advance(1)
    work = await queue.add(parent_id=job_id)
    queue.advance(1)
    await write(queue, Interrupt(lease, "pause", 1, StepType.SLEEP, "Why"))
    queue.advance(1)
    await queue.add(parent_id=job_id)
    assert await queue.cancel(job_id, children=True) == {job_id: State.LEASED, work: State.CANCELLED}


async def test_only_new_and_waiting_steps_are_recorded_as_cancelled(queue):
    job_id = (lease := await compensating(queue)).job_id
    await write_all(
        queue,
        Succeeded(lease, "done", 1, "1"),
        Sleep(lease, "nap", 2, until=datetime(9000, 1, 1, tzinfo=UTC)),
        Wait(lease, "go", 3),
    )
    await signal(queue, job_id, "early", "7")
    await signal(queue, job_id, "new")
    calls = [("done", "step"), ("nap", "sleep"), ("go", "wait"), ("early", "wait"), ("new", "spawn")]
    writes = [Interrupt(lease, name, n, StepType(kind), "Why", turn=n) for n, (name, kind) in enumerate(calls, 1)]
    steps = await write_all(queue, *writes)
    assert [(step.state, step.result, step.error, step.number, step.turn, step.due_at) for step in steps] == [
        ("done", "1", None, 1, 1, None),
        ("cancelled", None, "Why", 2, 2, None),
        ("cancelled", None, "Why", 3, 3, None),
        ("done", "7", None, 4, 4, None),
        ("cancelled", None, "Why", 5, 5, None),
    ]
    assert await write_all(queue, *writes) == steps
    assert await write(queue, Interrupt(Lease(job_id, 7), "late", 6, StepType.STEP, "Why")) == Rejected()
    with pytest.raises(SignalRefused, match="cancelled"):
        await signal(queue, job_id, "go")
    assert await suspend(queue, lease, "go") != NEVER
