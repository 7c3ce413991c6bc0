"""Ending sleeps early."""

import pytest

from rota.errors import JobNotFound
from rota.queue.steps import NEVER, Failed, Order, Sleep, StepType, Wait
from tests.conformance.queues import UNKNOWN_ID
from tests.conformance.step_calls import due_at, end_sleeps, load, started, suspend, write, write_all


async def due_times(queue, job_id):
    return [step.due_at for step in (await load(queue, job_id)).steps]


async def test_a_named_sleep_ends_and_its_job_is_due(queue):
    lease = await started(queue)
    await write_all(queue, Sleep(lease, "a", 1, 60), Sleep(lease, "b", 2, 90))
    await suspend(queue, lease, "a", "b")
    assert await end_sleeps(queue, lease.job_id, "c") is False
    assert await due_at(queue, lease.job_id) == queue.at(60)
    assert [await end_sleeps(queue, lease.job_id, "b") for _ in range(2)] == [True, False]
    assert await due_times(queue, lease.job_id) == [queue.at(60), queue.now]
    assert (await write(queue, Sleep(await queue.claim_one(lease.job_id), "b", 2, 90))).state == "done"


async def test_without_a_name_only_the_sleeps_in_progress_end(queue):
    lease = await started(queue)
    await write_all(
        queue,
        Sleep(lease, "a", 1, 60),
        Sleep(lease, "b", 2, 60),
        Sleep(lease, "lost", 3, 60),
        Wait(lease, "w", 4, 60),
        Failed(lease, "retried", 5, "OSError", "down", 60),
        Order(lease, "lost", 3, StepType.SLEEP, True, turn=1),
    )
    assert [await end_sleeps(queue, lease.job_id, name) for name in ("lost", "w", "retried")] == [False] * 3
    assert await end_sleeps(queue, lease.job_id) is True
    assert await due_times(queue, lease.job_id) == [queue.now] * 2 + [queue.at(60)] * 3


async def test_a_wake_up_before_the_suspension_is_not_lost(queue):
    lease = await started(queue)
    await write(queue, Sleep(lease, "a", 1, 60))
    assert await end_sleeps(queue, lease.job_id) is True
    assert await suspend(queue, lease, "a") == queue.now


async def test_a_job_that_is_suspended_at_another_step_stays_so(queue):
    lease = await started(queue)
    await write_all(queue, Sleep(lease, "a", 1, 60), Wait(lease, "w", 2))
    await suspend(queue, lease, "w")
    await end_sleeps(queue, lease.job_id)
    assert await due_at(queue, lease.job_id) == NEVER


async def test_an_ended_job_has_no_sleep_and_an_unknown_one_is_an_error(queue):
    lease = await started(queue)
    await write(queue, Sleep(lease, "a", 1, 60))
    await queue.finish_one(lease)
    assert await end_sleeps(queue, lease.job_id) is False
    with pytest.raises(JobNotFound):
        await end_sleeps(queue, UNKNOWN_ID)
