"""The jobs of a dead worker are released long before their leases expire, but not before their processes are gone."""

import os
import signal

import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import Workers, alive, ready
from tests.faults.records import MOVE, START

pytestmark = pytest.mark.ci


def test_the_jobs_of_a_killed_worker_restart_before_their_leases_would_expire(jobs: Jobs, team: Workers) -> None:
    team.start("--processes", "1")
    added = [jobs.add(kind, until="go") for kind in ("long_work", "long_plain", "long_in_child")]
    pids = [jobs.until_step(job, MOVE).pid for job in added]
    lease_until = min(jobs[job].lease_until for job in added)
    os.kill(pids[0], signal.SIGKILL)
    for job in added:
        jobs.until_step(job, START, count=2)
        assert not any(map(alive, pids))
        assert jobs[job].started_at < lease_until
    jobs.check_runs()


@pytest.mark.soak
@pytest.mark.parametrize("survivor", [1, 2], ids=["daemon", "fork"])
def test_the_jobs_of_a_lone_worker_wait_for_the_processes_that_it_left(
    jobs: Jobs, team: Workers, survivor: int
) -> None:
    first = team.start()
    job = jobs.add("starts_programs")
    jobs.until_step(job, START)
    lease_until = jobs[job].lease_until
    pids = [int(pid) for pid in (jobs.records / "left").read_text().split()]
    last = pids.pop(survivor)
    first.kill()
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    # The job of a worker that dies later, and leaves nothing behind, is released first.
    second, later = ready(team.start()), jobs.add("long_work", max_tries=1)
    jobs.until_step(later, MOVE)
    second.kill()
    team.start()
    jobs.wait(later, "failed")
    assert jobs[job].lease_until == lease_until
    os.kill(last, signal.SIGKILL)
    assert jobs.wait(job, "failed").finished_at < lease_until


def test_a_worker_is_replaced_if_a_job_exits_with_status_zero(jobs: Jobs, team: Workers) -> None:
    team.start("--processes", "1")
    jobs.wait(jobs.add("tiny"), "done")
    jobs.wait(jobs.add("quits"), "failed")
    jobs.wait(jobs.add("tiny"), "done")
