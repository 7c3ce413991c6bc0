"""Hooks and recycling in real worker processes and child processes."""

import json
import signal
import sys
import urllib.request
from contextlib import contextmanager

import pytest

import rota
from rota.io import sync_bridge
from tests.integration.programs import ROTA, WAIT_S, running, until

JOBS = """
import asyncio, json, os, time
from contextvars import ContextVar
from pathlib import Path
import rota

app = rota.App()
request = ContextVar("request", default=None)
imported = os.urandom(8).hex()
kept = []

def life():
    return f"{imported} {os.getpid()}"

def note(event):
    with open("notes", "a") as file:
        file.write(json.dumps([life(), event]) + "\\n")

def facts(ctx):
    note("job")
    return {"pid": os.getpid(), "life": life(), "request": request.get(), "state": ctx.state.get("life"),
            "tries": ctx.job.tries}

@app.job
async def coroutine(ctx):
    assert ctx.state.get("loop", asyncio.get_running_loop()) is asyncio.get_running_loop()
    return facts(ctx)

@app.job(limit=1)
def thread(ctx):
    return facts(ctx)

@app.job(isolation="process", limit=1, lease_s=60)
def child(ctx, payload):
    kept.append(b"x" * (payload.get("mib", 0) << 20))
    if payload.get("follow"):
        ctx.enqueue("unhandled")
    return facts(ctx)

@app.job(isolation="process", limit=1)
async def async_child(ctx):
    assert ctx.state["loop"] is asyncio.get_running_loop()
    return facts(ctx)

@app.job
def long(ctx):
    note("long")
    while not Path("go").exists():
        ctx.progress()
        time.sleep(0.02)
    return facts(ctx)
"""
HOOKS = """
import asyncio, contextlib
from jobs import app, life, note, request

@app.lifespan
def plain():
    note("start")
    yield {"life": life()}
    note("plain ends")

@app.lifespan
@contextlib.asynccontextmanager
async def on_loop():
    yield {"loop": asyncio.get_running_loop()}
    note("async ends")

def install(suffix):
    @app.middleware
    async def extend(ctx):
        assert ctx.state["loop"] is asyncio.get_running_loop()
        request.set((request.get() or ctx.metadata.get("request", "")) + suffix)
        yield

install("-a")
install("-b")

@app.enqueue_middleware
def send(job):
    job.tenant = request.get()
    yield
"""


class Shop:
    def __init__(self, folder, dsn):
        self.folder, self.dsn = folder, dsn
        self.app = rota.App(dsn=dsn)
        (folder / "jobs.py").write_text(JOBS)

    @contextmanager
    def worker(self, *options, source=HOOKS, argv=(*ROTA, "worker", "main:app"), **environ):
        (self.folder / "main.py").write_text(source)
        environ = {"ROTA_DSN": self.dsn, "ROTA_POLL_S": "0.1", **environ}
        with running([*argv, *options], folder=self.folder, environ=environ) as program:
            yield program

    def run(self, kind, payload=None):
        return self.app.sync.result(self.app.sync.enqueue(kind, payload), timeout_s=WAIT_S)

    def notes(self, life=None):
        path = self.folder / "notes"
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        return [event for of, event in map(json.loads, lines) if life in (None, of)]


@pytest.fixture
def shop(tmp_path, migrated_dsn):
    (folder := tmp_path / "shop").mkdir()
    shop = Shop(folder, migrated_dsn)
    yield shop
    sync_bridge.wait_for(shop.app.stop())


def stop(worker):
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0, worker.err


