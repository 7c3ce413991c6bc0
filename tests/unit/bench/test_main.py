"""The queue benchmark's options, its plan for a round, and the repetition of disturbed measurements."""

import importlib
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from bench.queue import main, peers
from bench.queue.main import FULL, LINES, PEER_LINES, QUICK, Measurement, measure_undisturbed, parse, plan
from bench.queue.peers import PEERS
from bench.report import Sample


def test_options_override_the_sizes_of_the_mode() -> None:
    assert parse([]).sizes == FULL
    assert parse([]).rounds == 5
    quick = parse(["--quick", "--jobs", "7", "--rounds", "2", "--patience", "0"])
    assert (quick.sizes.jobs, quick.sizes.singles) == (7, QUICK.singles)
    assert (quick.rounds, quick.tries, quick.load.patience_s) == (2, 1, 0)


def test_an_unknown_workload_is_rejected() -> None:
    assert parse(["--only", "enqueue", "W5"]).only == ("enqueue", "wake")
    with pytest.raises(SystemExit):
        parse(["--only", "W0"])


def test_history_adds_the_plain_drain_unless_that_is_selected() -> None:
    workloads: Any = SimpleNamespace(drain=print)
    assert list(plan(workloads, ("history",))) == ["history"]
    assert [name for name, _ in plan(workloads, ("history",))["history"]] == [
        "rota",
        "finished",
        "future",
        "history",
        "snapshot",
    ]
    assert [name for name, _ in plan(workloads, ("drain", "history"))["history"]] == [
        "finished",
        "future",
        "history",
        "snapshot",
    ]


def test_peers_are_measured_only_on_request() -> None:
    workloads: Any = SimpleNamespace(drain=print)
    assert parse([]).peers == ()
    assert parse(["--peers"]).peers == PEERS
    assert parse(["--peers", "pgqueuer"]).peers == ("pgqueuer",)
    steps = plan(workloads, ("enqueue", "drain", "single_commits"), ("pgqueuer", "graphile_worker_alone"))
    assert [name for name, _ in steps["drain"]] == ["rota", "raw", "rota default", "pgqueuer"]
    assert [name for name, _ in steps["single_commits"]] == ["rota", "raw", "graphile_worker_alone"]


def test_the_best_peer_is_chosen_for_each_quantity() -> None:
    results = {
        sample.key: sample.value
        for sample in main.with_best(
            [
                Sample("drain.pgqueuer", 10),
                Sample("drain.pg_boss", 30),
                Sample("drain.rota", 60),
                Sample("wake_p50.oban", 2.5),
                Sample("wake_p50.awa", 4),
            ]
        )
    }
    assert (results["drain.best"], results["drain.best_python"], results["wake_p50.best"]) == (30, 10, 2.5)
    assert "one.best" not in results


def test_peer_adapters_can_be_imported_without_the_peers_packages() -> None:
    for name in PEERS:
        adapter = importlib.import_module(f"bench.queue.adapters.{name}")
        assert adapter.PENDING.strip().startswith("SELECT EXISTS")
        assert hasattr(adapter, "worker") or (peers.HERE / "node" / f"{adapter.NODE}.mjs").exists()


def test_the_targets_have_their_documented_thresholds() -> None:
    assert [(line.target.bound, line.target.below) for line in PEER_LINES if line.target is not None] == [
        (1, False),
        (2, False),
        (1.5, False),
        (3, False),
        (1.1, False),
        (1, True),
        (2, True),
        (1.5, False),
    ]
    assert [(line.target.bound, line.target.below) for line in LINES if line.target is not None] == [
        (0.5, False),
        (0.4, False),
        (5, True),
        (0.95, False),
        (0.9, False),
        (0.6, False),
    ]


def _measurement(others: list[float]) -> tuple[Measurement, Iterator[float]]:
    remaining = iter(others)

    async def measure() -> list[Sample]:
        share = next(remaining)
        return [Sample("key", share * 100, others=share)]

    return measure, remaining


async def test_a_disturbed_measurement_is_repeated_and_the_least_disturbed_counts() -> None:
    options = parse(["--tries", "3"])
    measure, remaining = _measurement([0.5, 0.3, 0.4, 0.0])
    assert await measure_undisturbed(measure, options) == [Sample("key", 30, others=0.3, tries=2)]
    assert list(remaining) == [0.0]


async def test_a_quiet_measurement_is_not_repeated() -> None:
    measure, remaining = _measurement([0.02, 0.0])
    assert await measure_undisturbed(measure, parse(["--tries", "3"])) == [Sample("key", 2, others=0.02, tries=1)]
    assert list(remaining) == [0.0]


async def test_nothing_is_repeated_once_the_total_patience_is_used_up() -> None:
    options = parse(["--tries", "3"])
    options.load.patience_left_s = 0
    measure, remaining = _measurement([0.5, 0.3])
    assert await measure_undisturbed(measure, options) == [Sample("key", 50, others=0.5, tries=1)]
    assert list(remaining) == [0.3]


def test_the_json_has_targets_medians_and_machine_details() -> None:
    samples = [Sample("drain.rota", 50), Sample("drain.raw", 100)]
    results = main.results(samples, [], parse(["--quick"]), {"cores": 2})
    assert results["bars"] == [{"name": "drain / raw loop", "value": 0.5, "bar": 0.4, "ok": True}]
    assert results["medians"] == {"drain.rota": 50, "drain.raw": 100}
    assert (results["machine"], results["sizes"]["rounds"], len(results["samples"])) == ({"cores": 2}, 1, 2)
