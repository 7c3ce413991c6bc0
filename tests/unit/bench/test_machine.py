"""Measuring the background load of the benchmark machine."""

import os

import pytest

from bench import machine
from bench.machine import BackgroundLoad, Reading


def test_background_load_is_a_share_of_all_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    monkeypatch.setattr(machine.time, "monotonic", lambda: 10.0)
    monkeypatch.setattr(machine, "_busy_s", lambda: 107.0)
    monkeypatch.setattr(machine, "_tree_s", lambda _process: 4.0)
    load = BackgroundLoad(limit=0.1, patience_s=0)
    assert load.reading() == Reading(at=10.0, others=103.0)
    assert load.share(Reading(at=5.0, others=101.0)) == pytest.approx(0.2)
    # Rounding to clock ticks can make our own CPU time exceed the machine's total.
    assert load.share(Reading(at=5.0, others=104.0)) == 0


async def test_waiting_stops_when_the_total_patience_is_used_up(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = iter(range(0, 1000, 2))
    monkeypatch.setattr(machine.time, "monotonic", lambda: float(next(clock)))
    monkeypatch.setattr(machine, "SAMPLE_S", 0)
    monkeypatch.setattr(BackgroundLoad, "reading", lambda _self: Reading(0, 0))
    monkeypatch.setattr(BackgroundLoad, "share", lambda _self, _since: 0.9)
    load = BackgroundLoad(limit=0.1, patience_s=10, patience_left_s=15)
    await load.wait()
    assert load.patience_left_s < 15 - 10
    await load.wait()
    await load.wait()
    assert load.patience_left_s <= 0


async def test_waiting_returns_immediately_on_a_quiet_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "SAMPLE_S", 0)
    monkeypatch.setattr(BackgroundLoad, "share", lambda _self, _since: 0.05)
    load = BackgroundLoad(limit=0.1, patience_s=60)
    await load.wait()
    assert load.patience_left_s > machine.TOTAL_PATIENCE_S - 5


def test_real_readings_include_our_own_and_other_cpu_time() -> None:
    reading = BackgroundLoad(limit=0.1, patience_s=0).reading()
    assert reading.others > 0
    assert machine._tree_s(machine.psutil.Process()) > 0
