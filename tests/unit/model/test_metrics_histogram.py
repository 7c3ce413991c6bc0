"""Histograms and exec client statistics."""

import msgspec

from rota.model.metrics import ExecStats, Histogram


def test_histogram_bounds_are_inclusive() -> None:
    histogram = Histogram.over((1.0, 5.0))
    histogram.observe([0.5, 1.0, 1.5, 5.0, 7.0])
    assert (histogram.counts, histogram.total) == ([2, 2, 1], 15.0)


def test_negative_and_nan_durations_count_as_zero() -> None:
    histogram = Histogram.over((1.0,))
    histogram.observe([-3.0, float("nan")])
    assert (histogram.counts, histogram.total) == ([2, 0], 0.0)


def test_client_statistics_add_up_and_gauges_reset_when_the_process_exits() -> None:
    one = ExecStats({"a:1": 1}, 2, 3, {"taken": 4, "surplus": 1}, no_slot=1, reconnects={"a:1": 2})
    one.grant.observe((0.3, 5000.0))
    total = ExecStats()
    total.add(one)
    total.add(msgspec.json.decode(msgspec.json.encode(one), type=ExecStats))
    assert total.connections == {"a:1": 2} and total.reconnects == {"a:1": 4}
    assert total.offers == {"taken": 8, "surplus": 2}
    assert (total.parked, total.running, total.no_slot) == (4, 6, 2)
    assert sum(total.grant.counts) == 4 and total.grant.total == 10_000.6
    total.ended()
    assert (total.connections, total.parked, total.running) == ({"a:1": 0}, 0, 0)
    assert total.offers["taken"] == 8, "counters keep their values"
    assert one.connections == {"a:1": 1}, "the added statistics are not modified"
