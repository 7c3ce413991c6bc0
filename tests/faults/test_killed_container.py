"""A worker releases the jobs of a predecessor whose processes were all killed, and finds the job that caused it."""

import json
from contextlib import suppress

import psutil
import pytest

from tests.faults.processes import alive, until, workers

pytestmark = pytest.mark.ci


@pytest.fixture
def team(migrated_dsn, tmp_path):
    settings = {"ROTA_POLL_S": "0.1", "TMPDIR": str(tmp_path)}
    with workers("tests.faults.crash_program:app", tmp_path, dsn=migrated_dsn, **settings) as made:
        yield made


def restart_container(team):
    """Kills all processes before any of them can react, and starts a new worker."""
    worker = psutil.Process(team.started[-1].pid)
    processes = [worker, *worker.children(recursive=True)]
    for send in (psutil.Process.suspend, psutil.Process.kill):
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                send(process)
    until(lambda: not any(alive(process.pid) for process in processes), what="the container is gone")
    return team.start()


def test_the_other_jobs_finish_together_and_the_one_that_exhausts_the_memory_fails(jobs, team, tmp_path):
    def wait_for_start(number, *ids):
        paths = [jobs.records / f"{job}.starts" for job in ids]
        until(lambda: all(path.exists() and len(path.read_text().split()) == number for path in paths), what=team.tails)

    def is_sampled():
        (lock_file,) = tmp_path.glob("*.lock")
        with suppress(ValueError):  # The worker is writing it.
            sample = json.loads(lock_file.read_text().splitlines()[0])["jobs_mib"]
            return len(sample) == 4 and sample[str(culprit)] > 190

    culprit = jobs.add("exhausts_memory")
    healthy = [jobs.add(kind, until="go") for kind in ("plain", "plain", "coroutine")]
    team.start()
    wait_for_start(1, culprit, *healthy)
    restart_container(team)
    wait_for_start(2, culprit, *healthy)
    until(is_sampled, what="the memory is sampled")

    third = restart_container(team)
    wait_for_start(3, *healthy)
    jobs.set_flag("go")
    assert [jobs.wait(job, "done", "failed").state for job in healthy] == ["done"] * 3
    assert [event["job_id"] for event in third.logged("exhausted the memory")] == [str(culprit)]
    assert (jobs[culprit].state, jobs[culprit].tries) == ("leased", 2)

    jobs.conn.execute("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now()")
    wait_for_start(3, culprit)
    solo = "SELECT FROM rota.open_jobs WHERE solo_crashes = 1 AND solo_epoch = lease_epoch"
    assert jobs.conn.execute(solo).rowcount == 1
    last = restart_container(team)
    jobs.wait(culprit, "failed")
    last.popen.terminate()
    assert (last.wait(), list(tmp_path.glob("*.lock"))) == (0, [])
