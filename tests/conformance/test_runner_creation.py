"""The conditions of a new runner job, and the credits that it reserves and settles, with an explicit clock."""

import asyncio
from decimal import Decimal
from itertools import count
from uuid import uuid4

import pytest

from rota.errors import OrganisationDisabled
from rota.queue.io.store import Store
from rota.runners.gateway.io.creation import ExecutionHeld, JobCreation, NotEnoughCredits
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.retention import Retention
from rota.runners.gateway.io.usage import CreditTotals, UsageRecorder
from rota.runners.gateway.usage import credits_of
from rota.runners.records import POOL, JobOutcome, NewRunnerJob
from tests.claims import AS_WORKER
from tests.conformance.test_runner_store import fleet

__all__ = ["fleet"]

PRICE = Decimal("0.1")
_numbers = count()


async def create(
    fleet, *, key=None, org="acme", execution=None, price=PRICE, lease_s=None, one_shot=False, **conditions
):
    job = NewRunnerJob(
        key or f"key {next(_numbers)}",
        POOL,
        org,
        "video.compile",
        execution or str(uuid4()),
        {},
        price=price,
        units={"jobs": 1},
        engine_lease_s=lease_s,
        one_shot=one_shot,
    )
    return (await JobCreation(fleet.store).create(job, now=fleet.now, **conditions))[0]


async def running(fleet):
    lease = (await fleet.one()).lease
    assert await fleet.store.accept(lease, now=fleet.now)
    return lease


async def in_view(fleet, job):
    rows = await fleet.store.database.fetch(
        "SELECT state, reserved, settled FROM rota.runner_credits WHERE job_id = $1", job.id
    )
    return [tuple(row) for row in rows]


async def test_an_execution_is_held_until_its_job_has_ended(fleet):
    job = await create(fleet, execution="e")
    lease = await running(fleet)
    await fleet.store.cancel([job.id], now=fleet.now)
    with pytest.raises(ExecutionHeld) as held:
        await create(fleet, execution="e", exclusive=True)
    assert held.value.job_id == job.id
    await fleet.store.end([JobOutcome(lease, "cancelled")], now=fleet.now)
    assert (await create(fleet, execution="e", exclusive=True)).id != job.id


async def test_a_job_whose_engine_stops_renewing_is_cancelled_only_for_a_waiting_one(fleet):
    job = await create(fleet, execution="e", lease_s=30)
    for _ in range(2):
        fleet.advance(29)
        with pytest.raises(ExecutionHeld):
            await create(fleet, execution="e", exclusive=True)
        assert await JobCreation(fleet.store).renew([uuid4(), job.id], now=fleet.now) == 1
    fleet.advance(31)
    await fleet.store.reap(now=fleet.now)
    assert await fleet.state(job) == "Queued"
    with pytest.raises(ExecutionHeld):
        await create(fleet, execution="e", exclusive=True)
    assert await fleet.state(job) == "Cancelled"


async def test_the_next_try_of_a_queue_job_cancels_the_session_of_the_last(fleet):
    fetch = fleet.store.database.fetch
    execution = (await fetch("SELECT * FROM rota.enqueue('film', '{}')"))[0][0]
    claim = "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = lease_epoch + 1, lease_until = now(), "
    claim += f"leased_by = 'w' WHERE id = $1 AND {AS_WORKER}"
    await fetch(claim, execution)
    job = await create(fleet, execution=str(execution))
    for state in ("Queued", "Cancelled"):
        with pytest.raises(ExecutionHeld):
            await create(fleet, execution=str(execution), exclusive=True)
        assert await fleet.state(job) == state
        await fetch(claim, execution)


