"""What each store keeps when a job runs again, and the facts from which a manual retry is planned."""

import json

import pytest

from rota.queue.history.retry_plan import StepChoice
from rota.queue.job import Conditions, NewJob, Outcome, State, debounce_key, merge_key, queued_key, replace_key
from rota.queue.progress import Progress
from rota.queue.steps import NEVER, Begin, Failed, Sleep, Spawn, Succeeded, Wait
from tests.conformance.queues import HOLDER, LEASE_S
from tests.conformance.step_calls import load, signal, started, states, suspend, write, write_all

DAY_S = 86400.0
POSITION = {"next_page": 4}


def failed(lease, name, number, **order):
    return Failed(lease, name, number, "OSError", "OSError: down", None, **order)


async def plan(queue, job_id, **choice):
    return await queue.call("_plan_retry", job_id, StepChoice(**choice), now=queue.now)


async def retry(queue, job_id, **choice):
    return (await queue.call("retry", job_id, now=queue.now, **choice)).outcome


async def has_progress(queue, job_id):
    return (await queue.row(job_id)).progress is not None


async def end_with_progress(queue, lease, way):
    """Ends a run, after progress that step 2 has reported."""
    last = {"progress": '{"next_page": 4}', "progress_step": 2}
    if way == "failure":
        await queue.finish_one(lease, Outcome.FAILED, **last)
    elif way == "cancellation in its own commit":
        await queue.finish_each(lease, outcome=Outcome.CANCELLED, **last)
    elif way == "release":
        await queue.release_one(lease, **last)
        await queue.cancel(lease.job_id)
    elif way == "release after a cancellation":
        await queue.cancel(lease.job_id)
        await queue.release_one(lease, **last)
    elif way == "failure after a renewal":
        await queue.renew(lease, progress=Progress(POSITION, 2))
        await queue.finish_one(lease, Outcome.FAILED)
    else:
        await queue.renew(lease, progress=Progress(POSITION, 2))
        await queue.cancel(lease.job_id)
        queue.advance(LEASE_S + 1)
        await queue.sweep()


@pytest.mark.parametrize(
    "way",
    [
        "failure",
        "cancellation in its own commit",
        "release",
        "release after a cancellation",
        "failure after a renewal",
        "sweep",
    ],
)
async def test_progress_goes_with_the_step_that_reported_it(queue, way):
    choices = [({}, True), ({"from_step": "report"}, True), ({"from_step": "load"}, False), ({"restart": True}, False)]
    for choice, is_kept in choices:
        lease = await started(queue)
        names = ("truncate", "load", "report")
        await write_all(queue, *(Succeeded(lease, name, number, "1") for number, name in enumerate(names, 1)))
        await end_with_progress(queue, lease, way)
        assert await retry(queue, lease.job_id, **choice) == "queued"
        assert await has_progress(queue, lease.job_id) is is_kept, choice
        await queue.cancel(lease.job_id)


async def test_a_second_retry_still_knows_the_step_of_the_progress(queue):
    lease = await started(queue)
    await write_all(queue, Succeeded(lease, "load", 2, "1"), Succeeded(lease, "report", 3, "1"))
    await end_with_progress(queue, lease, "failure")
    await retry(queue, lease.job_id)
    await retry(queue, lease.job_id, from_step="report")
    assert await has_progress(queue, lease.job_id)
    await retry(queue, lease.job_id, from_step="load")
    assert not await has_progress(queue, lease.job_id)


@pytest.mark.parametrize("last", [{}, {"progress": '{"next_page": 5}', "progress_step": 1}])
async def test_a_restart_returns_to_the_progress_of_the_last_again(queue, last):
    lease = await started(queue)
    await queue.finish_one(lease, Outcome.AGAIN, progress='{"next_page": 4}', progress_step=1)
    await queue.finish_one(await queue.claim_one(lease.job_id), Outcome.FAILED, **last)
    assert bool((await plan(queue, lease.job_id, restart=True)).notes) is bool(last)
    await retry(queue, lease.job_id, restart=True)
    assert json.loads((await queue.row(lease.job_id)).progress) == POSITION


async def test_a_new_payload_also_forgets_the_progress_of_the_last_again(queue):
    lease = await started(queue, dedupe=replace_key("k"))
    await queue.finish_one(lease, Outcome.AGAIN, keyed=True, progress='{"next_page": 4}', progress_step=0)
    await queue.enqueue(NewJob("work", '{"version": 2}', dedupe=replace_key("k")))
    await queue.finish_one(await queue.claim_one(lease.job_id), Outcome.FAILED, progress="{}", progress_step=0)
    await retry(queue, lease.job_id, restart=True)
    assert not await has_progress(queue, lease.job_id)


async def test_the_plan_names_a_wait_whose_time_has_run_out(queue):
    lease = await started(queue)
    await write_all(queue, Wait(lease, "approval", 1, 60), failed(lease, "prepare", 2))
    await queue.finish_one(lease, Outcome.FAILED, failed_step="prepare")
    assert (await plan(queue, lease.job_id)).notes == []
    queue.advance(60)
    assert "'approval'" in (await plan(queue, lease.job_id)).notes[0]
    assert (await plan(queue, lease.job_id, from_step="approval")).notes == ["It repeats step 'prepare'."]


