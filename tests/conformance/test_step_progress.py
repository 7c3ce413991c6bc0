"""What a job's steps do to its count of tries and crashes, and to the retention of its log."""

import pytest

from rota.model.lease import Lease
from rota.queue.crashes import NOT_REPEATED
from rota.queue.history.tries import LOG_LINES_KEPT, LOG_LINES_MAX, LOG_RUNS_KEPT, LogEntry
from rota.queue.job import Outcome, State
from rota.queue.steps import Failed, Succeeded, Uncommitted, Wait
from tests.conformance.queues import LEASE_S
from tests.conformance.step_calls import check_transactions, load, started, write


async def crash(queue):
    queue.advance(LEASE_S + 1)
    return [swept.state for swept in await queue.sweep()]


async def on_last_try(queue):
    """Returns the lease of a job that has crashed twice since its first step."""
    lease = await started(queue, max_tries=3)
    await write(queue, Succeeded(lease, "first", 1, "1"))
    for _ in range(2):
        assert await crash(queue) == [State.QUEUED]
        lease = await queue.claim_one(lease.job_id)
    return lease


async def counts(queue):
    (job,) = await queue.claim()
    return job.tries, job.crashes, job.solo_crashes


async def test_a_crash_after_a_new_step_is_the_first(queue):
    await queue.add(max_tries=2)
    for number in range(1, 6):
        (job,) = await queue.claim()
        assert await queue.call("record_start", job.lease, solo=True)
        await write(queue, Succeeded(job.lease, f"step-{number}", number, "1"))
        assert await crash(queue) == [State.QUEUED]
    assert await counts(queue) == (2, 1, 1)
    assert await crash(queue) == [State.FAILED]


async def test_a_repeated_write_or_a_failed_try_is_no_progress(queue):
    lease = await on_last_try(queue)
    await write(queue, Succeeded(lease, "first", 1, "1"))
    await write(queue, Failed(lease, "second", 2, "OSError", "down", 1.0))
    assert await crash(queue) == [State.FAILED]


async def test_a_release_after_progress_resets_both_counts(queue):
    lease = await on_last_try(queue)
    await write(queue, Wait(lease, "approval", 2))
    await queue.release_one(lease)
    assert await counts(queue) == (1, None, None)


async def test_a_release_without_progress_resets_nothing(queue):
    await queue.release_one(await on_last_try(queue))
    assert await counts(queue) == (3, 2, None)


@pytest.mark.parametrize("progressed", [True, False])
async def test_an_interrupted_last_try_is_retried_if_it_made_progress(queue, progressed):
    lease = await on_last_try(queue)
    if progressed:
        await write(queue, Succeeded(lease, "second", 2, "1"))
    await queue.finish_one(lease, Outcome.FAILED, error="stalled", first_try_wait_s=7.0)
    row = await queue.row(lease.job_id)
    assert (row.state, row.tries) == ((State.QUEUED, 1) if progressed else (State.FAILED, 3))
    assert (row.run_after == queue.at(7)) is progressed


async def test_an_error_of_the_handler_counts_despite_progress(queue):
    lease = await on_last_try(queue)
    await write(queue, Succeeded(lease, "second", 2, "1"))
    await queue.finish_one(lease, Outcome.RETRY, error="ValueError")
    assert (await queue.row(lease.job_id)).tries == 3


@pytest.mark.parametrize("once", [True, False])
async def test_progress_gives_no_second_try_to_a_job_that_has_only_one(queue, once):
    lease = await started(queue, max_tries=5 if once else 1)
    assert await queue.call("record_start", lease, once=once)
    await write(queue, Succeeded(lease, "first", 1, "1"))
    assert await crash(queue) == [State.FAILED]
    assert ((await queue.row(lease.job_id)).last_error == NOT_REPEATED) is once


async def test_a_claim_says_whether_the_run_is_a_replay(queue):
    await queue.release_one(await started(queue))
    (job,) = await queue.claim()
    await write(queue, Succeeded(job.lease, "first", 1, "1"))
    await queue.release_one(job.lease)
    assert [one._has_steps for one in (job, *await queue.claim())] == [None, True]


@pytest.mark.parametrize("again", [False, True])
async def test_a_job_with_steps_keeps_its_latest_log_records_of_any_run(queue, again):
    lease = await started(queue)
    await write(queue, Succeeded(lease, "first", 1, "1"))

    async def log_in_next_run(count):
        nonlocal lease
        await queue.log(*(LogEntry(lease, number + 1, 0.0, "info", "said", None) for number in range(count)))
        await (queue.finish_one(lease, Outcome.AGAIN) if again else queue.release_one(lease))
        lease = await queue.claim_one(lease.job_id)
        return await queue.logs(lease.job_id, limit=2 * LOG_LINES_KEPT)

    for _ in range(6):
        kept = await log_in_next_run(1)
    assert [line.epoch for line in kept] == [1, 2, 3, 4, 5, 6]
    for _ in range(LOG_RUNS_KEPT):
        kept = await log_in_next_run(LOG_LINES_MAX - 1)
    assert (len(kept), kept[0].epoch) == (LOG_LINES_KEPT, 4)


async def test_a_rolled_back_step_is_marked_and_stays_done(queue):
    lease = await on_last_try(queue)
    await write(queue, Succeeded(lease, "book", 2, "1"))
    assert await check_transactions(queue, Lease(lease.job_id, 1), "book") == Uncommitted()
    assert await check_transactions(queue, lease, "book", "unknown") == Uncommitted(["book"])
    first, book = (await load(queue, lease.job_id)).steps
    assert (first.error_class, book.error_class, book.state, book.result) == (None, "LostWrite", "done", "1")
