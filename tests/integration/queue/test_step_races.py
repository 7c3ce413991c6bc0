"""Steps and signals beside other transactions: no signal or wake-up is lost, and a former holder records nothing."""

import asyncio
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import asyncpg
import pytest

from rota.errors import JobNotFound, SignalRefused
from rota.io.postgres.database import Database, Target, channel
from rota.io.postgres.migrate import up
from rota.model.ids import Holder, JobId
from rota.model.lease import Renewal
from rota.queue.client.io.steps import end_sleeps_on, record_on, signal_on
from rota.queue.history.tries import TryEnd
from rota.queue.io.statements import queue_sql
from rota.queue.io.steps import record_parameters
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release, State
from rota.queue.steps import NEVER, Failed, Rejected, Sleep, Succeeded, Wait
from tests.conformance.queues import empty
from tests.statements import arguments, number_of, run_on

HOLDER = Holder("here:1:aa")
LEASE_S = 3600.0


class Scene:
    """A store with one running job, and other connections to its database."""

    def __init__(self, store):
        self.store = store
        self.connections = []

    async def claim(self):
        (job,) = await self.store.claim([ClaimRequest("work", 1, LEASE_S, 9)], holder=HOLDER)
        self.lease, self.id = job.lease, job.id

    async def connect(self, isolation=None):
        """Opens a connection, in a transaction that has taken its snapshot if `isolation` is given."""
        conn = await asyncpg.connect(self.store.database.target.dsn)
        self.connections.append(conn)
        if isolation is not None:
            await conn.execute(f"BEGIN ISOLATION LEVEL {isolation}; SELECT 1")
        return conn

    async def signal(self, conn, value="1"):
        return await signal_on(conn, self.id, "go", value, schema="rota")

    async def wait(self, timeout_s=None):
        return (await self.store.steps.write([Wait(self.lease, "go", 1, timeout_s)]))[0]

    async def suspend(self):
        states = await self.store.release([Release(self.lease, how=TryEnd.SUSPENDED, waits_for=("go",))])
        assert states == {self.id: State.QUEUED}

    async def sweep(self):
        return await self.store.sweep(now=datetime.now(UTC) + timedelta(seconds=3 * LEASE_S))

    async def run_after(self):
        return (await self.store.show(self.id))[0].run_after

    async def results(self):
        return [step.result for step in (await self.store.steps.load(self.id)).steps]

    async def blocked(self, call):
        """Starts a call, and returns its task once it waits for a lock."""
        task = asyncio.ensure_future(call)
        async with asyncio.timeout(60):
            while not await self.store.database.fetch(
                "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
            ):
                assert not task.done(), task.result()
                await asyncio.sleep(0.005)
        return task

    @asynccontextmanager
    async def uncommitted(self):
        """Runs the store's statements in one transaction, which commits at the end of the block."""
        conn, sql = await self.connect("READ COMMITTED"), self.store._sql
        run_on(sql, conn)
        yield
        del sql.fetch
        await conn.execute("COMMIT")


@pytest.fixture(scope="module")
def target(server):
    with server.database() as dsn:
        asyncio.run(up(Target(dsn)))
        yield Target(dsn)


@pytest.fixture
async def scene(target):
    database = Database(target, size=3)
    scene = Scene(Store(database, holder=HOLDER))
    try:
        await empty(database)
        await scene.store.enqueue(NewJob("work"))
        await scene.claim()
        yield scene
    finally:
        for conn in scene.connections:
            await conn.close()
        await database.stop()


@pytest.mark.ci
async def test_a_signal_that_commits_while_the_job_is_being_suspended_wakes_it(scene):
    await scene.wait()
    sender = await scene.connect()
    async with scene.uncommitted():
        await scene.suspend()
        sending = await scene.blocked(scene.signal(sender))
    assert await sending is True
    await scene.claim()
    assert await scene.results() == ["1"]


async def test_a_job_that_is_suspended_while_a_signal_commits_is_due(scene):
    await scene.wait()
    sender = await scene.connect("READ COMMITTED")
    # The signal is delivered at once, as it would be in the first half of the commit.
    await sender.execute("SET CONSTRAINTS ALL IMMEDIATE")
    assert await scene.signal(sender) is True
    assert await scene.store.renew([Renewal(scene.lease, LEASE_S, None)]) == {scene.id: False}
    await scene.suspend()
    await sender.execute("COMMIT")
    await scene.claim()
    assert await scene.results() == ["1"]


