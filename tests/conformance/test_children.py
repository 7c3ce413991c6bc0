"""A job spawns children and joins any jobs, whose outcomes it keeps."""

import pytest

from rota.model.lease import Lease
from rota.queue.job import NewJob, Outcome, State, open_key, queued_key
from rota.queue.steps import NEVER, Dependency, Join, Rejected, Sleep, Spawn, StepState, StepType, Succeeded
from tests.conformance.endings import ENDINGS, end
from tests.conformance.queues import UNKNOWN_ID, Queue
from tests.conformance.step_calls import due_at, load, signal, started, states, suspend, write, write_all


async def spawn(queue: Queue, lease, *kinds):
    """Spawns one child of each kind, in a step of that name."""
    steps = await write_all(queue, *(Spawn(lease, kind, n, NewJob(kind)) for n, kind in enumerate(kinds, 1)))
    return [step.child_id for step in steps]


async def join(queue: Queue, lease, jobs, name="all"):
    return (await write(queue, Join(lease, name, 100, tuple(jobs)))).state


async def joined(queue: Queue, lease, name="all"):
    found = queue.inner.steps.dependencies(lease.job_id, name)
    return found if queue.memory else await found


async def outcomes(queue: Queue, lease, name="all"):
    return [one.state for one in await joined(queue, lease, name)]


async def test_a_spawn_adds_one_child_however_often_it_is_written(queue: Queue) -> None:
    lease = await started(queue)
    options = {"priority": 3, "tenant": "acme", "max_tries": 9, "timeout_s": 4.0, "trace": "t"}
    one = Spawn(lease, "part", 1, NewJob("child", "[1]", delay_s=60, **options))
    step, again = await write_all(queue, one, one)
    assert (step.type, step.state, step.number) == (StepType.SPAWN, StepState.DONE, 1)
    assert [step] == [again] == (await load(queue, lease.job_id)).steps
    (row,) = [row for row in await queue.rows() if row.kind == "child"]
    assert (row.id, row.parent_id, row.payload, row.run_after) == (step.child_id, lease.job_id, "[1]", queue.at(60))
    assert {name: getattr(row, name) for name in options} == options


@pytest.mark.parametrize("began_in_time", [False, True])
async def test_a_join_has_the_time_at_which_its_last_job_ended(queue: Queue, began_in_time) -> None:
    lease = await started(queue)
    children = await spawn(queue, lease, "a", "b")
    if began_in_time:
        await join(queue, lease, children)
    for child in reversed(children):
        queue.advance(1)
        await queue.cancel(child)
    last_end = queue.now
    queue.advance(1)
    step = await write(queue, Join(lease, "all", 100, tuple(children)))
    assert (step.state, step.due_at, step.ended_at) == (StepState.DONE, last_end, queue.now)


async def test_a_former_holder_spawns_and_joins_nothing(queue: Queue) -> None:
    stale = await started(queue)
    await queue.release_one(stale)
    lease = await queue.claim_one(stale.job_id)
    writes = [Spawn(stale, "a", 1, NewJob("a")), Join(stale, "all", 2, ()), Spawn(lease, "b", 1, NewJob("b"))]
    assert (await write_all(queue, *writes))[:2] == [Rejected(), Rejected()]
    assert await states(queue, lease.job_id) == {"b": StepState.DONE}
    assert {row.kind for row in await queue.rows()} == {"work", "b"}


async def test_an_invalid_write_is_rejected_and_the_others_are_stored(queue: Queue) -> None:
    lease = await started(queue)
    good, orphan, unknown, itself, empty = await write_all(
        queue,
        Spawn(lease, "good", 1, NewJob("child")),
        Spawn(lease, "orphan", 2, NewJob("child", after=(UNKNOWN_ID,))),
        Join(lease, "unknown", 3, (UNKNOWN_ID,)),
        Join(lease, "itself", 4, (lease.job_id,)),
        Join(lease, "empty", 5, ()),
    )
    assert f"after the job {UNKNOWN_ID}, which does not exist" in orphan.reason
    assert (unknown, itself) == (Rejected(f"there is no job {UNKNOWN_ID}"), Rejected("a job cannot join itself"))
    assert (await load(queue, lease.job_id)).steps == [good, empty]
    assert empty.state is StepState.DONE


