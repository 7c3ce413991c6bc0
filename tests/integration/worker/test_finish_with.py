"""`FinishWith` on a connection of every supported database library."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from typing import Any
from uuid import uuid4

import psycopg
import pytest
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import BatchId, Holder, JobId
from rota.model.lease import Lease
from rota.queue.client.io import batches
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob
from rota.worker.io.execution.ctx.finish_with import FinishWith
from tests.integration.queue.callers_libraries import (
    CALLERS,
    DRIVERS,
    Caller,
    Django,
    Psycopg,
    Psycopg2,
    PsycopgAsync,
    Sqlalchemy,
    SqlalchemyAsync,
)
from tests.postgres_servers import Server

HOLDER = Holder("here:1:aa")
SQLALCHEMY_CALLERS = [one for one in CALLERS if issubclass(one, Sqlalchemy | SqlalchemyAsync)]


class FakeHost:
    """A fake host that records, for each success written, whether it was known to have committed."""

    schema = "rota"
    holder = HOLDER
    last_progress = None
    written = None
    steps = None

    def __init__(self, *follow_ups: NewJob) -> None:
        self.follow_ups: Sequence[NewJob] = follow_ups
        self.reports: list[bool] = []

    def begin_finish(self) -> bool:
        return True

    async def flush_stream(self, *, blocking: bool) -> None:
        pass

    def received_cancellation(self) -> str | None:
        return None

    def intercept_success(self, finish: Finish) -> bool:
        return False

    def record_success(self, *, batch_id: BatchId | None, known_committed: bool) -> None:
        self.reports.append(known_committed)
        self.written = True


@pytest.fixture(scope="module")
def shared_dsn(default_server: Server) -> Iterator[str]:
    """One database for the whole module, with a table for the application's data."""
    with default_server.database(template=default_server.template()) as address:
        with psycopg.connect(address, autocommit=True) as conn:
            conn.execute("CREATE TABLE data (what text)")
        yield address


@pytest.fixture(params=CALLERS, ids=lambda library: library.__name__)
def caller(request: pytest.FixtureRequest, shared_dsn: str) -> Iterator[Caller]:
    """A connection of each library in turn, on an empty database."""
    made: Caller = request.param(shared_dsn)
    yield made
    made.close()
    with psycopg.connect(shared_dsn, autocommit=True) as conn:
        conn.execute("SET lock_timeout = '5s'")  # A leaked connection then fails one test instead of hanging the rest.
        conn.execute("TRUNCATE data, rota.open_jobs, rota.ended_jobs, rota.batches")


def lease_on(dsn: str, **options: Any) -> Lease:
    """Enqueues and claims a job, and returns its lease."""

    async def claim() -> Lease:
        database = Database(Target(dsn), size=1)
        store = Store(database)
        try:
            await store.enqueue(NewJob("work", **options))
            (job,) = await store.claim([ClaimRequest("work", 1, 300.0, 3)], holder=HOLDER)
            return job.lease
        finally:
            await database.stop()

    return asyncio.run(claim())


def committed(dsn: str, text: str) -> list[Any]:
    """Runs a query on a new connection, which sees only committed data."""
    with psycopg.connect(dsn, autocommit=True) as conn:
        return [row[0] for row in conn.execute(text).fetchall()]  # type: ignore[call-overload]


def block(caller: Caller, finish_with: FinishWith, work: Callable[[], Any]) -> None:
    """Runs `work` inside `with end` or `async with end`."""
    if not caller.is_async:
        with finish_with:
            work()
        return

    async def enter() -> None:
        await finish_with.__aenter__()

    run: Any = caller.run  # type: ignore[attr-defined]
    run(enter())
    try:
        work()
    except BaseException as error:
        run(finish_with.__aexit__(type(error), error, error.__traceback__))
        raise
    run(finish_with.__aexit__(None, None, None))


def insert(caller: Caller, what: str) -> None:
    caller.execute(f"INSERT INTO data VALUES ('{what}')")


@pytest.mark.ci
def test_a_block_opens_a_transaction_if_there_is_none(caller: Caller) -> None:
    lease, host = lease_on(caller.dsn), FakeHost(NewJob("next"))
    finish_with = FinishWith(caller.conn, lease=lease, host=host, result={"n": 1})
    block(caller, finish_with, lambda: insert(caller, "a"))
    assert host.reports == [False, True], "written, and then committed"
    assert committed(caller.dsn, "SELECT what FROM data") == ["a"]
    assert committed(caller.dsn, "SELECT result FROM rota.ended_jobs WHERE state = 'done'") == [{"n": 1}]
    assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs") == ["next"]


