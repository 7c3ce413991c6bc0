"""A replace key with `cancel_running` in the caller's transaction, and under concurrency."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import psycopg
import pytest
from psycopg import IsolationLevel

import rota
from rota import testing
from rota.io.postgres import grants
from tests.integration.queue.test_long_transactions import APP, START, caller, dsn, poll, renew, worker  # noqa: F401

# ruff: noqa: F811 - the imported fixtures


@pytest.fixture
def key():
    return rota.replace_key(str(uuid4()), cancel_running=True)


def start(worker, key, **options):
    job = APP.enqueue("render", dedupe=key, conn=worker, **options).id
    assert worker.execute(START, [job]).rowcount == 1
    return job


def test_the_commit_cancels_and_the_transaction_locks_nothing_that_the_job_needs(worker, caller, key):
    running = start(worker, key)
    for end in (caller.rollback, caller.commit):
        assert not renew(worker, running)
        APP.enqueue("render", dedupe=key, conn=caller)
        assert not renew(worker, running)
        end()
    assert renew(worker, running)


@pytest.mark.parametrize("level", [IsolationLevel.REPEATABLE_READ, IsolationLevel.SERIALIZABLE])
def test_a_job_that_the_snapshot_does_not_show_is_cancelled(worker, caller, key, level):
    caller.isolation_level = level
    caller.execute("SELECT 1")
    running = start(worker, key)
    APP.enqueue("render", dedupe=key, conn=caller)
    caller.commit()
    poll(worker)
    assert renew(worker, running)


def test_an_old_snapshot_cannot_cancel_the_job_of_another_tenant(worker, caller, key):
    caller.isolation_level = IsolationLevel.REPEATABLE_READ
    caller.execute("SELECT 1")
    running = start(worker, key, tenant="a")
    APP.enqueue("render", dedupe=key, tenant="b", conn=caller)
    caller.commit()
    poll(worker)
    assert not renew(worker, running)


def test_a_late_request_cancels_neither_its_own_job_nor_a_newer_one(worker, caller, key):
    caller.isolation_level = IsolationLevel.REPEATABLE_READ
    job = APP.enqueue("render", dedupe=key, conn=caller).id
    caller.commit()
    worker.execute(START, [job])
    worker.execute("UPDATE rota.open_jobs SET serial_turn = false WHERE id = %s", [job])  # As between two rounds.
    newer = start(worker, rota.queued_key(key.key))
    poll(worker)
    assert not renew(worker, job)
    assert not renew(worker, newer)


def test_a_commit_does_not_wait_for_a_locked_job(worker, caller, key):
    running = start(worker, key)
    new = APP.enqueue("render", dedupe=key, conn=caller).id
    with worker.transaction():
        renew(worker, running)
        caller.commit()
    # The next transaction that replaces the payload does not delay the request.
    assert APP.enqueue("render", dedupe=rota.replace_key(key.key), conn=caller).id == new
    poll(worker)
    assert renew(worker, running)


def test_sql_and_bulk_enqueues_cancel_too(worker, key):
    other = rota.replace_key(f"{key.key}:2", cancel_running=True)
    first, second = start(worker, key), start(worker, other)
    worker.execute("SELECT rota.enqueue('render', dedupe_key => %s, dedupe_scope => 'replace_running')", [key.key])
    APP.enqueue_many([rota.NewJob("render", dedupe=other), *[rota.NewJob("part")] * 300], conn=worker)
    assert renew(worker, first)
    assert renew(worker, second)


def test_a_role_needs_exactly_the_right_to_enqueue(worker, caller, key):
    running, role = start(worker, key), f"role_{uuid4().hex}"
    caller.execute(f"CREATE ROLE {role}; GRANT USAGE ON SCHEMA rota TO {role}")
    with pytest.raises(psycopg.errors.WithCheckOptionViolation), caller.transaction():
        caller.execute(
            f"SET ROLE {role}; INSERT INTO rota.replace_requests VALUES ('{running}', '', false, false, true)"
        )
    caller.execute(grants.script(role, [grants.Use.ENQUEUER], schema="rota") + f"SET ROLE {role}")
    APP.enqueue("render", dedupe=key, conn=caller)
    caller.execute("SET CONSTRAINTS ALL IMMEDIATE; RESET ROLE")
    assert renew(caller, running)


@pytest.mark.ci
async def test_concurrent_senders_leave_the_latest_version_and_never_overlap(migrated_dsn):
    app, keys = rota.App(dsn=migrated_dsn), "abc"
    running, overlaps, finished = set(), [], {}
    senders_done = asyncio.Event()

    @app.task(options=lambda name: {"dedupe": rota.replace_key(name, cancel_running=True)})
    async def render(name: str, version: int):
        overlaps.extend({name} & running)
        running.add(name)
        try:
            await senders_done.wait()
            finished[name] = version
        finally:
            await asyncio.sleep(0.005)
            running.discard(name)

    def send(_number):
        with psycopg.connect(migrated_dsn) as conn:
            for _ in range(15):
                with conn.transaction():
                    app.sync.enqueue_many([render.new(name, 0) for name in keys], conn=conn)
                    # The keys are locked, so this numbers the transactions in the order of their commits.
                    (version,) = conn.execute("SELECT nextval('versions')").fetchone()
                    for name in reversed(keys):
                        render.using(conn=conn).enqueue(name, version)
                conn.execute("SELECT pg_sleep(random() / 10)")
                conn.commit()

    def send_all():
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(send, range(4)))

    async def work():
        while not senders_done.is_set():
            await testing.drain(app)
        await testing.drain(app)

    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        conn.execute("CREATE SEQUENCE versions")
        async with app, asyncio.TaskGroup() as group:
            group.create_task(work())
            await asyncio.to_thread(send_all)
            senders_done.set()
        states = {state for (state,) in conn.execute("SELECT state FROM rota.jobs")}
    assert (finished, overlaps) == (dict.fromkeys(keys, 60), [])
    assert states <= {"done", "cancelled"}
