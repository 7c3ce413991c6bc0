"""What gateways prune and what they keep, with an explicit clock."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from rota.errors import JobNotFound
from rota.model.lease import Lease
from rota.queue.io.store import Store
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.retention import Retention
from rota.runners.gateway.io.usage import UsageRecorder
from rota.runners.records import AuditNote, JobOutcome, RunnerJob
from tests.conformance.test_runner_store import Fleet, fleet

__all__ = ["fleet"]

DAY_S = 86_400.0


@pytest_asyncio.fixture(loop_scope="module")
async def retention(fleet: Fleet) -> AsyncIterator[Retention]:
    fetch = fleet.store.database.fetch
    yield Retention(fleet.store.database, keep_s=7 * DAY_S, keep_failed_s=30 * DAY_S, audit_s=365 * DAY_S)
    await fetch("DELETE FROM rota.retention_periods")


async def ended(fleet: Fleet, state: str = "done", **options: str) -> RunnerJob:
    job = await fleet.add(**options)
    lease = (await fleet.one(job_types=(job.job_type,))).lease
    assert await fleet.store.end([JobOutcome(lease, state)], now=fleet.now)
    return job


async def test_ended_jobs_are_pruned_with_their_sessions_but_usage_is_kept(fleet: Fleet, retention: Retention) -> None:
    done, failed = await ended(fleet), await ended(fleet, "failed")
    waits = await fleet.add()
    held = await fleet.add(job_type="video.analyze.extract")
    lease = (await fleet.one(job_types=("video.analyze.extract",))).lease
    fleet.advance(8 * DAY_S)
    assert await retention.prune_jobs(now=fleet.now) == 1
    with pytest.raises(JobNotFound):
        await fleet.store.job(done.id)
    fetch = fleet.store.database.fetch
    assert not await fetch("SELECT FROM rota.runner_sessions WHERE job_id = $1", done.id)
    assert not await fetch("SELECT FROM rota.ended_jobs WHERE id = $1", done.id)
    assert await fetch("SELECT FROM rota.usage_records WHERE job_id = $1", done.id)
    assert await fleet.state(failed) == "Failed"
    fleet.advance(23 * DAY_S)
    assert await retention.prune_jobs(now=fleet.now) == 1
    assert await fleet.state(waits) == "Queued" and await fleet.state(held) == "Assigned"
    assert lease == Lease(held.id, 1)


async def test_a_job_is_not_pruned_before_its_usage_is_recorded(fleet: Fleet, retention: Retention) -> None:
    await Store(fleet.store.database).cancel([(await fleet.add()).id], reason="by hand")
    fleet.advance(31 * DAY_S)
    assert await retention.prune_jobs(now=fleet.now) == 0
    await UsageRecorder(fleet.store.database).record(now=fleet.now)
    assert await retention.prune_jobs(now=fleet.now) == 1


async def test_prune_jobs_respects_its_limit(fleet: Fleet, retention: Retention) -> None:
    jobs = [await ended(fleet) for _ in range(5)]
    await UsageRecorder(fleet.store.database).record(now=fleet.now)
    fleet.advance(8 * DAY_S)
    assert [await retention.prune_jobs(limit=2, now=fleet.now) for _ in range(4)] == [2, 2, 1, 0]
    assert len(jobs) == 5


async def test_a_kind_with_its_own_retention_rule_is_left_for_workers_to_prune(
    fleet: Fleet, retention: Retention
) -> None:
    job = await ended(fleet)
    await UsageRecorder(fleet.store.database).record(now=fleet.now)
    await fleet.store.database.fetch(
        "INSERT INTO rota.retention_periods VALUES ('keep_days', $1, 1, 'task', now(), now())", job.job_type
    )
    fleet.advance(400 * DAY_S)
    assert await retention.prune_jobs(now=fleet.now) == 0


async def test_runner_rows_are_pruned_after_workers_prune_their_jobs(fleet: Fleet, retention: Retention) -> None:
    job, stays = await fleet.add(), await fleet.add()
    await fleet.store.cancel([job.id], now=fleet.now)
    fleet.advance(7200)
    assert await retention.prune_facts(now=fleet.now) == 0
    await fleet.store.database.fetch("DELETE FROM rota.ended_jobs")
    assert await retention.prune_facts(now=fleet.now) == 1
    with pytest.raises(JobNotFound):
        await fleet.store.job(job.id)
    assert await fleet.state(stays) == "Queued"


async def test_oldest_audit_entries_are_pruned(fleet: Fleet, retention: Retention) -> None:
    devices = Devices(fleet.store.database)
    for number in range(5):
        await devices.note([AuditNote("acme", f"event {number}")], now=fleet.now)
        fleet.advance(100 * DAY_S)
    # 500, 400, 300, 200 and 100 days old now.
    assert [await retention.prune_audit(limit=1, now=fleet.now) for _ in range(3)] == [1, 1, 0]
    assert [row.event for row in await devices.audit("acme")] == ["event 4", "event 3", "event 2"]


async def test_nonces_are_pruned_in_chunks_after_ten_minutes(fleet: Fleet, retention: Retention) -> None:
    devices = Devices(fleet.store.database)
    for number in range(3):
        await devices.use_nonces([("d", f"n{number}")], now=fleet.now)
    fleet.advance(239)
    assert await retention.tidy(now=fleet.now) == 0  # The protocol requires at least 240 s.
    await devices.use_nonces([("d", "young")], now=fleet.now)
    fleet.advance(400)
    assert [await retention.tidy(limit=2, now=fleet.now) for _ in range(3)] == [2, 1, 0]
    assert not await devices.use_nonces([("d", "young")], now=fleet.now)


async def test_remove_prunes_every_table(fleet: Fleet, retention: Retention) -> None:
    fetch = fleet.store.database.fetch
    fleet.advance(-400 * DAY_S)
    jobs = [await ended(fleet) for _ in range(3)]
    await UsageRecorder(fleet.store.database).record()
    # Ids are always generated from the real clock, so replace them with old ones.
    for number, job in enumerate(jobs):
        old = f"01900000-0000-7000-8000-00000000000{number}"
        for table, column in (("runner_jobs", "job_id"), ("ended_jobs", "id"), ("runner_sessions", "job_id")):
            await fetch(f"UPDATE rota.{table} SET {column} = $2::text::uuid WHERE {column} = $1", job.id, old)
    await Devices(fleet.store.database).use_nonces([("d", "n")], now=fleet.now)
    await retention.remove(batch=2)
    for table in ("runner_jobs", "ended_jobs", "runner_sessions", "runner_audit", "runner_nonces"):
        assert not await fetch(f"SELECT FROM rota.{table}"), table
