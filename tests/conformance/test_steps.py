"""Steps: recording them, sleeping, suspending a job, and what Again, a retry and retention do to them."""

from datetime import UTC, datetime

import pytest
from msgspec import structs

from rota.errors import StepError
from rota.model.lease import Lease
from rota.queue.failures import from_message
from rota.queue.history.tries import TryEnd
from rota.queue.job import NewJob, Outcome, State, open_key, queued_key, replace_key
from rota.queue.steps import (
    NEVER,
    Failed,
    Rejected,
    Restore,
    Sleep,
    Step,
    StepState,
    StepType,
    StoredSteps,
    Succeeded,
    Wait,
)
from tests.conformance.queues import LEASE_S, OTHER, UNKNOWN_ID
from tests.conformance.step_calls import due_at, load, signal, started, states, suspend, write, write_all


def failed(lease, name, number, *, retry_in_s=None, tries=1):
    return Failed(lease, name, number, "OSError", "OSError: down", retry_in_s, tries)


async def retry(queue, job_id, **options):
    return (await queue.call("retry", job_id, now=queue.now, **options)).outcome


async def test_a_result_is_stored_exactly_as_written(queue):
    lease = await started(queue)
    result = '{"z":1.0,"a":"\\u0000é"}'
    step = await write(queue, Succeeded(lease, "charge", 1, result, ran_s=2.0))
    assert step == Step(
        "charge", StepType.STEP, StepState.DONE, 1, result, 1, epoch=1, started_at=queue.at(-2), ended_at=queue.now
    )
    assert await load(queue, lease.job_id) == StoredSteps([step])
    assert await load(queue, UNKNOWN_ID) == StoredSteps([])


async def test_the_first_result_stays_when_a_write_is_repeated(queue):
    lease = await started(queue)
    first = await write(queue, Succeeded(lease, "charge", 1, "1"))
    queue.advance(1)
    later = [Succeeded(lease, "charge", 1, "2"), failed(lease, "charge", 1, tries=2), Sleep(lease, "charge", 1, 0)]
    assert await write_all(queue, *later) == [first] * 3


async def test_a_batch_returns_its_steps_in_the_given_order(queue):
    one, two = await started(queue), await started(queue)
    steps = await write_all(
        queue,
        Sleep(two, "nap", 2, 5),
        Succeeded(two, "b", 1, "1"),
        Succeeded(Lease(one.job_id, 7), "a", 1, "2"),
        failed(one, "z", 1, retry_in_s=3),
        Wait(one, "c", 2),
        Succeeded(two, "b", 1, "3"),
    )
    assert steps[2] == Rejected()
    assert (await load(queue, one.job_id)).steps == [steps[3], steps[4]]
    assert (await load(queue, two.job_id)).steps == [steps[1], steps[0]]
    assert (steps[1].result, steps[5].result) == ("1", "1")
    assert await write_all(queue) == []


async def test_a_former_holder_records_nothing(queue):
    old = await started(queue)
    writes = [Succeeded(old, "a", 1, "1"), failed(old, "b", 2), Sleep(old, "c", 3, 1), Wait(old, "d", 4)]
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    assert await write_all(queue, *writes) == [Rejected()] * 4
    new = await queue.claim_one(old.job_id, holder=OTHER)
    assert await write_all(queue, *writes) == [Rejected()] * 4
    assert await states(queue, old.job_id) == {}

    await write(queue, Succeeded(new, "a", 1, "2"))
    assert await write(queue, writes[0]) == Rejected()
    assert await queue.finish_one(old, Outcome.AGAIN) is None
    assert await states(queue, old.job_id) == {"a": "done"}


