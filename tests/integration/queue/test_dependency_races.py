"""Dependencies beside other transactions: no wake-up is lost, and no completion waits long or deadlocks.

A transaction applies its changes of dependencies while it commits. `SET CONSTRAINTS ALL IMMEDIATE` makes it do so at
once, which lets a test hold it at that point. A commit that waits for a lock for too long leaves its changes to a
sweep, so tests in which one waits sweep before they check the result.
"""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import asyncpg
import pytest

from rota.io.postgres.database import Database, Target
from rota.io.postgres.migrate import up
from rota.model.ids import Holder
from rota.queue.history.retention import Rule
from rota.queue.history.tries import TryEnd
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release, State
from rota.queue.steps import NEVER, Join, Spawn, StepState, Succeeded
from tests.conformance.queues import empty
from tests.statements import run_on

HOLDER = Holder("here:1:aa")
# Of dependency_changes, only live rows count. Any open transaction on the shared server preserves its dead ones.
ROWS_READ = """
    SELECT sum(CASE relname WHEN 'dependency_changes_pkey' THEN pg_stat_get_xact_tuples_fetched(oid)
                            ELSE pg_stat_get_xact_tuples_returned(oid) END)::bigint
    FROM pg_class WHERE relnamespace = 'rota'::regnamespace"""


class Jobs:
    """A store, with short calls."""

    def __init__(self, database):
        self.database, self.store = database, Store(database, holder=HOLDER)

    async def add(self, kind, *after, **options):
        return (await self.store.enqueue(NewJob(kind, after=after, **options))).id

    async def claim(self, kind, count=10_000):
        return [job.lease for job in await self.store.claim([ClaimRequest(kind, count, 3600, 3)], holder=HOLDER)]

    async def running(self, kind, count=1):
        await self.store.enqueue_many([NewJob(kind)] * count)
        return await self.claim(kind)

    async def finish(self, *leases, outcome=Outcome.DONE):
        assert len(await self.store.finish([Finish(lease, outcome) for lease in leases])) == len(leases)

    async def join(self, parent, *leases):
        (step,) = await self.store.steps.write([Join(parent, "all", 1, tuple(lease.job_id for lease in leases))])
        return step.state

    async def suspend(self, parent):
        await self.store.release([Release(parent, how=TryEnd.SUSPENDED, waits_for=("all",))])

    async def dependent(self, way, *leases):
        """Adds a job of the kind `later` that waits for these."""
        if way == "after":
            return await self.add("later", *(lease.job_id for lease in leases))
        (parent,) = await self.running("later")
        await self.join(parent, *leases)
        await self.suspend(parent)
        return parent.job_id

    async def row(self, job_id):
        return (await self.store.show(job_id))[0]

    async def needs_sweep(self):
        return (await self.store.poll(["later"], holder=HOLDER)).expired

    async def sweep(self):
        async with asyncio.timeout(60):
            while await self.needs_sweep():
                await self.store.sweep()

    @asynccontextmanager
    async def transaction(self, isolation="READ COMMITTED", *, committing=False):
        """Yields the same calls in a transaction of an application, which commits at the end of the block."""
        conn = await asyncpg.connect(self.database.target.dsn)
        try:
            await conn.execute(f"BEGIN ISOLATION LEVEL {isolation}; SELECT 1")
            if committing:
                await conn.execute("SET CONSTRAINTS ALL IMMEDIATE")
            other = Jobs(self.database)
            other.conn = conn
            run_on(other.store._sql, conn)
            yield other
            await conn.execute("COMMIT")
        finally:
            await conn.close()

    async def start(self, call):
        """Starts a call, and returns its task once it is done or waits for a lock."""
        task = asyncio.ensure_future(call)
        async with asyncio.timeout(60):
            while not task.done() and not await self.database.fetch(
                "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
            ):
                await asyncio.sleep(0.002)
        return task


@pytest.fixture(scope="module")
def target(server):
    with server.database() as dsn:
        asyncio.run(up(Target(dsn)))
        yield Target(dsn)


@pytest.fixture
async def jobs(target):
    database = Database(target, size=5)
    try:
        await empty(database)
        yield Jobs(database)
    finally:
        await database.stop()


@pytest.fixture(params=["after", "join"])
def way(request):
    return request.param


@pytest.mark.ci
@pytest.mark.matrix
async def test_the_last_two_jobs_end_at_once(jobs, way):
    first, second = await jobs.running("work", 2)
    await jobs.dependent(way, first, second)
    async with jobs.transaction(committing=True) as other:
        await other.finish(first)
        ending = await jobs.start(jobs.finish(second))
    await ending
    await jobs.sweep()
    assert len(await jobs.claim("later")) == 1


async def test_an_open_transaction_that_has_ended_one_job_does_not_delay_the_other(jobs, way):
    first, second = await jobs.running("work", 2)
    await jobs.dependent(way, first, second)
    async with jobs.transaction() as other:
        await other.finish(first)
        await jobs.finish(second)
        assert not await jobs.needs_sweep()
        assert await jobs.claim("later") == []
    assert len(await jobs.claim("later")) == 1