async def test_an_open_transaction_with_a_signal_blocks_nothing_and_wakes_the_job_when_it_commits(scene):
    sender, listener, notified = await scene.connect("READ COMMITTED"), await scene.connect(), asyncio.Event()
    assert [await scene.signal(sender, value) for value in "12"] == [True, False]
    assert await scene.store.renew([Renewal(scene.lease, LEASE_S, None)]) == {scene.id: False}
    assert (await scene.wait()).state == "waiting"
    await scene.suspend()
    assert await scene.run_after() == NEVER
    assert await listener.fetchval("SELECT rota.demand()") == 0

    await listener.add_listener(channel("rota"), lambda *_: notified.set())
    await scene.store.wait(HOLDER, kinds=["work"], seconds=3600)
    before_commit = await scene.store.clock()
    await sender.execute("COMMIT")
    await asyncio.wait_for(notified.wait(), 60)
    # A job that was due from the start of the transaction would be behind the claim cursors.
    assert before_commit <= await scene.run_after() <= await scene.store.clock()
    assert await listener.fetchval("SELECT rota.demand()") == 1
    assert await scene.results() == ["1"]
    assert await listener.fetch("SELECT FROM rota.pending_signals") == []


async def test_a_suspended_job_can_be_cancelled_beside_an_open_transaction_with_a_signal(scene):
    await scene.wait()
    await scene.suspend()
    sender = await scene.connect("READ COMMITTED")
    await scene.signal(sender)
    assert await scene.store.cancel([scene.id]) == {scene.id: State.CANCELLED}
    await sender.execute("DELETE FROM rota.ended_jobs; COMMIT")
    assert await scene.results() == []


@pytest.mark.parametrize(("end", "results"), [("COMMIT", ["1"]), ("ROLLBACK", ["2"])])
async def test_a_second_signal_waits_for_the_transaction_of_the_first(scene, end, results):
    first, second = await scene.connect("READ COMMITTED"), await scene.connect()
    await scene.signal(first, "1")
    sending = await scene.blocked(scene.signal(second, "2"))
    await first.execute(end)
    assert await sending is (end == "ROLLBACK")
    assert await scene.results() == results


@pytest.mark.parametrize(("end", "state"), [("COMMIT", "done"), ("ROLLBACK", "timed_out")])
async def test_a_wait_does_not_time_out_while_its_signal_is_uncommitted(scene, end, state):
    sender = await scene.connect("READ COMMITTED")
    await scene.signal(sender)
    step = await scene.wait(timeout_s=0)
    assert (step.state, step.due_in_s) == ("waiting", 1)
    await sender.execute(end)
    (step,) = await scene.store.steps.write([Wait(scene.lease, "go", 1, 0)], now=step.due_at)
    assert step.state == state


async def test_a_signal_is_refused_if_the_timeout_commits_first(scene):
    sender = await scene.connect()
    async with scene.uncommitted():
        assert (await scene.wait(timeout_s=0)).state == "timed_out"
        sending = await scene.blocked(scene.signal(sender))
    with pytest.raises(SignalRefused, match="timed out"):
        await sending


@pytest.mark.parametrize("isolation", ["REPEATABLE READ", "SERIALIZABLE"])
@pytest.mark.parametrize("unseen", ["wait", "suspension", "timeout"])
async def test_a_transaction_whose_snapshot_misses_the_wait_fails_instead_of_losing_the_signal(
    scene, isolation, unseen
):
    if unseen == "suspension":
        await scene.wait()
    sender = await scene.connect(isolation)
    if (await scene.wait(0 if unseen == "timeout" else None)).state == "waiting":
        await scene.suspend()
    await scene.signal(sender)
    with pytest.raises(asyncpg.SerializationError):
        await sender.execute("COMMIT")
    assert await scene.results() == [None]


@pytest.mark.parametrize("suspended", [False, True])
async def test_a_repeatable_read_signal_is_delivered_if_the_wait_has_not_changed(scene, suspended):
    await scene.wait()
    if suspended:
        await scene.suspend()
    sender = await scene.connect("REPEATABLE READ")
    await scene.store.renew([Renewal(scene.lease, LEASE_S, None)])
    assert await scene.signal(sender) is True
    await sender.execute("COMMIT")
    assert await scene.results() == ["1"]
    assert await scene.run_after() < NEVER


@pytest.mark.ci
@pytest.mark.parametrize("renewed", [False, True])
@pytest.mark.parametrize("end", ["sweep", "release", "retry", "finish"])
async def test_a_write_that_began_before_its_lease_ended_records_nothing(scene, end, renewed):
    gate, writer = await scene.connect(), await scene.connect()
    await gate.execute("SELECT pg_advisory_lock(1)")
    # The statement takes its snapshot, and then waits before it reads the job.
    names = f"CAST({number_of('record_steps.sql', 'names')} AS text[])"
    text = queue_sql("record_steps.sql", "rota").replace(names, f"(SELECT {names} FROM pg_advisory_xact_lock(1))")
    args = arguments("record_steps.sql", **record_parameters([Succeeded(scene.lease, "a", 1, "1")], holder=HOLDER))
    writing = await scene.blocked(writer.fetch(text, *args))
    if renewed:
        await scene.store.renew([Renewal(scene.lease, LEASE_S, None)])
    if end == "sweep":
        assert await scene.sweep()
    elif end == "release":
        assert await scene.store.release([Release(scene.lease)])
    else:
        assert await scene.store.finish([Finish(scene.lease, Outcome.RETRY if end == "retry" else Outcome.DONE)])
    await gate.execute("SELECT pg_advisory_unlock(1)")
    assert await writing == []
    assert await scene.results() == []


