"""A smoke test of the fleet benchmark, with one worker."""

import asyncio
import json
import sys
from subprocess import PIPE, Popen

import psutil
import pytest

from bench.fleet.usage import cpu_s_during
from tests.integration.project.test_bench import run

pytestmark = pytest.mark.soak


def test_a_fleet_is_measured(tmp_path):
    json_file = tmp_path / "bench.json"
    workloads = ["idle", "arrivals", "backlog"]
    process = run("fleet", *workloads, "--quick", "--workers", "1", "--seconds", "0.5", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    medians = json.loads(json_file.read_text())["medians"]
    assert medians["idle.1.rss_mb"] > medians["idle.1.pss_mb"] > 10
    assert medians["idle.1.connections"] >= 3
    for key in ("arrivals.1.database_ms", "backlog.1.10.rate", "backlog.1.10.worker_ms", "backlog.1.100.database_ms"):
        assert medians[key] > 0
    assert "\n| 1 | 10 | " in process.stdout


async def test_a_process_that_exits_does_not_make_the_cpu_time_negative():
    with Popen([sys.executable, "-uc", "print(); input()"], stdin=PIPE, stdout=PIPE) as process:
        process.stdout.readline()
        asyncio.get_running_loop().call_soon(process.communicate, b"\n")
        assert await cpu_s_during(0.1, [psutil.Process(process.pid)]) == 0


def test_the_cost_of_a_job_is_measured(tmp_path):
    json_file = tmp_path / "bench.json"
    process = run("fleet", "costs", "--quick", "--jobs", "200", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    medians = json.loads(json_file.read_text())["medians"]
    for name in ("enqueue.wal_bytes", "enqueue.disk_bytes", "run.wal_bytes", "run.disk_bytes"):
        assert medians[f"costs.batched.large.{name}"] > 1000
    assert "\n| Run, one at a time | " in process.stdout
