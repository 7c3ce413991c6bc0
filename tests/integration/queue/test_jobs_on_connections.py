"""`cancel`, `find`, `status` and `app.jobs` run in the caller's transaction, with every supported library."""

import threading
from contextlib import closing
from datetime import UTC
from uuid import uuid4

import psycopg
import pytest

import rota
from rota.queue.admin.answers import JobChanges
from tests.claims import AS_WORKER
from tests.integration.queue.callers_libraries import (
    CALLERS,
    DRIVERS,
    Asyncpg,
    Django,
    Psycopg,
    Psycopg2,
    SqlalchemyAsync,
)

EVERYDAY = (Asyncpg, Django, Psycopg, Psycopg2, SqlalchemyAsync)
EACH_CALLER = [one if one in EVERYDAY else pytest.param(one, marks=pytest.mark.ci) for one in CALLERS]
EACH_DRIVER = [one if one in EVERYDAY else pytest.param(one, marks=pytest.mark.ci) for one in DRIVERS]
TEXT = "Zoë 100% %s $1 :name 'single' \"double\" {a,b}"
SETTINGS = "SELECT name, setting FROM pg_settings WHERE strpos(name, '.') = 0 ORDER BY name"
KEY = rota.open_key("reminder")


class Calls:
    """Calls the methods of an app that has no database of its own, on a caller's connection."""

    def __init__(self, caller) -> None:
        self._caller = caller
        self._app = rota.App(settings=rota.Settings())

    def __call__(self, name, *args, **options):
        method = self._app if self._caller.is_async else self._app.sync
        for part in name.split("."):
            method = getattr(method, part)
        result = method(*args, conn=self._caller.conn, **options)
        return self._caller.run(result) if self._caller.is_async else result


@pytest.fixture(scope="module")
def dsn(default_server):
    with default_server.database(template=default_server.template()) as address:
        yield address


@pytest.fixture
def sql(dsn):
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute("DELETE FROM rota.open_jobs; DELETE FROM rota.ended_jobs; DELETE FROM rota.batches")
        yield conn


@pytest.fixture
def outside(dsn, sql):
    """Calls that commit at once."""
    with closing(Psycopg(dsn)) as other:
        other.autocommit()
        yield Calls(other)


@pytest.fixture
def caller(request, dsn, sql):
    with closing(getattr(request, "param", Psycopg)(dsn)) as opened:
        yield opened


@pytest.fixture
def call(caller):
    return Calls(caller)


def queued(sql):
    return [row[0] for row in sql.execute("SELECT id FROM rota.open_jobs WHERE state = 'queued' ORDER BY id")]


def start(sql, job, *, compensates=None):
    sql.execute(
        "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'here:1:aa', compensates = %s "
        f"WHERE id = %s AND {AS_WORKER}",
        [compensates, job.id],
    )


def replace_reminder(call):
    call("jobs.cancel", task="remind", payload={"text": TEXT})
    return call("enqueue", "remind", {"text": TEXT}, delay_s=3600, dedupe=KEY)


@pytest.mark.parametrize("caller", EACH_CALLER, indirect=True)
def test_a_job_is_replaced_only_if_the_transaction_commits(caller, call, outside, sql):
    old = replace_reminder(outside)
    caller.begin()
    settings = caller.execute(SETTINGS)
    assert replace_reminder(call).created
    assert call("status", old).state == "cancelled" and queued(sql) == [old.id]
    assert caller.execute(SETTINGS) == settings
    caller.rollback()
    assert queued(sql) == [old.id]

    caller.begin()
    first, second = replace_reminder(call), replace_reminder(call)
    assert call("find", KEY).id == second.id != first.id
    caller.commit()
    assert queued(sql) == [second.id] and caller.execute(SETTINGS) == settings


@pytest.mark.parametrize("caller", EACH_CALLER, indirect=True)
def test_a_refused_call_leaves_the_transaction_as_it_was(caller, call, outside, sql):
    new, holder = rota.App().new, outside("enqueue", "remind", dedupe=KEY, tenant="a")
    caller.begin()
    kept = [call("enqueue", "kept", dedupe=rota.open_key("free")).id]
    for options in ({"dedupe": KEY, "tenant": "b"}, {"after": [uuid4()]}):
        with pytest.raises(rota.EnqueueError, match="job 1 of this enqueue"):
            call("enqueue", "remind", **options)
        for name in ("enqueue_many", "enqueue_batch"):
            with pytest.raises(rota.EnqueueError, match="job 2 of this enqueue"):
                call(name, [new("undone"), new("remind", **options)])
    sql.execute(
        "INSERT INTO rota.declared_kinds (kind, roles, limits, time_zone) VALUES ('local', '{}', '{}', 'Asia/Tokyo') "
        "ON CONFLICT DO NOTHING"
    )
    with pytest.raises(rota.EnqueueError, match="has no time zone"):
        call("schedules.set", "morning", "local", cron="0 9 * * *")
    kept.append(call("enqueue", "kept").id)
    caller.commit()
    assert set(queued(sql)) == {holder.id, *kept}