@pytest.mark.parametrize(
    ("key", "is_kept"),
    [(replace_key("k"), False), (debounce_key("k", wait_s=1), False), (merge_key("k"), True), (queued_key("k"), True)],
)
async def test_a_duplicate_that_replaces_the_payload_clears_the_progress(queue, key, is_kept):
    job_id = await queue.add(dedupe=key)
    queue.advance(1)
    await queue.finish_one(await queue.claim_one(job_id), Outcome.RETRY, wait_s=30, progress='{"next_page": 4}')
    await queue.enqueue(NewJob("work", dedupe=key))
    assert await has_progress(queue, job_id), "the payload is the same"
    assert (await queue.enqueue(NewJob("work", '{"pages": [9]}', dedupe=key))).id == job_id
    assert await has_progress(queue, job_id) is is_kept


async def test_a_job_that_gets_the_payload_of_its_failed_duplicate_loses_its_progress(queue):
    first = await started(queue, dedupe=replace_key("k"))
    queue.advance(1)
    second = await queue.add(payload='{"version": 2}', dedupe=replace_key("k"))
    await queue.finish_one(first, Outcome.RETRY, keyed=True, progress='{"next_page": 4}')
    await queue.finish_one(await queue.claim_one(second), Outcome.FAILED)
    assert (await queue.row(first.job_id)).state is State.FAILED
    assert not await has_progress(queue, first.job_id)


async def test_an_interrupted_undo_needs_a_choice(queue):
    lease = await started(queue)
    await write(queue, Succeeded(lease, "flight", 1, "1", turn=1, after_turn=0))
    await write(queue, failed(lease, "hotel", 2, turn=2, after_turn=1))
    queue.advance(1)
    undo = Begin(lease, "cancel", 3, after_turn=2)
    assert (await write(queue, undo)).due_in_s == (await write(queue, undo)).due_in_s == 0
    await queue.finish_one(lease, Outcome.FAILED, error="Timed out")
    assert await retry(queue, lease.job_id) == "needs_choice"
    assert await retry(queue, lease.job_id, keep_steps=True) == "queued"
    assert await states(queue, lease.job_id) == {"flight": "done", "hotel": "waiting"}


@pytest.mark.parametrize(("missed_turn", "outcome"), [(None, "needs_choice"), (2, "queued")])
async def test_an_interrupted_step_needs_no_choice_if_its_branch_missed_the_failure(queue, missed_turn, outcome):
    lease = await started(queue)
    await write(queue, Succeeded(lease, "flight", 1, "1", turn=1, after_turn=0))
    await write(queue, failed(lease, "hotel", 2, turn=2, after_turn=0))
    await write(queue, Succeeded(lease, "car", 3, "1", turn=3, after_turn=0))
    queue.advance(1)
    await write(queue, Begin(lease, "insure", 4, after_turn=3, missed_turn=missed_turn))
    await queue.finish_one(lease, Outcome.FAILED, failed_step="hotel")
    assert await retry(queue, lease.job_id) == outcome


@pytest.mark.parametrize("sleeps_afterwards", [False, True])
@pytest.mark.parametrize(("after_turn", "outcome"), [(2, "needs_choice"), (1, "queued")])
async def test_a_spawn_needs_a_choice_if_it_followed_the_failure(queue, after_turn, outcome, sleeps_afterwards):
    lease = await started(queue)
    await write(queue, Succeeded(lease, "flight", 1, "1", turn=1, after_turn=0))
    await write(queue, failed(lease, "hotel", 2, turn=2, after_turn=1))
    queue.advance(1)
    await write(queue, Spawn(lease, "refund", 3, NewJob("refund"), turn=3, after_turn=after_turn))
    if sleeps_afterwards:
        await write(queue, Sleep(lease, "settle", 4, 0, turn=4, after_turn=3))
    await queue.finish_one(lease, Outcome.FAILED, failed_step="hotel")
    notes = (await plan(queue, lease.job_id)).notes
    assert notes == ["After step 'hotel' failed, the task ran step 'refund'."] * (outcome == "needs_choice")
    assert await retry(queue, lease.job_id) == outcome


async def test_a_step_that_has_begun_takes_its_result(queue):
    lease = await started(queue)
    await signal(queue, lease.job_id, "cancel")
    assert (await write(queue, Begin(lease, "cancel", 1, after_turn=0))).result is None
    step = await write(queue, Succeeded(lease, "cancel", 1, "7", turn=1, after_turn=0))
    assert (step.state, step.result, step.turn, step.error) == ("done", "7", 1, None)
    assert (await write(queue, Begin(lease, "cancel", 1, after_turn=0))).state == "done"


