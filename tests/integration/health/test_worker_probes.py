"""The probes of `rota worker`, with a supervisor and with `--alone`."""

import asyncio
import os
import signal

import psutil
import pytest

import rota
from rota.io.health import database
from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from tests.faults.proxy import Proxy
from tests.integration.health.services import (
    ALIVE,
    DRAINING,
    NOT_MIGRATED,
    READY,
    STARTING,
    UNAVAILABLE,
    WAITING,
    get,
    service,
)
from tests.integration.programs import WAIT_S, run_rota, until
from tests.integration.rota_calls import refused, shop_in

SHOP = """
import os
import time
from pathlib import Path

import rota

def block(step):
    Path(f"in-{step}").touch()
    while os.path.exists(f"hold-{step}"):
        time.sleep(0.02)

block("import")
app = rota.App()

@app.lifespan
async def resources():
    block("hook")
    yield

@app.job()
async def work(ctx):
    block("job")
"""
MODES = pytest.mark.parametrize("mode", ["--processes=2", "--alone"])
ONE_PROCESS = pytest.mark.parametrize("mode", ["--processes=1", "--alone"])


@pytest.fixture
def folder(tmp_path):
    with shop_in(tmp_path, SHOP) as working_folder:
        yield working_folder


def enqueue(folder, dsn):
    assert run_rota(["jobs", "add", "work"], folder=folder, environ={"ROTA_DSN": dsn}).status == 0


def reaches(folder, step):
    until((folder / f"in-{step}").exists, f"the worker is in its {step}")


@pytest.mark.soak
@MODES
def test_a_worker_waits_for_its_database_and_schema_and_survives_an_outage(folder, postgres, mode):
    schema = mode.strip("-").replace("=", "")
    with service(folder, "worker", "shop", mode, ROTA_DSN=postgres.dsn, ROTA_SCHEMA=schema) as worker:
        worker.becomes(UNAVAILABLE)
        worker.logged(WAITING)
        postgres.start()
        worker.becomes(NOT_MIGRATED)
        assert not (folder / "in-hook").exists()
        postgres.migrate(schema)
        worker.becomes(READY)
        away, not_migrated = (event for event in worker.events() if event["event"] == WAITING)
        assert "does not answer" in away["error"] and "rota migrate up" in not_migrated["error"]

        until(lambda: worker.program.err.count("worker started") == (1 if mode == "--alone" else 2), "all have started")
        postgres.stop()
        worker.becomes(UNAVAILABLE)
        postgres.start()
        worker.becomes(READY)
        worker.stop()
        assert "a process ended" not in worker.program.err and "Traceback" not in worker.program.err


@pytest.mark.ci
@MODES
def test_a_waiting_worker_logs_one_line_and_stops_on_sigterm(folder, postgres, mode):
    with service(folder, "worker", "shop", mode, ROTA_DSN=postgres.dsn) as worker:
        worker.logged(WAITING)
        worker.stop()
        logged = [event["event"] for event in worker.events()]
        assert logged == ["settings are read", "health probes are served", WAITING]


@pytest.mark.ci
@MODES
def test_without_a_health_port_a_worker_exits(folder, postgres, mode):
    refused(run_rota(["worker", "shop", mode], folder=folder, environ={}), "ROTA_DSN", status=2)
    if mode == "--alone":
        done = run_rota(["worker", "shop", mode], folder=folder, environ={"ROTA_DSN": postgres.dsn})
        refused(done, "does not answer", status=1)


@pytest.mark.soak
@ONE_PROCESS
def test_a_worker_is_live_while_its_code_blocks(folder, migrated_dsn, mode):
    for step in ("import", "hook", "job"):
        (folder / f"hold-{step}").touch()
    with service(folder, "worker", "shop", mode, ROTA_DSN=migrated_dsn) as worker:
        for step in ("import", "hook"):
            reaches(folder, step)
            worker.becomes(STARTING)
            (folder / f"hold-{step}").unlink()
        worker.becomes(READY)
        enqueue(folder, migrated_dsn)
        reaches(folder, "job")
        assert worker.live == ALIVE
        (folder / "hold-job").unlink()
        worker.stop()


