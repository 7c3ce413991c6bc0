"""A smoke test of the workspace benchmark, with one workload for each bare tool."""

import json

import pytest

from tests.integration.project.test_bench import run
from tests.workspace_image import environ_for

pytestmark = pytest.mark.soak


@pytest.mark.usefixtures("s3_server")  # skips the test without SeaweedFS
def test_the_benchmark_measures_rota_and_the_bare_tools(tmp_path):
    environ_for("podman")
    json_file = tmp_path / "bench.json"
    process = run("workspaces", "exec", "write", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert [bar["bar"] for bar in results["bars"]] == [1.2, 2]
    assert all(bar["value"] > 0 for bar in results["bars"])