@pytest.mark.soak
def test_hooks_of_another_module_apply_in_every_isolation(shop, psql):
    @shop.app.enqueue_middleware
    def send(job):
        job.metadata["request"] = "r7"
        yield

    with shop.worker("--alone") as worker:
        jobs = [shop.app.new(kind, {"follow": True}) for kind in ("coroutine", "thread", "child", "child")]
        results = [shop.app.sync.result(job, timeout_s=WAIT_S) for job in shop.app.sync.enqueue_many(jobs)]
        stop(worker)
    assert [(one["request"], one["state"]) for one in results] == [("r7-a-b", one["life"]) for one in results]
    assert results[0]["pid"] == worker.pid != results[2]["pid"]
    for one in (results[0], results[2]):
        assert shop.notes(one["life"]) == ["start", "job", "job", "async ends", "plain ends"]
    assert psql(shop.dsn, "SELECT DISTINCT tenant FROM rota.jobs WHERE kind = 'unhandled'").split() == ["r7-a-b"]


@pytest.mark.ci
def test_a_child_finds_the_hooks_of_a_main_file_and_an_embedded_worker_is_not_recycled(shop):
    source = f"{HOOKS}\nif __name__ == '__main__':\n    asyncio.run(app.worker().run())\n"
    with shop.worker(source=source, argv=(sys.executable, "main.py"), ROTA_MAX_JOBS_PER_WORKER="1"):
        assert [shop.run(kind)["request"] for kind in ("child", "async_child", "async_child", "thread")] == ["-a-b"] * 4


BROKEN = """
import asyncio, threading, time
from jobs import app

@app.lifespan
{prefix}def broken():
    if {where}:
        {statement}
    yield
"""
RAISES = ("", "raise OSError('no model')", "failed to start: OSError: no model (main.py:8)")
HANGS = ("", "time.sleep(600)", "main.py:8) has not finished")
BLOCKS_THE_LOOP = ("async ", *HANGS[1:])


@pytest.mark.ci
@pytest.mark.parametrize(("prefix", "statement", "message"), [RAISES, HANGS, BLOCKS_THE_LOOP])
def test_a_worker_whose_hook_fails_exits_before_it_claims(shop, psql, prefix, statement, message):
    shop.app.sync.enqueue("thread")
    source = BROKEN.format(prefix=prefix, where="True", statement=statement)
    with shop.worker(source=source, ROTA_LIFESPAN_TIMEOUT_S="600" if "raise" in statement else "2") as worker:
        assert worker.status() == 3
    assert message in worker.err
    assert psql(shop.dsn, "SELECT state || lease_epoch FROM rota.jobs").split() == ["queued0"]


@pytest.mark.soak
def test_several_workers_give_up_if_none_can_start(shop):
    source = BROKEN.format(prefix="", where="True", statement=RAISES[1])
    with shop.worker("--processes", "2", source=source) as worker:
        assert worker.status() == 3


@pytest.mark.soak
def test_a_worker_whose_hook_fails_after_recycling_is_started_again(shop):
    source = BROKEN.format(prefix="", where="__import__('os').path.exists('down')", statement=RAISES[1])
    with shop.worker("--max-jobs-per-worker", "1", source=source) as worker:
        worker.says("worker started")
        (shop.folder / "down").touch()
        shop.run("thread")
        worker.says("a process ended; it starts again")
        (shop.folder / "down").unlink()
        assert shop.run("thread")["tries"] == 1


def test_a_signal_stops_a_worker_whose_hook_is_starting(shop):
    source = BROKEN.format(prefix="", where="not print('loading')", statement="time.sleep(600)")
    with shop.worker("--alone", source=source) as worker:
        worker.says("loading")
        stop(worker)


@pytest.mark.ci
@pytest.mark.parametrize(("prefix", "statement", "message"), [RAISES, HANGS])
def test_a_child_whose_hook_fails_gives_its_job_back(shop, psql, prefix, statement, message):
    shop.app.sync.enqueue("child")
    source = BROKEN.format(prefix=prefix, where="'rota-guard' in str(threading.enumerate())", statement=statement)
    with shop.worker("--alone", source=source, ROTA_LIFESPAN_TIMEOUT_S="600" if "raise" in statement else "3"):
        query = "SELECT tries || ' ' || last_error FROM rota.jobs WHERE state = 'queued'"
        row = until(lambda: psql(shop.dsn, query).strip(), "the job is given back")
    assert row.startswith("0 The lifespan hook 'broken'")
    assert message in row