async def test_the_plan_names_the_jobs_that_may_undo_the_work(queue):
    await queue.call("declare_on_failure", HOLDER, {"work": "undo"}, now=queue.now)
    lease, enqueued = await started(queue), await queue.add("refund")
    await write(queue, Succeeded(lease, "flight", 1, "1"))
    await queue.finish_one(lease, Outcome.FAILED, undo_jobs=(enqueued,))
    (handler,) = await queue.page(kinds=["undo"])
    planned = await plan(queue, lease.job_id)
    assert (planned.outcome, planned.undo_jobs) == ("queued", [enqueued, handler.id])


@pytest.mark.parametrize("keep_signals", [False, True])
async def test_a_retry_discards_the_signals_that_it_names(queue, keep_signals):
    lease = await started(queue)
    for name in ("approved", "paid", "unreceived"):
        await signal(queue, lease.job_id, name, '{"by": "ann"}')
    await write_all(queue, Wait(lease, "approved", 1), Wait(lease, "paid", 3), Wait(lease, "silent", 4))
    await write(queue, Succeeded(lease, "reserve", 2, "1"))
    await queue.finish_one(lease, Outcome.FAILED)
    assert (await plan(queue, lease.job_id, restart=True)).signals == ["approved", "paid"]
    choice = {"from_step": "reserve", "keep_signals": keep_signals}
    assert (await plan(queue, lease.job_id, **choice)).signals == ([] if keep_signals else ["paid"])
    await retry(queue, lease.job_id, **choice)
    steps = {step.name: (step.number, step.result) for step in (await load(queue, lease.job_id)).steps}
    kept = {"paid": (None, '{"by": "ann"}')} if keep_signals else {}
    assert steps == {"approved": (1, '{"by": "ann"}'), "unreceived": (None, '{"by": "ann"}'), **kept}


async def cancelled_dependent(queue, **options):
    first = await started(queue)
    dependent = await queue.add("later", after=(first.job_id,), **options)
    await queue.finish_one(first, Outcome.FAILED)
    return first.job_id, dependent


@pytest.mark.parametrize("is_dependent", [True, False])
@pytest.mark.parametrize("deadline", ["expires_at", "expires_s"])
async def test_a_dependent_keeps_its_time_and_its_deadline(queue, deadline, is_dependent):
    start, end = queue.at(3 * DAY_S), queue.at(4 * DAY_S)
    conditions = Conditions(**{deadline: end if deadline == "expires_at" else DAY_S})
    first, dependent = await cancelled_dependent(queue, run_after=start, conditions=conditions)
    due_at_once = await queue.add("other", after=(first,))
    queue.advance(60)
    ids = [first, dependent, due_at_once]
    await queue.call("_retry_jobs", ids, dependents=ids[1:] if is_dependent else (), now=queue.now)
    assert (await queue.row(dependent)).run_after == NEVER
    await queue.finish_one(await queue.claim_one(first))
    row = await queue.row(dependent)
    assert (row.run_after, row.expires_at) == (start, end if is_dependent else None)
    assert (await queue.row(due_at_once)).run_after == queue.now


async def test_a_job_that_a_user_has_cancelled_runs_at_once_whatever_the_reason(queue):
    job_id = await queue.add(run_after=queue.at(DAY_S))
    await queue.cancel(job_id, reason="It was to run after the weekend")
    await retry(queue, job_id)
    assert (await queue.row(job_id)).run_after == queue.now


@pytest.mark.parametrize(("key", "is_named"), [(replace_key("k"), True), (merge_key("k"), False)])
@pytest.mark.parametrize("has_steps", [False, True])
async def test_the_plan_names_a_newer_job_with_the_replace_key(queue, key, is_named, has_steps):
    old = await started(queue, dedupe=key)
    if has_steps:
        await write(queue, Succeeded(old, "load", 1, "1"))
    await queue.finish_one(old, Outcome.FAILED)
    queue.advance(1)
    await queue.finish_one(await started(queue, dedupe=key))
    has_old_results = is_named and has_steps
    assert ((await plan(queue, old.job_id)).newer is not None) is has_old_results, "it has the same payload"
    queue.advance(1)
    new = await started(queue, payload='{"version": 2}', dedupe=key)
    assert (await plan(queue, old.job_id)).newer == (new.job_id if is_named else None)
    await queue.finish_one(new)
    assert (await plan(queue, old.job_id)).newer == (new.job_id if is_named else None)


@pytest.mark.parametrize("fate", ["sleeps", "is cancelled before it starts"])
async def test_a_version_is_outdated_whatever_becomes_of_the_newer_one(queue, fate):
    old = await started(queue, dedupe=replace_key("k"))
    await queue.finish_one(old, Outcome.FAILED)
    queue.advance(1)
    new = await queue.add(payload='{"version": 2}', dedupe=replace_key("k"))
    if fate == "sleeps":
        lease = await queue.claim_one(new)
        await write(queue, Sleep(lease, "pause", 1, 60))
        await suspend(queue, lease, "pause")
    else:
        await queue.cancel(new)
    assert (await plan(queue, old.job_id)).newer == new