async def test_a_step_of_another_type_is_returned_unchanged(queue: Queue) -> None:
    lease = await started(queue)
    sleep = await write(queue, Sleep(lease, "x", 1, duration_s=5))
    for one in (Spawn(lease, "x", 1, NewJob("child")), Join(lease, "x", 1, ())):
        stored = await write(queue, one)
        assert (stored.type, stored.state, stored.due_at) == (sleep.type, sleep.state, sleep.due_at)
    assert len(await queue.rows()) == 1


async def test_a_stray_signal_does_not_stand_in_for_a_spawn_or_a_join(queue: Queue) -> None:
    lease = await started(queue)
    for name in ("a", "all"):
        await signal(queue, lease.job_id, name)
    assert await join(queue, lease, await spawn(queue, lease, "a")) is StepState.WAITING
    assert [step.result for step in (await load(queue, lease.job_id)).steps] == [None, None]


@pytest.mark.parametrize("step", ["spawn", "join"])
async def test_the_job_gives_up_its_queued_key(queue: Queue, step: str) -> None:
    lease = await started(queue, dedupe=queued_key("k"))
    await (spawn(queue, lease, "a") if step == "spawn" else join(queue, lease, []))
    assert (await queue.row(lease.job_id)).dedupe_key is None


async def test_the_last_child_wakes_the_parent_with_the_outcomes_in_order(queue: Queue) -> None:
    lease = await started(queue)
    a, b, c = await spawn(queue, lease, "a", "b", "c")
    assert await join(queue, lease, [c, a, b, a]) is StepState.WAITING
    assert await suspend(queue, lease, "all") == NEVER
    await queue.listen()
    await queue.wait("idle:1:aa", kinds=["work"], seconds=3600)
    await end(queue, a, "success with a result")
    await end(queue, c, "failure")
    assert await due_at(queue, lease.job_id) == NEVER
    assert await outcomes(queue, lease) == [State.FAILED, State.DONE, None, State.DONE]
    assert await queue.notifications() == []

    await queue.cancel(b)
    assert await queue.notifications() == ["work"]
    lease = await queue.claim_one(lease.job_id)
    assert await join(queue, lease, [c, a, b, a]) is StepState.DONE
    assert await joined(queue, lease) == [
        Dependency(c, "c", State.FAILED, None, "Broken"),
        Dependency(a, "a", State.DONE, "7"),
        Dependency(b, "b", State.CANCELLED, None, "Not wanted"),
        Dependency(a, "a", State.DONE, "7"),
    ]


@pytest.mark.parametrize("way", ENDINGS)
async def test_every_ending_wakes_the_job_that_joins(queue: Queue, way: str) -> None:
    lease, other = await started(queue), await queue.add("other")
    await join(queue, lease, [other])
    await suspend(queue, lease, "all")
    await end(queue, other, way)
    assert await due_at(queue, lease.job_id) == queue.now
    assert await outcomes(queue, lease) == [ENDINGS[way]]


async def test_a_child_that_ends_before_the_suspension_is_not_missed(queue: Queue) -> None:
    lease = await started(queue)
    children = await spawn(queue, lease, "a")
    await join(queue, lease, children)
    await end(queue, children[0])
    assert await suspend(queue, lease, "all") == queue.now


async def test_a_join_wakes_only_a_job_that_is_suspended_at_it(queue: Queue) -> None:
    lease = await started(queue)
    a, b = await spawn(queue, lease, "a", "b")
    await join(queue, lease, [a], "first")
    await join(queue, lease, [b], "second")
    await suspend(queue, lease, "second")
    await end(queue, a)
    assert await due_at(queue, lease.job_id) == NEVER
    await end(queue, b)
    assert await due_at(queue, lease.job_id) == queue.now


