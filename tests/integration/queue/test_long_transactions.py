"""A write in the caller's transaction locks nothing that a running job needs."""

from contextlib import closing

import psycopg
import pytest

import rota
from rota.io.without_loop import without_loop
from rota.queue.client.io.callers_database import CallersDatabase
from rota.queue.io.store import Store
from tests.claims import AS_WORKER

START = f"""UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'w', tries = 1, started_at = now(),
    heartbeat_at = now(), lease_until = now() + interval '1 hour' WHERE id = %s AND {AS_WORKER}"""
APP = rota.App(settings=rota.Settings()).sync
CANCELS = {
    "cancel": lambda job, conn: APP.cancel(job, conn=conn) is rota.State.RUNNING,
    "with children": lambda job, conn: APP.cancel(job, children=True, conn=conn) is rota.State.RUNNING,
    "by filter": lambda job, conn: APP.jobs.cancel(ids=[job], conn=conn).changed,
    "by filter with children": lambda job, conn: APP.jobs.cancel(ids=[job], children=True, conn=conn).changed,
}


@pytest.fixture(scope="module")
def dsn(default_server):
    with default_server.database(template=default_server.template()) as address:
        yield address


@pytest.fixture
def worker(dsn):
    with psycopg.connect(dsn, autocommit=True, options="-c lock_timeout=1s") as conn:
        yield conn


@pytest.fixture
def caller(dsn):
    with closing(psycopg.connect(dsn)) as conn:
        yield conn


@pytest.fixture
def running(worker):
    job = APP.enqueue("render", conn=worker).id
    assert worker.execute(START, [job]).rowcount == 1
    return job


def store(conn):
    return Store(CallersDatabase(conn, schema="rota", blocking=True))


def renew(worker, job):
    """Takes the strongest lock that a worker needs, and returns whether the job was asked to stop."""
    worker.execute("SELECT FROM rota.open_jobs WHERE id = %s FOR UPDATE NOWAIT", [job])
    renewal = "UPDATE rota.open_jobs SET heartbeat_at = now() WHERE id = %s RETURNING cancel_asked_at IS NOT NULL"
    return worker.execute(renewal, [job]).fetchone()[0]


def poll(worker):
    if worker.execute("SELECT rota.has_dependency_changes()").fetchone()[0]:
        worker.execute("SELECT rota.apply_left_dependency_changes()")
    assert worker.execute("SELECT FROM rota.pending_cancels").rowcount == 0


@pytest.mark.parametrize("way", CANCELS)
def test_a_running_job_is_cancelled_by_the_commit(worker, caller, running, way):
    for end in (caller.rollback, caller.commit):
        assert CANCELS[way](running, caller)
        assert not renew(worker, running)
        late = APP.enqueue("part", parent=running, conn=worker)
        end()
    assert renew(worker, running)
    assert APP.status(late, conn=worker).state == ("cancelled" if "children" in way else "queued")


def test_an_old_snapshot_leaves_the_cancellation_to_a_poll(worker, caller, running):
    caller.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    APP.cancel(running, conn=caller)
    assert not renew(worker, running)
    caller.commit()
    poll(worker)
    assert renew(worker, running)


def test_a_commit_that_cannot_lock_the_job_leaves_it_to_a_poll(worker, caller, running):
    APP.cancel(running, conn=caller)
    with worker.transaction():
        renew(worker, running)
        caller.commit()
    poll(worker)
    assert renew(worker, running)


def test_a_job_that_is_queued_again_before_the_commit_ends_as_cancelled(worker, caller, running):
    APP.cancel(running, reason="Not needed", conn=caller)
    worker.execute("UPDATE rota.open_jobs SET state = 'queued', lease_until = NULL WHERE id = %s", [running])
    caller.commit()
    status = APP.status(running, conn=worker)
    assert (status.state, status.error) == ("cancelled", "Not needed")


@pytest.mark.parametrize("force", [False, True])
def test_the_commit_skips_the_compensation_only_if_the_cancellation_is_forced(worker, caller, running, force):
    worker.execute("UPDATE rota.open_jobs SET compensates = true WHERE id = %s", [running])
    APP.cancel(running, force=force, conn=caller)
    caller.commit()
    asked = "SELECT cancel_asked_at IS NOT NULL, compensation_asked_at IS NOT NULL FROM rota.open_jobs WHERE id = %s"
    assert worker.execute(asked, [running]).fetchone() == (force, not force)


def test_a_move_or_a_retry_leaves_a_running_job_unlocked(worker, caller, running):
    assert without_loop(store(caller).move([running], priority=1)) == {running: rota.State.RUNNING}
    assert not APP.jobs.retry(ids=[running], conn=caller).changed
    assert not renew(worker, running)


def test_a_hold_begins_at_the_commit_and_does_not_lock_the_admission(worker, caller):
    without_loop(store(caller).hold_key("api", for_s=60, by_job=None))
    worker.execute("SELECT rota.hold_key('other', 1, NULL, NULL)")
    caller.commit()
    assert worker.execute("SELECT FROM rota.key_holds WHERE key = 'api' AND until > now()").rowcount == 1
