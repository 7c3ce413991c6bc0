"""Passes (periodic tasks): each has one open run, and finishing that run schedules the next."""

from datetime import datetime, timedelta

import pytest

from rota.model.lease import Lease
from rota.queue.fleet.origins import Module
from rota.queue.job import Finish, JobRow, NewJob, Outcome, State
from rota.queue.pause import PauseScope
from rota.queue.periodic import Declared, MarkPeriodic, PeriodicRow, PutPeriodic, key_of
from tests.conformance.queues import HOLDER, LEASE_S, Queue, claim_request, plain

NAME = "hourly"
HOUR = 3600.0
HOURLY = Declared("every 3600 s", 10)
TWO_HOURLY = Declared("every 7200 s", 20)


async def the_pass(queue: Queue, name: str = NAME) -> PeriodicRow:
    (row,) = await queue.call("passes", name, now=queue.now)
    assert isinstance(row, PeriodicRow)
    return row


async def put(queue: Queue, due_at: datetime, declared: Declared = HOURLY, *, seen: PeriodicRow | None = None) -> bool:
    done: bool = await queue.call("put_pass", PutPeriodic(NAME, declared, due_at, seen), now=queue.now)
    return done


async def runs(queue: Queue) -> list[JobRow]:
    """Returns the open runs of the pass."""
    return [row for row in await queue.rows() if row.dedupe_key == key_of(NAME) and row.finished_at is None]


async def take(queue: Queue, *, free: int = 1) -> Lease:
    (job,) = await queue.claim(claim_request(NAME, free=free))
    return job.lease


async def end(queue: Queue, lease: Lease, outcome: Outcome = Outcome.DONE, **options: object) -> State | None:
    finish = Finish(lease, outcome, follows=NAME, keyed=True, **options)  # type: ignore[arg-type]
    return (await queue.finish(finish)).get(lease.job_id)


async def test_a_new_pass_has_one_open_run(queue: Queue) -> None:
    due_at = queue.at(HOUR)
    assert await put(queue, due_at)
    row = await the_pass(queue)
    assert (row.schedule, row.priority, row.due_at, row.extra) == (HOURLY.schedule, 10, due_at, False)
    assert (row.missing_since, row.removed_at, row.paused, row.now) == (None, None, False, queue.now)
    (run,) = await runs(queue)
    assert (row.open_id, row.open_state, row.open_run_after, row.open_tries) == (run.id, "queued", due_at, 0)
    assert (run.kind, run.priority, run.run_after, run.state) == (NAME, 10, due_at, State.QUEUED)
    assert run.payload == f'{{"due_at": "{due_at:%Y-%m-%dT%H:%M:%S}.000000Z"}}'
    assert await queue.claim(claim_request(NAME)) == []


async def test_pass_added_twice_has_one_run(queue: Queue) -> None:
    assert await put(queue, queue.at(HOUR))
    assert not await put(queue, queue.at(2 * HOUR))
    assert [run.run_after for run in await runs(queue)] == [queue.at(HOUR)]


async def test_finishing_a_run_schedules_the_next(queue: Queue) -> None:
    due_at = queue.at(HOUR)
    await put(queue, due_at)
    queue.advance(HOUR + 60)
    lease = await take(queue)
    queue.advance(60)
    assert await end(queue, lease, result="1") is State.DONE
    (run,) = await runs(queue)
    # The interval counts from this run's due time, not from when it ran.
    assert run.run_after == due_at + timedelta(hours=1)
    assert (run.state, run.tries, run.priority) == (State.QUEUED, 0, 10)
    row = await the_pass(queue)
    assert (row.due_at, row.open_id) == (run.run_after, run.id)
    done = await queue.row(lease.job_id)
    assert (done.state, plain(done.result)) == (State.DONE, "1")


