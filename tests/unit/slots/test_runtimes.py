"""Run time statistics: which runs count, how they are saved, and which services the fast reserve excludes."""

from typing import Any

import pytest

from rota.slots.runtimes import Reserve, RunTimes


def learned(**runs: list[float]) -> RunTimes:
    load = RunTimes()
    for service, durations_s in runs.items():
        for duration_s in durations_s:
            load.observe(service, "exit", duration_s)
    return load


def test_the_mean_follows_the_newest_runs() -> None:
    load = learned(cut=[10.0] * 20)
    assert load.of("cut").mean_s == pytest.approx(10)
    for _ in range(20):
        load.observe("cut", "exit", 2.0)
    assert 2 < load.of("cut").mean_s < 2.2
    low_s, high_s = load.range_s("cut")
    assert low_s <= load.of("cut").mean_s <= high_s


def test_a_service_needs_three_runs_to_count_as_quick() -> None:
    load = learned(cut=[0.1] * 2)
    assert not load.quick("cut")
    load.observe("cut", "exit", 0.1)
    assert load.quick("cut")


def test_runs_that_were_interrupted_are_not_counted() -> None:
    load = RunTimes()
    for ended_by in ("cancelled", "stopped", "refused", "broken", "word of a newer version"):
        load.observe("cut", ended_by, 1.0)
    assert load.of("cut") is None
    load.observe("cut", "timeout", 60.0)
    assert load.of("cut").runs == 1


def test_statistics_round_trip_as_plain_data() -> None:
    load = learned(cut=[1, 2, 3], mix=[600, 500, 600])
    again = RunTimes(load.data())
    assert again.data() == load.data()
    assert again.quick("cut") and not again.quick("mix")


@pytest.mark.parametrize(
    "broken",
    [
        7,
        {},
        {"runs": 0, "mean_s": 1, "spread_s": 0},
        {"runs": 3, "mean_s": -1.0, "spread_s": 0},
        {"runs": 3, "mean_s": float("nan"), "spread_s": 0.0},
    ],
)
def test_invalid_saved_entries_are_skipped(broken: Any) -> None:
    good = {"runs": 3, "mean_s": 1.0, "spread_s": 0.0}
    assert list(RunTimes({"cut": broken, "mix": good}).data()) == ["mix"]


RESERVE = Reserve(frozenset({"cut", "mix", "new"}), 8)


def test_slow_and_unmeasured_services_are_excluded_from_the_reserve() -> None:
    load = learned(cut=[600] * 3, mix=[0.1] * 3)
    assert load.closed(RESERVE, {"cut": 5}) == frozenset()
    assert load.closed(RESERVE, {"cut": 5, "new": 1}) == {"cut", "new"}
    assert load.closed(RESERVE, {"cut": 5, "mix": 2}) == frozenset(), "quick ones do not fill the others' slots"


def test_without_quick_services_only_unmeasured_ones_are_excluded() -> None:
    load = learned(cut=[600] * 3, mix=[600] * 3)
    assert load.closed(RESERVE, {"cut": 6}) == {"new"}


@pytest.mark.parametrize(
    ("services", "processes", "slots", "size"),
    [("ab", 8, None, 2), ("ab", 3, None, 0), ("a", 8, None, 0), ("ab", 8, 0, 0), ("ab", 2, 5, 1), ("ab", 1, 1, 0)],
)
def test_the_reserve_size_depends_on_services_processes_and_slots(
    services: str, processes: int, slots: int | None, size: int
) -> None:
    assert Reserve(frozenset(services), processes, slots).size == size
