"""The period and the totals of the Overview's charts."""

from datetime import UTC, datetime, timedelta

from rota.console.models.activity import Period, activity_of
from rota.queue.monitor.series import Point, Series, Span

START = datetime(2031, 3, 4, 9, tzinfo=UTC)


def hour(by_minute):
    points = [Point(START + timedelta(minutes=at), *by_minute.get(at, (0, 0, None))) for at in range(60)]
    return Series(Span.HOUR, 60, points)


def test_the_default_period_is_the_hour_unless_only_its_last_minutes_have_jobs():
    assert activity_of(hour({45: (1, 0, 1.0)}), None).period is Period.RECENT
    assert activity_of(hour({44: (0, 1, 1.0)}), None).period is Period.HOUR


def test_totals_cover_the_period_and_the_mean_wait_is_weighted_by_jobs():
    series = hour({0: (100, 0, 9.0), 50: (2, 1, 1.0), 59: (1, 0, 5.0)})
    recent = activity_of(series, Period.RECENT)
    assert (recent.since, recent.done, recent.failed, recent.wait_s) == (START + timedelta(minutes=45), 3, 1, 2.0)
    assert activity_of(series, Period.HOUR).done == 103