def test_a_wait_needs_the_commit_if_a_job_that_runs_earlier_does(call, caller, outside):
    first, other = outside("enqueue", "first"), outside("enqueue", "other")
    second = outside("enqueue", "second", after=[first])
    third, cancelled = (outside("enqueue", "third", after=[other, second]) for _ in range(2))
    outside("cancel", cancelled)
    caller.begin()
    call("signal", first, "go")
    for job, expected in ((first, True), (second, True), (third, True), (other, False), (cancelled, False)):
        assert caller.execute(f"SELECT rota.awaits_own_commit('{job.id}')") == [(expected,)]


def test_a_plain_enqueue_is_one_statement(call, caller):
    statements = []

    class Counting(psycopg.Cursor):
        def execute(self, query, *args, **options):
            statements.append(query)
            return super().execute(query, *args, **options)

    caller.begin()
    caller.conn.cursor_factory = Counting
    call("enqueue", "remind", tenant="a", delay_s=5, queue="mail")
    call("enqueue_many", [rota.App().new("remind")] * 2)
    assert len(statements) == 2


@pytest.mark.parametrize("caller", [Django], indirect=True)
def test_django_knows_of_an_error_that_has_aborted_its_transaction(caller):
    app, callbacks = rota.App(settings=rota.Settings(schema="nowhere")), []
    with caller.transaction.atomic():
        caller.transaction.on_commit(lambda: callbacks.append(1))
        with pytest.raises(rota.SchemaError):
            app.sync.enqueue("remind", conn=caller.conn)
    assert not callbacks


@pytest.mark.parametrize("caller", EACH_CALLER, indirect=True)
def test_uncommitted_jobs_look_as_they_do_after_the_commit(dsn, caller, call, sql):
    caller.begin()
    caller.execute("SET LOCAL TIME ZONE 'Asia/Kathmandu'")
    options = {"tenant": TEXT, "queue": "mail", "metadata": {TEXT: TEXT}}
    parent = call("enqueue", "remind", {"n": 1}, delay_s=60, **options)
    child = call("enqueue", "remind", {"n": 2}, parent=parent.id, after=[parent])
    (batched,) = call("enqueue_batch", [rota.App().new("part", parent=child.id)]).jobs
    caller.execute("""UPDATE rota.open_jobs SET progress = '{"fraction": 0.5}'""")

    assert call("jobs.count", newer_s=60, older_s=0, payload={"n": 1}, **options) == 1
    assert call("jobs.count", metadata=options["metadata"]) == call("jobs.count", ids=[child], state="queued") == 1
    assert call("jobs.count", since_s=60) == call("jobs.count", ids=[]) == 0
    assert call("jobs.count", tenant=rota.NO_TENANT) == 2
    status, listed = call("status", child), call("jobs.list")
    assert status.waiting_for is not None and status.created_at.tzinfo is UTC
    caller.commit()
    own = rota.App(settings=rota.Settings(dsn=dsn)).sync
    assert (status, listed) == (own.status(child), own.jobs.list())

    caller.begin()
    assert call("cancel", parent, children=True, reason=TEXT) == "cancelled"
    assert call("status", batched).error == TEXT
    caller.commit()
    assert queued(sql) == []


@pytest.mark.parametrize("caller", EACH_DRIVER, indirect=True)
def test_a_retry_commits_with_the_transaction(caller, call, outside, sql):
    first, held = outside("enqueue", "load"), outside("enqueue", "load", dedupe=KEY)
    dependent = outside("enqueue", "later", after=[first])
    outside("jobs.cancel", task="load")
    holder = outside("enqueue", "other", dedupe=KEY)
    for end, expected in ((caller.rollback, [holder.id]), (caller.commit, [first.id, dependent.id, holder.id])):
        caller.begin()
        changes = call("jobs.retry", task="load", state="cancelled", restart=True, dependents=True)
        assert changes == JobChanges([dependent.id, first.id], {held.id: "key_held"})
        assert call("status", first).state == "queued" and queued(sql) == [holder.id]
        end()
        assert queued(sql) == expected


def test_a_retry_reports_the_jobs_that_the_commit_cancels_again(caller, call, outside, sql):
    first = outside("enqueue", "load")
    second = outside("enqueue", "load", after=[first])
    third = outside("enqueue", "load", after=[second])
    outside("cancel", first)
    changes = call("jobs.retry", ids=[second], dependents=True)
    caller.commit()
    assert changes == JobChanges([], {second.id: "cancelled_again", third.id: "cancelled_again"})
    assert queued(sql) == []


def test_a_job_is_cancelled_and_retried_in_one_transaction(caller, call, outside, sql):
    first = outside("enqueue", "load", dedupe=KEY)
    dependent = outside("enqueue", "later", after=[first])
    call("cancel", first)
    assert call("jobs.retry", ids=[first], dependents=True) == JobChanges([first.id], {})
    caller.commit()
    assert queued(sql) == [first.id, dependent.id]


