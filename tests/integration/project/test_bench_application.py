"""A default worker runs a small version of the benchmark's Django application."""

import json
import sys

import pytest

from bench.application import measures, plan
from bench.application.main import POSTGRES_DEFAULTS
from bench.application.systems import SYSTEMS
from bench.application.table import table
from bench.report import NotMeasured, Sample
from rota.worker.claiming.budget import DEFAULT_RESERVE
from tests.integration.project.test_bench import run

pytestmark = pytest.mark.soak


@pytest.mark.skipif(sys.platform != "linux", reason="the benchmark needs Linux")
def test_no_healthy_job_fails_under_a_backlog_or_beside_a_crash(tmp_path):
    json_file = tmp_path / "bench.json"
    systems = ["--systems", "rota", "rota_persistent"]
    process = run("application", "backlog", "crash", *systems, "--quick", "--jobs", "100", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())["medians"]
    assert results["failed.rota"] == results["repeated.rota"] == results["crash_failed.rota"] == 0
    assert 1 < results["at_once.rota"] <= plan.CONCURRENCY + DEFAULT_RESERVE
    assert 0 < results["connections.rota"] <= 2 * plan.CONCURRENCY
    assert results["failed.rota_persistent"] == 0
    assert 0 < results["connections.rota_persistent"] < int(POSTGRES_DEFAULTS["max_connections"])
    assert "| Healthy jobs that fail | 0 |" in process.stdout


def test_both_pools_are_compared_with_the_fastest_setting_of_celery():
    rates = {"rota": 90, "rota_pool": 60, "celery": 50, "celery_prefetch": 75, "celery_frozen": 55}
    *_, threads, processes = table([Sample(f"rate.{name}", rate) for name, rate in rates.items()]).splitlines()
    assert "| 90.0 | 75.0 |" in threads and threads.endswith("| yes |")
    assert "| 60.0 | 75.0 |" in processes and processes.endswith("| NO |")


def test_persistent_connections_are_compared_only_with_each_other():
    rates = {"rota": 90, "celery": 50, "rota_persistent": 120, "celery_persistent": 100}
    *_, best, persistent = table([Sample(f"rate.{name}", rate) for name, rate in rates.items()]).splitlines()
    assert "best setting | 90.0 | 50.0 |" in best
    assert "| Persistent connections: jobs a second | 120.0 | 100.0 |" in persistent


def test_celerys_worker_on_rota_is_compared_with_the_same_command_on_redis():
    assert SYSTEMS["celery_on_rota"].worker == SYSTEMS["celery"].worker
    rates = {"celery": 100, "celery_on_rota": 96}
    text = table([Sample(f"rate.{name}", rate) for name, rate in rates.items()])
    assert text.endswith("| Celery's worker on Rota: jobs a second | 96.0 | 100.0 |  | 0.96 × Celery | ≥ 0.95 | yes |")


def test_a_job_counts_only_with_the_right_result_and_state():
    jobs = plan.single(1)
    total = sum(plan.amounts(jobs[0].tenant))
    assert measures.failed(measures.Observed(jobs, results=[(0, total)], succeeded={0})) == 0
    assert measures.failed(measures.Observed(jobs, results=[(0, total)], succeeded=set())) == 1
    assert measures.failed(measures.Observed(jobs)) == 1
    for results in ([], [(0, total + 1)]):
        with pytest.raises(NotMeasured, match="wrong or missing result"):
            measures.failed(measures.Observed(jobs, results=results, succeeded={0}))