@pytest.mark.ci
@pytest.mark.matrix
@ONE_PROCESS
def test_both_ports_answer_503_during_the_drain(folder, migrated_dsn, mode):
    (folder / "shop.py").write_text(SHOP.replace("async def work", "def work"))
    (folder / "hold-job").touch()
    enqueue(folder, migrated_dsn)
    environ = {"ROTA_STOP_GRACE_S": "600", "ROTA_METRICS_PORT": "0", "ROTA_METRICS_TOKEN": "a-long-secret-token"}
    with service(folder, "worker", "shop", mode, ROTA_DSN=migrated_dsn, **environ) as worker:
        metrics_port = worker.logged("metrics are served")["port"]
        until(lambda: get(metrics_port, "/readyz") == READY, "the metrics port is ready")
        assert get(metrics_port, "/metrics")[0] == 401
        reaches(folder, "job")
        worker.program.signal(signal.SIGTERM)
        worker.logged("worker stops: waiting for its jobs")
        for port in (worker.port, metrics_port):
            assert (get(port, "/healthz"), get(port, "/readyz")) == (ALIVE, DRAINING)
        (folder / "hold-job").unlink()
        assert worker.program.status() == 0


@pytest.mark.parametrize("mode", ["--processes=1", pytest.param("--alone", marks=pytest.mark.ci)])
def test_a_recycled_worker_stays_ready_and_still_reports_an_outage(folder, postgres, mode):
    postgres.start()
    postgres.migrate("rota")
    with service(folder, "worker", "shop", mode, "--max-jobs-per-worker=1", ROTA_DSN=postgres.dsn) as worker:
        worker.becomes(READY)
        for step in ("import", "hook"):
            (folder / f"in-{step}").unlink()
            (folder / f"hold-{step}").touch()
        enqueue(folder, postgres.dsn)

        def restarts_in(step):
            # An overloaded machine can delay a query so long that it counts as an outage.
            assert worker.ready in (READY, UNAVAILABLE)
            return (folder / f"in-{step}").exists()

        for step in ("import", "hook"):
            until(lambda: restarts_in(step), f"the new process is in its {step}")  # noqa: B023
            restarts_in(step)
            (folder / f"hold-{step}").unlink()
        worker.program.says("worker started", count=2)
        postgres.stop()
        worker.becomes(UNAVAILABLE)
        postgres.start()
        worker.becomes(READY)
        worker.stop()


@pytest.mark.soak
def test_a_supervisor_is_ready_while_any_worker_is(folder, migrated_dsn):
    with service(folder, "worker", "shop", "--processes=2", ROTA_DSN=migrated_dsn) as worker:
        worker.program.says("worker started", count=2)
        first, second = psutil.Process(worker.program.pid).children()
        (folder / "hold-import").touch()
        os.kill(first.pid, signal.SIGKILL)
        worker.logged("a process ended; it starts again")
        worker.becomes(READY)
        os.kill(second.pid, signal.SIGKILL)
        worker.becomes(STARTING)
        (folder / "hold-import").unlink()
        worker.becomes(READY)
        worker.stop()


@pytest.mark.soak
async def test_an_embedded_worker_waits_for_the_schema_and_notices_a_partition(dsn, monkeypatch):
    monkeypatch.setattr(database, "SILENT_S", 0.5)

    async def becomes(cause):
        async with asyncio.timeout(WAIT_S):
            while worker.unready != cause:
                await asyncio.sleep(0.02)

    with Proxy(dsn) as proxy:
        app = rota.App(settings=rota.Settings(dsn=proxy.dsn, poll_s=0.1))

        @app.job()
        async def work(ctx): ...

        worker = app.worker()
        assert worker.unready == "starting"
        running = asyncio.create_task(worker.run(wait_for_database=True))
        await becomes(NOT_MIGRATED[1])
        await migrate.up(Target(dsn))
        await becomes(None)
        proxy.stall()
        await becomes("database unavailable")
        proxy.resume()
        await becomes(None)
        worker.stop()
        assert worker.unready == "draining"
        await running
