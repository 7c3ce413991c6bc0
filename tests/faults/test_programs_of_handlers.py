"""What a handler has started does not run on beside the next try of its job (I2, S28)."""

import signal

import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import Workers, alive, until
from tests.faults.records import START

SOON_S = 50.0
"""Within the lease of these jobs."""


def running(jobs: Jobs) -> list[int]:
    """Which of the three programs of the job do."""
    pids = [int(pid) for pid in (jobs.records / "left").read_text().split()]
    assert len(pids) == 3
    return [pid for pid in pids if alive(pid)]


@pytest.mark.parametrize(("then", "number"), [("crashes", signal.SIGKILL), ("aborts", signal.SIGABRT)])
def test_a_child_that_dies_has_left_nothing_when_its_try_ends(
    jobs: Jobs, team: Workers, then: str, number: int
) -> None:
    team.start()
    job = jobs.add("starts_programs_apart", then=then)
    jobs.until_step(job, START)
    failed = jobs.wait(job, "failed", timeout_s=SOON_S)
    assert running(jobs) == []
    assert failed.last_error == f"The child process ended in the middle of the job (signal {number})"


def test_a_child_that_is_killed_takes_along_what_has_left_its_parent(jobs: Jobs, team: Workers) -> None:
    team.start(ROTA_CANCEL_GRACE_S="0.2")
    job = jobs.add("starts_programs_apart")
    jobs.until_step(job, START)
    assert len(running(jobs)) == 3
    jobs.cancel(job)
    jobs.wait(job, "cancelled")
    until(lambda: not running(jobs), what="its programs are gone", timeout_s=SOON_S)


def test_a_killed_worker_without_a_parent_leaves_nothing_of_its_children(jobs: Jobs, team: Workers) -> None:
    worker = team.start()
    child = jobs.until_step(jobs.add("starts_programs_apart"), START).pid
    worker.kill()
    until(lambda: not running(jobs) and not alive(child), what="its programs are gone", timeout_s=SOON_S)


def test_a_worker_that_stops_in_good_order_leaves_nothing_of_what_it_gave_back(jobs: Jobs, team: Workers) -> None:
    parent = team.start("--processes", "1", ROTA_STOP_GRACE_S="0.1")
    job = jobs.add("starts_programs")
    jobs.until_step(job, START)
    parent.signal(signal.SIGTERM)
    assert parent.wait() == 0
    assert (jobs[job].state, jobs[job].tries) == ("queued", 0)
    until(lambda: not running(jobs), what="its programs are gone", timeout_s=SOON_S)
