"""A job ends as done only if all that it asked of Rota has happened, once and in order.

Programs are composed from the guide's recipes, and run as async or plain tasks through histories of faults, rollbacks,
cancels, retries, retention and late workers. These rules are checked against an undisturbed run:

1. A job that ends as done has the result and the effects of a fresh job with the same payload and input, unless the
   plan of its retry named the difference.
2. The result does not depend on when a worker gets to the job.

Besides, a job fails only with a cause, a retry repeats only what its plan names, a signal that has lost its race is
refused, and children and dependents keep their times.

The histories in `reruns/keys` send several requests with one key. Each must be served, in order and by one job at a
time, and a batch or a join must wait for it.

ROTA_DEV_SEED repeats one history.
"""

import os
from random import Random

import pytest
import pytest_asyncio

from rota.steps.io import records
from tests.conformance.conftest import IN_MEMORY
from tests.conformance.reruns.bank import Bank
from tests.conformance.reruns.cases import CASES
from tests.conformance.reruns.histories import draw_history
from tests.conformance.reruns.keys import cases as key_cases
from tests.conformance.reruns.keys import histories as key_histories
from tests.conformance.reruns.keys import story as key_story
from tests.conformance.reruns.memory_queue import MemoryQueue
from tests.conformance.reruns.postgres_queue import PostgresQueue
from tests.conformance.reruns.programs import draw_program
from tests.conformance.reruns.story import check
from tests.levels import sized
from tests.postgres_servers import ALL_SERVERS


@pytest.fixture(autouse=True)
def instant_failovers(monkeypatch):
    """A run does not check its records if it was too short for a failover, but here a failover takes no time."""
    monkeypatch.setattr(records, "FAILOVER_S_MIN", 0.0)


@pytest.fixture(scope="module", params=[IN_MEMORY, *ALL_SERVERS])
def place(request):
    return request.param


@pytest.fixture(scope="module")
def own_dsn(place, postgres_servers):
    """A database that no other file shares, because a worker leaves rows in many tables."""
    server = postgres_servers.get(ALL_SERVERS[0] if place == IN_MEMORY else place)
    with server.database(template=server.template()) as dsn:
        yield dsn


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def bank(own_dsn):
    bank = Bank(own_dsn)
    yield bank
    await bank.close()


@pytest.fixture(scope="module")
def reference(bank):
    return MemoryQueue(bank)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def disturbed(place, bank):
    if place == IN_MEMORY:
        yield MemoryQueue(bank)
        return
    queue = PostgresQueue(bank)
    async with queue.started():
        yield queue


def seeds(first, count):
    return [first] if os.environ.get("ROTA_DEV_SEED") else range(first, first + count)


@pytest.mark.parametrize("case", CASES)
async def test_a_known_history_ends_like_a_fresh_job(disturbed, reference, case):
    await check(disturbed, reference, *CASES[case], title=case)


@sized("histories", 8, soak=200)
async def test_random_histories_end_like_a_fresh_job(disturbed, reference, histories, seed):
    for each in seeds(seed, histories):
        random = Random(each)
        program = draw_program(random)
        await check(disturbed, reference, program, draw_history(random, program), title=f"ROTA_DEV_SEED={each}")


@pytest.mark.parametrize("case", key_cases.CASES)
async def test_known_requests_with_one_key_are_served(disturbed, case):
    await key_story.check(disturbed, *key_cases.CASES[case], title=case)


@sized("histories", 5, soak=200)
async def test_random_requests_with_one_key_are_served(disturbed, histories, seed):
    for each in seeds(seed, histories):
        random = Random(each)
        program, history = key_histories.draw_program(random), key_histories.draw_history(random)
        await key_story.check(disturbed, program, history, title=f"ROTA_DEV_SEED={each}")
