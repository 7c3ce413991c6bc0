"""The jobs of one unique key run one at a time, in order."""

import pytest

import rota
from rota.queue.job import Outcome, State
from rota.queue.memory.duplicates import HANDOVERS_MAX, REPLACED
from rota.queue.new_job import build_job
from rota.queue.steps import Join, Rejected, Succeeded
from tests.conformance.apps import app_on, draining
from tests.conformance.endings import ENDINGS, end
from tests.conformance.test_duplicates import MERGE, QUEUED, REPLACE, add, run_all
from tests.conformance.test_start_conditions import admit, start, start_only
from tests.conformance.test_steps import write

OPEN = rota.open_key("k")
ONE_SLOT = rota.KeyLimit("shop", concurrency=1)


async def after_a_step(queue, word, key, **options):
    """Starts a job whose first step has released its key, and returns the lease."""
    lease = await start_only(queue, await add(queue, word, key, **options))
    await write(queue, Succeeded(lease, "step", 1, "null"))
    return lease


@pytest.mark.parametrize("key", [QUEUED, REPLACE, MERGE])
@pytest.mark.parametrize("options", [{}, {"key_limit": ONE_SLOT}, {"order_key": "o"}], ids=["plain", "limit", "order"])
async def test_the_next_job_waits_while_the_first_runs_and_sleeps(queue, key, options):
    lease = await after_a_step(queue, "1", key, **options)
    second = await add(queue, "2", key, priority=9, **options)
    assert not await queue.claim()
    await queue.release_one(lease, wait_s=60)
    assert await add(queue, "3", key, **options) == second
    assert not await start(queue)
    assert (await queue.row(second)).key_stage == "serial"
    queue.advance(60)
    assert await run_all(queue) == ["1", {QUEUED: "2", REPLACE: "3", MERGE: "2+3"}[key]]


@pytest.mark.parametrize("way", ENDINGS)
async def test_the_next_job_starts_however_the_first_ends(queue, way):
    first = await queue.add("other", dedupe=REPLACE)
    await add(queue, "2", REPLACE)
    await admit(queue)
    await end(queue, first, way)
    queue.advance(600)
    assert await run_all(queue) == ["2"]


async def test_the_third_job_keeps_waiting_when_the_second_is_cancelled(queue):
    lease = await start_only(queue, await add(queue, "1", REPLACE))
    second = await queue.add("other", dedupe=REPLACE)
    await add(queue, "3", REPLACE)
    await admit(queue)
    await queue.cancel(second)
    assert not await start(queue)
    await queue.finish_each(lease)
    assert await run_all(queue) == ["3"]


async def test_a_waiting_job_keeps_its_debounce_delay(queue):
    key = rota.debounce_key("k", wait_s=5)
    first = await add(queue, "1", key)
    queue.advance(5)
    lease = await start_only(queue, first)
    await add(queue, "2", key)
    queue.advance(5)
    assert not await start(queue)
    await add(queue, "3", key)
    await queue.finish_each(lease)
    assert not await start(queue)
    queue.advance(5)
    assert await run_all(queue) == ["3"]


async def test_a_retried_job_waits_for_the_one_that_has_started(queue):
    failed = await after_a_step(queue, "1", MERGE)
    await queue.finish_one(failed, Outcome.FAILED)
    running = await after_a_step(queue, "2", MERGE)
    await add(queue, "3", MERGE)
    await queue.retry(failed.job_id)
    assert not await start(queue)
    assert (await queue.row(failed.job_id)).key_stage == "serial"
    await queue.finish_each(running)
    assert await run_all(queue) == ["1", "3"]


@pytest.mark.parametrize("key", [QUEUED, MERGE])
async def test_a_job_that_repeats_lets_the_next_one_run_between_two_rounds(queue, key):
    lease = await after_a_step(queue, "loop", key)
    second = await add(queue, "2", key)
    await admit(queue)
    await queue.finish_one(lease, Outcome.AGAIN)
    running = await start_only(queue, second)
    assert not await start(queue)
    await queue.finish_each(running)
    assert await run_all(queue) == ["loop"]