@pytest.mark.soak
def test_a_child_is_recycled_after_its_jobs_or_above_its_memory(shop):
    with shop.worker("--alone", "--max-tasks-per-child", "2", "--max-memory-per-child", "200Mi") as worker:
        results = [shop.run("child", {"mib": mib}) for mib in (0, 0, 200, 0)]
        lives = [one["life"] for one in results]
        until(lambda: all("plain ends" in shop.notes(life) for life in lives[:3]), "the recycled children end")
        stop(worker)
    assert lives[0] == lives[1] != lives[2] != lives[3]
    assert {one["tries"] for one in results} == {1}


@pytest.mark.soak
def test_a_recycled_worker_waits_for_all_its_jobs_and_keeps_its_process_id(shop):
    with shop.worker("--alone", "--max-jobs-per-worker", "1", ROTA_STOP_GRACE_S="0") as worker:
        long = shop.app.sync.enqueue("long")
        until(lambda: "long" in shop.notes(), "the long job runs")
        first = shop.run("thread")
        worker.says("worker is recycled")
        waiting = shop.app.sync.enqueue("thread")
        (shop.folder / "go").touch()
        slow, second = (shop.app.sync.result(job, timeout_s=WAIT_S) for job in (long, waiting))
        third = shop.run("thread")
    assert "waiting for its jobs" not in worker.err, "the grace period of a shutdown does not apply"
    assert first["life"] == slow["life"] != second["life"] != third["life"]
    assert {(one["pid"], one["tries"]) for one in (first, slow, second, third)} == {(worker.pid, 1)}
    assert shop.notes(first["life"]) == ["start", "long", "job", "job", "async ends", "plain ends"]


@pytest.mark.soak
def test_a_recycled_worker_keeps_the_options_that_override_its_app(shop):
    source = "from jobs import app\napp.override(schema='another')\n"
    argv = (sys.executable, "-m", "rota", "worker", "main:app")
    with shop.worker("--alone", "--schema", "rota", "--max-jobs-per-worker", "1", source=source, argv=argv):
        assert shop.run("thread")["life"] != shop.run("thread")["life"]


@pytest.mark.soak
def test_recycling_a_busy_worker_runs_each_job_once(shop, psql):
    jobs = shop.app.sync.enqueue_many([shop.app.new(kind) for kind in ("coroutine", "thread") * 150])
    with shop.worker("--alone", "--max-jobs-per-worker", "100"):
        until(lambda: psql(shop.dsn, "SELECT count(*) FROM rota.open_jobs").strip() == "0", "all jobs have ended")
    assert psql(shop.dsn, "SELECT DISTINCT state || tries FROM rota.jobs").split() == ["done1"]
    assert shop.notes().count("job") == len(jobs)
    assert shop.notes().count("start") > 1


@pytest.mark.ci
def test_a_signal_ends_a_worker_that_waits_to_be_recycled(shop):
    with shop.worker("--alone", "--max-jobs-per-worker", "1", ROTA_STOP_GRACE_S="0") as worker:
        shop.app.sync.enqueue("long")
        until(lambda: "long" in shop.notes(), "the long job runs")
        shop.run("thread")
        worker.says("worker is recycled")
        stop(worker)
    assert shop.notes().count("start") == 1


@pytest.mark.soak
def test_a_supervised_worker_is_recycled_by_memory_and_its_metrics_add_up(shop):
    with shop.worker("--max-memory-per-worker", "1", ROTA_METRICS_PORT="0") as worker:
        first, second = shop.run("thread"), shop.run("thread")
        worker.says("worker started", count=3)
        port = next(json.loads(line)["port"] for line in worker.err.splitlines() if "metrics are served" in line)
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_S) as response:
            metrics = response.read().decode()
        stop(worker)
    assert first["pid"] == second["pid"]
    assert first["life"] != second["life"]
    assert 'rota_job_run_seconds_count{kind="thread"} 2' in metrics
