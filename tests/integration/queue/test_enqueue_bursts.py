"""`app.sync.enqueue` in quick succession, which runs on a direct connection in the caller's thread."""

import asyncio
import contextlib
import gc
import signal
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import msgspec
import psycopg
import pytest

import rota
from rota.io import sync_bridge
from rota.io.postgres import bursts, database, direct, framework
from rota.io.postgres.direct import DirectConnection
from rota.queue.io.statements import queue_sql
from rota.queue.job import NewJob
from tests.faults.proxy import Proxy
from tests.integration.io.test_connection_strings import USES_TLS, tcp_server
from tests.integration.programs import run, until
from tests.integration.queue.test_app_anywhere import JOBS, OTHERS, app_of
from tests.poolers import pgbouncer

SESSIONS = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota'"
BLOCKED = f"SELECT count(*) {SESSIONS} AND wait_event_type = 'Lock'"

with_narrow_grants = pytest.mark.parametrize(
    "grants",
    [
        "GRANT INSERT ON rota.open_jobs TO {role}; GRANT SELECT ON rota.waiting TO {role}",
        "ALTER FUNCTION rota.enqueue SECURITY DEFINER",
    ],
)


def narrow_dsn(dsn, psql, grants):
    role = f"narrow_{uuid.uuid4().hex}"
    psql(dsn, f"CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA rota TO {role}; {grants.format(role=role)}")
    return f"postgresql://{role}@{dsn.partition('@')[2]}"


@pytest.fixture(autouse=True)
def sent_directly(monkeypatch):
    """Makes one call a burst that never ends, and lists the thread of each job that a direct connection stores."""
    threads, fetch = [], DirectConnection.fetch

    def recording_fetch(conn, text, args):
        rows = fetch(conn, text, args)
        if args and rows:
            threads.append(threading.current_thread())
        return rows

    sync_bridge._Process.at_exit()
    monkeypatch.setattr(DirectConnection, "fetch", recording_fetch)
    monkeypatch.setattr(bursts, "BURST_CALLS", 1)
    monkeypatch.setattr(bursts, "WINDOW_S", 3600)
    monkeypatch.setattr(sync_bridge, "IDLE_S", 3600)
    monkeypatch.setattr(sync_bridge, "EXIT_S", 60)
    monkeypatch.setattr(direct, "CANCEL_TIMEOUT_S", 60)
    monkeypatch.setattr(database, "CONNECT_TIMEOUT_S", 120)
    monkeypatch.setitem(database._SESSION_SETTINGS, "lock_timeout", "0")
    yield threads
    sync_bridge._Process.at_exit()


@pytest.fixture
def bursting(sent_directly, psql, migrated_dsn):
    """Returns an app whose next enqueue goes to its direct connection. The queue is empty."""

    def start(dsn=migrated_dsn, **flags):
        app = app_of(dsn, **flags)
        until(lambda: app.sync.enqueue("warm-up") and sent_directly, "a job is sent directly")
        sent_directly.clear()
        psql(migrated_dsn, "DELETE FROM rota.open_jobs")
        return app

    return start


def wait_until_the_burst_is_over(app):
    async def wait():
        if (task := app._database_backend._bursts.get()._task) is not None:
            await asyncio.wait_for(task, 60)

    sync_bridge.wait_for(wait())


def test_jobs_are_committed_from_the_callers_thread(bursting, sent_directly, migrated_dsn, psql):
    app = bursting()
    first = app.sync.enqueue("mail", "é" * 1_000_000, priority=3, dedupe=rota.open_key("k"))
    again = app.sync.enqueue("mail", dedupe=rota.open_key("k"))
    assert (first.created, again.created, again.id) == (True, False, first.id)
    assert psql(migrated_dsn, "SELECT id, priority, length(payload #>> '{}') FROM rota.jobs") == f"{first.id}|3|1000000"
    assert sent_directly == [threading.current_thread()] * 2


@pytest.mark.ci
@pytest.mark.parametrize(
    "options", [{}, {"priority": -3, "tenant": "acme"}, {"max_tries": 2}, {"delay_s": 60}, {"parent": uuid.UUID(int=1)}]
)
def test_the_row_is_the_same_as_from_the_sql_function(bursting, sent_directly, migrated_dsn, psql, options):
    app = bursting()
    job = msgspec.structs.replace(app.new("mail", {"to": "é"}, **options), trace="a trace")
    backend = app._database_backend
    with psycopg.connect(migrated_dsn, autocommit=True) as own:
        ids = [backend.enqueue_sync(job, conn=conn).id for conn in (own, None, own)]
    assert len(sent_directly) == 1
    assert ids == sorted(ids) and {one.version for one in ids} == {7}
    varying = "{id,created_at,run_after,key_xact}"
    rows = f"SELECT to_jsonb(job) - '{varying}'::text[], run_after - created_at FROM rota.open_jobs job"
    first, *others = psql(migrated_dsn, rows).splitlines()
    assert others == [first, first]