async def test_a_lease_can_be_renewed_but_not_taken_while_a_step_is_uncommitted(scene):
    conn = await scene.connect("READ COMMITTED")
    await record_on(conn, Succeeded(scene.lease, "a", 1, "1"), holder=HOLDER, schema="rota")
    assert await scene.store.renew([Renewal(scene.lease, LEASE_S, None)]) == {scene.id: False}
    assert await scene.sweep() == []
    await conn.execute("COMMIT")
    assert len(await scene.sweep()) == 1
    assert await scene.results() == ["1"]


async def test_another_holder_of_the_same_epoch_records_nothing(scene):
    other = Store(scene.store.database, holder=Holder("there:2:bb"))
    assert await other.steps.write([Succeeded(scene.lease, "a", 1, "1"), Wait(scene.lease, "b", 2)]) == [Rejected()] * 2


async def test_a_write_that_is_repeated_before_the_first_has_committed_returns_the_first(scene):
    conn = await scene.connect("READ COMMITTED")
    first = await record_on(conn, Succeeded(scene.lease, "a", 1, "1"), holder=HOLDER, schema="rota")
    repeating = await scene.blocked(scene.store.steps.write([Succeeded(scene.lease, "a", 1, "2")]))
    await conn.execute("COMMIT")
    assert await repeating == [first]


async def test_a_write_that_the_database_refuses_does_not_fail_the_others(scene):
    writes = [Succeeded(scene.lease, "a", 1, "1"), Failed(scene.lease, "b", 2, "E", "\0", None)]
    good, bad, long = await scene.store.steps.write([*writes, Wait(scene.lease, "c", 3, 1e300)])
    assert (good.state, long.state) == ("done", "waiting")
    assert "cannot store" in bad.reason


async def test_an_uncommitted_wake_up_blocks_nothing_and_takes_effect_at_its_commit(scene):
    await scene.store.steps.write([Sleep(scene.lease, "go", 1, until=NEVER)])
    undone, conn = await scene.connect("READ COMMITTED"), await scene.connect("READ COMMITTED")
    with pytest.raises(JobNotFound):
        await end_sleeps_on(conn, JobId(uuid4()), None, schema="rota")
    assert [await end_sleeps_on(one, scene.id, None, schema="rota") for one in (undone, conn)] == [True, True]
    await scene.suspend()
    await undone.execute("ROLLBACK")
    assert await scene.run_after() == NEVER
    await conn.execute("COMMIT")
    assert await scene.run_after() < NEVER
    assert await conn.fetch("SELECT FROM rota.pending_wakes") == []


async def test_a_wake_up_that_waits_for_the_suspension_wakes_the_job(scene):
    await scene.store.steps.write([Sleep(scene.lease, "go", 1, until=NEVER)])
    worker = await scene.connect("READ COMMITTED")
    await worker.execute(
        "UPDATE rota.open_jobs SET state = 'queued', lease_until = NULL, "
        """run_after = rota.suspend_at(id, lease_epoch, kind, '["go"]', now())"""
    )
    waking = await scene.blocked(scene.store.steps.end_sleeps(scene.id, "go"))
    await worker.execute("COMMIT")
    assert await waking is True and await scene.run_after() < NEVER


async def test_a_cancel_that_waits_for_the_first_step_call_asks_for_compensation(scene):
    worker = await scene.connect("READ COMMITTED")
    await worker.fetch(queue_sql("compensation_request.sql", "rota"), scene.id, scene.lease.epoch, None, False)
    cancelling = await scene.blocked(scene.store.cancel([scene.id], reason="Not wanted"))
    await worker.execute("COMMIT")
    await cancelling
    assert (await scene.store.show(scene.id))[0].cancel_asked_at is None
    assert await scene.store.steps.compensation_request(scene.lease) == "Not wanted"


async def test_a_first_step_call_that_waits_for_a_cancel_sees_it(scene):
    operator = await scene.connect("READ COMMITTED")
    await operator.fetch(queue_sql("cancel.sql", "rota"), [scene.id], "Not wanted", None, False)
    asking = await scene.blocked(scene.store.steps.compensation_request(scene.lease))
    await operator.execute("COMMIT")
    assert await asking == "Not wanted"
