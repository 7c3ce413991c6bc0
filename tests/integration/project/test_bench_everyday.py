"""Smoke tests of the benchmark at default settings, without its peers."""

import json
import sys
import time

import psycopg
import pytest

from bench.everyday import relay
from bench.everyday.main import parse
from bench.everyday.systems import SYSTEMS
from tests.integration.project.test_bench import run

pytestmark = pytest.mark.soak


def test_a_drain_the_busy_slots_and_enqueueing_are_measured(tmp_path):
    json_file = tmp_path / "bench.json"
    systems = ["--systems", "rota", "rota_middleware", "bare_same"]
    process = run(
        "everyday", "thread", "busy", "enqueue", *systems, "--quick", "--jobs", "50", "--json", str(json_file)
    )
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert {"thread.rota", "thread.rota_middleware", "enqueue.rota", "enqueue.bare_same"} <= set(results["medians"])
    assert 0 < results["medians"]["busy.rota"] <= 100
    assert [bar["bar"] for bar in results["bars"]] == [0.95, 90, 0.8]
    assert "| thread  | plain functions in threads" in process.stdout
    assert "Dramatiq" not in process.stdout


@pytest.mark.skipif(sys.platform != "linux", reason="reading the CPU time needs Linux")
def test_the_programs_with_40_tasks_are_measured(tmp_path):
    json_file = tmp_path / "bench.json"
    workloads = ["tasks", "delay", "get", "chain", "chord"]
    systems = ["--systems", "switched", "rota_tasks_pool"]
    process = run("everyday", *workloads, *systems, "--quick", "--jobs", "10", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())["medians"]
    assert all(results[f"{key}.switched"] > 0 for key in (*workloads, "tasks_cpu", "tasks_database_cpu"))
    assert results["tasks.rota_tasks_pool"] > 0


def test_a_quick_run_includes_celerys_worker_on_rota_and_needs_no_redis():
    names = {name for _, name in parse(["--quick"]).steps}
    assert "celery_on_rota" in names
    assert not any(SYSTEMS[name].needs_redis for name in names)


def test_the_relay_delays_both_directions(dsn, fast_place, monkeypatch):
    monkeypatch.setattr(relay, "DELAY_S", 0.05)
    with relay.delayed(dsn, fast_place) as far_dsn, psycopg.connect(far_dsn, autocommit=True) as conn:
        started_at = time.monotonic()
        assert conn.execute("SELECT repeat('x', 200000)").fetchone() == ("x" * 200_000,)
        assert time.monotonic() - started_at >= 2 * relay.DELAY_S
