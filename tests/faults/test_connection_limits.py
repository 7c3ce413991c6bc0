"""A worker keeps and completes its jobs when the database allows no further connection, or drops an idle one."""

import uuid

import pytest

from tests.faults.conftest import assert_no_internal_errors
from tests.faults.processes import ready, until, workers
from tests.faults.proxy import proxy
from tests.faults.records import MOVE

pytestmark = pytest.mark.ci

PROGRAM = "tests.faults.everyday_program:app"
HEARTBEAT = "rota heart"


@pytest.fixture
def role(jobs):
    """A role that is subject to connection limits, which a superuser is not."""
    name = f"limited_{uuid.uuid4().hex[:6]}"
    jobs.conn.execute(f"CREATE ROLE {name} LOGIN IN ROLE pg_read_all_data, pg_write_all_data")
    return name


@pytest.fixture
def team(jobs, role, tmp_path):
    dsn = jobs.dsn.replace(f"//{jobs.conn.info.user}@", f"//{role}@")
    assert role in dsn
    with workers(PROGRAM, tmp_path, dsn=dsn, ROTA_POLL_S="0.2") as made:
        yield made
    assert_no_internal_errors(made)


def backends(jobs, application):
    sql = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name = %s"
    return [pid for (pid,) in jobs.conn.execute(sql, (application,))]


def terminate(jobs, pids):
    for pid in pids:
        jobs.conn.execute("SELECT pg_terminate_backend(%s, 60000)", (pid,))


def is_renewed_and_completes(jobs, job):
    jobs.until_step(job, MOVE)
    for _ in range(2):
        before = jobs[job].lease_until
        until(lambda before=before: jobs[job].lease_until != before, what="the lease changes")
        assert jobs[job].state == "leased", jobs[job].last_error
    jobs.set_flag("go")
    row = jobs.wait(job, "done", "failed")
    assert (row.state, row.tries) == ("done", 1)


def test_renewals_have_their_connection_before_the_first_claim(jobs, team, role):
    ready(team.start())
    assert len(backends(jobs, HEARTBEAT)) == 1
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 0")
    is_renewed_and_completes(jobs, jobs.add("reports_progress"))


def test_a_renewal_connection_that_is_closed_while_idle_is_replaced_before_it_is_needed(jobs, team):
    ready(team.start())
    (first,) = backends(jobs, HEARTBEAT)
    terminate(jobs, [first])
    until(lambda: backends(jobs, HEARTBEAT) not in ([], [first]), what="another one is opened")


def test_leases_are_renewed_through_the_pool_if_their_connection_cannot_be_replaced(jobs, team, role):
    worker = ready(team.start())
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 0")
    terminate(jobs, backends(jobs, HEARTBEAT))
    is_renewed_and_completes(jobs, jobs.add("reports_progress"))
    assert "too many connections" in worker.logged("connection for lease renewals is lost")[0]["error"]


def test_a_renewal_connection_that_goes_silent_is_replaced_within_the_lease(jobs, team):
    with proxy(jobs.dsn) as network:
        ready(team.start(ROTA_DSN=network.dsn))
        job = jobs.add("reports_progress")
        jobs.until_step(job, MOVE)
        (first,) = backends(jobs, HEARTBEAT)
        # Only the reply to a renewal has a two-column row that starts with this job's ID.
        network.lose_reply(b"\0\2\0\0\0\x10" + job.bytes)
        until(lambda: set(backends(jobs, HEARTBEAT)) - {first}, what="another one is opened")
        is_renewed_and_completes(jobs, job)


def test_the_fewest_connections_are_enough_to_claim_renew_and_complete(jobs, team, role):
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 3")
    # A connection that has just closed may still count. The supervisor then restarts the worker.
    parent = team.start("--processes", "1")
    long = jobs.add("reports_progress")
    many = [jobs.add("instant") for _ in range(100)]
    assert {jobs.wait(job, "done").tries for job in many} == {1}
    is_renewed_and_completes(jobs, long)
    assert not parent.logged("the database is away") and not parent.logged("ends of jobs wait")


def test_a_limit_that_is_too_low_prevents_the_start_with_a_clear_message(jobs, team, role):
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 2")
    job = jobs.add("instant")
    worker = team.start()
    assert worker.wait() == 1
    output = worker.log.read_text()
    assert f'too many connections for role "{role}"' in output
    assert "at least 3" in output and "CONNECTION LIMIT" in output
    assert "Traceback" not in output
    assert jobs[job].lease_epoch == 0
