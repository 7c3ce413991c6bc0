"""Quantiles, medians, ratios, targets and the table of a benchmark report."""

import pytest

from bench.report import Line, Sample, Target, check_targets, disturbance, medians, quantile, ratio, table

DRAIN = Line("drain", "drain : raw", "drain.rota", "drain.raw", target=Target("drain / raw", 0.4))
WAKE = Line(
    "wake", "p50", "wake.rota", "wake.notify", unit="ms", digits=2, target=Target("p50", 5, of_ratio=False, below=True)
)
PLAIN = Line("enqueue", "one by one", "one.rota", "one.raw")
LINES = (PLAIN, DRAIN, WAKE)


def test_quantiles_use_the_nearest_rank() -> None:
    values = [4.0, 1.0, 3.0, 2.0]
    assert [quantile(values, share) for share in (0.01, 0.25, 0.26, 0.5, 0.99, 1)] == [1, 1, 2, 2, 4, 4]
    assert quantile([7.0], 0.5) == 7
    assert quantile(range(1, 301), 0.99) == 297


def test_medians_are_computed_per_key() -> None:
    samples = [Sample("a", 1), Sample("b", 10), Sample("a", 9), Sample("a", 2), Sample("b", 20)]
    assert medians(samples) == {"a": 2, "b": 15}


@pytest.mark.parametrize(
    ("target", "result", "ok"),
    [
        (Target("", 0.4), 0.4, True),
        (Target("", 0.4), 0.399, False),
        (Target("", 0.4), float("nan"), False),
        (Target("", 5, below=True), 4.99, True),
        (Target("", 5, below=True), 5.0, False),
        (Target("", 5, below=True), float("nan"), False),
    ],
)
def test_a_target_is_a_minimum_or_an_exclusive_maximum(target: Target, result: float, ok: bool) -> None:
    assert target.ok(result) is ok


def test_a_ratio_needs_a_value_and_a_nonzero_baseline() -> None:
    assert ratio(DRAIN, {"drain.rota": 50, "drain.raw": 200}) == 0.25
    assert ratio(DRAIN, {"drain.rota": 50}) is None
    assert ratio(DRAIN, {"drain.raw": 200}) is None
    assert ratio(DRAIN, {"drain.rota": 50, "drain.raw": 0}) is None
    assert ratio(Line("", "", "drain.rota"), {"drain.rota": 50}) is None


def test_only_measured_targets_are_checked() -> None:
    samples = [Sample("drain.rota", 50), Sample("drain.raw", 100), Sample("wake.rota", 6), Sample("one.rota", 1)]
    assert check_targets(LINES, samples) == [
        {"name": "drain / raw", "value": 0.5, "bar": 0.4, "ok": True},
        {"name": "p50", "value": 6, "bar": 5, "ok": False},
    ]
    assert check_targets(LINES, [Sample("drain.rota", 50)]) == []


def test_the_table_shows_only_measured_lines() -> None:
    samples = [
        Sample("drain.rota", 12_345, others=0.02),
        Sample("drain.raw", 100_000, others=0.04),
        Sample("wake.rota", 1.234),
    ]
    rows = [[cell.strip() for cell in row.split("|")[1:-1]] for row in table(LINES, samples).splitlines()]
    assert rows[0] == ["", "measurement : baseline", "Rota", "baseline", "ratio", "target", "met", "other CPU"]
    assert rows[2:] == [
        ["drain", "drain : raw", "12,345 /s", "100,000", "0.12", "≥ 0.4", "NO", "3%"],
        ["wake", "p50", "1.23 ms", "", "", "< 5", "yes", "0%"],
    ]


def test_a_ratio_target_is_blank_without_its_baseline() -> None:
    row = table([DRAIN], [Sample("drain.rota", 5)]).splitlines()[2]
    assert [cell.strip() for cell in row.split("|")[1:-1]] == ["drain", "drain : raw", "5 /s", "", "", "", "", "0%"]


def test_the_report_summarizes_the_background_load() -> None:
    quiet = [Sample("a", 1, others=0.01), Sample("b", 1, others=0.09)]
    assert disturbance(quiet, limit=0.1).startswith("Quiet: other processes used less than 10%")
    busy = [*quiet, Sample("c", 1, others=0.5)]
    assert "in 1 of 3 measurements (overall median 9%, worst 50%)" in disturbance(busy, limit=0.1)
