"""The monitoring queries: counts, recently ended jobs, failures and key holders."""

import pytest

from rota.io.postgres.database import Target
from rota.model.lease import Lease
from rota.queue.job import NewJob, Outcome, Scope, State, forever_key, open_key, queued_key
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import EVERYTHING, EndedCount, JobCount, KeyHolder, Viewer
from tests.conformance.queues import LEASE_S, Queue


@pytest.fixture
def target(stored: Target) -> Target:
    """Leaves out the in-memory store, which has no monitoring queries."""
    return stored


@pytest.fixture
def queries(queue: Queue) -> MonitorQueries:
    return MonitorQueries(queue.inner.database)


async def take(queue: Queue, kind: str) -> Lease:
    (job,) = await queue.claim(kind=kind, free=1)
    return job.lease


async def test_counts_are_by_kind_and_state_largest_first(queue: Queue, queries: MonitorQueries) -> None:
    for _ in range(3):
        await queue.add("film")
    await queue.add("film", delay_s=60)
    await queue.add("sound")
    await queue.finish_one(await take(queue, "sound"))
    queue.advance(10)
    await take(queue, "film")
    assert await queries.counts(ended=True, now=queue.now) == [
        JobCount("film", State.QUEUED, 3, due=2, oldest_due_s=pytest.approx(10.001, abs=0.01)),  # type: ignore[arg-type]
        JobCount("film", State.LEASED, 1),
        JobCount("sound", State.DONE, 1),
    ]
    assert [one.kind for one in await queries.counts(ended=False, now=queue.now)] == ["film", "film"]


async def test_expired_lease_counts_as_overdue_until_it_is_swept(queue: Queue, queries: MonitorQueries) -> None:
    await queue.add("film")
    await take(queue, "film")
    queue.advance(LEASE_S)
    assert [one.overdue for one in await queries.counts(ended=True, now=queue.now)] == [0]
    queue.advance(1)
    assert [one.overdue for one in await queries.counts(ended=True, now=queue.now)] == [1]
    await queue.sweep()
    assert [(one.state, one.overdue) for one in await queries.counts(ended=True, now=queue.now)] == [(State.QUEUED, 0)]


async def test_ended_jobs_are_counted_within_a_period(queue: Queue, queries: MonitorQueries) -> None:
    for outcome in (Outcome.DONE, Outcome.DONE, Outcome.FAILED):
        await queue.add("film")
        await queue.finish_one(await take(queue, "film"), outcome)
    queue.advance(30)
    await queue.add("sound")
    await queue.finish_one(await take(queue, "sound"))
    assert await queries.ended(within_s=60, now=queue.now) == [
        EndedCount("film", State.DONE, 2),
        EndedCount("film", State.FAILED, 1),
        EndedCount("sound", State.DONE, 1),
    ]
    assert await queries.ended(within_s=20, now=queue.now) == [EndedCount("sound", State.DONE, 1)]


async def test_last_failures_are_newest_first_and_truncated(queue: Queue, queries: MonitorQueries) -> None:
    """The last 20 are returned, with each error truncated to 500 characters."""
    ids = []
    for number in range(23):
        ids.append(await queue.add("film"))
        await queue.finish_one(await take(queue, "film"), Outcome.FAILED, error=f"{number} " + "ü" * 600)
        queue.advance(1)
    failed = await queries.failed()
    assert [one.id for one in failed] == ids[:2:-1]
    assert [one.error for one in failed[:1]] == ["22 " + "ü" * 497]
    assert failed[0].tries == 1


async def test_tenant_sees_only_its_own_jobs_and_those_without_a_tenant(queue: Queue, queries: MonitorQueries) -> None:
    for tenant in ("a", "b", None):
        for _ in range(2):
            await queue.add("film", tenant=tenant)
            await queue.finish_one(await take(queue, "film"), Outcome.FAILED, error=f"of {tenant}")
        await queue.add("secret of b" if tenant == "b" else "open", tenant=tenant)
    as_tenant = {"viewer": Viewer.of_tenant("a")}
    counts = await queries.counts(ended=True, now=queue.now, **as_tenant)
    assert {(one.kind, one.state, one.count) for one in counts} == {
        ("film", State.FAILED, 4),
        ("open", State.QUEUED, 2),
    }
    assert {(one.tenant, one.error) for one in await queries.failed(**as_tenant)} == {
        ("a", "of a"),
        (None, "Hidden, because the job has no tenant"),
    }
    assert await queries.ended(within_s=60, now=queue.now, **as_tenant) == [EndedCount("film", State.FAILED, 4)]
    as_other_tenant = {"viewer": Viewer.of_tenant("c")}
    assert {one.tenant for one in await queries.failed(**as_other_tenant)} == {None}
    assert {(one.count) for one in await queries.counts(ended=True, now=queue.now, viewer=EVERYTHING)} == {6, 2, 1}


async def test_key_holders_follow_the_scope_of_the_key(queue: Queue, queries: MonitorQueries) -> None:
    opened = await queue.add("film", dedupe=open_key("o"))
    waiting = await queue.add("sound", dedupe=queued_key("q"))
    once = await queue.add("text", dedupe=forever_key("f"))
    assert await queries.key_holders(key="o") == [KeyHolder(opened, Scope.OPEN, exists=True)]
    assert await queries.key_holders(key="q") == [KeyHolder(waiting, Scope.QUEUED, exists=True)]
    assert await queries.key_holders(key="f") == [KeyHolder(once, Scope.FOREVER, exists=True)]
    lease = await take(queue, "film")
    await take(queue, "sound")
    await queue.finish_one(await take(queue, "text"))
    assert await queries.key_holders(key="o") == [KeyHolder(opened, Scope.OPEN, exists=True)]
    assert await queries.key_holders(key="q") == [], "while it runs, another may wait"
    await queue.finish_one(lease)
    assert await queries.key_holders(key="o") == []
    queue.advance(10)
    await queue.prune(keep_s=1)
    assert await queries.key_holders(key="f") == [KeyHolder(once, Scope.FOREVER, exists=False)]


async def test_paging_skips_and_repeats_nothing_while_jobs_change(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("film") for _ in range(9)])
    for job in await queue.claim(kind="film", free=9):
        await queue.finish_one(job.lease, Outcome.FAILED, error="no")
    before = [row.id for row in await queue.page(states=(State.FAILED,))]
    seen, below = [], None
    while page := await queue.page(states=(State.FAILED,), limit=2, below=below):
        seen += [row.id for row in page]
        below = page[-1].id
        # Add a newer job, and remove the last row of this page from the result.
        await queue.add("film")
        await queue.finish_one(await take(queue, "film"), Outcome.FAILED, error="late")
        await queue.retry(below)
    assert seen == before
