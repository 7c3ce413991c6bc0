"""Every way in which a job can end, for the tests of the jobs that wait for it."""

from rota.model.ids import JobId
from rota.queue.job import NewJob, Outcome, State
from rota.queue.steps import NEVER
from tests.conformance.queues import LEASE_S, Queue

ENDINGS = {
    "success without a result": State.DONE,
    "success with a result": State.DONE,
    "success in a commit of its own": State.DONE,
    "success with a follow-up": State.DONE,
    "success at the second try": State.DONE,
    "failure": State.FAILED,
    "expired lease": State.FAILED,
    "cancelled while queued": State.CANCELLED,
    "cancelled and finished": State.CANCELLED,
    "cancelled and released": State.CANCELLED,
    "cancelled and swept": State.CANCELLED,
}


async def end(queue: Queue, job_id: JobId, way: str = "success without a result") -> None:
    """Ends a job, which must be the next one of its kind."""
    if way == "cancelled while queued":
        await queue.cancel(job_id)
        return
    kind = (await queue.row(job_id)).kind
    lease = await queue.claim_one(job_id, kind=kind, max_tries=1 if way == "expired lease" else 3)
    if way.startswith("cancelled"):
        await queue.cancel(job_id)
    match way:
        case "success without a result":
            await queue.finish_one(lease)
        case "success with a result":
            await queue.finish_one(lease, result="7")
        case "success in a commit of its own":
            await queue.finish_each(lease)
        case "success with a follow-up":
            await queue.finish_one(lease, follow_ups=(NewJob("next"),))
        case "success at the second try":
            await queue.finish_one(lease, Outcome.RETRY, error="Not yet")
            await queue.finish_one(await queue.claim_one(job_id, kind=kind))
        case "failure":
            await queue.finish_one(lease, Outcome.FAILED, error="Broken")
        case "cancelled and finished":
            await queue.finish_one(lease, Outcome.CANCELLED)
        case "cancelled and released":
            await queue.release_one(lease)
        case _:
            queue.advance(LEASE_S + 1)
            await queue.sweep()
    assert (await queue.row(job_id)).state is ENDINGS[way]


async def assert_ends_with(queue: Queue, job_id: JobId, duplicate: JobId) -> None:
    """Runs a job's duplicate, and asserts that the job waits for it and then succeeds too."""
    row = await queue.row(job_id)
    assert (row.state, row.run_after) == (State.QUEUED, NEVER)
    await end(queue, duplicate)
    assert await queue.states([job_id]) == [State.DONE]
