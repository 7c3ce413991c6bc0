"""Follow-ups, `Again`, completions in their own commit, child jobs, moves, urgent jobs and batches."""

import json

import pytest

from rota.model.lease import Lease
from rota.queue.job import Finish, FullKind, NewJob, Outcome, Retried, State, open_key, queued_key, replace_key
from tests.conformance.endings import assert_ends_with
from tests.conformance.queues import LEASE_S, OTHER, UNKNOWN_ID, Queue, claim_request

# Follow-ups


async def test_follow_ups_are_enqueued_with_the_success(queue: Queue) -> None:
    job_id = await queue.add()
    follow_ups = (NewJob("next", payload='{"n": 1}', parent_id=job_id), NewJob("next", priority=5, delay_s=10.0))
    state = await queue.finish_one(await queue.claim_one(job_id), result="1", follow_ups=follow_ups)
    assert state is State.DONE
    later, first, done = await queue.rows()
    assert (done.id, done.state, done.result) == (job_id, State.DONE, "1")
    assert (first.kind, first.parent_id, json.loads(first.payload or "")) == ("next", job_id, {"n": 1})
    assert (later.priority, later.run_after) == (5, queue.at(10))


async def test_lost_lease_adds_no_follow_ups(queue: Queue) -> None:
    job_id = await queue.add()
    old = await queue.claim_one(job_id)
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    new = await queue.claim_one(job_id, holder=OTHER)
    follow_ups = (NewJob("next"),)
    assert await queue.finish_one(old, follow_ups=follow_ups) is None
    assert [row.kind for row in await queue.rows()] == ["work"]
    assert await queue.finish_one(new, follow_ups=follow_ups) is State.DONE
    assert [row.kind for row in await queue.rows()] == ["next", "work"]


async def test_one_call_finishes_jobs_with_and_without_follow_ups(queue: Queue) -> None:
    ids = [await queue.add() for _ in range(4)]
    leases = {job.id: job.lease for job in await queue.claim()}
    states = await queue.finish(
        Finish(leases[ids[0]], Outcome.DONE),
        Finish(leases[ids[1]], Outcome.DONE, follow_ups=(NewJob("next"),)),
        Finish(leases[ids[2]], Outcome.RETRY, error="no"),
        Finish(leases[ids[3]], Outcome.AGAIN, follow_ups=(NewJob("next"), NewJob("next"))),
        Finish(Lease(UNKNOWN_ID, 1), Outcome.DONE, follow_ups=(NewJob("nobody's"),)),
    )
    assert states == dict(zip(ids, [State.DONE, State.DONE, State.QUEUED, State.QUEUED], strict=True))
    assert sorted(row.kind for row in await queue.rows()) == ["next"] * 3 + ["work"] * 4


async def test_a_job_may_be_followed_by_one_with_its_own_key(queue: Queue) -> None:
    job_id = await queue.add(dedupe=open_key("k"))
    queue.advance(1)
    await queue.finish_one(await queue.claim_one(job_id), follow_ups=(NewJob("work", dedupe=open_key("k")),))
    assert [row.state for row in await queue.rows()] == [State.QUEUED, State.DONE]