def test_only_an_idle_worker_of_the_kind_is_notified(bursting, sent_directly, migrated_dsn):
    app = bursting()
    with psycopg.connect(migrated_dsn, autocommit=True) as listener:
        listener.execute("LISTEN rota_wake")
        listener.execute("INSERT INTO rota.waiting (holder, kinds, until) VALUES ('w', '{mail}', now() + '1 hour')")
        app.sync.enqueue("other")
        app.sync.enqueue("mail")
        assert [note.payload for note in listener.notifies(timeout=60, stop_after=1)] == ["mail"]
    assert len(sent_directly) == 2


def test_an_invalid_job_is_refused_by_the_sql_function(bursting, migrated_dsn, psql):
    with pytest.raises(rota.EnqueueError, match="rota: "):
        bursting()._database_backend.enqueue_sync(NewJob("k" * 201, "{}"), conn=None)
    assert psql(migrated_dsn, JOBS) == "0"


def test_occasional_calls_use_only_the_pool(monkeypatch, migrated_dsn, psql):
    monkeypatch.setattr(bursts, "BURST_CALLS", 2)
    monkeypatch.setattr(bursts, "WINDOW_S", 0)
    app = app_of(migrated_dsn)
    for _ in range(5):
        app.sync.enqueue("mail")
    assert sync_bridge.wait_for(burst_task_of(app)) is None


async def burst_task_of(app):
    return app._database_backend._bursts.get()._task


def test_the_connection_closes_after_the_burst_and_with_the_loop(bursting, monkeypatch, migrated_dsn, psql):
    bursting()
    assert psql(migrated_dsn, OTHERS) == "2"
    sync_bridge._Process.at_exit()
    until(lambda: psql(migrated_dsn, OTHERS) == "0", "all connections are closed")
    monkeypatch.setattr(bursts, "WINDOW_S", 0.5)
    app = bursting()
    until(lambda: psql(migrated_dsn, OTHERS) == "1", "only the pool's connection is left")
    wait_until_the_burst_is_over(app)
    assert sync_bridge.wait_for(app._database())._lender._size == app.settings.pool_size


def test_blocked_callers_do_not_exceed_the_pool_size(bursting, migrated_dsn, psql):
    app = bursting(pool_size=3)
    with ThreadPoolExecutor(8) as threads, psycopg.connect(migrated_dsn) as holder:
        holder.execute("LOCK rota.open_jobs")
        calls = [threads.submit(app.sync.enqueue, "mail") for _ in range(8)]
        lender = sync_bridge.wait_for(app._database())._lender
        until(lambda: len(lender._waiters) == 5 and psql(migrated_dsn, BLOCKED) == "3", "three send, five wait")
        assert psql(migrated_dsn, OTHERS) == "3"
    assert len({call.result().id for call in calls}) == 8


def test_a_pool_of_one_keeps_its_connection(sent_directly, migrated_dsn):
    app = app_of(migrated_dsn, pool_size=1)
    app.sync.enqueue("mail")
    wait_until_the_burst_is_over(app)
    assert app.sync.enqueue("mail").created and not sent_directly


def test_at_the_connection_limit_the_pool_takes_all_calls(sent_directly, migrated_dsn, psql):
    role = f"limited_{uuid.uuid4().hex}"
    psql(migrated_dsn, f"CREATE ROLE {role} LOGIN CONNECTION LIMIT 1 IN ROLE pg_read_all_data, pg_write_all_data")
    app = app_of(f"postgresql://{role}@{migrated_dsn.partition('@')[2]}")
    app.sync.enqueue("mail")
    wait_until_the_burst_is_over(app)
    assert app.sync.enqueue("mail").created and not sent_directly


@pytest.fixture
def in_pool(monkeypatch):
    """Lists the enqueue statements that the pool runs."""
    names, fetch = [], database.Database.fetch
    files = {queue_sql(name, "rota"): name for name in ("enqueue.sql", "enqueue_plain.sql")}

    def recording_fetch(pool, text, *args, **options):
        names.append(files[text])
        return fetch(pool, text, *args, **options)

    monkeypatch.setattr(database.Database, "fetch", recording_fetch)
    return names


async def test_the_pool_inserts_a_plain_job_without_the_sql_function(in_pool, migrated_dsn):
    app = app_of(migrated_dsn)
    await app.enqueue("mail")
    await app.enqueue("mail", delay_s=60)
    await app.stop()
    assert in_pool == ["enqueue_plain.sql", "enqueue.sql"]


