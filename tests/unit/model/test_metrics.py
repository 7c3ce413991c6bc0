"""Histograms, the collection of metrics, and exec client statistics."""

import msgspec

from rota.model.metrics import ExecStats, Histogram, Metric, collect, labelled


def test_histogram_bounds_are_inclusive() -> None:
    histogram = Histogram.over((1.0, 5.0))
    histogram.observe([0.5, 1.0, 1.5, 5.0, 7.0])
    assert (histogram.counts, histogram.total) == ([2, 2, 1], 15.0)


def test_negative_and_nan_durations_count_as_zero() -> None:
    histogram = Histogram.over((1.0,))
    histogram.observe([-3.0, float("nan")])
    assert (histogram.counts, histogram.total) == ([2, 0], 0.0)


def test_buckets_are_cumulative_and_end_with_infinity() -> None:
    assert Histogram((1.0, 5.0), [2, 0, 1]).buckets() == [(1.0, 2), (5.0, 2), (float("inf"), 3)]


def test_only_histograms_with_the_same_bounds_add_up() -> None:
    histogram = Histogram((1.0,), [1, 2], 9.0)
    histogram.add(Histogram((1.0,), [10, 20], 90.0))
    histogram.add(Histogram((2.0,), [100, 200], 900.0))
    assert histogram == Histogram((1.0,), [11, 22], 99.0)


def gauge(name, *labels):
    return Metric(name, "gauge", labels, "Help.", lambda source: source[name])


def test_each_series_is_keyed_by_a_tuple_of_its_label_values() -> None:
    metrics = [gauge("up"), gauge("slots", "queue"), gauge("jobs", "queue", "state")]
    families = collect(metrics, {"up": 1, "slots": {"mail": 2}, "jobs": {("mail", "queued"): 3}})
    assert [family.metric for family in families] == metrics
    assert [family.series for family in families] == [{(): 1}, {("mail",): 2}, {("mail", "queued"): 3}]


def test_merged_families_get_their_source_as_the_last_label() -> None:
    slots, up = gauge("slots", "queue"), gauge("up")
    sources = {
        "eu": collect([slots], {"slots": {"mail": 2}}),
        "us": collect([slots, up], {"slots": {"mail": 5}, "up": 1}),
    }
    assert [(family.metric.name, family.metric.labels, family.series) for family in labelled("site", sources)] == [
        ("slots", ("queue", "site"), {("mail", "eu"): 2, ("mail", "us"): 5}),
        ("up", ("site",), {("us",): 1}),
    ]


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
