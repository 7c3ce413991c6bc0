"""Smoke tests of the benchmark of steps, without its peers."""

import json

import pytest

from bench.report import NotMeasured
from bench.steps import records
from bench.steps.job import RECORD
from tests.integration.project.test_bench import run

pytestmark = pytest.mark.soak


def test_signals_and_children_are_measured(tmp_path):
    json_file = tmp_path / "bench.json"
    process = run("steps", "--only", "signal", "children", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert results["medians"]["signal.rota.p50"] > 0
    assert results["medians"]["children.many.cost"] > 0
    assert [bar["name"] for bar in results["bars"]] == ["cost per child, many / few"]
    assert "| signal   | signal to handler, p50" in process.stdout
    assert "Absurd" not in process.stdout


def test_messages_streams_and_repeated_suspensions_are_measured(tmp_path):
    json_file = tmp_path / "bench.json"
    process = run("steps", "--only", "message", "stream", "semaphore", "loop", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    medians = json.loads(json_file.read_text())["medians"]
    assert all(medians[key] > 0 for key in ("message.rota.p50", "stream.rota.p50", "loop.long.cost"))
    assert medians["semaphore.many.transactions"] > 0


def test_an_item_is_timed_from_its_emit_to_its_reader():
    assert records.item_delays_s([[1, 3, 2, 7]]) == [2, 5]


def test_the_rate_leaves_out_a_slow_start_and_a_slow_end():
    times = [-50, *range(1, 9), 70]
    written = b"".join(RECORD.pack(number // 5, number % 5, at) for number, at in enumerate(times))
    assert records.rate(records.parse(written, jobs=2, steps=5)) == 1


@pytest.mark.parametrize("steps", [(0,), (0, 0), (0, 1, 1)])
def test_a_step_that_is_missing_or_repeated_fails_the_measurement(steps):
    with pytest.raises(NotMeasured, match=f"2 steps had {len(steps)} runs"):
        records.parse(b"".join(RECORD.pack(0, step, 1.0) for step in steps), jobs=1, steps=2)
