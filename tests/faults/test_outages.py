"""A job that finishes during an outage ends as done, although another worker reconnects first."""

import pytest

from tests.faults.processes import until, workers
from tests.faults.proxy import proxy
from tests.faults.test_crashes import starts


@pytest.mark.ci
def test_the_owner_reports_before_another_worker_sweeps(jobs, migrated_dsn, tmp_path):
    with (
        proxy(migrated_dsn) as owners,
        proxy(migrated_dsn) as others,
        workers("tests.faults.crash_program:app", tmp_path, dsn=migrated_dsn, ROTA_POLL_S="0.1") as team,
    ):
        job = jobs.add("coroutine_once", until="go")
        team.start(ROTA_DSN=owners.dsn)
        until(lambda: starts(jobs, job), what="the job starts")
        other = team.start(ROTA_DSN=others.dsn)
        until(lambda: jobs.conn.execute("SELECT FROM rota.servers").rowcount == 2, what="both workers poll")
        owners.stall()
        others.go_down("The database is restarting")
        jobs.set_flag("go")
        # Only the poll loop counts outages. One that really outlasts a lease always reaches that loop.
        until(lambda: '"loop": "look"' in other.log.read_text(), what="the outage is noticed")
        jobs.conn.execute("UPDATE rota.open_jobs SET lease_until = now()")
        others.come_back()
        unseen = "SELECT FROM rota.open_jobs WHERE grace_until IS NULL"
        until(lambda: not jobs.conn.execute(unseen).rowcount, what="the other worker sweeps")
        owners.resume()
        assert jobs.wait(job, "done", "failed").state == "done"