async def test_missed_runs_collapse_into_one(queue: Queue) -> None:
    """This also applies when a run took longer than its interval."""
    due_at = queue.at(HOUR)
    await put(queue, due_at)
    queue.advance(5.5 * HOUR)
    lease = await take(queue, free=5)
    queue.advance(HOUR)
    await end(queue, lease)
    (run,) = await runs(queue)
    assert run.run_after == queue.at(0.5 * HOUR)
    assert await queue.claim(claim_request(NAME)) == []


@pytest.mark.parametrize("outcome", [Outcome.FAILED, Outcome.CANCELLED])
async def test_a_failed_periodic_run_schedules_the_next_run(queue: Queue, outcome: Outcome) -> None:
    await put(queue, queue.at(HOUR))
    queue.advance(HOUR)
    await end(queue, await take(queue), outcome, error="why")
    (run,) = await runs(queue)
    assert (run.run_after, run.state, run.last_error) == (queue.at(HOUR), State.QUEUED, None)


async def test_failed_try_retries_the_same_run(queue: Queue) -> None:
    due_at = queue.at(HOUR)
    await put(queue, due_at)
    queue.advance(HOUR)
    lease = await take(queue)
    assert await end(queue, lease, Outcome.RETRY, error="why", wait_s=30.0) is State.QUEUED
    (run,) = await runs(queue)
    assert (run.id, run.run_after, run.tries) == (lease.job_id, queue.at(30), 1)
    assert (await the_pass(queue)).due_at == due_at
    queue.advance(30)
    await end(queue, await take(queue))
    (run,) = await runs(queue)
    assert run.run_after == queue.at(HOUR - 30)


async def test_finish_with_an_old_epoch_schedules_nothing(queue: Queue) -> None:
    await put(queue, queue.at(0))
    lease = await take(queue)
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    newer = await take(queue)
    assert await end(queue, lease) is None
    (run,) = await runs(queue)
    assert (run.id, run.state, run.lease_epoch) == (lease.job_id, State.LEASED, newer.epoch)
    assert await end(queue, newer) is State.DONE
    assert len(await runs(queue)) == 1


async def test_removed_pass_gets_no_next_run(queue: Queue) -> None:
    await put(queue, queue.at(0))
    lease = await take(queue)
    await queue.call("mark_pass", MarkPeriodic(NAME, missing=True, removed=True), now=queue.now)
    assert await end(queue, lease) is State.DONE
    assert await runs(queue) == []
    assert (await the_pass(queue)).removed_at == queue.now


async def test_run_is_finished_together_with_other_jobs(queue: Queue) -> None:
    await put(queue, queue.at(0))
    other = await queue.add("work")
    lease, plain_lease = await take(queue), await queue.claim_one(other)
    states = await queue.finish(
        Finish(lease, Outcome.DONE, follows=NAME, keyed=True), Finish(plain_lease, Outcome.DONE)
    )
    assert states == {lease.job_id: State.DONE, other: State.DONE}
    assert len(await runs(queue)) == 1


async def test_job_enqueued_by_hand_is_not_a_run_of_the_pass(queue: Queue) -> None:
    due_at = queue.at(HOUR)
    await put(queue, due_at)
    (run,) = await runs(queue)
    added = await queue.add(NAME)
    lease = await take(queue)
    assert lease.job_id == added
    assert await end(queue, lease) is State.DONE
    assert [(row.id, row.run_after) for row in await runs(queue)] == [(run.id, due_at)]
    assert (await the_pass(queue)).due_at == due_at


async def test_a_run_may_add_jobs_with_its_success(queue: Queue) -> None:
    await put(queue, queue.at(0))
    lease = await take(queue)
    assert await end(queue, lease, follow_ups=(NewJob("work"),)) is State.DONE
    assert [row.kind for row in await queue.rows() if row.finished_at is None and row.kind == "work"] == ["work"]
    assert [run.run_after for run in await runs(queue)] == [queue.at(HOUR)]