async def test_a_job_that_repeats_does_not_wait_for_its_own_dependent(queue):
    lease = await start_only(queue, await add(queue, "loop", MERGE))
    await add(queue, "2", MERGE, after=[lease.job_id])
    await queue.finish_one(lease, Outcome.AGAIN, keyed=True)
    assert await run_all(queue) == ["loop", "2"]


async def test_a_newer_version_ends_a_repetition_that_has_steps(queue):
    lease = await after_a_step(queue, "old", REPLACE)
    await queue.finish_one(lease, Outcome.AGAIN, wait_s=5)
    await add(queue, "new", REPLACE)
    assert not await start(queue)
    queue.advance(5)
    assert await queue.finish_one(await start_only(queue, lease.job_id), Outcome.AGAIN) is State.QUEUED
    assert await run_all(queue) == ["new"]
    assert (await queue.row(lease.job_id)).state is State.DONE


async def test_a_job_that_repeats_fails_with_the_duplicate_that_takes_over(queue):
    lease = await start_only(queue, await add(queue, "old", REPLACE))
    second = await add(queue, "new", REPLACE)
    await queue.finish_one(lease, Outcome.AGAIN, keyed=True)
    await queue.finish_one(await start_only(queue, second), Outcome.FAILED, error="No")
    assert (await queue.row(lease.job_id)).state is State.FAILED


async def test_an_endless_loop_does_not_pile_up_jobs_that_wait_for_their_duplicates(queue):
    jobs = [await add(queue, "loop", QUEUED)]
    states = []
    for _ in range(HANDOVERS_MAX):
        lease = await start_only(queue, jobs[-1])
        jobs.append(await add(queue, "loop", QUEUED))
        states.append(await queue.finish_one(lease, Outcome.AGAIN, keyed=True))
    assert states == [State.QUEUED] * (HANDOVERS_MAX - 1) + [State.CANCELLED]
    first = await queue.row(jobs[0])
    assert (first.state, first.last_error) == (State.CANCELLED, REPLACED)
    assert await run_all(queue) == ["loop"]


async def test_a_job_does_not_leave_its_work_to_one_that_is_behind_its_dependent(queue):
    lease = await start_only(queue, await add(queue, "1", REPLACE))
    await queue.add("other", payload='["2"]', dedupe=REPLACE, after=(lease.job_id,))
    await add(queue, "3", REPLACE)
    await queue.finish_one(lease, Outcome.RETRY, keyed=True)
    assert await run_all(queue) == ["1", "2", "3"]


async def test_the_open_key_of_a_cancelled_job_goes_to_one_that_starts_when_it_has_stopped(queue):
    lease = await start_only(queue, await add(queue, "1", OPEN))
    await queue.cancel(lease.job_id)
    second = await add(queue, "2", OPEN)
    assert lease.job_id != second == await add(queue, "dropped", OPEN)
    await queue.cancel(second)
    await add(queue, "3", OPEN)
    assert not await start(queue)
    await queue.finish_one(lease, Outcome.CANCELLED)
    assert (await queue.row(lease.job_id)).dedupe_key == "k"
    assert await run_all(queue) == ["3"]


async def test_the_next_job_waits_for_the_lease_of_a_cancelled_job_that_does_not_respond(queue):
    lease = await start_only(queue, await add(queue, "1", REPLACE))
    await add(queue, "2", REPLACE)
    await queue.cancel(lease.job_id)
    queue.advance(100)
    assert [one.state for one in await queue.sweep()] == [State.CANCELLED]
    assert not await start(queue)
    queue.advance(300)
    assert await run_all(queue) == ["2"]


