"""Smoke tests of the two benchmarks that keep a Celery program running."""

import json

import pytest

from tests.integration.project.test_bench import run

pytestmark = pytest.mark.soak


def measured(folder, *args):
    process = run(*args, "--quick", "--json", str(folder / "bench.json"))
    assert process.returncode == 0, process.stdout + process.stderr
    return json.loads((folder / "bench.json").read_text())


def test_the_hosted_profile_delays_reads_and_commits(tmp_path):
    results = measured(tmp_path, "hosted", "--results")
    assert results["latencies_ms"]["read"] > 1 and results["latencies_ms"]["commit"] > 3
    assert len(results["medians"]) == 5


def test_two_fleets_are_compared(tmp_path):
    medians = measured(tmp_path, "wakeups", "rota_worker")["medians"]
    assert medians["rota_worker.current.2.start_p99"] >= medians["rota_worker.current.2.start_p50"] > 0
