"""Calls the `steps` of the store under test, with the queue's clock."""

from rota.queue.history.tries import TryEnd
from rota.queue.job import State
from tests.invariants import check_rows


async def started(queue, **options):
    """Adds a job, claims it and returns its lease."""
    return await queue.claim_one(await queue.add(**options))


async def _call(queue, name, *args, timed=True):
    result = getattr(queue.inner.steps, name)(*args, **({"now": queue.now} if timed else {}))
    if queue.memory is None:
        return await result
    check_rows(queue.memory.rows)
    return result


async def write_all(queue, *writes):
    return await _call(queue, "write", writes)


async def write(queue, one):
    return (await write_all(queue, one))[0]


async def load(queue, job_id):
    return await _call(queue, "load", job_id)


async def states(queue, job_id):
    """Returns the state of each step of a job, by name and in order."""
    return {step.name: step.state for step in (await load(queue, job_id)).steps}


async def signal(queue, job_id, name, value="true"):
    return await _call(queue, "signal", job_id, name, value)


async def send(queue, job_id, name, value, key=None):
    return await _call(queue, "send", job_id, name, value, key)


async def end_sleeps(queue, job_id, name=None):
    return await _call(queue, "end_sleeps", job_id, name)


async def suspend(queue, lease, *names, **options):
    """Suspends a job at these steps, and returns the time at which it is due."""
    assert await queue.release_one(lease, waits_for=names, how=TryEnd.SUSPENDED, **options) is State.QUEUED
    return await due_at(queue, lease.job_id)


async def due_at(queue, job_id):
    return (await queue.row(job_id)).run_after


async def check_transactions(queue, lease, *rolled_back):
    return await _call(queue, "check_transactions", lease, rolled_back, timed=False)


async def replace_notes(queue, lease, name, notes):
    return await _call(queue, "replace_notes", lease, name, notes, timed=False)
