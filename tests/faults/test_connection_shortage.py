"""Jobs wait while the database has no free connection, and an idle worker keeps only three."""

import uuid

import pytest

from tests.faults.conftest import assert_no_internal_errors
from tests.faults.processes import ready, until, workers

pytestmark = pytest.mark.ci

OWN_POOLS = ("coroutine", "plain", "child", "async_child")
ORM = ("orm", "orm_async", "orm_to_thread", "orm_step")


@pytest.fixture
def role(jobs):
    name = f"limited_{uuid.uuid4().hex[:6]}"
    jobs.conn.execute(f"CREATE ROLE {name} LOGIN CONNECTION LIMIT 20 IN ROLE pg_read_all_data, pg_write_all_data")
    jobs.conn.execute("CREATE TABLE public.written (one integer)")
    return name


@pytest.fixture
def team(jobs, role, tmp_path):
    dsn = jobs.dsn.replace(f"//{jobs.conn.info.user}@", f"//{role}@")
    with workers("tests.faults.connections_program:app", tmp_path, dsn=dsn) as made:
        yield made
    assert_no_internal_errors(made)


def until_connections(jobs, role, count):
    def held():
        return jobs.conn.execute("SELECT application_name FROM pg_stat_activity WHERE usename = %s", (role,)).fetchall()

    until(lambda: len(held()) == count, what=lambda: f"{count} connections are left of {held()}")


def assert_ran_once(jobs, added):
    rows = [jobs.wait(job, "done", "failed") for job in added]
    assert {(row.state, row.tries, row.last_error) for row in rows} == {("done", 1, None)}


@pytest.mark.soak
def test_four_workers_share_twenty_connections(jobs, team, role):
    for worker in [team.start("--processes", "1") for _ in range(4)]:
        ready(worker)
    until_connections(jobs, role, 12)
    assert_ran_once(jobs, [jobs.add(kind, max_tries=1) for kind in (*OWN_POOLS, *ORM) * 25])
    assert jobs.conn.execute("SELECT count(*) FROM written").fetchone() == (200,)
    until_connections(jobs, role, 12)


def test_jobs_wait_beyond_their_lease_and_are_requeued_before_their_timeout(jobs, team, role):
    ready(team.start())
    until_connections(jobs, role, 3)
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 3")
    waiting = [jobs.add(kind, max_tries=1) for kind in (*OWN_POOLS, *ORM, "short_lease")]
    cancelled = [jobs.add(kind) for kind in ("coroutine", "plain", "orm")]
    timed = jobs.add("timed", max_tries=2)
    until(lambda: jobs[timed].lease_epoch > 2, what="the job is requeued twice")
    for job in cancelled:
        jobs.cancel(job)
    for job in cancelled:
        jobs.wait(job, "cancelled")
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 20")
    assert_ran_once(jobs, waiting)
    assert {jobs[job].lease_epoch for job in waiting} == {1}
    assert jobs.wait(timed, "done").tries == 1


def test_a_job_does_not_wait_for_the_connection_that_an_earlier_job_left_in_its_thread(jobs, team, role):
    ready(team.start())
    until_connections(jobs, role, 3)
    jobs.conn.execute(f"ALTER ROLE {role} CONNECTION LIMIT 4")
    for kind in ("orm", "plain", "orm_async", "coroutine"):
        assert_ran_once(jobs, [jobs.add(kind, max_tries=1)])
