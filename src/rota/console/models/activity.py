"""The Overview's charts: throughput, failures, waiting time and run time."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Final

from markupsafe import Markup

from rota.console import charts
from rota.formats.units import HOUR_S, MINUTE_S
from rota.queue.monitor.series import Series, Span

RECENT_MINUTES: Final = 15


class Period(StrEnum):
    """The time that the charts cover."""

    RECENT = "15m"
    HOUR = "hour"
    DAY = "day"
    WEEK = "week"

    @property
    def span(self) -> Span:
        """The series that contains this period."""
        return Span.HOUR if self is Period.RECENT else Span(self)


@dataclass(frozen=True, slots=True)
class Activity:
    """The rendered charts, with the totals of the ended jobs and the retried tries `since` their start."""

    period: Period
    since: datetime
    done: int
    failed: int
    retried: int
    wait_s: float | None
    run_s: float | None
    throughput_chart: Markup
    failure_chart: Markup
    wait_chart: Markup
    run_chart: Markup


def activity_of(series: Series, period: Period | None) -> Activity:
    """Renders the charts of a period. None selects the last hour, or its last minutes if the rest is empty."""
    points = series.points
    if period is None:
        earlier = any(point.done or point.failed or point.retried for point in points[:-RECENT_MINUTES])
        period = Period.HOUR if earlier else Period.RECENT
    if period is Period.RECENT:
        points = points[-RECENT_MINUTES:]
    timeline = charts.Timeline(points[0].at, series.step_s, len(points))
    step = {MINUTE_S: "minute", HOUR_S: "hour"}.get(int(series.step_s)) or charts.short_duration(series.step_s)
    done = charts.Series(f"Done per {step}", "accent", [point.done for point in points])
    failed = charts.Series(f"Failed per {step}", "danger", [point.failed for point in points])
    retried = charts.Series(f"Retried per {step}", "warning", [point.retried for point in points])
    wait = charts.Series("Mean time from due to start", "info", [point.wait_s for point in points])
    run = charts.Series("Mean time from start to done", "accent", [point.run_s for point in points])
    return Activity(
        period=period,
        since=timeline.start,
        done=sum(point.done for point in points),
        failed=sum(point.failed for point in points),
        retried=sum(point.retried for point in points),
        wait_s=_mean((point.wait_s, point.done + point.failed) for point in points),
        run_s=_mean((point.run_s, point.done) for point in points),
        throughput_chart=charts.count_chart("Throughput", timeline, [done], empty="No job was done in this period"),
        failure_chart=charts.count_chart("Failures", timeline, [failed, retried], empty="No job failed in this period"),
        wait_chart=charts.duration_chart("Waiting time", timeline, [wait], empty="No job ended in this period"),
        run_chart=charts.duration_chart("Run time", timeline, [run], empty="No run time in this period"),
    )


def _mean(points: Iterable[tuple[float | None, int]]) -> float | None:
    """Returns the mean over all jobs, given the mean and the number of jobs of each point."""
    measured = [(mean_s, jobs) for mean_s, jobs in points if mean_s is not None]
    total = sum(jobs for _, jobs in measured)
    return sum(mean_s * jobs for mean_s, jobs in measured) / total if total else None
