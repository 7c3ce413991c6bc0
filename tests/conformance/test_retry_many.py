"""`Store.retry_many` leaves jobs with an open- or queued-scope key to `retry`."""

import pytest

from rota.queue.job import Outcome, State, forever_key, open_key, queued_key
from tests.conformance.queues import UNKNOWN_ID


@pytest.fixture
def target(stored):
    """Leaves out the in-memory store, which lacks the method."""
    return stored


async def test_it_retries_only_failed_jobs_without_such_a_key(queue):
    async def ended(outcome, **options):
        lease = await queue.claim_one(await queue.add(**options))
        await queue.finish_one(lease, outcome, error="no")
        return lease.job_id

    again = [await ended(Outcome.FAILED), await ended(Outcome.FAILED, dedupe=forever_key("f"))]
    keyed = [await ended(Outcome.FAILED, dedupe=key) for key in (open_key("o"), queued_key("q"))]
    assert await queue.call("retry_many", [*again, *keyed, UNKNOWN_ID], now=queue.now) == again
    assert await queue.call("retry_many", again, now=queue.now) == []
    assert await queue.states(keyed) == [State.FAILED, State.FAILED]