@pytest.mark.ci
@pytest.mark.parametrize("is_awaited", [False, True])
async def test_a_dependency_is_added_while_its_job_ends(jobs, way, is_awaited):
    (awaited,) = await jobs.running("work")
    if is_awaited:
        await jobs.add("other", awaited.job_id)
    async with jobs.transaction(committing=True) as other:
        await other.finish(awaited)
        adding = await jobs.start(jobs.dependent(way, awaited))
    await adding
    await jobs.sweep()
    assert len(await jobs.claim("later")) == 1


@pytest.mark.parametrize("is_awaited", [False, True])
async def test_a_job_ends_while_a_dependency_on_it_commits(jobs, is_awaited):
    (awaited,) = await jobs.running("work")
    if is_awaited:
        await jobs.add("other", awaited.job_id)
    async with jobs.transaction(committing=True) as other:
        await other.add("later", awaited.job_id)
        ending = await jobs.start(jobs.finish(awaited))
    await ending
    assert len(await jobs.claim("later")) == 1


@pytest.mark.ci
@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED])
@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
async def test_an_open_enqueue_does_not_lock_the_job_that_it_waits_for(jobs, isolation, outcome):
    awaited = await jobs.add("work")
    async with jobs.transaction(isolation) as other:
        job_id = await other.add("later", awaited)
        await jobs.finish(*await jobs.claim("work"), outcome=outcome)
    assert await jobs.needs_sweep() == (isolation != "READ COMMITTED")
    await jobs.sweep()
    await jobs.claim("later")
    assert (await jobs.row(job_id)).state is (State.LEASED if outcome is Outcome.DONE else State.CANCELLED)


async def test_a_job_that_ends_with_an_old_snapshot_wakes_its_dependent_even_if_it_is_pruned(jobs, way):
    first, second = await jobs.running("work", 2)
    job_id = await jobs.dependent(way, first, second)
    async with jobs.transaction("REPEATABLE READ") as other:
        await jobs.finish(first)
        await other.finish(second)
    assert (await jobs.store.prune(Rule(None, False, 0))).removed == 2
    await jobs.sweep()
    assert len(await jobs.claim("later")) == 1
    outcomes = await jobs.store.steps.dependencies(job_id, None if way == "after" else "all")
    assert [one.state for one in outcomes] == [State.DONE] * 2


async def test_a_locked_dependent_delays_neither_a_completion_nor_other_dependents(jobs, way):
    first, second = await jobs.running("work", 2)
    locked, free = await jobs.dependent(way, first), await jobs.dependent(way, second)
    async with jobs.transaction() as other:
        await other.conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", locked)
        await jobs.finish(first, second)
        async with asyncio.timeout(60):
            while (await jobs.row(free)).run_after == NEVER:
                await jobs.store.sweep()
        assert await jobs.needs_sweep()
    await jobs.sweep()
    assert len(await jobs.claim("later")) == 2


async def test_the_last_child_ends_while_the_parent_is_being_suspended(jobs):
    (child,), (parent,) = await jobs.running("work"), await jobs.running("later")
    await jobs.join(parent, child)
    async with jobs.transaction() as other:
        await other.suspend(parent)
        ending = await jobs.start(jobs.finish(child))
    await ending
    await jobs.sweep()
    assert len(await jobs.claim("later")) == 1


@pytest.mark.parametrize("others", [0, 1])
async def test_a_parent_that_is_suspended_while_a_child_commits_resumes_only_for_the_last(jobs, others):
    children, (parent,) = await jobs.running("work", 1 + others), await jobs.running("later")
    await jobs.join(parent, *children)
    async with jobs.transaction(committing=True) as other:
        await other.finish(children[0])
        await jobs.suspend(parent)
    assert len(await jobs.claim("later")) == 1 - others


async def test_a_child_ends_while_its_parent_is_in_a_transaction_of_its_own(jobs):
    (child,), (parent,) = await jobs.running("work"), await jobs.running("later")
    await jobs.join(parent, child)
    async with jobs.transaction() as other:
        await other.store.steps.write([Succeeded(parent, "other", 2, "1")])
        await jobs.finish(child)
        assert not await jobs.needs_sweep()
    assert await jobs.join(parent, child) is StepState.DONE


async def test_a_dependent_is_retried_while_its_job_ends(jobs):
    (awaited,) = await jobs.running("work")
    job_id = await jobs.dependent("after", awaited)
    await jobs.store.cancel([job_id])
    async with jobs.transaction(committing=True) as other:
        await other.finish(awaited)
        retrying = await jobs.start(jobs.store.retry(job_id))
    await retrying
    await jobs.sweep()
    assert len(await jobs.claim("later")) == 1


async def test_a_child_is_retried_while_the_join_completes(jobs):
    (child,), (parent,) = await jobs.running("work"), await jobs.running("later")
    await jobs.join(parent, child)
    await jobs.finish(child, outcome=Outcome.FAILED)
    async with jobs.transaction() as other:
        await other.store.retry(child.job_id)
        joining = await jobs.start(jobs.join(parent, child))
    assert await joining is StepState.WAITING


