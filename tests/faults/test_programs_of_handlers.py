"""Processes that a handler has started do not survive into the next try of its job."""

import signal

import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import Workers, alive, until
from tests.faults.records import START

pytestmark = pytest.mark.ci

SOON_S = 50.0
"""Less than the lease of these jobs."""


def running(jobs: Jobs) -> list[int]:
    """Returns which of the job's three processes are still running."""
    pids = [int(pid) for pid in (jobs.records / "left").read_text().split()]
    assert len(pids) == 3
    return [pid for pid in pids if alive(pid)]


@pytest.mark.parametrize(("then", "number"), [("crashes", signal.SIGKILL), ("aborts", signal.SIGABRT)])
def test_the_descendants_of_a_crashed_child_are_gone_when_its_try_ends(
    jobs: Jobs, team: Workers, then: str, number: int
) -> None:
    team.start()
    job = jobs.add("starts_programs_in_child", then=then)
    jobs.until_step(job, START)
    failed = jobs.wait(job, "failed", timeout_s=SOON_S)
    assert running(jobs) == []
    assert failed.last_error == f"The child process ended in the middle of the job (signal {number})"


def test_killing_a_child_also_kills_its_daemonized_descendants(jobs: Jobs, team: Workers) -> None:
    team.start(ROTA_CANCEL_GRACE_S="0.2")
    job = jobs.add("starts_programs_in_child")
    jobs.until_step(job, START)
    assert len(running(jobs)) == 3
    jobs.cancel(job)
    jobs.wait(job, "cancelled")
    until(lambda: not running(jobs), what="its programs are gone", timeout_s=SOON_S)


def test_killing_an_unsupervised_worker_kills_the_descendants_of_its_children(jobs: Jobs, team: Workers) -> None:
    worker = team.start()
    child = jobs.until_step(jobs.add("starts_programs_in_child"), START).pid
    worker.kill()
    until(lambda: not running(jobs) and not alive(child), what="its programs are gone", timeout_s=SOON_S)


def test_a_graceful_shutdown_kills_the_processes_of_jobs_that_it_gives_back(jobs: Jobs, team: Workers) -> None:
    parent = team.start("--processes", "1", ROTA_STOP_GRACE_S="0.1")
    job = jobs.add("starts_programs")
    jobs.until_step(job, START)
    parent.signal(signal.SIGTERM)
    assert parent.wait() == 0
    assert (jobs[job].state, jobs[job].tries) == ("queued", 0)
    until(lambda: not running(jobs), what="its programs are gone", timeout_s=SOON_S)