async def test_again_keeps_the_same_run(queue: Queue) -> None:
    due_at = queue.at(0)
    await put(queue, due_at)
    lease = await take(queue)
    assert await end(queue, lease, Outcome.AGAIN, wait_s=30.0) is State.QUEUED
    (run,) = await runs(queue)
    assert (run.id, run.tries, run.run_after) == (lease.job_id, 0, queue.at(30))
    assert (await the_pass(queue)).due_at == due_at


# Changed declarations


async def test_schedule_change_moves_a_waiting_run(queue: Queue) -> None:
    await put(queue, queue.at(HOUR))
    (before,) = await runs(queue)
    seen = await the_pass(queue)
    assert await put(queue, queue.at(2 * HOUR), TWO_HOURLY, seen=seen)
    (run,) = await runs(queue)
    assert (run.id, run.run_after, run.priority) == (before.id, queue.at(2 * HOUR), 20)
    row = await the_pass(queue)
    assert (row.schedule, row.priority, row.due_at) == (TWO_HOURLY.schedule, 20, queue.at(2 * HOUR))
    # A write based on an outdated row is refused.
    assert not await put(queue, queue.at(HOUR), HOURLY, seen=seen)


async def test_schedule_change_leaves_a_due_or_started_run_alone(queue: Queue) -> None:
    due_at = queue.at(0)
    await put(queue, due_at)
    assert await put(queue, due_at, TWO_HOURLY, seen=await the_pass(queue))
    (run,) = await runs(queue)
    assert (run.run_after, run.priority) == (due_at, 10)
    lease = await take(queue)
    assert await put(queue, due_at, HOURLY, seen=await the_pass(queue))
    assert (await queue.row(lease.job_id)).state is State.LEASED
    await end(queue, lease)
    (run,) = await runs(queue)
    assert run.run_after == queue.at(HOUR)


@pytest.mark.parametrize("counted", [True, False])
async def test_schedule_change_leaves_a_retried_or_snoozed_run_alone(queue: Queue, counted: bool) -> None:
    due_at = queue.at(0)
    await put(queue, due_at)
    lease = await take(queue)
    if counted:
        await end(queue, lease, Outcome.RETRY, wait_s=600.0)
    else:
        await queue.release_one(lease, wait_s=600.0)
    assert await put(queue, due_at, TWO_HOURLY, seen=await the_pass(queue))
    (run,) = await runs(queue)
    assert (run.id, run.run_after, run.priority) == (lease.job_id, queue.at(600), 10)


async def test_a_periodic_task_without_an_open_run_gets_one(queue: Queue) -> None:
    await put(queue, queue.at(HOUR))
    (run,) = await runs(queue)
    await queue.cancel(run.id)
    row = await the_pass(queue)
    assert (row.open_id, row.open_state, row.open_run_after, row.open_tries) == (None, None, None, None)
    assert await put(queue, queue.at(2 * HOUR), seen=row)
    assert [run.run_after for run in await runs(queue)] == [queue.at(2 * HOUR)]


async def test_a_pass_keeps_its_app_when_it_changes(queue: Queue) -> None:
    app = (Module("shop", "srv.shop"),)
    await put(queue, queue.now)
    await queue.call("set_pass_app", ["unknown"], app)
    assert (await the_pass(queue)).app == ()
    await queue.call("set_pass_app", [NAME], app)
    assert await put(queue, queue.now, TWO_HOURLY, seen=await the_pass(queue))
    assert (await the_pass(queue)).app == app


async def test_mark_pass_records_missing_and_removed(queue: Queue) -> None:
    await put(queue, queue.at(HOUR))
    since = queue.now
    await queue.call("mark_pass", MarkPeriodic(NAME, missing=True), now=queue.now)
    queue.advance(60)
    await queue.call("mark_pass", MarkPeriodic(NAME, missing=True), now=queue.now)
    row = await the_pass(queue)
    assert (row.missing_since, row.removed_at) == (since, None)
    await queue.call("mark_pass", MarkPeriodic(NAME, missing=False), now=queue.now)
    assert (await the_pass(queue)).missing_since is None
    await queue.call("mark_pass", MarkPeriodic(NAME, missing=True, removed=True), now=queue.now)
    row = await the_pass(queue)
    assert (row.missing_since, row.removed_at) == (queue.now, queue.now)
    assert await put(queue, queue.at(HOUR), seen=row)
    row = await the_pass(queue)
    assert (row.missing_since, row.removed_at) == (None, None)
    await queue.call("mark_pass", MarkPeriodic("unknown", missing=True), now=queue.now)