async def test_each_failed_try_is_counted_once(queue):
    lease = await started(queue)
    began = queue.now
    first = await write(queue, failed(lease, "charge", 1, retry_in_s=10))
    assert (first.state, first.tries, first.due_at, first.due_in_s) == ("waiting", 1, queue.at(10), 10)
    queue.advance(4)
    repeated = await write(queue, failed(lease, "charge", 1, retry_in_s=10))
    assert (repeated.tries, repeated.due_at, repeated.due_in_s) == (1, first.due_at, 6)
    done = await write(queue, Succeeded(lease, "charge", 1, "1", tries=2))
    assert (done.state, done.tries, done.error, done.due_at) == ("done", 2, "OSError: down", None)
    assert (done.started_at, done.ended_at) == (began, queue.now)
    assert (await load(queue, lease.job_id)).steps == [done]


async def test_a_step_whose_last_try_failed_stays_failed(queue):
    lease = await started(queue)
    step = await write(queue, failed(lease, "charge", 1))
    assert (step.state, step.error_class, step.ended_at) == ("failed", "OSError", queue.now)
    assert await write(queue, Succeeded(lease, "charge", 1, "1", tries=2)) == step


async def test_a_sleep_ends_at_the_time_that_its_first_write_fixed(queue):
    lease = await started(queue)
    end = queue.at(60)
    await write(queue, Sleep(lease, "nap", 1, 60))
    assert await suspend(queue, lease, "nap") == end
    queue.advance(59)
    assert await queue.claim() == []

    await queue.move(lease.job_id, delay_s=0)
    lease = await queue.claim_one(lease.job_id)
    early = await write(queue, Sleep(lease, "nap", 1, 600))
    assert (early.state, early.due_in_s) == ("waiting", 1)
    assert await suspend(queue, lease, "nap") == end

    queue.advance(1)
    lease = await queue.claim_one(lease.job_id)
    step = await write(queue, Sleep(lease, "nap", 1, 60))
    assert (step.state, step.ended_at, step.epoch) == ("done", end, 3)
    assert (await queue.row(lease.job_id)).tries == 1
    assert [one.ended for one in await queue.tries(lease.job_id)] == [TryEnd.SUSPENDED] * 2


async def test_a_sleep_until_a_past_time_ends_at_once(queue):
    lease = await started(queue)
    steps = await write_all(
        queue,
        Sleep(lease, "zero", 1, 0),
        Sleep(lease, "past", 2, until=datetime.min.replace(tzinfo=UTC)),
        Sleep(lease, "far", 3, until=datetime.max.replace(tzinfo=UTC)),
    )
    assert [step.state for step in steps] == ["done", "done", "waiting"]


async def test_a_job_is_due_when_the_first_of_its_steps_can_continue(queue):
    lease = await started(queue)
    await write_all(
        queue,
        Wait(lease, "open", 1),
        Sleep(lease, "nap", 2, 50),
        failed(lease, "charge", 3, retry_in_s=20),
        Wait(lease, "other", 4, 5),
    )
    assert await suspend(queue, lease, "open", "nap", "charge") == queue.at(20)

    queue.advance(20)
    for names, due in {("open",): NEVER, ("open", "unknown"): queue.now, ("open", "other"): queue.now}.items():
        await queue.move(lease.job_id, delay_s=0)
        lease = await queue.claim_one(lease.job_id)
        assert await suspend(queue, lease, *names) == due


async def test_the_failed_try_of_a_step_is_in_the_history_but_not_counted(queue):
    lease = await started(queue)
    await write(queue, failed(lease, "charge", 1, retry_in_s=5))
    await suspend(queue, lease, "charge", reason="down", failure=from_message("OSError", "down"))
    row, (run,) = await queue.row(lease.job_id), await queue.tries(lease.job_id)
    assert (row.tries, row.last_error, run.error_class) == (0, "down", "OSError")
    assert run.fingerprint is not None


@pytest.mark.parametrize("first", [lambda lease: Succeeded(lease, "a", 1, "1"), lambda lease: Wait(lease, "a", 1)])
async def test_a_job_with_a_step_gives_up_its_queued_key(queue, first):
    lease = await started(queue, payload="1", dedupe=replace_key("k"))
    await write(queue, first(lease))
    duplicate = await queue.add(payload="2", dedupe=queued_key("k"))
    await suspend(queue, lease, "a", keyed=True)
    assert (await queue.enqueue(NewJob("work", "3", dedupe=replace_key("k")))).id == duplicate
    assert (await queue.row(lease.job_id)).payload == "1"


