"""Renders time series as inline SVG charts.

Positions are percentages and the SVG has no `viewBox`, so a chart fills any width while its text keeps its size.
Colours come from CSS classes, because the content security policy forbids `style` attributes.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import count, groupby
from typing import Final

from markupsafe import Markup, escape

from rota.formats import viewer_time
from rota.formats.units import DAY_S, HOUR_S, MINUTE_S

Y_INTERVALS_MAX: Final = 4
X_TICKS_MAX: Final = 4
"""Four labels fit side by side on a phone."""
BAR_SHARE: Final = 0.78
"""The share of a column's width that its bar fills."""
BAR_HEIGHT_MIN: Final = 1.2
"""In percent of the plot. It keeps one failure visible beside thousands."""
LABEL_MARGIN: Final = 4.0
"""A time label that is centred closer than this to the right edge, in percent, would stick out of the chart."""

_ROUND_DURATIONS_S: Final = (
    0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30,
    *(minutes * MINUTE_S for minutes in (1, 2, 5, 10, 15, 30)),
    *(hours * HOUR_S for hours in (1, 2, 3, 6, 12)),
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Series:
    """One value for each column of a chart. None means that nothing was measured. `tone` selects the CSS colour."""

    name: str
    tone: str
    values: Sequence[float | None]


@dataclass(frozen=True, slots=True)
class Timeline:
    """The horizontal axis: `columns` periods of `step_s` seconds each, from `start`."""

    start: datetime
    step_s: float
    columns: int

    def at(self, column: int) -> datetime:
        """Returns the start of a column, in the viewer's time zone."""
        return viewer_time.local(self.start.astimezone(UTC) + timedelta(seconds=column * self.step_s))

    def period(self, column: int) -> str:
        """Names the period of a column."""
        start, end = self.at(column), self.at(column + 1)
        clock = "%H:%M:%S" if self.step_s % MINUTE_S else "%H:%M"
        since = f"{start:%b} {start.day}, {start:{clock}}"
        if start.utcoffset() != end.utcoffset():
            since += f" {viewer_time.label(start)}"
        return f"{since} to {end:{clock}} {viewer_time.label(end)}"

    def ticks(self) -> list[tuple[float, str]]:
        """Returns the position in percent and the label of a few round times."""
        first_s, length_s = self.start.timestamp(), self.step_s * self.columns
        every_s = next(step for step in _round_durations() if step >= MINUTE_S and step * X_TICKS_MAX >= length_s)
        # The times are round on the viewer's clock, whose offset may change within the chart.
        offsets = {self.at(column).utcoffset() or timedelta() for column in (0, self.columns)}
        ticks = []
        for offset in offsets:
            offset_s = offset.total_seconds()
            first = math.ceil((first_s + offset_s) / every_s)
            for multiple in range(first, math.ceil((first_s + offset_s + length_s) / every_s)):
                at = viewer_time.local(datetime.fromtimestamp(multiple * every_s - offset_s, UTC))
                if at.utcoffset() == offset:
                    label = f"{at:%b} {at.day}" if every_s >= DAY_S else f"{at:%H:%M}"
                    ticks.append((100 * (at.timestamp() - first_s) / length_s, label))
        return sorted(ticks)


def count_chart(title: str, timeline: Timeline, series: Sequence[Series], *, empty: str) -> Markup:
    """Renders counts as stacked bars. `empty` is shown if all counts are 0."""
    totals = [sum(value or 0 for value in column) for column in zip(*(one.values for one in series), strict=True)]
    ticks = _y_ticks(max(totals, default=0), _round_counts())
    summary = empty
    if any(totals):
        sums = ", ".join(f"{one.name}: {exact_count(sum(value or 0 for value in one.values))}" for one in series)
        summary = f"{sums}. The peak was {exact_count(max(totals))} on {timeline.period(totals.index(max(totals)))}."
    bars = _bars(series, timeline.columns, ticks[-1])
    y_labels = [short_count(tick) for tick in ticks]
    notice = None if any(totals) else empty
    return _figure(
        f"{title}. {summary}", timeline, series, marks=bars, y_labels=y_labels, show=exact_count, notice=notice
    )


def duration_chart(title: str, timeline: Timeline, series: Sequence[Series], *, empty: str) -> Markup:
    """Renders durations in seconds as lines, with gaps where nothing was measured. `empty` is shown without values."""
    measured = [(value, column) for one in series for column, value in enumerate(one.values) if value is not None]
    highest, peak_column = max(measured, default=(1.0, 0))
    ticks = _y_ticks(highest, _round_durations())
    summary = f"The peak was {short_duration(highest)} on {timeline.period(peak_column)}." if measured else empty
    lines = "".join(_line(one, ticks[-1]) for one in series)
    y_labels = ["0", *map(short_duration, ticks[1:])]
    notice = None if measured else empty
    return _figure(
        f"{title}. {summary}", timeline, series, marks=lines, y_labels=y_labels, show=short_duration, notice=notice
    )


def exact_count(value: float) -> str:
    """Formats a count in full: `1,500`."""
    return f"{value:,.0f}"


def short_count(value: float) -> str:
    """Formats a round count for an axis: `500`, `1.5k`, `2M`."""
    size, suffix = next((unit for unit in ((1e9, "B"), (1e6, "M"), (1e3, "k")) if value >= unit[0]), (1, ""))
    return f"{value / size:g}{suffix}"


def short_duration(seconds: float) -> str:
    """Formats a duration with at most one decimal: `40 ms`, `1.5 s`, `20 min`."""
    units = ((DAY_S, "d"), (HOUR_S, "h"), (MINUTE_S, "min"), (1, "s"))
    size, unit = next((unit for unit in units if seconds >= unit[0]), (0.001, "ms"))
    value = seconds / size
    return f"{round(value, 1 if value < 10 else 0):g} {unit}"


def _round_counts() -> Iterator[float]:
    return (digit * 10**power for power in count() for digit in (1, 2, 5))


def _round_durations() -> Iterator[float]:
    yield from _ROUND_DURATIONS_S
    yield from (days * DAY_S for days in _round_counts())


def _y_ticks(highest: float, steps: Iterator[float]) -> list[float]:
    """Returns multiples of the smallest step that reaches `highest` in a few intervals, starting at 0."""
    step = next(step for step in steps if step * Y_INTERVALS_MAX >= highest)
    return [step * multiple for multiple in range(max(1, math.ceil(highest / step)) + 1)]


def _bars(series: Sequence[Series], columns: int, top: float) -> str:
    """Returns one path for each series, in a space of 100 by 100."""
    floors, paths = [100.0] * columns, []
    for one in series:
        outline = []
        for column, value in enumerate(one.values):
            if value:
                height, width = max(BAR_HEIGHT_MIN, 100 * value / top), 100 * BAR_SHARE / columns
                left = 100 * (column + (1 - BAR_SHARE) / 2) / columns
                outline.append(f"M{left:.2f} {floors[column]:.1f}v{-height:.1f}h{width:.2f}v{height:.1f}z")
                floors[column] -= height
        paths.append(f'<path class="chart-bars tone-{escape(one.tone)}" d="{"".join(outline)}"/>')
    return "".join(paths)


def _line(series: Series, top: float) -> str:
    """Returns the line of a series and the area below it, in a space of 100 by 100."""
    width = 100 / len(series.values) if series.values else 0
    points = [
        None if value is None else (width * (column + 0.5), 100 - 100 * value / top)
        for column, value in enumerate(series.values)
    ]
    line = area = dots = ""
    for _, group in groupby(points, key=lambda point: point is None):
        if run := [point for point in group if point is not None]:
            stroke = "M" + "L".join(f"{x:.2f} {y:.1f}" for x, y in run)
            line += stroke
            area += f"{stroke}V100H{run[0][0]:.2f}z"
            if len(run) == 1:
                dots += f"{stroke}h0"  # A line of length 0 is drawn as its round cap.
    paths = {"area": area, "line": line, "dots": dots}
    return "".join(f'<path class="chart-{name} tone-{escape(series.tone)}" d="{d}"/>' for name, d in paths.items())


def _figure(
    description: str,
    timeline: Timeline,
    series: Sequence[Series],
    *,
    marks: str,
    y_labels: Sequence[str],
    show: Callable[[float], str],
    notice: str | None,
) -> Markup:
    """Adds the axes, the hover targets and the legend to the marks."""
    parts = [f'<div class="chart"><svg class="chart-plot" role="img" aria-label="{escape(description)}">']
    for number, label in enumerate(y_labels):
        if notice is None or number == 0:
            y = f"{100 - 100 * number / (len(y_labels) - 1):.1f}%"
            parts.append(f'<line class="chart-grid" x2="100%" y1="{y}" y2="{y}"/>')
            parts.append(f'<text class="chart-y" x="-8" y="{y}" dy="4">{label}</text>')
    for x, label in timeline.ticks():
        if x <= 100 - LABEL_MARGIN:
            parts.append(f'<text class="chart-x" x="{x:.1f}%" y="100%" dy="18">{label}</text>')
    if notice is None:
        parts.append(f'<svg viewBox="0 0 100 100" preserveAspectRatio="none">{marks}')
        parts += [*_hover_targets(timeline, series, show), "</svg>"]
    else:
        parts.append(f'<text class="chart-notice" x="50%" y="50%">{escape(notice)}</text>')
    parts.append('</svg><ul class="chart-legend">')
    parts += [f'<li class="tone-{escape(one.tone)}">{escape(one.name)}</li>' for one in series]
    parts.append("</ul></div>")
    return Markup("".join(parts))  # noqa: S704 - every text that a caller passes is escaped above


def _hover_targets(timeline: Timeline, series: Sequence[Series], show: Callable[[float], str]) -> Iterator[str]:
    """Yields a rectangle over each column that has values. The browser shows its title on hover."""
    width = 100 / timeline.columns
    for column in range(timeline.columns):
        values = [(one.name, value) for one in series if (value := one.values[column]) is not None]
        if values:
            text = "\n".join([timeline.period(column), *(f"{name}: {show(value)}" for name, value in values)])
            title = f"<title>{escape(text)}</title>"
            yield f'<rect x="{column * width:.2f}" width="{width:.2f}" height="100">{title}</rect>'
