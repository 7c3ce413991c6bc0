"""A claim takes from the next queues in turn, with each claim statement."""

from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import count
from math import ceil

import pytest
from msgspec import structs

from rota.queue.conditions import Served
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Conditions, NewJob, SharedClaim
from rota.queue.limits import Limits
from rota.queue.pause import PauseScope
from rota.worker.claiming import queue_turns
from rota.worker.claiming.events import Claim
from rota.worker.claiming.io import claimer as claimer_module
from rota.worker.claiming.io.claimer import Claimer
from tests.integration import waiting
from tests.integration.waiting import HOLDER

jobs = waiting.jobs
SLOTS = 4
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
PLAIN = ClaimRequest("a", SLOTS, 300.0, 3)
FLEET_LIMIT = structs.replace(PLAIN, limits=Limits(fleet=1000))
FAIR = structs.replace(PLAIN, limits=Limits(fair=True))
PREFETCH = structs.replace(PLAIN, free=1, prefetch=SLOTS - 1)
IN_ORDER = Claim([PLAIN, structs.replace(PLAIN, kind="b")], SLOTS, in_order=True)
CLAIMS = {
    "plain": Claim([PLAIN]),
    "prefetch": Claim([PREFETCH]),
    "fleet limit": Claim([FLEET_LIMIT]),
    "fair": Claim([FAIR]),
    "shared": Claim([PLAIN], SLOTS),
    "shared with a fleet limit": Claim([FLEET_LIMIT], SLOTS),
    "in order": IN_ORDER,
}
any_claim = pytest.mark.parametrize(
    "claim",
    [pytest.param(claim, id=name, marks=() if name == "plain" else pytest.mark.ci) for name, claim in CLAIMS.items()],
)


@pytest.fixture(autouse=True)
def small_lookups(monkeypatch):
    """Each claim is preceded by a lookup of a few queues."""
    monkeypatch.setattr(queue_turns.QueueTurns, "needs_lookup", lambda *_, **__: True)
    monkeypatch.setattr(claimer_module, "LOOKUP_QUEUES", 2 * SLOTS)


class Worker:
    """Claims jobs, each of which has its number as its payload."""

    def __init__(self, jobs, served=None):
        self._store = Store(jobs.database, served=served or Served())
        self._numbers = count()
        default_queues = {"a": "default", "b": "default"}
        self._claimer = Claimer(
            self._store, holder=HOLDER, queues=self._store.served.queues, default_queues=default_queues
        )

    async def add(self, queues, kinds="a", **options):
        new = []
        for queue, number in zip(queues, self._numbers, strict=False):
            own = {"run_after": LONG_AGO + timedelta(seconds=number), **options}
            new.append(NewJob(kinds[number % len(kinds)], str(number), conditions=Conditions(queue=queue), **own))
        await self._store.enqueue_many(new)

    async def claim(self, claim):
        reply = await self._claimer.run(claim)
        return reply.jobs if isinstance(reply, SharedClaim) else reply

    async def drain(self, claim):
        batches = []
        while batch := await self.claim(claim):
            batches.append(batch)
        return batches


def customers(number):
    return [f"customer{each:02}" for each in range(number)]


def queues_of(claimed):
    return [job._queue for job in claimed]


def assert_first_in_first_out(batches):
    claimed = [job for batch in batches for job in batch]
    for queue in set(queues_of(claimed)):
        numbers = [int(job.payload) for job in claimed if job._queue == queue]
        assert numbers == sorted(numbers), queue


@any_claim
async def test_each_claim_is_filled_from_many_queues(jobs, claim):
    worker = Worker(jobs)
    await worker.add(customers(30) * 2)
    batches = await worker.drain(claim)
    assert [len(batch) for batch in batches] == [SLOTS] * 15
    assert_first_in_first_out(batches)


@any_claim
@pytest.mark.parametrize(
    ("backlog", "served"),
    [
        (None, None),
        pytest.param("bulk", None, marks=pytest.mark.ci),
        pytest.param("zoo", Served(("zoo", "bulk", *customers(20)), ("a", "b")), marks=pytest.mark.ci),
    ],
)
async def test_more_queues_than_one_lookup_reads_do_not_wait_for_a_backlog(jobs, claim, backlog, served):
    worker = Worker(jobs, served)
    await worker.add([backlog] * 60 + customers(20))
    claimed = [job for _ in range(8) for job in await worker.claim(claim)]
    assert set(queues_of(claimed)) == {backlog, *customers(20)}


@any_claim
async def test_lookups_pass_the_queues_without_due_jobs(jobs, claim):
    worker = Worker(jobs)
    await worker.add(["bulk"] * 60 + ["urgent"])
    await worker.add(customers(10), delay_s=3600, run_after=None)
    await worker.add(customers(20), priority=-1)
    await worker.add(customers(30), kinds=["unknown"])
    claimed = [job for _ in range(4) for job in await worker.claim(claim)]
    assert Counter(queues_of(claimed)) == {"bulk": 15, "urgent": 1}


@any_claim
async def test_a_higher_priority_wins_over_a_turn_before_the_next_lookup(jobs, claim, monkeypatch):
    worker = Worker(jobs)
    await worker.add(["one", "two"] * 10)
    await worker.claim(claim)
    monkeypatch.setattr(queue_turns.QueueTurns, "needs_lookup", lambda *_, **__: False)
    await worker.add(["three"], priority=1)
    assert (await worker.claim(claim))[0].priority == 1