async def test_job_cancelled_before_its_completion_gets_no_follow_ups(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    await queue.cancel(job_id)
    assert await queue.finish_one(lease, result="1", follow_ups=(NewJob("next"),)) is State.CANCELLED
    (row,) = await queue.rows()
    assert (row.state, row.result, row.last_error) == (State.CANCELLED, None, "Not wanted")


# Again


async def test_again_requeues_the_job_with_its_tries_reset(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.finish_one(await queue.claim_one(job_id), Outcome.RETRY, error="no", wait_s=0.0)
    lease = await queue.claim_one(job_id)
    assert await queue.finish_one(lease, Outcome.AGAIN, wait_s=60.0, progress='{"page": 3}') is State.QUEUED
    row = await queue.row(job_id)
    assert (row.tries, row.last_error, row.run_after, row.lease_epoch) == (0, None, queue.at(60), 2)
    assert json.loads(row.progress or "") == {"page": 3}
    assert len(await queue.rows()) == 1
    queue.advance(60)
    (job,) = await queue.claim()
    assert (job.tries, job.lease.epoch) == (1, 3)


async def test_again_without_a_delay_is_due_at_once(queue: Queue) -> None:
    job_id = await queue.add(dedupe=open_key("one row"))
    for _ in range(3):
        assert await queue.finish_one(await queue.claim_one(job_id), Outcome.AGAIN) is State.QUEUED
    assert (await queue.row(job_id)).run_after == queue.now


async def test_again_after_a_cancel_ends_the_job(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    await queue.cancel(job_id)
    assert await queue.finish_one(lease, Outcome.AGAIN) is State.CANCELLED


REPETITIONS = [(queued_key("k"), None), (replace_key("k"), None), (replace_key("k"), '{"page": 2}')]


@pytest.mark.parametrize(("key", "payload"), REPETITIONS)
async def test_again_waits_for_a_queued_duplicate(queue: Queue, key, payload) -> None:
    job_id = await queue.add(dedupe=key)
    lease = await queue.claim_one(job_id)
    duplicate = await queue.add(dedupe=key)
    await queue.finish_one(lease, Outcome.AGAIN, payload=payload, keyed=True)
    await assert_ends_with(queue, job_id, duplicate)


# Completions in their own commit, and the fast path for plain successes


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED])
async def test_finish_each_writes_the_same_row_as_finish(queue: Queue, outcome: Outcome) -> None:
    alone, among = await queue.add(tenant="t", priority=2), await queue.add(tenant="t", priority=2)
    options = {"error": "so", "result": '{"a": [1]}' if outcome is Outcome.DONE else None, "progress": '{"p": 1}'}
    lease = await queue.claim_one(alone)
    assert await queue.finish_each(lease, outcome=outcome, **options) == {alone: State(outcome)}
    await queue.finish_one(await queue.claim_one(among), outcome, **options)
    first, second = [await queue.row(job_id) for job_id in (alone, among)]
    blank = {name: None for name in ("id", "created_at", "run_after", "started_at", "heartbeat_at")}
    plain = [fields_of(row) | blank for row in (first, second)]
    assert plain[0] == plain[1]
    assert await queue.finish_each(lease, outcome=outcome) == {}


async def test_fast_path_writes_the_same_row_and_skips_a_lost_lease(queue: Queue) -> None:
    lost = await queue.claim_one(await queue.add())
    await queue.finish_one(lost, Outcome.FAILED)
    bare, other = [await queue.claim_one(await queue.add(tenant="t", priority=2)) for _ in range(2)]
    assert await queue.finish(Finish(lost, Outcome.DONE), Finish(bare, Outcome.DONE)) == {bare.job_id: State.DONE}
    await queue.finish_one(other, result="1")
    blank = {name: None for name in ("id", "created_at", "run_after", "started_at", "heartbeat_at", "finished_at")}
    first, second = [fields_of(await queue.row(lease.job_id)) | blank for lease in (bare, other)]
    assert first == second | {"result": None}
    assert await queue.tries(bare.job_id) == []


async def test_fast_path_of_finish_each_writes_the_same_row_and_is_fenced(queue: Queue) -> None:
    parent = await queue.add(delay_s=3600)
    await queue.call("enqueue_many", [NewJob("work", tenant="t", priority=2, parent_id=parent)] * 2, now=queue.now)
    queue.advance(1)
    bare, other = [job.lease for job in await queue.claim(claim_request(free=2))]
    given_back = await queue.claim_one(await queue.add())
    await queue.release_one(given_back)
    queue.advance(1)
    assert await queue.finish_each(Lease(bare.job_id, 2)) == {}
    assert await queue.finish_each(given_back, bare) == {bare.job_id: State.DONE}
    await queue.finish_one(other, result="1")
    first, second = [fields_of(await queue.row(lease.job_id)) | {"id": None} for lease in (bare, other)]
    assert first == second | {"result": None}


def fields_of(row: object) -> dict[str, object]:
    return {name: getattr(row, name) for name in row.__slots__}  # type: ignore[attr-defined]


async def test_finish_each_is_fenced(queue: Queue) -> None:
    job_id = await queue.add()
    old = await queue.claim_one(job_id)
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    new = await queue.claim_one(job_id)
    assert await queue.finish_each(old) == {}
    other = await queue.claim_one(await queue.add())
    # A refused completion does not affect the others in the call.
    assert await queue.finish_each(other, old, new) == {other.job_id: State.DONE, job_id: State.DONE}
    assert await queue.finish_each() == {}


async def test_finish_each_stores_the_same_tries_as_finish(queue: Queue) -> None:
    jobs = [await queue.add() for _ in range(2)]
    first = [await queue.claim_one(job_id) for job_id in jobs]
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    again = await queue.claim(claim_request(free=2))
    await queue.finish_each(next(job.lease for job in again if job.id == jobs[0]))
    await queue.finish_one(next(job.lease for job in again if job.id == jobs[1]))
    kept = await queue.tries(*jobs)
    tries = {job_id: [(one.epoch, one.ended) for one in kept if one.job_id == job_id] for job_id in jobs}
    assert tries[jobs[0]] == tries[jobs[1]] and len(tries[jobs[0]]) == len(first)


# Parents and children


async def test_children_are_cancelled_only_on_request(queue: Queue) -> None:
    parent = await queue.add()
    child = await queue.add(parent_id=parent)
    assert await queue.cancel(parent) == {parent: State.CANCELLED}
    assert (await queue.row(child)).state is State.QUEUED
    assert await queue.cancel(parent, children=True) == {child: State.CANCELLED}


async def test_descendants_are_cancelled_through_jobs_that_have_ended(queue: Queue) -> None:
    parent = await queue.add()
    done = await queue.add("other", parent_id=parent)
    await queue.finish_one(await queue.claim_one(done, kind="other"))
    queued = await queue.add("other", parent_id=done)
    running = await queue.add("run", parent_id=queued)
    await queue.claim_one(running, kind="run")
    unrelated = await queue.add()
    await queue.listen()
    states = await queue.cancel(parent, children=True)
    assert states == {parent: State.CANCELLED, queued: State.CANCELLED, running: State.LEASED}
    assert await queue.notifications() == ["!here:1:aa"]
    assert (await queue.row(unrelated)).state is State.QUEUED
    assert (await queue.row(running)).cancel_asked_at == queue.now


async def test_a_child_that_comes_after_the_cancellation_never_runs(queue: Queue) -> None:
    parent = await queue.add()
    done = await queue.add("other", parent_id=parent)
    await queue.finish_one(await queue.claim_one(done, kind="other"))
    await queue.claim_one(parent)
    await queue.cancel(parent, children=True, reason="Withdrawn")
    late = await queue.add(parent_id=parent)
    family = [late, await queue.add(parent_id=late), await queue.add(parent_id=done)]
    assert await queue.states(family) == [State.CANCELLED] * 3
    assert (await queue.row(late)).last_error == "Withdrawn"


async def test_children_run_after_a_plain_cancellation_or_a_retry(queue: Queue) -> None:
    parent = await queue.add()
    await queue.cancel(parent)
    first = await queue.add(parent_id=parent)
    assert await queue.cancel(parent, children=True) == {first: State.CANCELLED}
    await queue.retry(first)
    await queue.retry(parent)
    assert await queue.states([first, await queue.add(parent_id=parent)]) == [State.QUEUED] * 2


# Cancelled jobs that may still be running


async def test_retry_of_an_unacknowledged_cancel_waits_for_the_old_lease(queue: Queue) -> None:
    """The job ends after the grace period, but its worker may run it until the lease would have expired."""
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    until = (await queue.row(job_id)).lease_until
    queue.advance(10)
    await queue.cancel(job_id)
    assert (await queue.row(job_id)).lease_until == until
    queue.advance(16)
    (swept,) = await queue.sweep(grace_s=15.0)
    assert (swept.lease, swept.state) == (lease, State.CANCELLED)
    assert await queue.retry(job_id) == Retried(job_id, "queued")
    assert (await queue.row(job_id)).run_after == until
    assert await queue.claim() == []


async def test_retry_of_an_acknowledged_cancel_is_due_at_once(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    await queue.cancel(job_id)
    assert await queue.finish_one(lease, Outcome.CANCELLED) is State.CANCELLED
    await queue.retry(job_id)
    assert len(await queue.claim()) == 1


# Moves


async def test_move_changes_priority_and_due_time(queue: Queue) -> None:
    first, second = await queue.add(), await queue.add()
    assert await queue.move(second, priority=9) == {second: State.QUEUED}
    assert [job.id for job in await queue.claim(free=1)] == [second]
    assert await queue.move(first, delay_s=60.0) == {first: State.QUEUED}
    assert (await queue.row(first)).run_after == queue.at(60)
    await queue.move(first, run_after=queue.at(30), priority=-1)
    row = await queue.row(first)
    assert (row.run_after, row.priority) == (queue.at(30), -1)
    assert await queue.claim() == []


async def test_move_leaves_running_and_ended_jobs_alone(queue: Queue) -> None:
    running, ended = await queue.add(), await queue.add()
    await queue.cancel(ended)
    await queue.claim_one(running)
    assert await queue.move(running, ended, UNKNOWN_ID, priority=9) == {running: State.LEASED}
    assert (await queue.row(running)).priority == 0


async def test_move_to_now_wakes_idle_workers(queue: Queue) -> None:
    job_id = await queue.add(delay_s=60.0)
    await queue.wait(OTHER, kinds=["work"], seconds=60)
    await queue.listen()
    await queue.move(job_id, priority=3)
    assert await queue.notifications() == []
    await queue.move(job_id, delay_s=0.0)
    assert await queue.notifications() == ["work"]


# Urgent jobs


async def test_poll_reports_jobs_that_outrank_the_running_ones(queue: Queue) -> None:
    for priority in (1, 5, 5, 9):
        await queue.add(priority=priority)
    await queue.add(priority=20, delay_s=60.0)
    await queue.add("other", priority=7)

    async def urgent(*full: FullKind) -> dict[str, list[int]]:
        return (await queue.poll("other", full=full)).urgent

    assert await urgent() == {}
    assert await urgent(FullKind("work", running=2, lowest=1)) == {"work": [9, 5]}
    assert await urgent(FullKind("work", running=9, lowest=1)) == {"work": [9, 5, 5]}
    assert await urgent(FullKind("work", running=2, lowest=5)) == {"work": [9]}
    assert await urgent(FullKind("work", running=2, lowest=9)) == {}
    assert await urgent(FullKind("work", 1, 8), FullKind("other", 1, 0), FullKind("none", 1, 0)) == {
        "work": [9],
        "other": [7],
    }


# Batches


async def test_a_batch_has_one_follow_up_when_all_have_ended(queue: Queue) -> None:
    then = NewJob("sum", payload='{"of": "a"}', priority=4, tenant="t", max_tries=7)
    batch_id, ids = await queue.add_batch(*[NewJob("work", max_tries=1)] * 5, then=then)
    leases = {job_id: await queue.claim_one(job_id, holder=f"web:{job_id}") for job_id in ids}
    await queue.finish_one(leases[ids[0]])
    await queue.finish_one(leases[ids[1]], Outcome.FAILED, error="no")
    await queue.finish_one(leases[ids[2]], Outcome.RETRY, wait_s=0.0)
    assert (await queue.batch(batch_id)).open == 3
    await queue.cancel(ids[2], ids[3])
    queue.advance(20)
    await queue.sweep(grace_s=15.0)
    assert await queue.close_batches() == {}
    queue.advance(LEASE_S)
    await queue.sweep()
    status = await queue.batch(batch_id)
    assert (status.jobs, status.open, status.done, status.failed, status.cancelled) == (5, 0, 1, 2, 2)
    assert status.ended_at == queue.now and status.then_id is not None
    follow_up = await queue.row(status.then_id)
    assert (follow_up.kind, follow_up.priority, follow_up.tenant, follow_up.max_tries) == ("sum", 4, "t", 7)
    assert json.loads(follow_up.payload or "") == {
        "of": "a",
        "batch": {"id": str(batch_id), "jobs": 5, "done": 1, "failed": 2, "cancelled": 2, "expired": 0},
    }
    # Retrying one of its jobs does not add a second follow-up.
    await queue.retry(ids[1])
    await queue.finish_one(await queue.claim_one(ids[1]))
    assert await queue.close_batches() == {}
    assert (await queue.batch(batch_id)).done == 1
    assert [row.kind for row in await queue.rows()].count("sum") == 1


@pytest.mark.parametrize("way", ["finish", "one", "follow", "twin", "cancel", "sweep"])
async def test_batch_closes_however_its_last_job_ends(queue: Queue, way: str) -> None:
    key = replace_key("k") if way == "twin" else None
    batch_id, (job_id,) = await queue.add_batch(NewJob("work", dedupe=key, max_tries=1), then=NewJob("sum"))
    lease = await queue.claim_one(job_id)
    match way:
        case "finish":
            await queue.finish_one(lease)
        case "one":
            await queue.finish_each(lease)
        case "follow":
            await queue.finish_one(lease, follow_ups=(NewJob("next"),))
        case "twin":
            duplicate = await queue.add(dedupe=key)
            await queue.release_one(lease, keyed=True)
            await assert_ends_with(queue, job_id, duplicate)
        case "cancel":
            await queue.release_one(lease)
            await queue.cancel(job_id)
        case "sweep":
            queue.advance(LEASE_S + 1)
            await queue.sweep()
    assert (await queue.batch(batch_id)).then_id is not None


async def test_batch_may_have_no_follow_up_or_no_jobs(queue: Queue) -> None:
    silent, (job_id,) = await queue.add_batch(NewJob("work"))
    await queue.finish_one(await queue.claim_one(job_id))
    status = await queue.batch(silent)
    assert (status.ended_at, status.then_id) == (queue.now, None)
    empty, _ = await queue.add_batch(then=NewJob("sum", payload="[1]"))
    closed = await queue.close_batches(empty)
    assert list(closed) == [empty]
    (row,) = await queue.show(closed[empty])  # type: ignore[arg-type]
    assert json.loads(row.payload or "") == [1], "only an object can take the counts"


async def test_jobs_of_an_open_batch_outlive_their_retention(queue: Queue) -> None:
    batch_id, _ = await queue.add_batch(NewJob("work"), NewJob("work"))
    first, second = await queue.claim()
    await queue.finish_one(first.lease)
    queue.advance(100)
    assert await queue.prune(keep_s=50) == 0
    await queue.finish_one(second.lease)
    assert (await queue.batch(batch_id)).done == 2
    assert await queue.prune(keep_s=50) == 1
    queue.advance(100)
    assert await queue.prune(keep_s=50) == 1
    assert await queue.call("prune_batches", keep_s=50, now=queue.now) == 1
    assert await queue.call("prune_batches", keep_s=50, now=queue.now) == 0
