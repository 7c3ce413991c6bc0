"""A job that is enqueued after others starts when they have ended, or is cancelled if one does not succeed."""

import pytest

from rota.errors import EnqueueError
from rota.queue.job import NewJob, Outcome, State, debounce_key, open_key, replace_key
from rota.queue.steps import NEVER
from tests.conformance.endings import ENDINGS, end
from tests.conformance.queues import UNKNOWN_ID, Queue


async def after(queue: Queue, *jobs, kind="later", **options):
    return await queue.add(kind, after=jobs, **options)


async def is_waiting(queue: Queue, job_id) -> bool:
    row = await queue.row(job_id)
    return (row.state, row.run_after) == (State.QUEUED, NEVER)


async def outcomes(queue: Queue, job_id):
    found = queue.inner.steps.dependencies(job_id, None)
    return [(one.id, one.state) for one in (found if queue.memory else await found)]


async def test_a_job_starts_when_the_last_of_its_jobs_has_ended(queue: Queue) -> None:
    first, second = await queue.add("a"), await queue.add("b")
    job_id = await after(queue, second, first)
    await queue.listen()
    await queue.wait("idle:1:aa", kinds=["later"], seconds=3600)
    await end(queue, first)
    assert await is_waiting(queue, job_id)
    assert await queue.claim(kind="later") == []
    assert await outcomes(queue, job_id) == [(second, None), (first, State.DONE)]
    assert await queue.notifications() == []

    queue.advance(5)
    await end(queue, second)
    assert await queue.notifications() == ["later"]
    assert (await queue.row(job_id)).run_after == queue.now
    await queue.claim_one(job_id, kind="later")


@pytest.mark.parametrize("way", ENDINGS)
async def test_every_ending_reaches_the_dependents(queue: Queue, way: str) -> None:
    awaited = await queue.add()
    strict = await after(queue, awaited, kind="strict")
    lenient = await after(queue, awaited, kind="lenient", runs_after_failure=True)
    await end(queue, awaited, way)
    await queue.claim_one(lenient, kind="lenient")
    if ENDINGS[way] is State.DONE:
        await queue.claim_one(strict, kind="strict")
    else:
        row = await queue.row(strict)
        assert (row.state, row.finished_at, row.tries) == (State.CANCELLED, queue.now, 0)
        assert row.last_error == f"It was to run after job {awaited} (work), which ended as {ENDINGS[way]}"


async def test_one_failure_cancels_at_once_but_run_waits_for_all(queue: Queue) -> None:
    slow, failing = await queue.add("slow"), await queue.add()
    strict, lenient = await after(queue, slow, failing), await after(queue, slow, failing, runs_after_failure=True)
    await end(queue, failing, "failure")
    assert await queue.states([strict]) == [State.CANCELLED]
    assert await is_waiting(queue, lenient)
    await end(queue, slow)
    await queue.claim_one(lenient, kind="later")


async def test_a_try_that_does_not_end_the_job_starts_nothing(queue: Queue) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited, runs_after_failure=True)
    await queue.finish_one(await queue.claim_one(awaited), Outcome.RETRY, error="Not yet")
    await queue.finish_one(await queue.claim_one(awaited), Outcome.AGAIN)
    await queue.release_one(await queue.claim_one(awaited))
    assert await is_waiting(queue, job_id)


async def test_a_running_job_can_be_awaited(queue: Queue) -> None:
    awaited = await queue.add()
    lease = await queue.claim_one(awaited)
    job_id = await after(queue, awaited)
    assert await is_waiting(queue, job_id)
    await queue.finish_one(lease)
    await queue.claim_one(job_id, kind="later")


async def test_jobs_that_have_ended_count_at_once(queue: Queue) -> None:
    done, failed = await queue.add("a"), await queue.add("b")
    await end(queue, done)
    await end(queue, failed, "failure")
    await queue.claim_one(await after(queue, done, done), kind="later")
    await queue.claim_one(await after(queue, done, failed, runs_after_failure=True), kind="later")
    assert await queue.states([await after(queue, done, failed)]) == [State.CANCELLED]


async def test_a_follow_up_can_wait_for_its_own_job_and_another(queue: Queue) -> None:
    other, own = await queue.add("other"), await queue.add()
    await queue.finish_one(await queue.claim_one(own), follow_ups=(NewJob("later", after=(own, other)),))
    assert await queue.claim(kind="later") == []
    await end(queue, other)
    assert len(await queue.claim(kind="later")) == 1


async def test_an_unknown_job_is_refused_and_nothing_is_added(queue: Queue) -> None:
    known = await queue.add()
    with pytest.raises(
        EnqueueError, match=f"job 2 of this enqueue is to run after the job {UNKNOWN_ID}, which does not"
    ):
        await queue.enqueue_many([NewJob("later", after=(known,)), NewJob("later", after=(known, UNKNOWN_ID))])
    assert [row.id for row in await queue.rows()] == [known]


async def test_jobs_added_together_keep_their_own_dependencies_and_options(queue: Queue) -> None:
    first, second = await queue.add("a"), await queue.add("b")
    options = {"priority": 3, "tenant": "acme", "max_tries": 9, "timeout_s": 4.0, "parent_id": first, "trace": "t"}
    jobs = [NewJob("later", after=(first,)), NewJob("free"), NewJob("later", "[1]", after=(second,), **options)]
    one, free, other = (added.id for added in await queue.enqueue_many(jobs))
    await queue.claim_one(free, kind="free")
    await end(queue, second, "failure")
    assert await is_waiting(queue, one)
    row = await queue.row(other)
    assert (row.state, row.payload) == (State.CANCELLED, "[1]")
    assert {name: getattr(row, name) for name in options} == options


