"""Which signals and messages stay in a retry from a step."""

import pytest

from rota.queue.job import Outcome
from rota.queue.steps import Order, Receive, Sleep, StepType, Wait
from tests.conformance.step_calls import load, send, signal, started, write


async def test_the_chosen_wait_receives_its_signal_again(queue):
    lease = await started(queue)
    await signal(queue, lease.job_id, "paid", '"card"')
    await write(queue, Wait(lease, "paid", 1))
    await queue.finish_one(lease, Outcome.FAILED)
    await queue.call("retry", lease.job_id, from_step="paid", keep_signals=True, now=queue.now)
    assert [(step.name, step.number) for step in (await load(queue, lease.job_id)).steps] == [("paid", None)]
    step = await write(queue, Wait(await queue.claim_one(lease.job_id), "paid", 1))
    assert (step.state, step.result) == ("done", '"card"')


async def test_a_signal_that_has_lost_its_race_is_not_kept(queue):
    lease = await started(queue)
    await write(queue, Wait(lease, "paid", 1, after_turn=0))
    await write(queue, Sleep(lease, "deadline", 2, 0, turn=1, after_turn=0))
    await signal(queue, lease.job_id, "paid")
    await write(queue, Order(lease, "paid", 1, StepType.WAIT, abandoned=True, turn=2, after_turn=0))
    await queue.finish_one(lease, Outcome.FAILED)
    await queue.call("retry", lease.job_id, from_step="deadline", keep_signals=True, now=queue.now)
    assert (await load(queue, lease.job_id)).steps == []


@pytest.mark.parametrize("winner", ["signal", "message", "sleep"])
async def test_a_retry_from_a_loser_returns_the_value_of_the_winner(queue, winner):
    lease = await started(queue)
    await signal(queue, lease.job_id, "reject", "1")
    await send(queue, lease.job_id, "reject", "1")
    calls = {
        "signal": lambda lease: Wait(lease, "reject", 1, turn=1, after_turn=0),
        "message": lambda lease: Receive(lease, "next", 1, "reject", turn=1, after_turn=0),
        "sleep": lambda lease: Sleep(lease, "deadline", 1, 0, turn=1, after_turn=0),
    }
    won = await write(queue, calls[winner](lease))
    await write(queue, Order(lease, "approve", 2, StepType.WAIT, abandoned=True, turn=2, after_turn=0))
    await write(queue, Sleep(lease, "pause", 3, 0, turn=3, after_turn=2))
    await queue.finish_one(lease, Outcome.FAILED)
    await queue.call("retry", lease.job_id, from_step="approve", keep_signals=True, now=queue.now)
    assert [step.number for step in (await load(queue, lease.job_id)).steps] == [None]
    again = await write(queue, calls[winner](await queue.claim_one(lease.job_id)))
    assert (again.state, again.result) == ("done", won.result)