async def test_a_spawn_that_is_repeated_before_the_first_commits_adds_one_child(jobs):
    (parent,) = await jobs.running("later")
    writes = [Spawn(parent, "part", 1, NewJob("work"))]
    async with jobs.transaction() as other:
        await other.store.steps.write(writes)
        repeating = await jobs.start(jobs.store.steps.write(writes))
    await asyncio.gather(repeating, return_exceptions=True)  # On a slow machine, it times out.
    (step,) = await jobs.store.steps.write(writes)
    assert [lease.job_id for lease in await jobs.claim("work")] == [step.child_id]


async def test_a_rollback_to_a_savepoint_keeps_later_changes_working(jobs):
    (awaited,) = await jobs.running("work")
    async with jobs.transaction() as other:
        await other.conn.execute("SAVEPOINT attempt")
        await other.add("later", awaited.job_id)
        await other.conn.execute("ROLLBACK TO attempt")
        await other.add("later", awaited.job_id)
    assert not await jobs.needs_sweep()
    await jobs.finish(awaited)
    assert len(await jobs.claim("later")) == 1


async def test_a_job_that_is_deleted_by_hand_counts_as_cancelled(jobs):
    (awaited,) = await jobs.running("work")
    follower, parent = await jobs.dependent("after", awaited), await jobs.dependent("join", awaited)
    await jobs.database.fetch("DELETE FROM rota.open_jobs WHERE kind = 'work'")
    assert (await jobs.row(follower)).state is State.CANCELLED
    assert [lease.job_id for lease in await jobs.claim("later")] == [parent]
    assert [one.error for one in await jobs.store.steps.dependencies(parent, "all")] == ["The job was deleted"]


@pytest.mark.ci
async def test_batches_of_completions_for_many_dependents_start_each_once(jobs):
    random = Random(1)
    children = await jobs.running("work", 400)
    dependents = [await jobs.dependent(way, *random.sample(children, 25)) for way in ("after", "join") * 15]
    random.shuffle(children)

    async def complete():
        while children:
            await jobs.finish(*(children.pop() for _ in range(10)))

    # `finish` raises if PostgreSQL aborts it for a deadlock.
    await asyncio.gather(*(complete() for _ in range(4)))
    await jobs.sweep()
    assert sorted(lease.job_id for lease in await jobs.claim("later")) == sorted(dependents)


@pytest.mark.soak
async def test_a_cascade_that_is_too_long_for_one_commit_is_continued_by_a_sweep(jobs):
    first = await jobs.add("work")
    await jobs.database.fetch(
        """WITH RECURSIVE chain(id, n) AS (
               SELECT $1::uuid, 0
               UNION ALL SELECT (rota.enqueue_after(ARRAY[id], 'later')).id, n + 1 FROM chain WHERE n < 1100)
           SELECT count(*) FROM chain""",
        first,
    )
    await jobs.store.cancel([first])
    assert await jobs.needs_sweep()
    await jobs.sweep()
    rows = await jobs.database.fetch("SELECT state, count(*) FROM rota.jobs GROUP BY state")
    assert dict(rows) == {"cancelled": 1101}


@pytest.mark.soak
@pytest.mark.parametrize("statistics", ["empty", "only dead rows", "current"])
async def test_the_rows_read_for_a_child_do_not_grow_with_its_siblings(jobs, statistics):
    tables = "rota.dependencies, rota.dependency_changes, rota.steps, rota.open_jobs"
    await jobs.database.fetch(f"TRUNCATE {tables}")
    if statistics == "only dead rows":
        # The planner then expects no rows however large a table grows, so all its indexes cost the same.
        await jobs.dependent("join", *await jobs.running("work"))
        await empty(jobs.database)
    await jobs.database.fetch(f"ANALYZE {tables}")
    (parent,) = await jobs.running("parent")
    await jobs.store.steps.write([Spawn(parent, f"part-{n}", n, NewJob("work")) for n in range(1000)])
    children = await jobs.claim("work")
    await jobs.join(parent, *children)
    await jobs.store.enqueue_many([NewJob("later", after=(children[-1].job_id,))] * 1000)
    await jobs.dependent("after", *children)
    await jobs.finish(*children[:500])
    await jobs.store.prune(Rule(None, False, 0))
    if statistics == "current":
        await jobs.database.fetch(f"ANALYZE {tables}")

    # The counters are reliable only within a transaction.
    async with jobs.transaction(committing=True) as other:
        await other.conn.execute("SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off")
        before = await other.conn.fetchval(ROWS_READ)
        await other.finish(children[500])
        await other.add("later", children[-1].job_id)
        await other.store.steps.write([Spawn(parent, "more", 2000, NewJob("work"))])
        await other.store.steps.write([Join(parent, "pruned", 2001, (children[0].job_id,))])
        assert 0 < await other.conn.fetchval(ROWS_READ) - before < 200
