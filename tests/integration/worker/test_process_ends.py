"""What a program's import creates belongs to one process, and what a process has collected survives its end."""

import gzip
import signal
import sys

import pytest

from tests.integration.programs import running, until

pytestmark = pytest.mark.ci

REPORT = """
@app.task(timeout_s=600)
def report(tenant):
    path = pathlib.Path(Scratch.folder, "report")
    path.write_text(tenant)
    pathlib.Path(f"{tenant}.written").touch()
    while len(list(pathlib.Path().glob("*.written"))) < 2:
        time.sleep(0.02)
    return path.read_text()
"""
SCRATCH = """
import tempfile
class Scratch:
    folder = tempfile.mkdtemp(dir=".")
"""


def stop(worker):
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0, worker.err


@pytest.mark.soak
def test_each_child_has_its_own_temporary_folder(site):
    site.write(SCRATCH + REPORT)
    site.run("report.enqueue('a'); report.enqueue('b')")
    site.worker()
    assert site.outcomes() == [("done", "a"), ("done", "b")]


@pytest.mark.soak
def test_django_settings_are_observed_although_they_precede_the_command(site):
    site.write(SCRATCH + "INSTALLED_APPS = ['rota.contrib.django']; ROTA_APP = 'shop:app'", name="conf.py", header="")
    site.write("from conf import Scratch" + REPORT)
    site.run("report.enqueue('a'); report.enqueue('b')")
    argv = [sys.executable, "-m", "django", "rota", "worker", "--alone", "--settings", "conf"]
    with running(argv, folder=site.folder, environ=site.environ) as worker:
        assert site.outcomes() == [("done", "a"), ("done", "b")]
        assert "conf.py:4" in worker.says("made a temporary path")


COLLECTOR = """
import atexit, shutil, tempfile, weakref

lines, collected = open("lines", "a"), []
lines.write("import\\n")
os.makedirs("spool", exist_ok=True)
atexit.register(shutil.rmtree, "spool")
if os.environ["ROTA_FORK"] != "true":
    scratch = tempfile.TemporaryDirectory(dir=".", prefix="scratch")
weakref.finalize(app, lambda: lines.writelines(f"finalized-{name}\\n" for name in collected))

@atexit.register
def save():
    asyncio.run(asyncio.sleep(0))
    lines.writelines(f"saved-{name}\\n" for name in collected)
    pathlib.Path("last").write_text(str(collected))

def collect(name):
    assert os.path.isdir("spool") and (os.environ["ROTA_FORK"] == "true" or os.path.isdir(scratch.name))
    collected.append(name)
    lines.write(f"ran-{name}\\n")

@app.job(max_tries=1)
def thread(ctx, name):
    collect(name)

@app.job(isolation="process", max_tries=1)
def child(ctx, name):
    collect(name)
"""


def add(site, kind, name):
    site.sql("SELECT rota.enqueue(%s, to_jsonb(%s::text))", kind, name)


@pytest.mark.matrix
@pytest.mark.parametrize(("fork", "imports"), [("true", 1), ("always", 1), ("false", 4)])
def test_every_process_saves_its_data_once_and_deletes_only_its_own_files(site, fork, imports):
    site.write(COLLECTOR)
    worker = site.worker("--max-jobs-per-child", "2", ROTA_FORK=fork)
    for kind, name in (("child", "a"), ("child", "b"), ("child", "c"), ("thread", "d")):
        add(site, kind, name)
        assert site.outcomes()[-1][0] == "done"
        if name == "b":
            until(lambda: "saved-b" in (site.folder / "lines").read_text(), "the recycled child has run its hooks")
    stop(worker)
    expected = ["import"] * imports + [f"{what}-{name}" for what in ("ran", "saved", "finalized") for name in "abcd"]
    assert sorted((site.folder / "lines").read_text().split()) == sorted(expected)
    assert (site.folder / "last").read_text() == "['d']", "the supervisor has not overwritten it"
    assert [*site.folder.glob("scratch*"), *site.folder.glob("spool")] == []
    assert "Traceback" not in worker.err


@pytest.mark.soak
def test_a_hook_that_hangs_prevents_neither_the_flush_nor_recycling(site):
    site.write("""
        import atexit
        from rota.io.process import exit_hooks

        exit_hooks.HOOKS_S, exit_hooks.GIVE_UP_S, exit_hooks.LATE_HOOK_S, exit_hooks.LONGEST_S = 1, 600, 3, 600

        @app.job
        def thread(ctx, name):
            app.lines = open("lines", "a")
            atexit.register(app.lines.write, name)
            atexit.register(time.sleep, 600)
    """)
    add(site, "thread", "a")
    worker = site.worker("--alone", "--max-jobs-per-worker", "1")
    assert "The exit hooks took more than 1 s" in worker.says("worker started", count=2)
    assert (site.folder / "lines").read_text() == "a"


@pytest.mark.parametrize(("mode", "processes"), [("--processes=1", 2), ("--alone", 1)])
def test_new_jobs_run_while_a_recycled_worker_has_a_long_one(site, mode, processes):
    site.write("""
        @app.job
        def thread(ctx, name):
            while name == "long" and not os.path.exists("go"):
                time.sleep(0.02)
            return os.getpid()
    """)
    for name in ("long", "a", "b"):
        add(site, "thread", name)
    worker = site.worker(mode, "--max-jobs-per-worker", "2")
    worker.says("worker is recycled")
    add(site, "thread", "c")
    site.wait_until("count(*) = 3 FROM rota.jobs WHERE state = 'done'")
    (site.folder / "go").touch()
    assert len(set(site.outcomes())) == processes
    worker.says("worker stopped")
    worker.says("worker started", count=2)
    assert site.sql("SELECT DISTINCT state, lease_epoch FROM rota.jobs") == [("done", 1)]
    stop(worker)


def test_a_recycled_worker_that_must_take_no_job_is_draining(site):
    site.write("""
        @app.job(limit=1)
        def exclusive(ctx, name):
            time.sleep(600)

        @app.job
        def thread(ctx, name): ...
    """)
    add(site, "exclusive", "long")
    worker = site.worker("--max-memory-per-worker", "1")
    site.wait_until("state = 'leased' FROM rota.jobs")
    add(site, "thread", "a")
    site.wait_until("bool_and(draining) FROM rota.servers")
    assert "replacement" not in worker.err


def test_the_child_of_an_embedded_worker_completes_its_files_when_its_job_is_stopped(site):
    site.write("""
        import gzip, signal, tempfile
        from rota.worker.io.children import child_run

        child_run.STOPPED_EXIT_S = 60
        scratch = tempfile.TemporaryDirectory(dir=".", prefix="scratch")

        @app.job(isolation="process")
        async def child(ctx, name):
            app.events = gzip.open("events.gz", "wt")
            app.events.write(name)
            print("written")
            await asyncio.sleep(600)

        async def main():
            worker = app.worker()
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: worker.stop(now=True))
            await worker.run()

        if __name__ == "__main__":
            asyncio.run(main())
    """)
    add(site, "child", "a")
    with running([sys.executable, "shop.py"], folder=site.folder, environ=site.environ) as worker:
        assert "made a temporary path" in worker.says("written")
        stop(worker)
    assert gzip.decompress((site.folder / "events.gz").read_bytes()) == b"a"
    assert list(site.folder.glob("scratch*")) == []
    assert site.sql("SELECT state, tries FROM rota.jobs") == [("queued", 0)]
