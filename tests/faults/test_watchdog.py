"""Handlers that hold the GIL, so that no other thread of their process runs, including the heartbeat thread.

The watchdog, or a kernel timer in a child process, kills the process before any of its leases expires.
"""

import signal
import struct
from contextlib import suppress
from uuid import UUID

import psutil
import pytest

from rota.worker.io.leases.watchdog import PROGRAM
from tests.faults.jobs import Jobs
from tests.faults.processes import WorkerProcess, Workers, alive, ready, until
from tests.faults.records import MOVE, PULSE, START

KILL_EVENT = "held the interpreter"


def watchdog_of(worker: WorkerProcess) -> int:
    """Returns the process ID of a worker's watchdog, or 0 if it has none."""
    for child in psutil.Process(worker.pid).children():
        with suppress(psutil.Error):
            if str(PROGRAM) in child.cmdline():
                return child.pid
    return 0


def ran_until_s(jobs: Jobs, job: UUID, *, epoch: int) -> float:
    """Returns the last moment at which a run was holding the GIL, or 0 if it has not started to."""
    path = jobs.records / f"{job}-{epoch}{PULSE}"
    pulse = path.read_bytes() if path.exists() else b""
    return float(struct.unpack("d", pulse)[0]) if pulse else 0.0


def starts_s(jobs: Jobs, job: UUID) -> list[float]:
    return [step.at_ns / 1e9 for step in jobs.steps(job, START)]


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["hog", "plain_hog"])
def test_a_worker_whose_gil_is_held_is_killed_before_a_lease_expires(jobs: Jobs, team: Workers, kind: str) -> None:
    first = ready(team.start())
    other = jobs.add("work", until="go")
    jobs.until_step(other, MOVE)
    job = jobs.add(kind, max_tries=2)
    jobs.until_step(job, START)
    second = ready(team.start())
    assert first.wait() == -signal.SIGKILL
    assert first.logged(KILL_EVENT)
    jobs.until_step(job, START, count=2)
    jobs.until_step(other, START, count=2)
    # On a busy machine, the lease may expire when the handler has barely started to hold the GIL.
    assert ran_until_s(jobs, job, epoch=1) < starts_s(jobs, job)[1]
    jobs.set_flag("go")
    jobs.wait(job, "failed")
    assert jobs.wait(other, "done").tries == 2, "short leases end together, before anything can be given back"
    assert second.is_running and len(starts_s(jobs, job)) == 2, "its last try runs in a child process"
    assert jobs.tries(job)[0] == "lost"
    jobs.check_runs()


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["calm_hog", "plain_calm_hog"])
def test_the_other_jobs_of_a_killed_worker_are_given_back_without_a_try(jobs: Jobs, team: Workers, kind: str) -> None:
    first = ready(team.start())
    others = [jobs.add("calm", until="go") for _ in range(3)]
    in_thread = jobs.add("plain_calm", until="go")
    for job in (*others, in_thread):
        jobs.until_step(job, START)
    hog = jobs.add(kind, max_tries=1)
    jobs.until_step(hog, START)
    second = ready(team.start())
    assert first.wait() == -signal.SIGKILL
    for job in others:
        jobs.until_step(job, START, count=2)
    until(lambda: first.logged("were given back"), what="the watchdog logs it")
    (event,) = first.logged("were given back")
    assert hog.hex in event["suspects"]
    assert [jobs[job].tries for job in others] == [1, 1, 1]
    jobs.set_flag("go")
    assert [jobs.wait(job, "done").tries for job in others] == [1, 1, 1]
    # On an overloaded machine, the watchdog cannot see which thread is busy.
    assert jobs.wait(in_thread, "done").tries == (2 if in_thread.hex in event["suspects"] else 1)
    assert jobs.until_step(hog, START, count=2).pid != second.pid, "as a suspect, it runs in a child process"
    assert second.is_running
    jobs.check_runs()


@pytest.mark.soak
def test_the_supervisor_lets_the_watchdog_finish_when_it_cleans_up_after_a_worker(jobs: Jobs, team: Workers) -> None:
    parent = team.start("--processes", "1")
    other = jobs.add("calm", until="go")
    worker = jobs.until_step(other, START).pid
    hog = jobs.add("calm_hog", max_tries=1)
    jobs.until_step(hog, START)
    watchdog = next(child.pid for child in psutil.Process(worker).children() if str(PROGRAM) in child.cmdline())
    jobs.until_step(other, START, count=2)
    assert jobs[other].tries == 1
    until(lambda: parent.logged("were given back"), what="the watchdog logs it, after the job may have begun again")
    until(lambda: not psutil.pid_exists(watchdog), what="the watchdog is gone, and no zombie")
    jobs.set_flag("go")
    assert jobs.wait(other, "done").tries == 1
    jobs.check_runs()