async def test_a_suspended_job_keeps_its_open_key(queue):
    lease = await started(queue, dedupe=open_key("k"))
    await write_all(queue, Succeeded(lease, "a", 1, "1"), Wait(lease, "b", 2))
    await suspend(queue, lease, "b")
    assert (await queue.enqueue(NewJob("work", dedupe=open_key("k")))).id == lease.job_id


@pytest.mark.parametrize("follow_ups", [(), (NewJob("next"),)])
async def test_again_clears_the_steps_and_keeps_unreceived_signals(queue, follow_ups):
    lease = await started(queue)
    job_id = lease.job_id
    await signal(queue, job_id, "received")
    await signal(queue, job_id, "early")
    for generation in (1, 2):
        await write_all(queue, Succeeded(lease, "a", 1, "1"), Wait(lease, "received", 2))
        assert await queue.finish_one(lease, Outcome.AGAIN, follow_ups=follow_ups) is State.QUEUED
        assert await states(queue, job_id) == {"early": "done"}
        assert (await load(queue, job_id)).generation == generation
        lease = await queue.claim_one(job_id)


async def test_a_failed_try_of_the_job_and_a_cancellation_keep_the_steps(queue):
    lease = await started(queue)
    job_id = lease.job_id
    await write_all(queue, Succeeded(lease, "a", 1, "1"), Wait(lease, "b", 2))
    stored = await load(queue, job_id)
    await queue.finish_one(lease, Outcome.RETRY, error="down")
    await suspend(queue, await queue.claim_one(job_id), "b")
    assert await queue.cancel(job_id) == {job_id: State.CANCELLED}
    assert await load(queue, job_id) == stored
    assert await retry(queue, job_id) == "queued"
    assert await load(queue, job_id) == stored
    await queue.claim_one(job_id)


async def test_a_job_that_is_cancelled_while_it_is_suspended_ends(queue):
    lease = await started(queue)
    await write(queue, Wait(lease, "a", 1))
    await queue.cancel(lease.job_id)
    assert await queue.release_one(lease, waits_for=("a",), how=TryEnd.SUSPENDED) is State.CANCELLED


@pytest.mark.parametrize("method", ["retry", "retry_many"])
@pytest.mark.parametrize(("failed_step", "undone"), [("ship", "failed"), ("charge", "waiting")])
async def test_a_retry_gives_new_tries_to_the_step_that_ended_the_job(queue, method, failed_step, undone):
    lease = await started(queue)
    await write(queue, failed(lease, "charge", 1))
    await write(queue, Succeeded(lease, "undo", 2, "1"))
    await write(queue, failed(lease, "ship", 3, tries=3))
    await queue.finish_one(lease, Outcome.FAILED, error="Step 'charge' failed", failed_step=failed_step)
    queue.advance(5)
    await getattr(queue, method)(lease.job_id)
    if undone == "waiting":
        assert (await queue.retry(lease.job_id)).outcome == "needs_choice"
        await retry(queue, lease.job_id, keep_steps=True)
    assert await states(queue, lease.job_id) == {"charge": undone, "undo": "done", "ship": "waiting"}
    stored = await load(queue, lease.job_id)
    assert (stored.generation, stored.steps[2].tries, stored.steps[2].due_in_s) == (0, 0, 0)

    lease = await queue.claim_one(lease.job_id)
    assert (await write(queue, failed(lease, "ship", 3, retry_in_s=1))).tries == 1


async def test_a_retry_ends_the_backoff_of_a_step_but_not_a_sleep(queue):
    lease = await started(queue)
    await write_all(queue, failed(lease, "charge", 1, retry_in_s=600), Sleep(lease, "nap", 2, 900))
    await suspend(queue, lease, "charge", "nap")
    assert await retry(queue, lease.job_id) == "queued"
    assert [(step.tries, step.due_in_s) for step in (await load(queue, lease.job_id)).steps] == [(1, 0), (0, 900)]


