"""Workers that exit to stop a job, that are suspended just before exiting, and that resume after a long sleep.

The tests shorten the grace periods to half a second, so they are quick despite the long leases.
"""

import contextlib
import signal
import time

import psutil
import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import WorkerProcess, Workers, alive, is_suspended, ready, until
from tests.faults.records import MOVE, START, STOPPED, Faults, Pause

pytestmark = pytest.mark.ci


def now_ns() -> int:
    return time.monotonic_ns()


# Cancelled or lost jobs that cannot be stopped


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["long_deaf", "long_blocker"])
def test_an_unstoppable_cancelled_job_makes_its_process_exit_after_the_grace_period(
    jobs: Jobs, team: Workers, kind: str
) -> None:
    """This happens long before the lease expires. If the event loop is blocked, the heartbeat thread polls."""
    worker = ready(team.start(ROTA_CANCEL_GRACE_S="0.5", FAULTS_GRACE_S="0.5", FAULTS_DRAIN_S="0"))
    other = jobs.add("long_work", until="go")
    jobs.until_step(other, MOVE)
    job = jobs.add(kind)
    jobs.until_step(job, START)
    leased_until = jobs[job].lease_until
    jobs.cancel(job)
    assert worker.wait() == 70
    assert jobs[job].now < leased_until
    assert (jobs[job].state, jobs[job].last_error) == ("cancelled", "Cancelled by the test")
    assert jobs.tries(job) == ["fenced"]
    assert (jobs[other].state, jobs[other].tries, jobs.tries(other)) == ("queued", 0, ["given_back"])
    team.start()
    jobs.set_flag("go")
    assert jobs.wait(other, "done").tries == 1
    jobs.check_runs()


def test_a_thread_that_continues_after_losing_its_lease_makes_its_process_exit(jobs: Jobs, team: Workers) -> None:
    """The database expired the lease early, as after a jump of its clock."""
    worker = ready(team.start(FAULTS_GRACE_S="0.5"))
    other = jobs.add("long_work", until="go")
    job = jobs.add("long_deaf", max_tries=1)
    for each in (other, job):
        jobs.until_step(each, MOVE)
    jobs.conn.execute("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE id = %s", (job,))
    assert worker.wait() == 70
    # The sweep records "lost" and the final writes "fenced", whichever comes first.
    assert jobs.tries(job)[0] in ("lost", "fenced")
    assert len(jobs.steps(job, START)) == 1, "the worker must not start it again beside its thread"
    assert (jobs[other].state, jobs[other].tries, jobs.tries(other)) == ("queued", 0, ["given_back"])


# Suspended processes


def test_a_process_suspended_before_its_exit_does_not_run_jobs_that_it_gave_back(jobs: Jobs, team: Workers) -> None:
    first = ready(team.start(FAULTS_STAND_STILL="1", FAULTS_DRAIN_S="0"))
    others = [jobs.add(kind, until="go") for kind in ("long_work", "long_plain", "long_in_child")]
    for other in others:
        jobs.until_step(other, MOVE)
    child = jobs.steps(others[2])[0].pid
    job = jobs.add("deaf")
    until(lambda: is_suspended(first.pid), what=first.tail)
    paused_ns = now_ns()
    until(lambda: not alive(child) or is_suspended(child), what="what ran in a child process does not go on")
    team.start()
    for other in others:
        jobs.until_step(other, MOVE, count=1 + len(jobs.steps(other, MOVE)))
        assert [step.epoch for step in jobs.steps(other, START)] == [1, 2]
    paused = Pause(first.pid, paused_ns, now_ns())
    first.resume()
    # Where a kill timer is available, the kernel kills the process while it is suspended.
    assert first.wait() in (70, -signal.SIGKILL)
    until(lambda: not alive(child), what="the child is gone")
    jobs.set_flag("go")
    assert [jobs.wait(other, "done").tries for other in others] == [1] * 3
    assert [jobs.tries(other) for other in others] == [["given_back", "done"]] * 3
    assert (jobs[job].state, jobs.tries(job)) == ("failed", ["fenced"])
    assert jobs.overlap_s() == 0
    jobs.check_runs(Faults(pauses=[paused]))


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["long_work", "long_plain", "long_in_child", "long_insistent"])
def test_a_worker_that_wakes_from_suspend_does_not_continue_a_job_whose_lease_expired(
    jobs: Jobs, team: Workers, kind: str
) -> None:
    """Only the lease clock counts the hours of sleep. Other timers continue where they were.

    After a real sleep, the kernel's kill timer ends a process with a job in a thread. The simulated sleep cannot
    advance that timer, so a thread that ignored `LeaseLost` would run until the heartbeat thread is next scheduled.
    """
    sleeper = ready(team.start(FAULTS_SLEEPER="1"))
    job = jobs.add(kind, until="go")
    jobs.until_step(job, MOVE)
    own = jobs.steps(job, START)[0].pid
    children = psutil.Process(sleeper.pid).children(recursive=True)
    sleep_ns = now_ns()
    for process in (sleeper, *children):
        process.stop() if isinstance(process, WorkerProcess) else process.suspend()
    jobs.set_flag("slept")
    # Expire the lease in the database, as those hours would have.
    jobs.conn.execute("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE id = %s", (job,))
    other = team.start()
    until(lambda: len(jobs.steps(job, START)) == 2, what="the job is taken again")
    before = len(jobs.steps(job, MOVE, pid=own))
    slept = Pause(own, sleep_ns, now_ns())
    for process in (sleeper, *children):
        with contextlib.suppress(psutil.NoSuchProcess):  # The worker may already have killed its child.
            process.resume()
    match kind:
        case "long_insistent":
            assert sleeper.wait() == 70
        case "long_in_child":
            until(lambda: not alive(own), what="the child has ended itself")
        case "long_plain":
            until(lambda: jobs.steps(job, STOPPED, pid=own) or not sleeper.is_running, what="its thread ends")
        case _:
            jobs.until_step(job, STOPPED, pid=own)
    steps = jobs.steps(job, MOVE)
    assert len([step for step in steps if step.pid == own]) <= before + 1  # One step may have been in progress.
    if kind == "long_insistent":
        return
    jobs.set_flag("go")
    done = jobs.wait(job, "done")
    assert (done.tries, jobs.tries(job)) == (2, ["lost", "done"])
    assert (sleeper.is_running or kind == "long_plain") and other.is_running
    jobs.check_runs(Faults(pauses=[slept]))


@pytest.mark.parametrize("options", [("--alone",), ("--processes", "1")])
def test_threads_started_by_coroutines_do_not_delay_the_exit(
    jobs: Jobs, team: Workers, options: tuple[str, ...]
) -> None:
    """All threads of the default executor are busy for a long time. Closing the loop would wait for them."""
    worker = team.start(*options, ROTA_STOP_GRACE_S="0.1")
    held = [jobs.add("waits_for_a_thread") for _ in range(40)]
    for job in held:
        jobs.until_step(job, START)
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert worker.logged("worker stopped")
    assert {(jobs[job].state, jobs[job].tries) for job in held} == {("queued", 0)}
    assert jobs.conn.execute("SELECT count(*) FROM rota.servers").fetchone() == (0,)


@pytest.mark.parametrize("how", ["closed", "taken away"])
def test_a_worker_exits_cleanly_after_a_handler_closed_its_standard_streams(
    jobs: Jobs, team: Workers, how: str
) -> None:
    worker = ready(team.start())
    jobs.wait(jobs.add("loses_streams", how=how), "done")
    assert jobs.wait(jobs.add("tiny"), "done").tries == 1
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
