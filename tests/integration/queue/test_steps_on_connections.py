"""Signals and steps commit with the caller's transaction, with every supported library, and from SQL."""

import asyncio
from contextlib import closing
from uuid import UUID

import psycopg
import pydantic
import pytest

import rota
from rota.model.ids import Holder
from rota.model.lease import Lease
from rota.queue.client.io.steps import record_on, record_on_sync
from rota.queue.steps import Rejected, Succeeded
from tests.claims import AS_WORKER
from tests.integration.queue.callers_libraries import DRIVERS

HOLDER = Holder("here:1:aa")
TEXT = "Zoë 100% %s $1 :name 'single'"


@pytest.fixture(scope="module")
def dsn(default_server):
    with default_server.database(template=default_server.template()) as address:
        yield address


@pytest.fixture
def sql(dsn):
    with psycopg.connect(dsn, autocommit=True) as conn:
        yield conn


@pytest.fixture
def job_id(sql):
    """A job that `HOLDER` runs."""
    (job_id,) = sql.execute("SELECT id FROM rota.enqueue('work')").fetchone()
    sql.execute(
        f"UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = %s WHERE id = %s AND {AS_WORKER}",
        [HOLDER, job_id],
    )
    return job_id


@pytest.fixture(params=DRIVERS)
def caller(request, dsn):
    with closing(request.param(dsn)) as opened:
        yield opened


def stored(sql, job_id):
    return dict(sql.execute("SELECT name, result FROM rota.steps WHERE job_id = %s", [job_id]))


@pytest.mark.ci
def test_a_signal_commits_with_the_callers_transaction(caller, sql, job_id):
    # It has no database of its own.
    app = rota.App(settings=rota.Settings())

    def signal(job, name, value):
        if caller.is_async:
            return caller.run(app.signal(job, name, value, conn=caller.conn))
        return app.sync.signal(job, name, value, conn=caller.conn)

    caller.begin()
    assert signal(job_id, TEXT, 1) is True
    caller.rollback()

    caller.begin()
    with pytest.raises(rota.JobNotFound):
        signal(UUID(int=7), TEXT, 2)
    caller.in_savepoint(lambda: signal(job_id, TEXT, 3))
    assert [signal(job_id, TEXT, value) for value in ({"by": TEXT}, 4)] == [True, False]
    assert stored(sql, job_id) == {}
    caller.commit()
    assert stored(sql, job_id) == {TEXT: f'{{"by":"{TEXT}"}}'}

    with pytest.raises(rota.EnqueueError, match=r"signal\(…\)"):
        if caller.is_async:
            app.sync.signal(job_id, "other", conn=caller.conn)
        else:
            asyncio.run(app.signal(job_id, "other", conn=caller.conn))


def test_a_step_commits_with_the_callers_transaction(caller, sql, job_id):
    def record(result, *, epoch=1):
        write = Succeeded(Lease(job_id, epoch), TEXT, 1, result, ran_s=0.5)
        if caller.is_async:
            return caller.run(record_on(caller.conn, write, holder=HOLDER, schema="rota"))
        return record_on_sync(caller.conn, write, holder=HOLDER, schema="rota")

    caller.begin()
    record("1")
    caller.rollback()

    caller.begin()
    assert record("2", epoch=2) == Rejected()
    step = record('{"b":1,"a":2}')
    assert (step.state, (step.ended_at - step.started_at).total_seconds()) == ("done", 0.5)
    assert record("3") == Rejected("it is already recorded")
    assert stored(sql, job_id) == {}
    caller.commit()
    assert stored(sql, job_id) == {TEXT: '{"b":1,"a":2}'}


def test_a_signal_without_a_connection_commits_at_once(dsn, sql, job_id):
    app = rota.App(dsn=dsn)
    assert app.sync.signal(str(job_id), "default") is True
    assert app.sync.signal(job_id, "none", None) is True
    assert app.sync.signal(job_id, "none", 1) is False
    assert stored(sql, job_id) == {"default": "true", "none": "null"}


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        (None, 1, "Invalid signal name None"),
        ("x" * 201, 1, "1 to 200 characters"),
        ("a\0", 1, "signal name 'a"),
        ("go", object(), "signal 'go'"),
        ("go", float("nan"), "signal 'go'"),
        ("go", "x" * 2**20, "signal 'go' has 1,048,578 bytes"),
        ("go", Login(password="hidden"), "signal 'go'.* is a secret"),
    ],
    ids=range(7),
)
def test_an_invalid_signal_is_refused_before_any_database_is_used(name, value, message):
    with pytest.raises(rota.SignalRefused, match=message):
        rota.App(settings=rota.Settings()).sync.signal(UUID(int=7), name, value)


def test_the_sql_function_raises_its_refusals(sql, job_id):
    send = "SELECT rota.signal(%s, 'default'), rota.signal(%s, 'null', NULL), rota.signal(%s, 'null', '1')"
    assert sql.execute(send, [job_id] * 3).fetchone() == (True, True, False)
    assert stored(sql, job_id) == {"default": "true", "null": "null"}
    for args in ([None, "go"], [job_id, None], [job_id, ""]):
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="rota: the signal"):
            sql.execute("SELECT rota.signal(%s, %s)", args)
    with pytest.raises(psycopg.errors.NoDataFound, match="rota: there is no job"):
        sql.execute("SELECT rota.signal(%s, 'go')", [UUID(int=7)])
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="runner's session"):
        sql.execute("SELECT rota.signal(id, 'go') FROM rota.enqueue('session', place => 'CloudPool')")