@pytest.mark.parametrize("caller", [Asyncpg, Django, Psycopg, Psycopg2], indirect=True)
def test_a_connection_in_autocommit_commits_the_call(caller, call, outside, sql):
    parent = outside("enqueue", "remind")
    child = outside("enqueue", "remind", parent=parent.id)
    caller.autocommit()
    settings = caller.execute(SETTINGS)
    assert call("jobs.cancel", ids=[parent], children=True) == JobChanges([child.id, parent.id], {})
    assert queued(sql) == [] and caller.execute(SETTINGS) == settings


def test_a_refusal_leaves_the_transaction_as_it_was(caller, call, outside):
    outside("enqueue", "mail", {"__sealed__": "", "args": [7]})
    caller.execute("SET LOCAL jit_above_cost = 123456")
    settings = caller.execute(SETTINGS)
    with pytest.raises(rota.SettingsError):
        call("jobs.cancel", task="mail", payload={"user": 7})
    with pytest.raises(rota.JobNotFound):
        call("status", "0" * 32)
    assert caller.execute(SETTINGS) == settings


def test_jobs_that_were_committed_after_the_transaction_began_match(caller, call, outside, sql):
    caller.execute("SELECT 1")
    replace_reminder(outside)
    new = replace_reminder(call)
    caller.commit()
    assert new.created and queued(sql) == [new.id]


def test_batches_dependents_and_order_keys_follow_the_commit(caller, call, outside, sql):
    batch = outside("enqueue_batch", [rota.App().new("part", order_key="k")], then=("report", {}))
    (part,) = batch.jobs
    dependent, next_in_order = outside("enqueue", "later", after=[part]), outside("enqueue", "next", order_key="k")
    for name, arguments in (("cancel", {"job_id": part}), ("jobs.cancel", {"task": "part"})):
        caller.rollback()
        assert queued(sql) == [part.id, dependent.id, next_in_order.id]
        call(name, **arguments)
        assert call("jobs.count", task="report") == 1 and outside("jobs.count", task="report") == 0
    caller.commit()
    assert outside("status", dependent).state == "cancelled"
    assert [(job.task, job.waiting_for) for job in outside("jobs.list", state="queued")] == [
        ("report", None),
        ("next", None),
    ]


def test_a_worker_is_asked_to_stop_at_the_commit(caller, call, outside, sql):
    job = outside("enqueue", "remind")
    start(sql, job)
    sql.execute("LISTEN rota_wake")
    assert call("cancel", job) == rota.State.RUNNING
    caller.rollback()
    assert sql.execute("SELECT cancel_asked_at FROM rota.open_jobs").fetchall() == [(None,)]
    assert call("jobs.cancel", task="remind").changed == [job.id]
    caller.commit()
    assert [notice.payload for notice in sql.notifies(timeout=30, stop_after=1)] == ["!here:1:aa"]


def test_a_child_from_before_the_request_is_not_part_of_the_compensation(caller, call, outside, sql):
    parent = outside("enqueue", "trip")
    start(sql, parent, compensates=True)
    caller.execute("SELECT 1")
    child = outside("enqueue", "book", parent=parent.id)
    assert call("cancel", parent, children=True) == rota.State.RUNNING
    assert call("status", child).state == "cancelled"


def test_a_blocking_call_waits_briefly_for_a_locked_job(dsn, caller, call, outside):
    job = outside("enqueue", "remind")
    with psycopg.connect(dsn) as other:
        other.execute("SELECT FROM rota.open_jobs FOR UPDATE")
        release = threading.Timer(0.05, other.rollback)
        release.start()
        changes = call("jobs.cancel", task="remind")
        release.join()
    assert changes in (JobChanges([job.id], {}), JobChanges([], {job.id: "locked"}))


async def test_the_connection_selects_one_of_several_databases(dsn, outside):
    job = outside("enqueue", "remind", tenant="acme", dedupe=KEY)
    app = rota.App(settings=rota.Settings(databases={"eu": "embedded:/unused/eu", "us": "embedded:/unused/us"}))
    app.tenant_database(lambda _: "eu")
    async with await psycopg.AsyncConnection.connect(dsn) as conn:
        assert (await app.find(KEY, conn=conn)).id == (await app.status(job, conn=conn)).id == job.id
        assert await app.jobs.count(task="remind", conn=conn) == 1
        assert await app.cancel(job, conn=conn) == "cancelled"


async def test_a_connection_of_the_wrong_kind_is_refused(dsn, sql):
    app = rota.App(settings=rota.Settings())
    with pytest.raises(rota.EnqueueError, match=r"synchronous\. Call the method of `app\.sync`"):
        await app.jobs.count(conn=sql)
    async with await psycopg.AsyncConnection.connect(dsn) as conn:
        with pytest.raises(rota.EnqueueError, match="is asynchronous"):
            app.sync.find(KEY, conn=conn)
    with pytest.raises(rota.EnqueueError, match="It takes an asyncpg Connection"):
        app.sync.jobs.cancel(task="remind", conn="default")