@pytest.mark.ci
def test_a_block_that_raises_commits_nothing(caller: Caller) -> None:
    lease, host = lease_on(caller.dsn), FakeHost(NewJob("next"))

    def work() -> None:
        insert(caller, "a")
        raise ValueError("no")

    with pytest.raises(ValueError, match="no"):
        block(caller, FinishWith(caller.conn, lease=lease, host=host, result=None), work)
    assert host.reports == []
    assert committed(caller.dsn, "SELECT what FROM data") == []
    assert committed(caller.dsn, "SELECT state FROM rota.open_jobs") == ["leased"]


@pytest.mark.ci
def test_a_rejected_success_rolls_back_the_data(caller: Caller) -> None:
    """A write with an old epoch is rejected."""
    lease, host = lease_on(caller.dsn), FakeHost(NewJob("next"))
    stale = Lease(lease.job_id, lease.epoch - 1)
    with pytest.raises(rota.LeaseLost):
        block(caller, FinishWith(caller.conn, lease=stale, host=host, result=None), lambda: insert(caller, "a"))
    assert host.reports == []
    assert committed(caller.dsn, "SELECT what FROM data") == []
    assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs WHERE state = 'leased'") == ["work"]


@pytest.mark.ci
def test_a_completion_from_a_former_lease_holder_is_refused(caller: Caller) -> None:
    """After a failover that lost claims, another holder may have the same epoch."""
    lease, host = lease_on(caller.dsn), FakeHost(NewJob("next"))
    host.holder = Holder("there:2:bb")
    with pytest.raises(rota.LeaseLost):
        block(caller, FinishWith(caller.conn, lease=lease, host=host, result=None), lambda: insert(caller, "a"))
    assert host.reports == []
    assert committed(caller.dsn, "SELECT what FROM data") == []
    assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs WHERE state = 'leased'") == ["work"]


@pytest.mark.ci
def test_the_callers_transaction_decides_whether_the_success_commits(caller: Caller) -> None:
    lease, host = lease_on(caller.dsn), FakeHost(NewJob("next"))
    for commits in (False, True):
        caller.begin()
        insert(caller, "a")
        block(caller, FinishWith(caller.conn, lease=lease, host=host, result=1), lambda: None)
        assert committed(caller.dsn, "SELECT what FROM data") == []
        (caller.commit if commits else caller.rollback)()
    assert host.reports == [False, False], "the block cannot know whether the caller commits"
    assert committed(caller.dsn, "SELECT what FROM data") == ["a"]
    assert committed(caller.dsn, "SELECT state FROM rota.ended_jobs") == ["done"]


def add_batch(caller: Any, *kinds: str, then: str = "{}") -> None:
    """Enqueues a batch with one job of each kind, and a follow-up with the payload `then`."""
    jobs, follow_up = [NewJob(kind) for kind in kinds], NewJob("then", then)
    if caller.is_async:
        caller.run(batches.add_on(caller.conn, jobs, then=follow_up, schema="rota"))
    else:
        batches.add_on_sync(caller.conn, jobs, then=follow_up, schema="rota")


def write_now(caller: Any, finish_with: FinishWith) -> None:
    """Writes the success with `await end` or `end.write()`."""

    async def awaited() -> None:
        await finish_with

    if caller.is_async:
        caller.run(awaited())
    else:
        finish_with.write()


def test_a_batch_as_the_first_statement_joins_the_callers_transaction(caller: Caller) -> None:
    """Most libraries send BEGIN with the first statement, and until then appear to have no transaction."""
    for kind, finish_with in (("taken back", caller.rollback), ("kept", caller.commit)):
        caller.begin()
        add_batch(caller, kind, kind)
        finish_with()
    assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs") == ["kept", "kept"]
    assert committed(caller.dsn, "SELECT jobs FROM rota.batches") == [2]


@pytest.mark.ci
def test_a_success_as_the_first_statement_joins_the_callers_transaction(caller: Caller) -> None:
    lease = lease_on(caller.dsn)
    caller.begin()
    write_now(caller, FinishWith(caller.conn, lease=lease, host=FakeHost(NewJob("next")), result=None))
    caller.rollback()
    assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs") == ["work"]


