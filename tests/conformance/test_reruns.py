"""A job that runs again ends as a fresh one would.

Programs are composed from the guide's recipes, and run through histories of faults, retries and late workers. Two rules
are checked against an undisturbed run:

1. A job that ends as done has the result and the effects of a fresh job with the same payload and input, unless the
   plan of its retry named the difference.
2. The result does not depend on when a worker gets to the job.

Besides, a job fails only after enough faults, a retry repeats only what it was asked to, and children and dependents
keep their times. ROTA_DEV_SEED repeats one history.
"""

import os
from random import Random

import pytest
import pytest_asyncio

from rota.steps.io import records
from tests.conformance.conftest import IN_MEMORY
from tests.conformance.reruns.cases import CASES
from tests.conformance.reruns.histories import draw_history
from tests.conformance.reruns.programs import draw_program
from tests.conformance.reruns.queues import MemoryQueue, PostgresQueue
from tests.conformance.reruns.story import check
from tests.levels import sized
from tests.postgres_servers import ALL_SERVERS


@pytest.fixture(autouse=True)
def instant_failovers(monkeypatch):
    """A run does not check its records if it was too short for a failover, but here a failover takes no time."""
    monkeypatch.setattr(records, "FAILOVER_S_MIN", 0.0)


@pytest.fixture(scope="module")
def reference():
    return MemoryQueue()


@pytest.fixture(scope="module", params=[IN_MEMORY, *ALL_SERVERS])
def own_dsn(request, postgres_servers):
    """A database that no other file shares, because a worker leaves rows in many tables. None for the test queue."""
    if request.param == IN_MEMORY:
        yield None
        return
    server = postgres_servers.get(request.param)
    with server.database(template=server.template()) as dsn:
        yield dsn


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def disturbed(own_dsn):
    if own_dsn is None:
        yield MemoryQueue()
        return
    queue = PostgresQueue(own_dsn)
    async with queue.started():
        yield queue


@pytest.mark.parametrize("case", CASES)
async def test_a_known_history_ends_like_a_fresh_job(disturbed, reference, case):
    await check(disturbed, reference, *CASES[case], title=case)


@sized("histories", 20, soak=200)
async def test_random_histories_end_like_a_fresh_job(disturbed, reference, histories, seed):
    if os.environ.get("ROTA_DEV_SEED"):
        histories = 1
    for each in range(seed, seed + histories):
        random = Random(each)
        program = draw_program(random)
        await check(disturbed, reference, program, draw_history(random, program), title=f"ROTA_DEV_SEED={each}")
