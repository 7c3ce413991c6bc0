"""Child processes share one import of the program, and nothing else."""

import os
import resource
import signal
import sys
from contextlib import contextmanager

import psutil
import pytest

import rota
from rota.io import sync_bridge
from tests.integration.programs import ROTA, WAIT_S, running, until
from tests.integration.worker.test_isolation import has_exited

pytestmark = [pytest.mark.ci, pytest.mark.skipif(sys.platform != "linux", reason="children are forked only on Linux")]

PROGRAM = """
import asyncio, os, random, signal, socket, subprocess, threading, time, uuid
from pathlib import Path
import rota
from rota.io import waiting

app = rota.App()
with open("imports", "a") as file:
    file.write("x")
generator = random.Random()
source = open(__file__, "rb", buffering=0)
signal.signal(signal.SIGCHLD, on_child := lambda *_: None)
socket.setdefaulttimeout(30)
if os.environ.get("THREAD"):
    threading.Thread(target=time.sleep, args=(600,), name="poller", daemon=True).start()

@app.lifespan
def hook():
    if os.environ.setdefault("WORKER", str(os.getpid())) == str(os.getpid()):
        waiting.LISTENERS.append(lambda job_id, _, event, call: print(job_id, event))
    yield {"pid": os.getpid()}

@app.job(timeout_s=600, max_tries=1)
def facts(ctx):
    assert ctx.state["pid"] == os.getpid() != int(os.environ["WORKER"])
    assert source.read() == Path(__file__).read_bytes()
    assert signal.getsignal(signal.SIGCHLD) is on_child and not signal.pthread_sigmask(signal.SIG_BLOCK, ())
    return [os.getpid(), random.random(), generator.random(), uuid.uuid4().hex]

@app.job(timeout_s=600, max_tries=1, at_most_once=False)
def hold(ctx, payload):
    daemon = subprocess.check_output("sleep 600 >&- & echo $!", shell=True, start_new_session=True, env={})
    Path(payload["name"]).write_text(f"{os.getpid()} {int(daemon)}")
    while not Path("go").exists():
        time.sleep(0.02)
    return os.getpid()

@app.job(timeout_s=600, at_most_once=True)
def once(ctx, payload):
    return hold(ctx, payload)

@app.job(timeout_s=600)
def wait(ctx):
    with waiting.blocked(ctx.job.id):
        pass

if __name__ == "__main__":
    asyncio.run(app.worker().run())
"""
COMMAND = (*ROTA, "worker", "--alone", "main:app")
EMBEDDED = (sys.executable, "main.py")
NOT_FORKED = "child processes cannot be forked"


class Site:
    def __init__(self, folder, dsn):
        self.folder, self.dsn, self.app = folder, dsn, rota.App(dsn=dsn)
        (folder / "main.py").write_text(PROGRAM)

    @contextmanager
    def worker(self, argv=COMMAND, **environ):
        environ = {"ROTA_DSN": self.dsn, "ROTA_POLL_S": "0.1", "ROTA_STOP_GRACE_S": "0", **environ}
        with running(list(argv), folder=self.folder, environ=environ) as program:
            yield program

    def result(self, job):
        return self.app.sync.result(job, timeout_s=WAIT_S)

    def hold(self, name, kind="hold"):
        """Starts a job that leaves an orphan in another session. Returns the job, its process and the orphan."""
        job, path = self.app.sync.enqueue(kind, {"name": name}), self.folder / name
        return job, *map(int, until(lambda: path.exists() and path.read_text(), "the job runs").split())


@pytest.fixture
def site(tmp_path, migrated_dsn):
    (folder := tmp_path / "site").mkdir()
    site = Site(folder, migrated_dsn)
    yield site
    sync_bridge.wait_for(site.app.stop())


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("argv", "thread", "imports"), [(COMMAND, "", 1), (EMBEDDED, "", 2), (COMMAND, "yes", 3), (EMBEDDED, "yes", 4)]
)
def test_children_share_an_import_that_is_safe_to_fork(site, argv, thread, imports):
    with site.worker(argv, THREAD=thread, ROTA_MAX_JOBS_PER_CHILD="1") as worker:
        first, second = (site.result(site.app.sync.enqueue("facts")) for _ in range(2))
    assert set(first).isdisjoint(second)
    assert len((site.folder / "imports").read_text()) == imports
    assert worker.err.count(NOT_FORKED) == bool(thread)
    assert ("poller" in worker.err) == bool(thread)


def test_orphans_end_with_their_own_child_or_with_the_worker(site):
    with site.worker() as worker:
        (job, child, orphan), (_, *neighbours) = site.hold("a"), site.hold("b")
        server = psutil.Process(child).ppid()
        os.kill(child, signal.SIGKILL)
        with pytest.raises(rota.JobFailed, match="signal 9"):
            site.result(job)
        assert not psutil.pid_exists(orphan)
        assert not any(map(has_exited, neighbours))
        os.kill(worker.pid, signal.SIGKILL)
        until(lambda: all(map(has_exited, [server, *neighbours])), "no process is left")


def test_the_death_of_the_fork_server_costs_no_try(site):
    with site.worker() as worker:
        (spared, survivor, _), (lost, victim, orphan) = site.hold("a"), site.hold("b")
        psutil.Process(victim).parent().kill()
        worker.says("the fork server ended")
        os.kill(victim, signal.SIGKILL)
        worker.says("job goes back")
        assert has_exited(orphan)
        (site.folder / "go").touch()
        assert site.result(spared) == survivor
        assert site.result(lost) not in {survivor, victim}
    assert (site.folder / "imports").read_text() == "xx"


def test_an_at_most_once_job_is_not_repeated_after_the_fork_server_died(site):
    with site.worker() as worker:
        job, child, orphan = site.hold("a", "once")
        psutil.Process(child).parent().kill()
        worker.says("the fork server ended")
        os.kill(child, signal.SIGKILL)
        until(lambda: has_exited(orphan), "the worker has cleaned up")
        (site.folder / "go").touch()
        with pytest.raises(rota.JobFailed, match="ended after its fork server"):
            site.result(job)


def test_a_job_that_gets_no_child_keeps_its_try(site):
    with site.worker() as worker:
        server = psutil.Process(site.hold("a")[1]).ppid()
        limits = resource.prlimit(server, resource.RLIMIT_NOFILE)
        resource.prlimit(server, resource.RLIMIT_NOFILE, (3, limits[1]))
        job = site.app.sync.enqueue("facts")
        worker.says("A child process could not be started")
        resource.prlimit(server, resource.RLIMIT_NOFILE, limits)
        assert site.result(job)


def test_the_worker_learns_that_a_child_waits_for_another_job(site):
    with site.worker() as worker:
        job = site.app.sync.enqueue("wait")
        worker.says(f"{job.id} blocked\n{job.id} over")
