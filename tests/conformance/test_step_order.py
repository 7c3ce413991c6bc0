"""The stored order of steps: turns, abandonments and postponed tries, and what Again and a retry do to them."""

from rota.queue.job import NewJob, Outcome
from rota.queue.steps import POSTPONED, Failed, Join, Order, Rejected, Sleep, Spawn, StepType, Succeeded, Wait
from tests.conformance.step_calls import load, signal, started, write, write_all


async def order_of(queue, lease):
    steps = (await load(queue, lease.job_id)).steps
    return {step.name: (step.state, step.turn, step.after_turn, step.abandoned) for step in steps}


async def test_a_step_gets_its_turn_when_it_ends_and_keeps_its_first_predecessor(queue):
    lease = await started(queue)
    written = await write_all(
        queue,
        Succeeded(lease, "step", 1, "1", turn=1, after_turn=0),
        Failed(lease, "retried", 2, "OSError", "down", 0.0, turn=2, after_turn=0),
        Wait(lease, "wait", 3, turn=3, after_turn=1),
        Sleep(lease, "sleep", 4, 0.0, turn=4, after_turn=1),
        Spawn(lease, "spawn", 5, NewJob("other", "{}"), turn=5, after_turn=4),
        Join(lease, "join", 6, (), turn=6, after_turn=5),
    )
    expected = [(1, 0), (None, 0), (None, 1), (4, 1), (5, 4), (6, 5)]
    assert [(step.turn, step.after_turn) for step in written] == expected
    await signal(queue, lease.job_id, "wait")
    await write(queue, Order(lease, "wait", 3, StepType.WAIT, turn=7, after_turn=6))
    await write(queue, Succeeded(lease, "retried", 2, "2", tries=2, turn=8, after_turn=7))
    expected[1:3] = [(8, 0), (7, 1)]
    assert [order[1:3] for order in (await order_of(queue, lease)).values()] == expected


async def test_an_abandonment_outlasts_a_late_outcome_and_is_fenced(queue):
    lease = await started(queue)
    await write(queue, Order(lease, "slow", 1, StepType.STEP, True, turn=1, after_turn=0))
    await write(queue, Succeeded(lease, "slow", 1, "1", after_turn=0))
    assert await order_of(queue, lease) == {"slow": ("done", 1, 0, True)}
    await queue.release_one(lease)
    assert await write(queue, Order(lease, "other", 2, StepType.STEP, True, turn=2)) == Rejected()


async def test_a_postponed_try_is_not_counted(queue):
    lease = await started(queue)
    for wait_s in (10.0, 20.0):
        step = await write(queue, Failed(lease, "ship", 1, POSTPONED, "later", wait_s, tries=0))
        assert (step.tries, step.due_at) == (0, queue.at(wait_s))


async def test_again_keeps_the_signals_that_the_handler_has_not_received(queue):
    lease, names = await started(queue), ["received", "unnoticed", "abandoned", "by an old worker"]
    for number, name in enumerate(names, 1):
        await write(queue, Wait(lease, name, number, after_turn=None if name == "by an old worker" else 0))
        await signal(queue, lease.job_id, name, f'"{name}"')
    await write(queue, Order(lease, "received", 1, StepType.WAIT, turn=1))
    await write(queue, Order(lease, "abandoned", 3, StepType.WAIT, True, turn=2))
    await queue.finish_one(lease, Outcome.AGAIN)
    steps = (await load(queue, lease.job_id)).steps
    assert [(step.number, step.result) for step in steps] == [(None, '"abandoned"'), (None, '"unnoticed"')]


async def test_a_retry_reopens_only_the_abandoned_steps_that_nothing_depends_on(queue):
    lease = await started(queue)
    await write_all(
        queue,
        Order(lease, "primary", 1, StepType.STEP, True, turn=1, after_turn=0),
        Failed(lease, "hotel", 2, "OSError", "down", None, turn=2, after_turn=1),
        Order(lease, "flight", 3, StepType.STEP, True, turn=3, after_turn=1),
        Succeeded(lease, "refund", 4, "1", turn=4, after_turn=3),
    )
    await queue.finish_one(lease, Outcome.FAILED, failed_step="hotel")
    await queue.call("retry", lease.job_id, keep_steps=True, now=queue.now)
    assert await order_of(queue, lease) == {
        "primary": ("waiting", 1, 0, True),
        "hotel": ("waiting", 2, 1, False),
        "refund": ("done", 4, 3, False),
    }