@with_narrow_grants
async def test_the_pool_tries_the_insert_only_once_for_a_role_that_may_not_use_it(in_pool, migrated_dsn, psql, grants):
    app = app_of(narrow_dsn(migrated_dsn, psql, grants))
    await app.enqueue("mail")
    await app.enqueue("mail")
    await app.stop()
    assert in_pool == ["enqueue_plain.sql", "enqueue.sql", "enqueue.sql"]
    assert psql(migrated_dsn, JOBS) == "2"


async def test_a_role_without_any_grant_is_refused(migrated_dsn, psql):
    app = app_of(narrow_dsn(migrated_dsn, psql, ""))
    with pytest.raises(rota.DatabaseError, match="migrate grants"):
        await app.enqueue("mail")
    await app.stop()


async def test_an_insert_is_not_repeated_after_any_other_error(in_pool, migrated_dsn, psql):
    app = app_of(migrated_dsn)
    with ThreadPoolExecutor(1) as threads, psycopg.connect(migrated_dsn) as holder:
        holder.execute("LOCK rota.open_jobs")
        call = asyncio.create_task(app.enqueue("mail"))
        cancel = f"SELECT pg_cancel_backend(pid) {SESSIONS} AND wait_event_type = 'Lock'"
        await asyncio.wrap_future(threads.submit(until, lambda: psql(migrated_dsn, cancel), "it is cancelled"))
    with pytest.raises(rota.DatabaseAway):
        await call
    await app.stop()
    assert in_pool == ["enqueue_plain.sql"]


@with_narrow_grants
def test_a_role_that_may_only_use_the_sql_function_stays_on_the_pool(monkeypatch, migrated_dsn, psql, grants):
    opened, added = [], []
    app = app_of(narrow_dsn(migrated_dsn, psql, grants))
    monkeypatch.setattr(bursts, "WINDOW_S", 0.5)
    monkeypatch.setattr(
        bursts, "DirectConnection", lambda target: opened.append(DirectConnection(target)) or opened[-1]
    )
    until(lambda: added.append(app.sync.enqueue("mail")) or any(conn.denied for conn in opened), "the INSERT is denied")
    lender, attempts = sync_bridge.wait_for(app._database())._lender, len(opened)
    until(lambda: lender._size == app.settings.pool_size, "the pool has its place back")
    added.append(app.sync.enqueue("mail"))
    sync_bridge._Process.at_exit()
    assert len(opened) == attempts
    assert psql(migrated_dsn, JOBS) == str(len(added))


@pytest.mark.ci
def test_behind_a_pooler_the_pool_takes_all_calls(migrated_dsn, fast_place):
    with pgbouncer(migrated_dsn, fast_place / uuid.uuid4().hex, connections=2) as pooled:
        app = app_of(pooled, pooler="transaction")
        assert app.sync.enqueue("mail").created
        assert sync_bridge.wait_for(burst_task_of(app)) is None
        sync_bridge._Process.at_exit()


def test_a_caller_in_an_event_loop_uses_the_pool(bursting, sent_directly):
    app = bursting()

    async def call():
        return app.sync.enqueue("mail")

    assert asyncio.run(call()).created and not sent_directly


def test_a_switch_to_a_test_database_is_followed(bursting, monkeypatch, migrated_dsn, dsn, psql):
    app = bursting()
    redirect = SimpleNamespace(dsn=lambda _name: dsn, before_use=lambda: True)
    monkeypatch.setattr(framework, "current", framework.Framework(redirect=redirect))
    with pytest.raises(rota.SchemaError):
        app.sync.enqueue("mail")
    assert psql(migrated_dsn, JOBS) == "0"


def test_a_session_that_ended_between_calls_costs_no_job(bursting, migrated_dsn, psql):
    app = bursting()
    psql(migrated_dsn, f"SELECT pg_terminate_backend(pid, 60000) {SESSIONS} ORDER BY backend_start DESC LIMIT 1")
    assert psql(migrated_dsn, OTHERS) == "1"
    assert app.sync.enqueue("mail").created
    assert psql(migrated_dsn, JOBS) == "1"


def test_a_session_that_ends_during_a_call_is_an_outage(bursting, migrated_dsn, psql):
    app = bursting()
    with ThreadPoolExecutor(1) as threads, psycopg.connect(migrated_dsn) as holder:
        holder.execute("LOCK rota.open_jobs")
        call = threads.submit(app.sync.enqueue, "mail")
        until(lambda: psql(migrated_dsn, BLOCKED) == "1", "the statement waits")
        psql(migrated_dsn, f"SELECT pg_terminate_backend(pid) {SESSIONS} AND wait_event_type = 'Lock'")
        assert isinstance(call.exception(60), rota.DatabaseAway)
    assert app.sync.enqueue("mail").created
    assert psql(migrated_dsn, JOBS) == "1"