@any_claim
async def test_a_worker_takes_no_job_of_another_queue(jobs, claim):
    worker = Worker(jobs, Served(("one", "two"), ("a", "b")))
    await worker.add([None, "default", "one", "other", "two"] * 5)
    claimed = [job for batch in await worker.drain(claim) for job in batch]
    assert Counter(queues_of(claimed)) == {"one": 5, "two": 5}


@any_claim
@pytest.mark.parametrize("scope", [PauseScope.QUEUE, PauseScope.TENANT])
@pytest.mark.parametrize("paused", ["default", "named"])
async def test_a_turn_takes_no_paused_job(jobs, claim, scope, paused):
    worker = Worker(jobs)
    for queue in ("default", "named", "other"):
        await worker.add([queue] * 5, tenant=queue)
    await Store(jobs.database).pause(scope, paused, paused_by="test")
    claimed = [job for batch in await worker.drain(claim) for job in batch]
    assert Counter(queues_of(claimed)) == dict.fromkeys({"default", "named", "other"} - {paused}, 5)


@any_claim
async def test_ordered_queues_run_out_one_after_another(jobs, claim):
    worker = Worker(jobs, Served(("high", "default", "bulk"), (), ordered=True))
    await worker.add(["bulk", None, "high"] * 5)
    claimed = [job for batch in await worker.drain(claim) for job in batch]
    assert queues_of(claimed) == ["high"] * 5 + [None] * 5 + ["bulk"] * 5


async def test_the_queues_of_a_celery_app_keep_their_order_across_tasks(jobs):
    worker = Worker(jobs)
    await worker.add(customers(11) * 7, kinds="aab")
    batches = await worker.drain(IN_ORDER)
    assert sum(map(len, batches)) == 77
    assert_first_in_first_out(batches)


async def test_the_jobs_that_are_marked_as_prefetched_come_last(jobs):
    worker = Worker(jobs)
    await worker.add(["three", "two", "one", "four"])
    claimed = await worker.claim(Claim([PREFETCH]))
    rows = await jobs.database.fetch("SELECT id FROM rota.open_jobs WHERE heartbeat_at < started_at")
    assert queues_of(claimed) == ["four", "one", "three", "two"]
    assert {row["id"] for row in rows} == {job.id for job in claimed[1:]}


async def test_the_queues_of_each_tenant_take_turns(jobs):
    worker = Worker(jobs)
    for tenant in "xyz":
        await worker.add(["one"] * 4 + ["two"] * 4, tenant=tenant)
    claim = Claim([structs.replace(FAIR, free=1)])
    claimed = [job for batch in await worker.drain(claim) for job in batch]
    assert queues_of(claimed[:12]) == ["one", "two"] * 6
    assert "".join(job.tenant for job in claimed) == "xyz" * 8


@pytest.mark.parametrize("places", [None, pytest.param(SLOTS, marks=pytest.mark.ci)], ids=["alone", "shared"])
@pytest.mark.parametrize(("free", "queue", "other"), [(1, "zzz", "z"), (SLOTS, None, "z"), (2, "customer19", None)])
async def test_a_tenant_with_many_queues_gets_no_more_turns(jobs, places, free, queue, other):
    worker = Worker(jobs)
    await worker.add(customers(20) * 2, tenant="many")
    await worker.add([queue] * 3, tenant=other)
    claim = Claim([structs.replace(FAIR, free=free)], places)
    batches = await worker.drain(claim)
    assert Counter(job.tenant for batch in batches[: ceil(6 / free)] for job in batch)[other] == 3
    assert len({job.id for batch in batches for job in batch}) == 43


@pytest.mark.parametrize("tenant", ["x", "y", None])
async def test_where_tenants_take_turns_no_queue_waits_for_a_backlog(jobs, tenant):
    worker = Worker(jobs)
    await worker.add(["bulk"] * 1100, tenant="x")
    await worker.add(["urgent"], tenant=tenant)
    claim = Claim([structs.replace(FAIR, free=1)])
    assert "urgent" in queues_of([job for _ in range(2) for job in await worker.claim(claim)])


async def test_the_queues_of_a_tenant_at_its_limit_do_not_hold_up_the_turns_of_others(jobs):
    worker = Worker(jobs)
    await worker.add(customers(6) * 2, tenant="full")
    claim = Claim([structs.replace(PLAIN, free=1, limits=Limits(tenant=1))])
    assert len(await worker.drain(claim)) == 1
    await worker.add(["export"] * 30 + ["urgent"])
    assert "urgent" in queues_of([job for _ in range(15) for job in await worker.claim(claim)])


@pytest.mark.parametrize("limits", [Limits(fleet=3), Limits(tenant=3)], ids=["fleet", "tenant"])
async def test_a_limit_applies_to_the_jobs_of_all_turns(jobs, limits):
    worker = Worker(jobs)
    await worker.add(customers(6), tenant="x")
    batches = await worker.drain(Claim([structs.replace(PLAIN, limits=limits)]))
    assert sum(map(len, batches)) == 3


async def test_lookups_stay_ahead_of_the_turns_before_the_next_one_is_due(jobs, monkeypatch):
    monkeypatch.undo()
    monkeypatch.setattr(queue_turns, "LOOKUP_S", 3600.0)
    worker = Worker(jobs)
    await worker.add(["bulk"] * 200 + customers(300))
    claim = Claim([structs.replace(PLAIN, free=20)])
    claimed = [job for _ in range(16) for job in await worker.claim(claim)]
    assert set(queues_of(claimed)) == {"bulk", *customers(300)}
