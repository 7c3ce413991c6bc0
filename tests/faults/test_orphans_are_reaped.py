"""Background processes of handlers leave no zombies, and handlers get the exit status of their own children."""

import os
import signal
import subprocess
from contextlib import contextmanager

import psutil
import pytest

from tests.faults.processes import RECORDS, ROOT, WAIT_S, workers
from tests.faults.records import START
from tests.integration.programs import ROTA

pytestmark = pytest.mark.ci

PROGRAM = "tests.faults.everyday_program:app"
KINDS = ("orphan_of_coroutine", "orphan_of_thread", "orphan_of_process")
UNSHARE = ("unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "--kill-child")


def check_orphans(jobs, kinds=KINDS):
    added = {kind: jobs.add(kind) for kind in kinds}
    results = {kind: jobs.wait(job, "done", "failed").result for kind, job in added.items()}
    assert results == {kind: {"zombies": 0, "status": 7} for kind in kinds}


@pytest.mark.parametrize("processes", ["1", "2"])
def test_the_supervisor_reaps_the_orphans_that_it_adopts(jobs, tmp_path, processes):
    with workers(PROGRAM, tmp_path, dsn=jobs.dsn) as team:
        parent = team.start("--processes", processes)
        check_orphans(jobs)
        parent.signal(signal.SIGTERM)
        assert parent.wait() == 0


def test_an_unsupervised_worker_reaps_the_orphans_of_its_child_processes(jobs, tmp_path):
    """The orphans of coroutines and threads go to the system's init process."""
    with workers(PROGRAM, tmp_path, dsn=jobs.dsn) as team:
        team.start("--alone")
        check_orphans(jobs, ["orphan_of_process"])


@pytest.fixture
def as_process_1(jobs):
    """Runs `rota worker` as PID 1 of a new namespace, as a container does."""
    try:
        subprocess.run([*UNSHARE, "true"], check=True, capture_output=True, timeout=WAIT_S)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"this system does not allow a PID namespace: {error}")
    # Root needs no user namespace, and inside one it could not reach the socket of another user's server.
    unshare = [word for word in UNSHARE if word != "--map-root-user" or os.geteuid() != 0]
    jobs.records.mkdir(exist_ok=True)

    @contextmanager
    def start(program, *options):
        environ = {**os.environ, "ROTA_DSN": jobs.dsn, RECORDS: str(jobs.records)}
        with subprocess.Popen([*unshare, *ROTA, "worker", *options, program], cwd=ROOT, env=environ) as container:
            try:
                yield container
            finally:
                container.kill()

    return start


@pytest.mark.parametrize("options", [(), ("--alone",)], ids=["with a parent", "alone"])
def test_rota_as_process_1_reaps_orphans_and_stops_on_sigterm(jobs, as_process_1, options):
    with as_process_1(PROGRAM, *options) as container:
        check_orphans(jobs)
        (init,) = psutil.Process(container.pid).children()
        init.terminate()
        assert container.wait(WAIT_S) == 0


def test_a_worker_started_as_process_1_can_be_killed_by_its_watchdog(jobs, as_process_1):
    with as_process_1("tests.faults.troubles:app", "--alone") as container:
        jobs.until_step(jobs.add("hog"), START)
        assert container.wait(WAIT_S) == 128 + signal.SIGKILL
