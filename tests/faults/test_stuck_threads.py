"""A thread that does not stop keeps its lease, and its process exits only after the other jobs."""

import signal
from datetime import timedelta
from uuid import UUID

import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import WorkerProcess, Workers, alive, until
from tests.faults.records import START

pytestmark = pytest.mark.ci


def started(jobs: Jobs, kind: str, flag: str, *, deaf: bool = False, max_tries: int = 1) -> UUID:
    job = jobs.add(kind, until=flag, deaf=deaf, max_tries=max_tries)
    jobs.until_step(job, START)
    return job


def until_stuck(worker: WorkerProcess) -> None:
    until(lambda: worker.logged("a thread did not stop"), what=worker.tail)


@pytest.mark.soak
def test_a_replacement_takes_new_jobs_while_the_neighbours_of_a_stalled_thread_finish(
    jobs: Jobs, team: Workers
) -> None:
    supervisor = team.start("--processes", "1")
    others = [started(jobs, kind, "go") for kind in ("long_work", "long_plain", "long_in_child")]
    stuck = started(jobs, "plain", "never", deaf=True, max_tries=2)
    old, claimed = jobs.steps(stuck)[0].pid, jobs[stuck]
    until_stuck(supervisor)
    assert jobs.until_step(jobs.add("tiny"), START).pid != old
    until(lambda: jobs[stuck].now > claimed.lease_until + timedelta(seconds=2), what="a second lease has passed")
    assert (jobs[stuck].state, jobs[stuck].lease_epoch, jobs[stuck].heartbeat_at) == ("leased", 1, claimed.heartbeat_at)
    jobs.set_flag("go")
    assert [jobs.wait(other, "done").lease_epoch for other in others] == [1, 1, 1]
    jobs.until_step(stuck, START, count=2)
    assert not alive(old)
    assert jobs.tries(stuck) == ["fenced"]
    jobs.check_runs()


def test_a_lone_worker_keeps_working_beside_a_cancelled_thread_until_its_neighbour_ends(
    jobs: Jobs, team: Workers
) -> None:
    worker = team.start(ROTA_CANCEL_GRACE_S="0.5", FAULTS_GRACE_S="1")
    other = started(jobs, "long_work", "go")
    stuck = started(jobs, "long_plain", "never", deaf=True)
    jobs.cancel(stuck)
    swept_by = jobs[stuck].now + timedelta(seconds=6.5)
    until_stuck(worker)
    jobs.wait(jobs.add("tiny"), "done")
    until(lambda: jobs[stuck].now > swept_by, what="an unanswered cancellation would have been swept")
    assert jobs[stuck].state == "leased"
    jobs.set_flag("go")
    assert worker.wait() == 70
    assert (jobs[other].state, jobs[other].lease_epoch) == ("done", 1)
    assert (jobs[stuck].state, jobs.tries(stuck)) == ("cancelled", ["fenced"])


def test_a_lone_worker_resumes_if_the_thread_ends_after_all(jobs: Jobs, team: Workers) -> None:
    worker = team.start()
    first = started(jobs, "long_work", "first")
    stuck = started(jobs, "plain", "late", deaf=True)
    until_stuck(worker)
    started(jobs, "long_work", "never")
    jobs.set_flag("first")
    jobs.wait(first, "done")
    until(lambda: jobs.conn.execute("SELECT draining FROM rota.servers").fetchone() == (True,), what="it drains")
    jobs.set_flag("late")
    jobs.wait(stuck, "failed")
    jobs.wait(jobs.add("tiny"), "done")


def test_a_shutdown_reaches_a_worker_that_has_been_replaced(jobs: Jobs, team: Workers) -> None:
    supervisor = team.start("--processes", "1", ROTA_STOP_GRACE_S="0.1")
    other = started(jobs, "long_work", "never")
    stuck = started(jobs, "plain", "never", deaf=True)
    until(lambda: supervisor.logged("its replacement starts"), what=supervisor.tail)
    supervisor.signal(signal.SIGTERM)
    assert supervisor.wait() == 0
    assert not alive(jobs.steps(stuck)[0].pid)
    assert (jobs.tries(other), jobs.tries(stuck)) == (["given_back"], ["fenced"])