async def test_a_join_does_not_shorten_the_backoff_of_its_job(queue: Queue) -> None:
    lease = await started(queue)
    children = await spawn(queue, lease, "a")
    await join(queue, lease, children)
    await queue.finish_one(lease, Outcome.RETRY, error="No", wait_s=60)
    await end(queue, children[0])
    assert await due_at(queue, lease.job_id) == queue.at(60)


async def test_children_that_were_pruned_before_the_join_keep_their_outcomes(queue: Queue) -> None:
    lease = await started(queue)
    a, b = await spawn(queue, lease, "a", "b")
    await end(queue, a, "success with a result")
    await end(queue, b, "failure")
    queue.advance(10)
    assert await queue.prune(keep_s=1) == 2
    assert await join(queue, lease, [a, b]) is StepState.DONE
    assert await joined(queue, lease) == [
        Dependency(a, "a", State.DONE, "7"),
        Dependency(b, "b", State.FAILED, None, "Broken"),
    ]


async def test_a_spawn_with_a_held_key_gives_the_existing_job(queue: Queue) -> None:
    lease, existing = await started(queue), await queue.add("a", dedupe=open_key("k"))
    step = await write(queue, Spawn(lease, "a", 1, NewJob("a", dedupe=open_key("k"))))
    assert (step.child_id, step.result) == (existing, "false")
    await end(queue, existing)
    queue.advance(10)
    await queue.prune(keep_s=1)
    assert await join(queue, lease, [existing]) is StepState.DONE


async def test_a_child_that_is_cancelled_by_its_dependency_ends_the_join(queue: Queue) -> None:
    lease = await started(queue)
    (first,) = await spawn(queue, lease, "a")
    second = (await write(queue, Spawn(lease, "b", 2, NewJob("b", after=(first,))))).child_id
    await join(queue, lease, [second])
    await suspend(queue, lease, "all")
    await end(queue, first, "failure")
    assert await due_at(queue, lease.job_id) == queue.now
    assert await outcomes(queue, lease) == [State.CANCELLED]


async def test_cancelling_with_children_reaches_spawned_jobs(queue: Queue) -> None:
    lease = await started(queue)
    children = await spawn(queue, lease, "a", "b")
    await join(queue, lease, children)
    await suspend(queue, lease, "all")
    await queue.cancel(lease.job_id, children=True)
    assert await queue.states([lease.job_id, *children]) == [State.CANCELLED] * 3


async def test_a_cancelled_parent_continues_with_what_its_children_did_meanwhile(queue: Queue) -> None:
    lease = await started(queue)
    children = await spawn(queue, lease, "a")
    await join(queue, lease, children)
    await suspend(queue, lease, "all")
    await queue.cancel(lease.job_id)
    await end(queue, children[0])
    await queue.retry(lease.job_id)
    assert await join(queue, await queue.claim_one(lease.job_id), children) is StepState.DONE


async def test_a_child_that_is_retried_before_the_join_completes_counts_with_its_new_outcome(queue: Queue) -> None:
    lease = await started(queue)
    children = await spawn(queue, lease, "a")
    await join(queue, lease, children)
    await suspend(queue, lease, "all")
    await end(queue, children[0], "failure")
    await queue.retry(children[0])
    lease = await queue.claim_one(lease.job_id)
    assert await join(queue, lease, children) is StepState.WAITING
    assert await suspend(queue, lease, "all") == NEVER
    await end(queue, children[0], "success with a result")
    assert await join(queue, await queue.claim_one(lease.job_id), children) is StepState.DONE
    assert await joined(queue, lease) == [Dependency(children[0], "a", State.DONE, "7")]