@pytest.mark.parametrize("caller", [Psycopg2], indirect=True)
@pytest.mark.parametrize("autocommit", [False, True])
def test_a_psycopg2_with_block_counts_as_a_transaction_before_its_first_statement(caller: Any, autocommit) -> None:
    lease, host = lease_on(caller.dsn), FakeHost()
    caller.conn.autocommit = autocommit
    with caller.conn:
        add_batch(caller, "taken back")
        caller.rollback()
    with caller.conn:
        block(caller, FinishWith(caller.conn, lease=lease, host=host, result=None), lambda: insert(caller, "a"))
        assert committed(caller.dsn, "SELECT what FROM data") == []
    assert host.reports == [False]
    assert committed(caller.dsn, "SELECT state FROM rota.jobs") == ["done"]


async def test_an_in_memory_queue_does_not_use_the_connection() -> None:
    host, lease, kept = FakeHost(), Lease(JobId(uuid4()), 1), []
    host.intercept_success = lambda finish: kept.append(finish.result) is None
    FinishWith(Session(), lease=lease, host=host, result=1).write()
    await FinishWith(AsyncSession(), lease=lease, host=host, result=2)
    assert kept == ["1", "2"]


@pytest.mark.parametrize("caller", [Psycopg, PsycopgAsync], indirect=True)
def test_a_psycopg_rollback_is_not_reported_as_a_success(caller: Caller) -> None:
    lease, host = lease_on(caller.dsn), FakeHost()

    def work() -> None:
        raise psycopg.Rollback

    with pytest.raises(psycopg.Rollback):
        block(caller, FinishWith(caller.conn, lease=lease, host=host, result=None), work)
    assert host.reports == []


@pytest.mark.parametrize("caller", [Django], indirect=True)
def test_django_without_autocommit_leaves_the_commit_to_the_caller(caller: Any) -> None:
    lease, host = lease_on(caller.dsn), FakeHost()
    caller.conn.set_autocommit(False)
    block(caller, FinishWith(caller.conn, lease=lease, host=host, result=None), lambda: None)
    assert (host.reports, committed(caller.dsn, "SELECT state FROM rota.jobs")) == ([False], ["leased"])


def without_sqlalchemy(callers: Sequence[type[Caller]]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("caller", [one for one in callers if one not in SQLALCHEMY_CALLERS], indirect=True)


class TestInAutocommitMode:
    @without_sqlalchemy(CALLERS)
    def test_a_batch_is_atomic(self, caller: Caller) -> None:
        caller.autocommit()
        with pytest.raises(rota.EnqueueError):
            add_batch(caller, "good", "")
        with pytest.raises(Exception, match="json"):
            add_batch(caller, "good", then="{")
        add_batch(caller, "one", "two")
        assert committed(caller.dsn, "SELECT kind FROM rota.open_jobs ORDER BY id") == ["one", "two"]
        assert committed(caller.dsn, "SELECT jobs FROM rota.batches") == [2]

    @without_sqlalchemy(DRIVERS)
    def test_a_block_is_one_transaction(self, caller: Caller) -> None:
        caller.autocommit()
        test_a_rejected_success_rolls_back_the_data(caller)

    @without_sqlalchemy(DRIVERS)
    def test_a_success_and_its_follow_ups_are_atomic(self, caller: Caller) -> None:
        lease = lease_on(caller.dsn)
        caller.autocommit()
        with pytest.raises(rota.EnqueueError):
            write_now(caller, FinishWith(caller.conn, lease=lease, host=FakeHost(NewJob("")), result=None))
        assert committed(caller.dsn, "SELECT state FROM rota.jobs") == ["leased"]
        write_now(caller, FinishWith(caller.conn, lease=lease, host=FakeHost(NewJob("next")), result=None))
        assert committed(caller.dsn, "SELECT state FROM rota.jobs ORDER BY state") == ["done", "queued"]


@pytest.mark.ci
@pytest.mark.parametrize("caller", SQLALCHEMY_CALLERS, indirect=True)
def test_sqlalchemy_in_autocommit_is_refused_before_anything_is_written(caller: Caller) -> None:
    caller.autocommit()
    finish_with = FinishWith(caller.conn, lease=lease_on(caller.dsn), host=FakeHost(NewJob("next")), result=None)
    for write in (
        lambda: block(caller, finish_with, lambda: insert(caller, "a")),
        lambda: write_now(caller, finish_with),
        lambda: add_batch(caller, "one"),
    ):
        with pytest.raises(rota.EnqueueError, match="AUTOCOMMIT"):
            write()
    assert committed(caller.dsn, "SELECT what FROM data UNION ALL SELECT state FROM rota.jobs") == ["leased"]
