"""Duplicate signals and SIGHUP do not force a shutdown, and signals for a handler's processes miss the worker."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import UUID

import psutil
import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import WorkerProcess, Workers, ready, until
from tests.faults.records import MOVE

pytestmark = pytest.mark.ci

SUPERVISED = ("--processes", "1")


def start_busy_worker(jobs: Jobs, team: Workers, *options: str, **environ: str) -> tuple[WorkerProcess, UUID]:
    """Starts a worker with a job that runs until the flag `go` is set."""
    job = jobs.add("long_work", until="go")
    worker = team.start(*options, **environ)
    jobs.until_step(job, MOVE)
    return worker, job


def children_of(worker: WorkerProcess) -> list[psutil.Process]:
    return psutil.Process(worker.pid).children(recursive=True)


def assert_graceful_shutdown(worker: WorkerProcess, job: UUID, jobs: Jobs) -> None:
    """Asserts that the job continues and finishes, and that the worker then exits cleanly."""
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    jobs.until_step(job, MOVE, count=len(jobs.steps(job, MOVE)) + 5)
    jobs.set_flag("go")
    assert worker.wait() == 0
    assert (jobs[job].state, jobs[job].tries, jobs[job].lease_epoch) == ("done", 1, 1)


@contextmanager
def hangups_ignored() -> Iterator[None]:
    """Processes started in this block ignore SIGHUP, as under nohup."""
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, before)


@pytest.mark.parametrize("options", [("--alone",), SUPERVISED])
def test_a_closing_terminal_lets_jobs_finish(jobs: Jobs, team: Workers, options: tuple[str, ...]) -> None:
    """The kernel and the shell may each send a SIGHUP."""
    worker, job = start_busy_worker(jobs, team, *options)
    worker.signal(signal.SIGHUP)
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    worker.signal(signal.SIGHUP)
    assert_graceful_shutdown(worker, job, jobs)


@pytest.mark.parametrize("order", [(signal.SIGTERM, signal.SIGHUP), (signal.SIGHUP, signal.SIGTERM)])
def test_sighup_together_with_sigterm_does_not_force_a_shutdown(
    jobs: Jobs, team: Workers, order: tuple[signal.Signals, signal.Signals]
) -> None:
    """Service managers send one right after the other, and a busy process may receive them in either order."""
    worker, job = start_busy_worker(jobs, team)
    worker.signal(order[0])
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    worker.signal(order[1])
    assert_graceful_shutdown(worker, job, jobs)


@pytest.mark.parametrize("options", [("--alone",), SUPERVISED])
def test_under_nohup_a_worker_outlives_its_terminal(jobs: Jobs, team: Workers, options: tuple[str, ...]) -> None:
    with hangups_ignored():
        worker, job = start_busy_worker(jobs, team, *options)
    for process in [psutil.Process(worker.pid), *children_of(worker)]:
        process.send_signal(signal.SIGHUP)
    jobs.set_flag("go")
    jobs.wait(job, "done")
    assert jobs.wait(jobs.add("tiny"), "done").tries == 1
    assert not worker.logged("worker stops") and not worker.logged("worker stopped")
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0


def test_signalling_the_supervisor_and_its_workers_lets_jobs_finish(jobs: Jobs, team: Workers) -> None:
    """A service manager may signal every process of a service, and the supervisor forwards the signal too."""
    worker, job = start_busy_worker(jobs, team, *SUPERVISED)
    below = children_of(worker)
    assert below
    for process in [*below, psutil.Process(worker.pid)]:
        process.send_signal(signal.SIGTERM)
        process.send_signal(signal.SIGHUP)
    assert_graceful_shutdown(worker, job, jobs)


def test_a_second_signal_to_the_supervisor_gives_jobs_back_immediately(jobs: Jobs, team: Workers) -> None:
    worker, job = start_busy_worker(jobs, team, *SUPERVISED, ROTA_STOP_GRACE_S="600")
    worker.signal(signal.SIGTERM)
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert (jobs[job].state, jobs[job].tries) == ("queued", 0)
    jobs.set_flag("go")
    ready(team.start())
    assert jobs.wait(job, "done").tries == 1


@pytest.mark.parametrize("kind", ["stops_others", "stops_others_in_a_child", "stops_others_in_the_loop"])
def test_signals_to_a_handlers_processes_do_not_reach_the_worker(jobs: Jobs, team: Workers, kind: str) -> None:
    """A process forked by `multiprocessing` shares the pipe through which the parent's event loop gets signals."""
    worker = ready(team.start())
    found = {}
    for how in ("program", "forked", "pool"):
        job = jobs.add(kind, how=how)
        found[how] = jobs.wait(job, "done").result
    assert found == {"program": -signal.SIGTERM, "forked": -signal.SIGTERM, "pool": [1, 2, 3]}
    assert jobs.wait(jobs.add("tiny"), "done").tries == 1
    assert worker.is_running and not worker.logged("worker stopped")
