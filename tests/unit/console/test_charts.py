"""The SVG charts, read back with an XML parser."""

import re
from datetime import UTC, datetime, timedelta, timezone
from xml.etree import ElementTree

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.console.charts import Series, Timeline, count_chart, duration_chart
from rota.formats import viewer_time

START = datetime(2031, 3, 4, 9, 7, tzinfo=UTC)


def counts(*values, name="Done", start=START, step_s=60):
    timeline = Timeline(start, step_s, len(values))
    return ElementTree.fromstring(count_chart("Jobs", timeline, [Series(name, "good", values)], empty="No jobs"))


def durations(*values):
    timeline = Timeline(START, 60, len(values))
    return ElementTree.fromstring(duration_chart("Wait", timeline, [Series("Mean", "info", values)], empty="No jobs"))


def texts(chart, css_class):
    return [node.text for node in chart.iter("text") if node.get("class") == css_class]


@pytest.mark.parametrize(
    ("highest", "labels"),
    [
        (1, ["0", "1"]),
        (7, ["0", "2", "4", "6", "8"]),
        (1234, ["0", "500", "1k", "1.5k"]),
        (5e6, ["0", "2M", "4M", "6M"]),
    ],
)
def test_counts_have_round_whole_ticks(highest, labels):
    assert texts(counts(0, highest), "chart-y") == labels


@pytest.mark.parametrize(
    ("highest", "labels"),
    [
        (0, ["0", "1 ms"]),
        (0.13, ["0", "50 ms", "100 ms", "150 ms"]),
        (100, ["0", "30 s", "1 min", "1.5 min", "2 min"]),
        (400_000, ["0", "2 d", "4 d", "6 d"]),
    ],
)
def test_durations_have_ticks_in_clock_units(highest, labels):
    assert texts(durations(None, highest), "chart-y") == labels


def test_time_labels_are_round_and_in_utc():
    berlin = START.astimezone(timezone(timedelta(hours=1)))
    assert texts(counts(*[1] * 60, start=berlin), "chart-x") == ["09:15", "09:30", "09:45", "10:00"]
    assert texts(counts(*[1] * 56, step_s=3 * 3600), "chart-x") == ["Mar 6", "Mar 8", "Mar 10"]


def test_each_column_shows_its_values_on_hover_and_the_chart_has_a_summary():
    chart = counts(3, 1200)
    assert [node.text for node in chart.iter("title")] == [
        "Mar 4, 09:07 to 09:08 UTC\nDone: 3",
        "Mar 4, 09:08 to 09:09 UTC\nDone: 1,200",
    ]
    assert chart.find("svg").get("aria-label") == "Jobs. Done: 1,203. The peak was 1,200 on Mar 4, 09:08 to 09:09 UTC."


def test_a_second_series_is_stacked_on_the_first():
    series = [Series("Done", "good", [1]), Series("Failed", "bad", [3])]
    chart = ElementTree.fromstring(count_chart("Jobs", Timeline(START, 60, 1), series, empty=""))
    bars = [re.match(r"M\S+ (\S+?)v(\S+?)h", node.get("d")).groups() for node in chart.iter("path")]
    assert bars == [("100.0", "-25.0"), ("75.0", "-75.0")]


def test_a_line_has_gaps_where_nothing_was_measured():
    _, line, dots = durations(1, 2, None, 1).iter("path")
    assert line.get("d") == "M12.50 50.0L37.50 0.0M87.50 50.0"
    assert dots.get("d") == "M87.50 50.0h0"


def test_a_chart_without_values_says_so():
    for chart in (counts(0, 0), counts(), durations(None, None), durations()):
        assert texts(chart, "chart-notice") == ["No jobs"]
        assert not list(chart.iter("path"))


def test_names_stay_text_and_nothing_has_a_style_attribute():
    name = '"><script>&'
    chart = counts(1, name=name)
    assert [node.text for node in chart.iter("li")] == [name]
    assert not [node for node in chart.iter() if node.tag == "script" or "style" in node.attrib]


@given(st.lists(st.none() | st.floats(0, 1e11), max_size=20))
def test_a_line_stays_inside_the_plot(values):
    for path in durations(*values).iter("path"):
        assert all(0 <= float(number) <= 100 for number in re.findall(r"-?[\d.]+", path.get("d")))


def test_a_charts_labels_are_round_on_the_viewers_clock_also_when_it_changes():
    with viewer_time.using("Europe/Berlin"):
        day = Timeline(datetime(2026, 3, 28, 12, tzinfo=UTC), 3600, 24)
        hours = {label: round(x * 24 / 100) for x, label in day.ticks()}
        assert (hours["18:00"], hours["00:00"], hours["06:00"]) == (5, 11, 16)
        assert day.period(23) == "Mar 29, 13:00 to 14:00 UTC+02:00"


def test_the_hour_that_a_clock_change_repeats_has_all_its_ticks():
    with viewer_time.using("Europe/Berlin"):
        hour = Timeline(datetime(2026, 10, 25, 0, 30, tzinfo=UTC), 60, 60)
        assert hour.ticks() == [(0, "02:30"), (25, "02:45"), (50, "02:00"), (75, "02:15")]
        assert hour.period(29) == "Oct 25, 02:59 UTC+02:00 to 02:00 UTC+01:00"


def test_days_begin_at_the_viewers_midnight_in_a_half_hour_zone():
    with viewer_time.using("Asia/Kolkata"):
        week = Timeline(datetime(2026, 7, 1, tzinfo=UTC), 21_600, 28)
        assert week.ticks()[0] == (100 * 18.5 / 168, "Jul 2")
        assert week.period(3) == "Jul 1, 23:30 to 05:30 UTC+05:30"
