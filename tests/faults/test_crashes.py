"""A crash fails only the job that caused it, a quiet task finishes, and an at-most-once job never starts twice."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from uuid import UUID

import pytest

from rota.queue.crashes import NOT_REPEATED
from rota.worker.recovery.suspects import CHILDREN_MAX
from tests.faults.conftest import assert_no_internal_errors
from tests.faults.jobs import Jobs
from tests.faults.processes import Workers, until, workers

ONCE = ("plain_once", "coroutine_once", "child_once")


@pytest.fixture
def team(migrated_dsn: str, tmp_path: Path) -> Iterator[Workers]:
    with workers("tests.faults.crash_program:app", tmp_path, dsn=migrated_dsn, ROTA_POLL_S="0.1") as made:
        yield made
    assert_no_internal_errors(made)


def starts(jobs: Jobs, job: UUID) -> list[str]:
    """Returns the process ID of each start of a job."""
    path = jobs.records / f"{job}.starts"
    return path.read_text().split() if path.exists() else []


def run_all(jobs: Jobs, team: Workers) -> None:
    """Replaces each worker that dies, as a supervisor would but without its delay, until all jobs have ended."""

    def have_ended() -> bool:
        if not team.started or not team.started[-1].is_running:
            jobs.conn.execute(
                "UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE state = 'leased'"
            )
            assert len(team.started) < 12, team.tails()
            team.start()
        return not jobs.open()

    until(have_ended, what="all jobs end", timeout_s=60)


@pytest.mark.soak
@pytest.mark.parametrize(("kind", "max_tries"), [("plain", 1), ("coroutine", 3)])
def test_only_the_culprits_fail(jobs: Jobs, team: Workers, kind: str, max_tries: int) -> None:
    healthy = [jobs.add(kind, max_tries=max_tries, seconds=0.3) for _ in range(50)]
    culprits = [jobs.add(kind, max_tries=max_tries, death=death) for death in ("exit", "segfault", "kill")]
    run_all(jobs, team)
    assert {jobs[job].state for job in healthy} == {"done"}
    for job in culprits:
        assert jobs[job].state == "failed" and "child process ended" in jobs[job].last_error
    assert len(team.started) == max(max_tries, 2)


@pytest.mark.soak
def test_crashes_at_different_steps_do_not_add_up(jobs: Jobs, team: Workers) -> None:
    job = jobs.add("dies_at_each_step", max_tries=2)
    run_all(jobs, team)
    assert (jobs[job].state, len(team.started)) == ("done", 5)


@pytest.mark.ci
def test_new_culprits_do_not_interrupt_a_suspect(jobs: Jobs, team: Workers) -> None:
    suspect = jobs.add("plain", max_tries=1, until="go")
    jobs.conn.execute("UPDATE rota.open_jobs SET crashes = 1")
    team.start()
    until(lambda: starts(jobs, suspect), what="the suspect starts")
    for _ in range(4):
        jobs.wait(jobs.add("plain", max_tries=1, death="exit"), "failed")
    jobs.set_flag("go")
    assert jobs.wait(suspect, "done").lease_epoch == 1


@pytest.mark.soak
def test_suspects_that_must_stay_in_the_worker_run_one_at_a_time(jobs: Jobs, team: Workers) -> None:
    culprits = [jobs.add("pinned", max_tries=1, death="exit") for _ in range(2)]
    healthy = [jobs.add("pinned", max_tries=1, seconds=0.1) for _ in range(5)]
    run_all(jobs, team)
    assert {jobs[job].state for job in healthy} == {"done"}
    assert all(jobs[job].state == "failed" and len(starts(jobs, job)) <= 6 for job in culprits)


@pytest.mark.ci
def test_hundreds_of_suspects_share_a_few_processes(jobs: Jobs, team: Workers) -> None:
    suspects = [jobs.add("coroutine") for _ in range(200)]
    jobs.conn.execute("UPDATE rota.open_jobs SET crashes = 2")
    run_all(jobs, team)
    assert {jobs[job].state for job in suspects} == {"done"}
    assert 1 < len({pid for job in suspects for pid in starts(jobs, job)}) <= CHILDREN_MAX + 1


def test_a_suspect_returns_to_the_worker_after_a_pause_or_if_it_needs_the_worker(jobs: Jobs, team: Workers) -> None:
    workflow, needy = jobs.add("with_steps", max_tries=1), jobs.add("needs_worker", max_tries=1)
    jobs.conn.execute("UPDATE rota.open_jobs SET crashes = 1, tenant = 'acme'")
    worker = team.start()
    assert jobs.wait(workflow, "done", "failed").result == worker.pid
    # Only the worker gets far enough to find that no exec server is configured.
    assert "ROTA_" in jobs.wait(needy, "failed").last_error
    assert jobs.tries(needy) == ["given_back", "failed"]
    (first_step,) = starts(jobs, workflow)
    assert int(first_step) != worker.pid


@pytest.mark.ci
def test_a_quiet_task_outlives_its_lease_but_not_the_stall_limit(jobs: Jobs, team: Workers) -> None:
    quiet = [jobs.add(kind, max_tries=1, seconds=3.5) for kind in ("plain", "coroutine", "in_child")]
    hung, strict = jobs.add("coroutine", max_tries=1, until="never"), jobs.add("with_lease", max_tries=1, seconds=3.5)
    team.start(ROTA_LEASE_S="3", ROTA_HEARTBEAT_S="1", ROTA_TASK_STALL_S="4")
    assert [jobs.wait(job, "done", "failed").state for job in quiet] == ["done"] * 3
    assert "no progress for the lease time (2 s)" in jobs.wait(strict, "failed").last_error
    assert "task_stall_s (4 s)" in jobs.wait(hung, "failed").last_error


@pytest.mark.ci
def test_a_recovery_time_shortens_leases_but_stalls_no_job_sooner(jobs: Jobs, team: Workers) -> None:
    quiet = [jobs.add(kind, max_tries=1, until="go") for kind in ("plain", "coroutine", "child_once")]
    hung = jobs.add("with_long_lease", max_tries=1)
    team.start(ROTA_RECOVERY_S="4", ROTA_LEASE_S="90")
    stalled = jobs.wait(hung, "failed")
    assert "no progress for the lease time (5 s)" in stalled.last_error
    assert (stalled.finished_at - stalled.started_at).total_seconds() >= 5
    assert [(row.lease_until - row.heartbeat_at).total_seconds() for row in (jobs[job] for job in quiet)] == [4] * 3
    jobs.set_flag("go")
    assert [jobs.wait(job, "done", "failed").state for job in quiet] == ["done"] * 3


@pytest.mark.soak
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["shutdown", "crash"])
def test_an_interrupted_at_most_once_job_fails(jobs: Jobs, team: Workers, number: int) -> None:
    interrupted = [jobs.add(kind, max_tries=5, until="go") for kind in ONCE]
    worker = team.start(ROTA_STOP_GRACE_S="0")
    until(lambda: all(starts(jobs, job) for job in interrupted), what="the jobs start")
    os.kill(worker.pid, number)
    worker.wait()
    jobs.set_flag("go")
    later = [jobs.add(kind) for kind in ONCE]
    run_all(jobs, team)
    for job in interrupted:
        row = jobs[job]
        assert (row.state, row.tries, row.max_tries, row.last_error) == ("failed", 1, 1, NOT_REPEATED)
        assert len(starts(jobs, job)) == 1
    assert {jobs[job].state for job in later} == {"done"}