@pytest.mark.soak
def test_the_watchdog_starts_its_release_program_before_it_kills_the_worker(jobs: Jobs, team: Workers) -> None:
    """On a busy machine it takes longer to start than the leases have left after the kill."""
    worker = ready(team.start())
    watchdog = psutil.Process(until(lambda: watchdog_of(worker), what="the worker has a watchdog"))
    jobs.until_step(jobs.add("calm_hog", max_tries=1), START)
    (program,) = until(watchdog.children, what="the watchdog starts its program")
    assert not worker.logged(KILL_EVENT)
    assert worker.wait() == -signal.SIGKILL
    until(lambda: worker.logged("were given back"), what="the program has done its work")
    until(lambda: not alive(program.pid), what="it ends")


@pytest.mark.ci
def test_a_child_holding_the_gil_is_killed_at_its_deadline_while_its_worker_is_suspended(
    jobs: Jobs, team: Workers
) -> None:
    both = [ready(team.start()), ready(team.start())]
    for idle in both:
        # On a busy machine, starting a child may take as long as this lease, so give each worker a warm one.
        idle.stop()
        jobs.wait(jobs.add("long_in_child", seconds=0), "done")
        idle.resume()
    job = jobs.add("child_hog", max_tries=2)
    child = jobs.until_step(job, START).pid
    until(lambda: ran_until_s(jobs, job, epoch=1), what="it holds its interpreter")
    first = next(worker for worker in both if worker.pid == psutil.Process(child).parent().ppid())
    first.stop()
    jobs.until_step(job, START, count=2)
    assert not alive(child)
    assert starts_s(jobs, job)[0] < ran_until_s(jobs, job, epoch=1) < starts_s(jobs, job)[1]
    first.resume()
    assert jobs.wait(job, "failed").tries == 2
    assert first.is_running, "a suspended process is left alone"


@pytest.mark.ci
def test_a_suspended_process_with_a_job_thread_is_killed_at_its_deadline(jobs: Jobs, team: Workers) -> None:
    """On resuming, the thread would continue at once, before anything in the process could stop it."""
    first = ready(team.start())
    job = jobs.add("plain", until="go", deaf=True)
    jobs.until_step(job, MOVE)
    first.stop()
    assert first.wait() == -signal.SIGKILL
    second = team.start()
    moved = jobs.until_step(job, MOVE, pid=second.pid)
    assert moved.epoch == 2
    jobs.set_flag("go")
    assert jobs.wait(job, "done").tries == 2
    jobs.check_runs()


@pytest.mark.ci
def test_a_thread_that_takes_the_gil_during_shutdown_is_killed_before_its_job_restarts(
    jobs: Jobs, team: Workers
) -> None:
    """The job has been given back, and is about to start on another worker."""
    first = ready(team.start(ROTA_STOP_GRACE_S="0.1"))
    job = jobs.add("late_hog", max_tries=1)
    jobs.until_step(job, START)
    first.signal(signal.SIGTERM)
    until(lambda: jobs[job].state == "queued", what="it is given back")
    second = team.start()
    jobs.until_step(job, START, count=2)
    assert first.wait() == -signal.SIGKILL
    assert ran_until_s(jobs, job, epoch=1) < starts_s(jobs, job)[1]
    second.kill()


def test_a_dead_watchdog_is_replaced_and_none_outlives_its_worker(jobs: Jobs, team: Workers) -> None:
    worker = ready(team.start())
    before = until(lambda: watchdog_of(worker), what="the worker has a watchdog")
    other = jobs.add("long_work", until="go")
    jobs.until_step(other, MOVE)
    psutil.Process(before).kill()
    after = until(lambda: watchdog_of(worker) not in (0, before) and watchdog_of(worker), what="it has another")
    jobs.set_flag("go")
    assert jobs.wait(other, "done").tries == 1
    worker.kill()
    until(lambda: not alive(after), what="its watchdog ends with it")