def test_a_lost_reply_times_out_and_the_job_is_not_sent_again(bursting, monkeypatch, migrated_dsn, psql):
    with Proxy(migrated_dsn) as proxy:
        app = bursting(proxy.dsn)
        monkeypatch.setattr(database, "COMMAND_TIMEOUT_S", 0.1)
        proxy.lose_reply(b"")
        with pytest.raises(rota.DatabaseAway, match="does not answer: TimeoutError"):
            app.sync.enqueue("warm-up")
        until(lambda: psql(migrated_dsn, JOBS) == "1", "the job is stored once")
        proxy.lose_reply(None)
        sync_bridge._Process.at_exit()


def test_a_missing_schema_is_explained(bursting, migrated_dsn, psql):
    app = bursting()
    psql(migrated_dsn, "ALTER SCHEMA rota RENAME TO gone")
    with pytest.raises(rota.SchemaError, match="rota migrate up"):
        app.sync.enqueue("mail")


def test_a_write_that_a_read_only_session_refuses_is_left_to_the_pool(migrated_dsn):
    conn = DirectConnection(database.Target(migrated_dsn))
    assert conn.fetch("SET default_transaction_read_only = on", ()) == []
    assert conn.fetch("DELETE FROM rota.open_jobs", ()) is None
    assert conn.closed


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, TimeoutError])
def test_an_interruption_cancels_the_statement(bursting, migrated_dsn, psql, interruption):
    app, interrupted = bursting(), []

    def interrupt(_number, frame):
        if frame.f_code.co_name == "select" and not interrupted:
            interrupted.append(True)
            raise interruption

    def signal_when_blocked():
        until(lambda: psql(migrated_dsn, BLOCKED) == "1", "the statement waits")
        until(lambda: signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1) or interrupted, "it stops")

    previous = signal.signal(signal.SIGUSR1, interrupt)
    try:
        with ThreadPoolExecutor(1) as threads, psycopg.connect(migrated_dsn) as holder:
            holder.execute("LOCK rota.open_jobs")
            threads.submit(signal_when_blocked)
            with pytest.raises(interruption):
                app.sync.enqueue("mail")
            assert psql(migrated_dsn, BLOCKED) == "0"
    finally:
        signal.signal(signal.SIGUSR1, previous)
    added = app.sync.enqueue("mail")
    assert psql(migrated_dsn, "SELECT id FROM rota.jobs") == str(added.id)


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, SystemExit, ZeroDivisionError])
def test_an_interruption_while_the_statement_is_sent_reaches_the_caller(migrated_dsn, interruption):
    conn = DirectConnection(database.Target(migrated_dsn))
    transport = conn._conn._transport
    real = transport._sock

    def send(data):
        transport._sock = real
        real.send(data)
        raise interruption

    transport._sock = SimpleNamespace(send=send)
    with pytest.raises(interruption):
        conn.fetch("SELECT 1", ())
    assert conn.closed


@pytest.mark.soak
def test_a_statement_runs_over_tls(fast_place):
    with (
        tcp_server(fast_place / uuid.uuid4().hex, tls=True) as server,
        contextlib.closing(DirectConnection(database.Target(server.url("sslmode=require")))) as conn,
    ):
        assert conn.fetch(USES_TLS, ())[0][0] is True
        assert conn.fetch("SELECT $1::text", ["x" * 3_000_000])[0][0] == "x" * 3_000_000
        assert conn.fetch("SELECT 2", ())[0][0] == 2


@pytest.mark.soak
def test_a_fork_leaves_the_parents_connection_alone_and_the_exit_is_clean(migrated_dsn, tmp_path):
    program = Path(__file__).with_name("bursting_program.py")
    done = run([sys.executable, "-P", "-Xdev", program], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    # On a busy machine, asyncio's debug mode also reports slow callbacks.
    errors = [line for line in done.err.splitlines() if not line.startswith("Executing <")]
    assert (done.status, done.out, errors) == (0, "0 True\n", [])


@pytest.mark.parametrize("pool_size", [1, 2])
def test_an_app_that_is_collected_just_before_the_loop_ends_is_closed(migrated_dsn, psql, pool_size):
    app, finished = app_of(migrated_dsn, pool_size=pool_size), threading.Event()
    app.sync.enqueue("mail")
    until(lambda: psql(migrated_dsn, OTHERS) == str(pool_size), "the connections are open")
    with sync_bridge.running_loop() as loop:
        # The blocked loop gets the app's finalizers and the request to exit together.
        loop.call_soon_threadsafe(finished.wait, 60)
    del app
    gc.collect()
    loop.call_soon_threadsafe(sync_bridge._Process.serving._exit_requested.set)
    finished.set()
    until(loop.is_closed, "the loop ends")
    assert not asyncio.all_tasks(loop)
