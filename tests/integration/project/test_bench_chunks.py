"""Smoke test of the benchmark of chunk tasks, without its peer."""

import sys

import pytest

from tests.integration.project.test_bench_hosted import measured

pytestmark = [pytest.mark.soak, pytest.mark.skipif(sys.platform != "linux", reason="reading the CPU time needs Linux")]


def test_a_chunk_task_is_compared_with_single_jobs_and_a_loop(tmp_path):
    results = measured(tmp_path, "chunks")
    assert [bar["bar"] for bar in results["bars"]] == [0.8, 20, 0.8]
    for workload in ("upsert", "service"):
        assert results["medians"][f"{workload}_size.rota_single"] == 1
        assert results["medians"][f"{workload}_size.rota_chunks"] > 50
