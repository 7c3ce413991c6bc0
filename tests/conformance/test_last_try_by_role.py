"""If a lease expires on a job's last try, only a worker that runs its kind may fail it."""

from rota.queue.job import State
from tests.conformance.queues import LEASE_S, Queue


async def expired_job(queue: Queue, **options):
    job_id = await queue.add(**options)
    await queue.claim_one(job_id, kind=options.get("kind", "work"))
    queue.advance(LEASE_S + 1)
    return job_id


async def test_a_last_try_waits_for_a_server_that_takes_its_kind(queue: Queue) -> None:
    job_id = await expired_job(queue, max_tries=1)
    for takes in (["mail"], []):
        assert not (await queue.poll(takes=takes)).expired
        assert await queue.sweep(takes=takes) == []
    assert (await queue.poll(takes=["mail", "work"])).expired
    assert [(one.lease.job_id, one.state) for one in await queue.sweep(takes=["mail", "work"])] == [
        (job_id, State.FAILED)
    ]


async def test_any_server_requeues_a_job_that_has_tries_left(queue: Queue) -> None:
    await expired_job(queue, max_tries=2)
    assert (await queue.poll(takes=["mail"])).expired
    assert [one.state for one in await queue.sweep(takes=["mail"])] == [State.QUEUED]


async def test_any_server_ends_a_last_try_that_was_cancelled(queue: Queue) -> None:
    await queue.cancel(await expired_job(queue, max_tries=1))
    assert (await queue.poll(takes=["mail"])).expired
    assert [one.state for one in await queue.sweep(takes=["mail"])] == [State.CANCELLED]


async def test_last_tries_of_other_kinds_do_not_fill_the_limit_of_a_sweep(queue: Queue) -> None:
    await expired_job(queue, max_tries=1)
    own = await expired_job(queue, kind="mail", max_tries=1)
    assert [one.lease.job_id for one in await queue.sweep(takes=["mail"], limit=1)] == [own]