@pytest.mark.parametrize(
    ("added", "is_kept"),
    [
        ({"ids": [3], "tags": ["a"], "size": 1}, True),
        ({"ids": [3], "size": 2}, False),
        ({"ids": [3], "colour": "red"}, False),
    ],
)
async def test_a_merge_keeps_the_progress_only_if_it_just_appends(queue, added, is_kept):
    job_id = (await queue.enqueue(build_job("work", {"ids": [1, 2], "none": [], "size": 1}, dedupe=MERGE))).id
    await queue.finish_one(await start_only(queue, job_id), Outcome.RETRY, progress="2", keyed=True)
    await queue.enqueue(build_job("work", added, dedupe=MERGE))
    assert (await queue.row(job_id)).progress == ("2" if is_kept else None)


@pytest.mark.parametrize("through", [None, "after", "order_key"])
async def test_a_job_cannot_wait_for_the_next_job_of_its_own_key(queue, through):
    lease = await start_only(queue, await add(queue, "1", REPLACE))
    second = await add(queue, "2", REPLACE, order_key="o")
    options = {"after": {"after": [second]}, "order_key": {"order_key": "o"}}
    awaited = await add(queue, "report", **options[through]) if through else second
    reason = " because they share their order key" if through == "order_key" else ""
    way = f"job {awaited}, which waits for job {second}{reason}" if through else f"job {second}"
    cause = f"would wait for {way}, which waits for job {lease.job_id} because they share their unique key. Give"
    assert cause in await refusal_of_join(queue, lease, awaited)
    with pytest.raises(rota.RotaError, match=cause):
        await queue.call("await_result", lease.job_id, awaited)


@pytest.mark.parametrize("first", ["parent joins", "parent awaits the result", "child joins"])
async def test_a_job_cannot_wait_for_it_through_a_child(queue, first):
    parent = await start_only(queue, await add(queue, "1", QUEUED))
    child = await start_only(queue, await add(queue, "child"))
    second = await add(queue, "2", QUEUED)
    waits = [(parent, child.job_id), (child, second)]
    if first == "child joins":
        waits.reverse()
    if first == "parent awaits the result":
        await queue.call("await_result", parent.job_id, child.job_id)
    else:
        assert await refusal_of_join(queue, *waits[0]) is None
    assert "is circular" in await refusal_of_join(queue, *waits[1])


@pytest.mark.parametrize("first_wait", ["join", "timed join", "timed result"])
async def test_two_jobs_wait_for_the_next_job_of_each_others_key(queue, first_wait):
    keys = [rota.queued_key(name) for name in "ab"]
    a, b = [await start_only(queue, await add(queue, "1", key)) for key in keys]
    next_a, next_b = [await add(queue, "2", key) for key in keys]
    if first_wait == "timed result":
        await queue.call("await_result", a.job_id, next_b, has_timeout=True)
    else:
        assert await refusal_of_join(queue, a, next_b, has_timeout=first_wait == "timed join") is None
    cycle = (
        f"this wait is circular: job {b.job_id} would wait for job {next_a}, "
        f"which waits for job {a.job_id} because they share their unique key, which waits for job {next_b}, "
        f"which waits for job {b.job_id} because they share their unique key. "
        "Give two jobs that share a key different keys, or do not wait"
    )
    assert await refusal_of_join(queue, b, next_a) == (cycle if first_wait == "join" else None)


async def test_a_wait_for_the_next_job_of_its_own_key_may_time_out(target):
    app = app_on(target)

    @app.task
    async def sync(version: int) -> int:
        ctx = rota.current()
        if version == 1:
            second = await ctx.spawn("next", sync.using(dedupe=QUEUED).new(2))
            with pytest.raises(rota.ResultTimeout):
                await app.result(second, timeout_s=0.01)
            with pytest.raises(TimeoutError):
                await ctx.join("join", [second], timeout_s=1)
        return version

    async with draining(app) as drain:
        first = await app.enqueue(sync.using(dedupe=QUEUED).new(1))
        await drain(for_s=5)
        assert await app.result(first, timeout_s=0) == 1


async def refusal_of_join(queue, lease, awaited, **options):
    outcome = await write(queue, Join(lease, "join", 1, jobs=(awaited,), **options))
    return outcome.reason if isinstance(outcome, Rejected) else None