async def test_concurrent_jobs_reserve_no_more_than_is_available(fleet):
    await create(fleet, org="other", price=Decimal(50))
    answers = await asyncio.gather(
        *(create(fleet, credits_available=Decimal("0.3")) for _ in range(12)), return_exceptions=True
    )
    jobs = [answer for answer in answers if not isinstance(answer, NotEnoughCredits)]
    assert len(jobs) == 3
    assert (await create(fleet, key=jobs[0].idempotency_key, credits_available=Decimal(0))).id == jobs[0].id
    assert (await create(fleet, price=Decimal(0), credits_available=Decimal(-1))).price == 0
    await fleet.store.cancel([jobs[0].id], now=fleet.now)
    await create(fleet, credits_available=Decimal("0.3"))


async def test_concurrent_requests_with_one_key_do_not_refuse_each_other(fleet):
    jobs = await asyncio.gather(
        *(create(fleet, key="k", execution="e", exclusive=True, credits_available=PRICE) for _ in range(8))
    )
    assert len({job.id for job in jobs}) == 1


async def test_a_disabled_organisation_is_reported_before_its_credits(fleet):
    await Devices(fleet.store.database).disable_org("acme")
    with pytest.raises(OrganisationDisabled):
        await create(fleet, credits_available=Decimal(0))


@pytest.mark.parametrize(
    ("accepted", "outcome", "failure_class", "state"),
    [
        (True, "done", None, "charged"), (True, "cancelled", None, "charged"), (True, "failed", "input", "charged"),
        (True, "failed", "runner", "charged"), (True, "expired", None, "charged"),
        (True, "expired", "platform", "refunded"), (False, "failed", "runner", "released"),
        (False, "done", None, "charged"),
    ],
)  # fmt: skip
async def test_the_write_that_ends_a_job_settles_it_once(fleet, accepted, outcome, failure_class, state):
    job = await create(fleet)
    assert await in_view(fleet, job) == [("reserved", PRICE, 0)]
    lease = await running(fleet) if accepted else (await fleet.one()).lease
    ending = JobOutcome(lease, outcome, failure_class=failure_class, claimed_class="platform")
    await asyncio.gather(*(fleet.store.end([ending], now=fleet.now) for _ in range(2)))
    settled = PRICE if state == "charged" else 0
    assert await in_view(fleet, job) == ([] if state == "released" else [(state, 0, settled)])
    shown = credits_of(await fleet.store.job(job.id))
    assert (shown.state, shown.price, shown.reserved, shown.settled) == (state, PRICE, 0, settled)
    assert await UsageRecorder(fleet.store.database).record() == 0


@pytest.mark.parametrize(("silent_s", "state"), [(29, "charged"), (31, "refunded")])
async def test_a_runner_that_gives_up_is_refunded_only_if_its_lease_was_running_out(fleet, silent_s, state):
    job = await create(fleet)
    lease = await running(fleet)
    fleet.advance(silent_s)
    await fleet.store.expire(lease, failure_class="runner", now=fleet.now)
    assert credits_of(await fleet.store.job(job.id)).state == state


@pytest.mark.parametrize(("failure_class", "records"), [("runner", [("charged", 0, PRICE)]), ("platform", [])])
async def test_a_requeued_job_that_an_operator_cancels_costs_what_its_try_did(fleet, failure_class, records):
    job = await create(fleet, one_shot=True)
    await fleet.store.expire(await running(fleet), failure_class=failure_class, now=fleet.now)
    await Store(fleet.store.database).cancel([job.id], reason="by hand")
    assert await UsageRecorder(fleet.store.database).record() == 1
    assert await in_view(fleet, job) == records


async def test_retention_keeps_reservations_and_charges(fleet):
    await create(fleet)
    await fleet.store.end([JobOutcome(await running(fleet), "done")], now=fleet.now)
    await create(fleet)
    fleet.advance(2 * 86_400)
    retention = Retention(fleet.store.database, keep_s=1, keep_failed_s=1, audit_s=1)
    assert (await retention.prune_jobs(now=fleet.now), await retention.prune_facts(now=fleet.now)) == (1, 0)
    assert await UsageRecorder(fleet.store.database).totals() == [CreditTotals("acme", 1, PRICE, 1, PRICE)]