@pytest.mark.parametrize("ended", [False, True])
@pytest.mark.parametrize(("options", "left"), [({"from_step": "b"}, ["z", "early"]), ({"restart": True}, ["early"])])
async def test_a_retry_from_a_step_clears_it_and_all_later_ones(queue, ended, options, left):
    lease = await started(queue)
    await write_all(queue, Succeeded(lease, "z", 1, "1"), Succeeded(lease, "b", 2, "2"), Wait(lease, "a", 3))
    await signal(queue, lease.job_id, "early")
    await suspend(queue, lease, "a")
    if ended:
        await queue.cancel(lease.job_id)
    assert await retry(queue, lease.job_id, **options) == "queued"
    assert list(await states(queue, lease.job_id)) == left
    assert (await load(queue, lease.job_id)).generation == 1
    assert await due_at(queue, lease.job_id) == queue.now


async def test_a_retry_that_is_refused_changes_no_step(queue):
    lease = await started(queue)
    job_id = lease.job_id
    await write(queue, failed(lease, "a", 1))
    await signal(queue, job_id, "early")
    stored = await load(queue, job_id)
    assert await retry(queue, job_id, restart=True) == "leased"
    await queue.finish_one(lease, Outcome.FAILED, error="down")
    for name in ("unknown", "early"):
        with pytest.raises(StepError, match=f"no step '{name}'"):
            await retry(queue, job_id, from_step=name)
    assert (await queue.row(job_id)).state is State.FAILED
    assert await load(queue, job_id) == stored


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED])
async def test_retention_deletes_the_steps_with_their_job(queue, outcome):
    lease, other = await started(queue), await started(queue)
    await write_all(queue, Succeeded(lease, "a", 1, "1"), Succeeded(other, "a", 1, "1"))
    await queue.finish_one(lease, Outcome.AGAIN)
    lease = await queue.claim_one(lease.job_id)
    await write(queue, Succeeded(lease, "a", 1, "1"))
    await signal(queue, lease.job_id, "early")
    await queue.finish_one(lease, outcome)
    assert await states(queue, lease.job_id) == {"a": "done", "early": "done"}
    queue.advance(10)
    assert await queue.prune(keep_s=5) == 1
    assert await load(queue, lease.job_id) == StoredSteps([])
    assert await states(queue, other.job_id) == {"a": "done"}


@pytest.mark.parametrize(("failed_step", "expected"), [(None, ("failed", "{}")), ("pay", ("waiting", None))])
async def test_a_retry_keeps_a_stored_exception_unless_it_has_become_a_failure(queue, failed_step, expected):
    lease = await started(queue)
    await write(queue, structs.replace(failed(lease, "pay", 1), result="{}"))
    await queue.finish_one(lease, Outcome.FAILED, failed_step=failed_step)
    await retry(queue, lease.job_id)
    assert [(step.state, step.result) for step in (await load(queue, lease.job_id)).steps] == [expected]


async def test_a_lost_record_is_restored_unless_the_step_has_ended(queue):
    lease, other = await started(queue), await started(queue)
    await signal(queue, other.job_id, "paid", '{"z":1,"a":"é"}')
    records = await write_all(queue, Wait(other, "paid", 1, turn=1, after_turn=0), failed(other, "hotel", 2))
    kept = await write(queue, Succeeded(lease, "mail", 3, "1"))
    await write(queue, Wait(lease, "paid", 1))
    records.append(structs.replace(kept, result="2"))
    await write_all(queue, *(Restore(lease, step.name, step.number, step) for step in records))
    assert (await load(queue, lease.job_id)).steps == [*records[:2], kept]
    assert await write(queue, Restore(Lease(lease.job_id, 7), "mail", 3, kept)) == Rejected()
