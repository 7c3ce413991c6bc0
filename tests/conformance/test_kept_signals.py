"""A retry with `keep_signals` keeps the signal of the wait from which it starts."""

from rota.queue.job import Outcome
from rota.queue.steps import Wait
from tests.conformance.step_calls import load, signal, started, write


async def test_the_chosen_wait_receives_its_signal_again(queue):
    lease = await started(queue)
    await signal(queue, lease.job_id, "paid", '"card"')
    await write(queue, Wait(lease, "paid", 1))
    await queue.finish_one(lease, Outcome.FAILED)
    await queue.call("retry", lease.job_id, from_step="paid", keep_signals=True, now=queue.now)
    assert [(step.name, step.number) for step in (await load(queue, lease.job_id)).steps] == [("paid", None)]
    step = await write(queue, Wait(await queue.claim_one(lease.job_id), "paid", 1))
    assert (step.state, step.result) == ("done", '"card"')
