"""The run of a periodic task that is suspended at a step."""

from rota.queue.job import State
from rota.queue.steps import Wait
from tests.conformance.step_calls import suspend, write
from tests.conformance.test_passes import NAME, put, take


async def test_a_manual_run_keeps_the_payload_of_a_suspended_run(queue):
    await put(queue, queue.at(0))
    lease = await take(queue)
    payload = (await queue.row(lease.job_id)).payload
    await write(queue, Wait(lease, "go", 1))
    await suspend(queue, lease, "go")
    queue.advance(60)
    assert await queue.call("run_pass", NAME, now=queue.now) == (lease.job_id, State.QUEUED)
    assert payload is not None and (await queue.row(lease.job_id)).payload == payload