async def joined_a_failure(queue: Queue):
    lease = await started(queue)
    children = await spawn(queue, lease, "a", "b")
    await end(queue, children[0], "failure")
    await end(queue, children[1])
    assert await join(queue, lease, children) is StepState.DONE
    return lease, children


async def test_a_completed_join_keeps_its_outcomes_when_a_child_is_retried(queue: Queue) -> None:
    lease, children = await joined_a_failure(queue)
    await queue.retry(children[0])
    assert await outcomes(queue, lease) == [State.FAILED, State.DONE]
    await end(queue, children[0])
    assert await join(queue, lease, children) is StepState.DONE
    assert await outcomes(queue, lease) == [State.FAILED, State.DONE]


@pytest.mark.parametrize("from_step", [None, "all"])
@pytest.mark.parametrize("child", ["is still open", "has succeeded", "has been pruned"])
async def test_a_parent_that_failed_at_its_join_sees_a_retried_child(queue: Queue, from_step, child: str) -> None:
    lease, children = await joined_a_failure(queue)
    await queue.retry(children[0])
    if child != "is still open":
        await end(queue, children[0])
    if child == "has been pruned":
        queue.advance(10)
        assert await queue.prune(keep_s=1) == 2
    await queue.finish_one(lease, Outcome.FAILED, error="JobFailed")
    await queue.call("retry", lease.job_id, from_step=from_step, now=queue.now)
    lease = await queue.claim_one(lease.job_id)
    if child == "is still open":
        assert await join(queue, lease, children) is StepState.WAITING
        await suspend(queue, lease, "all")
        await end(queue, children[0])
        lease = await queue.claim_one(lease.job_id)
    assert await join(queue, lease, children) is StepState.DONE
    assert await outcomes(queue, lease) == [State.DONE, State.DONE]


async def test_a_continued_parent_keeps_the_failure_of_a_pruned_job(queue: Queue) -> None:
    lease, other = await started(queue), await queue.add("other")
    await end(queue, other, "failure")
    await join(queue, lease, [other])
    queue.advance(10)
    await queue.prune(keep_s=1)
    await queue.finish_one(lease, Outcome.FAILED, error="JobFailed")
    await queue.retry(lease.job_id)
    assert await join(queue, await queue.claim_one(lease.job_id), [other]) is StepState.DONE
    assert await joined(queue, lease) == [Dependency(other, "other", State.FAILED, None, "Broken")]


async def test_a_join_that_later_steps_depend_on_is_not_reopened(queue: Queue) -> None:
    lease, children = await joined_a_failure(queue)
    await write(queue, Succeeded(lease, "refund", 101, "null"))
    await queue.finish_one(lease, Outcome.FAILED, error="Something else")
    await queue.retry(children[0])
    await queue.retry(lease.job_id)
    assert (await states(queue, lease.job_id))["all"] is StepState.DONE
    assert await outcomes(queue, lease) == [State.FAILED, State.DONE]


async def test_a_job_that_runs_again_spawns_and_joins_anew(queue: Queue) -> None:
    lease, old = await joined_a_failure(queue)
    await queue.finish_one(lease, Outcome.AGAIN)
    assert await joined(queue, lease) == []
    lease = await queue.claim_one(lease.job_id)
    children = await spawn(queue, lease, "a")
    assert children[0] not in old
    assert await join(queue, lease, children) is StepState.WAITING


async def test_writes_of_several_jobs_return_in_the_order_given(queue: Queue) -> None:
    leases: list[Lease] = [await started(queue) for _ in range(3)]
    writes = [
        Spawn(lease, f"part-{n}", n, NewJob("child", f'"{index}-{n}"', dedupe=open_key(f"{index}") if n == 9 else None))
        for n in (10, 9, 8)
        for index, lease in reversed(list(enumerate(leases)))
    ]
    rows = [await queue.row(step.child_id) for step in await write_all(queue, *writes)]
    assert [(row.parent_id, row.payload) for row in rows] == [(one.lease.job_id, one.job.payload) for one in writes]