async def test_the_job_keeps_its_own_start_time(queue: Queue) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited, delay_s=60)
    due = queue.at(60)
    queue.advance(10)
    await end(queue, awaited)
    assert (await queue.row(job_id)).run_after == due


@pytest.mark.parametrize("way", ["move", "retry", "replace", "debounce"])
async def test_a_new_start_time_does_not_start_the_job_early(queue: Queue, way: str) -> None:
    awaited = await queue.add()
    key = debounce_key("k", wait_s=60) if way == "debounce" else replace_key("k")
    job_id = await after(queue, awaited, delay_s=60, dedupe=key)
    if way == "move":
        await queue.move(job_id, delay_s=0)
    elif way == "retry":
        await queue.retry(job_id)
    else:
        assert not (await queue.enqueue(NewJob("later", dedupe=key))).created
    assert await is_waiting(queue, job_id)
    await end(queue, awaited)
    await queue.claim_one(job_id, kind="later")


async def test_a_duplicate_gives_a_waiting_job_its_own_start_time(queue: Queue) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited, delay_s=60, dedupe=replace_key("k"))
    await queue.enqueue(NewJob("later", delay_s=600, dedupe=replace_key("k")))
    await end(queue, awaited)
    assert (await queue.row(job_id)).run_after == queue.at(600)


async def test_a_new_priority_keeps_the_start_time(queue: Queue) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited, delay_s=60)
    due = queue.at(60)
    await queue.move(job_id, priority=5)
    await end(queue, awaited)
    row = await queue.row(job_id)
    assert (row.priority, row.run_after) == (5, due)


async def test_a_duplicate_adds_no_dependency(queue: Queue) -> None:
    job_id = await queue.add("later", dedupe=open_key("k"))
    duplicate = await queue.enqueue(NewJob("later", dedupe=open_key("k"), after=(job_id, await queue.add())))
    assert (duplicate.id, duplicate.created) == (job_id, False)
    assert await outcomes(queue, job_id) == []
    await queue.claim_one(job_id, kind="later")


async def test_a_cancellation_cascades_until_a_job_that_runs_anyway(queue: Queue) -> None:
    chain = [await queue.add()]
    for _ in range(150):
        chain.append(await after(queue, chain[-1]))
    cleanup = await after(queue, chain[-1], chain[3], kind="cleanup", runs_after_failure=True)
    last = await after(queue, cleanup)
    await queue.cancel(chain[0])
    assert {row.id for row in await queue.rows() if row.state is State.CANCELLED} == set(chain)
    assert str(chain[-2]) in (await queue.row(chain[-1])).last_error
    await queue.claim_one(cleanup, kind="cleanup")
    assert await is_waiting(queue, last)


async def test_a_batch_counts_a_job_that_was_cancelled_by_its_dependency(queue: Queue) -> None:
    awaited = await queue.add()
    batch_id, _ = await queue.add_batch(NewJob("later", after=(awaited,)), then=NewJob("report"))
    await end(queue, awaited, "failure")
    await queue.close_batches()
    assert (await queue.batch(batch_id)).cancelled == 1
    assert len(await queue.claim(kind="report")) == 1


async def test_a_pruned_job_still_counts(queue: Queue) -> None:
    first, second = await queue.add("a"), await queue.add("b")
    job_id = await after(queue, first, second)
    await end(queue, first)
    queue.advance(10)
    assert await queue.prune(keep_s=1) == 1
    await end(queue, second)
    await end(queue, job_id)
    assert await outcomes(queue, job_id) == [(first, State.DONE), (second, State.DONE)]
    queue.advance(10)
    await queue.prune(keep_s=1)
    assert await outcomes(queue, job_id) == []


async def test_a_waiting_job_waits_for_the_retry_of_a_failed_one(queue: Queue) -> None:
    failing, other = await queue.add("a"), await queue.add("b")
    job_id = await after(queue, failing, other, runs_after_failure=True)
    await end(queue, failing, "failure")
    await queue.retry_many(failing)
    await end(queue, other)
    assert await is_waiting(queue, job_id)
    await end(queue, failing)
    await queue.claim_one(job_id, kind="later")


@pytest.mark.parametrize("ends_first", [False, True])
async def test_a_cancelled_dependent_can_be_retried_after_the_failed_job(queue: Queue, ends_first: bool) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited)
    await end(queue, awaited, "failure")
    await queue.retry(awaited)
    if ends_first:
        await end(queue, awaited)
    assert await queue.states([job_id]) == [State.CANCELLED]
    await queue.retry(job_id)
    if not ends_first:
        assert await is_waiting(queue, job_id)
        await end(queue, awaited)
    await queue.claim_one(job_id, kind="later")


async def test_a_retry_does_not_run_a_job_whose_dependency_is_still_failed(queue: Queue) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited)
    await end(queue, awaited, "failure")
    await queue.retry(job_id)
    row = await queue.row(job_id)
    assert row.state is State.CANCELLED
    assert str(awaited) in row.last_error


async def test_a_job_that_has_started_does_not_wait_again(queue: Queue) -> None:
    awaited = await queue.add()
    job_id = await after(queue, awaited, runs_after_failure=True)
    await end(queue, awaited, "failure")
    await end(queue, job_id, "failure")
    await queue.retry(awaited)
    await queue.retry(job_id)
    await queue.claim_one(job_id, kind="later")