# Manual runs


async def test_manual_run_keeps_the_next_scheduled_run(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=[NAME], seconds=3600)
    due_at = queue.at(HOUR)
    await put(queue, due_at)
    (run,) = await runs(queue)
    queue.advance(60)
    assert await queue.call("run_pass", NAME, now=queue.now) == (run.id, State.QUEUED)
    assert await queue.notifications() == [NAME]
    row = await the_pass(queue)
    assert (row.due_at, row.extra, row.open_run_after) == (due_at, True, queue.now)
    lease = await take(queue)
    assert await queue.call("run_pass", NAME, now=queue.now) == (run.id, State.LEASED)
    await end(queue, lease)
    (following,) = await runs(queue)
    assert following.run_after == due_at
    row = await the_pass(queue)
    assert (row.due_at, row.extra) == (due_at, False)


async def test_manual_run_reuses_a_run_that_is_already_due(queue: Queue) -> None:
    await put(queue, queue.at(0))
    (run,) = await runs(queue)
    queue.advance(1)
    assert await queue.call("run_pass", NAME, now=queue.now) == (run.id, State.QUEUED)
    row = await the_pass(queue)
    assert not row.extra and row.open_run_after == queue.at(-1)


async def test_manual_run_is_added_if_none_is_open(queue: Queue) -> None:
    await put(queue, queue.at(HOUR))
    (run,) = await runs(queue)
    await queue.cancel(run.id)
    new_id, state = await queue.call("run_pass", NAME, now=queue.now)
    assert new_id != run.id and state is State.QUEUED
    await end(queue, await take(queue))
    assert [run.run_after for run in await runs(queue)] == [queue.at(HOUR)]


async def test_manual_run_of_an_unknown_or_removed_pass_returns_none(queue: Queue) -> None:
    assert await queue.call("run_pass", NAME, now=queue.now) is None
    await put(queue, queue.at(HOUR))
    await queue.call("mark_pass", MarkPeriodic(NAME, missing=True, removed=True), now=queue.now)
    assert await queue.call("run_pass", NAME, now=queue.now) is None


async def test_pass_reports_whether_it_is_paused(queue: Queue) -> None:
    await put(queue, queue.at(HOUR))
    await queue.call("pause", PauseScope.KIND, NAME, paused_by="me", now=queue.now)
    assert (await the_pass(queue)).paused
    await queue.call("resume", PauseScope.KIND, NAME, now=queue.now)
    assert not (await the_pass(queue)).paused
    await queue.call("pause", PauseScope.ALL, paused_by="me", now=queue.now)
    assert (await the_pass(queue)).paused


async def test_future_run_does_not_block_due_jobs(queue: Queue) -> None:
    await put(queue, queue.at(86_400))
    ids = [await queue.add(NAME) for _ in range(10)]
    assert [job.id for job in await queue.claim(claim_request(NAME, free=10))] == ids


async def test_a_failed_run_is_retried_beside_the_next_one(queue: Queue) -> None:
    await put(queue, queue.now)
    failed = await take(queue)
    await end(queue, failed, Outcome.FAILED)
    await put(queue, queue.at(HOUR), seen=await the_pass(queue))
    (following,) = await runs(queue)
    assert (await queue.retry(failed.job_id)).outcome == "queued"
    row = await queue.row(failed.job_id)
    assert (row.state, row.dedupe_key, row.order_key) == (State.QUEUED, None, key_of(NAME))
    assert [run.id for run in await runs(queue)] == [following.id]
