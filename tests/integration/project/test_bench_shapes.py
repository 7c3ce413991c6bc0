"""A smoke test of the benchmark of load shapes."""

import json

import pytest

from tests.integration.project.test_bench import run

pytestmark = pytest.mark.soak


def test_a_shape_is_measured_beside_its_baseline(tmp_path):
    json_file = tmp_path / "bench.json"
    process = run("shapes", "tenants", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    medians = json.loads(json_file.read_text())["medians"]
    for key in ("tenant.rate", "tenants.rate", "tenants.database_us", "tenants.buffers"):
        assert medians[key] > 0
    assert "| fair, 5,000 tenants due tomorrow : none, rate " in process.stdout
