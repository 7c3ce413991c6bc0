"""The priority of the job that a claim would take next."""

from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.job import NewJob
from rota.queue.pause import PauseScope


async def test_it_skips_future_jobs_paused_tenants_and_jobs_before_the_cursor(queue):
    await queue.add(priority=9, delay_s=100)
    await queue.add(priority=8, tenant="paused")
    await queue.add(priority=7, run_after=queue.at(-100))
    await queue.enqueue_many([NewJob("work", priority=1 - 2**31)] * 2)
    await queue.enqueue_many([NewJob("other", priority=2**31 - 1), NewJob("later", delay_s=100), NewJob("foreign")])
    await queue.call("pause", PauseScope.TENANT, "paused", paused_by="test")
    assert await queue.call("next_priorities", ["work", "other", "later", "empty"]) == {"work": 7, "other": 2**31 - 1}
    marks = [ClaimCursor("work", 7, age_s=10.0)]
    assert await queue.call("next_priorities", ["work"], marks=marks) == {"work": 1 - 2**31}
