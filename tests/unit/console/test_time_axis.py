"""The time axis and the bars of a job's timeline."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from rota.console.models.steps import BAR_WIDTH_MIN, step_chart
from rota.queue.admin.timeline import TimelineStep
from rota.queue.job import State
from rota.queue.steps import StepState, StepType

START = datetime(2026, 1, 1, tzinfo=UTC)
DAY_S = 86_400


def at(seconds):
    return None if seconds is None else START + timedelta(seconds=seconds)


def step(kind, start_s, end_s, **values):
    state = StepState.WAITING if end_s is None else StepState.DONE
    return TimelineStep("name", StepType(kind), state, started_at=at(start_s), ended_at=at(end_s), **values)


def chart(*steps, now_s=365 * DAY_S, ended_s=None):
    state = State.QUEUED if ended_s is None else State.CANCELLED
    return step_chart(SimpleNamespace(state=state, now=at(now_s), finished_at=at(ended_s)), steps)


def extents(drawn):
    return [(round(bar.x), round(bar.x + bar.width)) for bar in drawn.bars]


def test_work_is_drawn_to_scale_also_when_it_overlaps():
    drawn = chart(step("step", 0, 600), step("step", 60, 120), step("sleep", 600, 1000))
    assert extents(drawn) == [(0, 60), (6, 12), (60, 100)]
    assert drawn.breaks == []


def test_a_job_that_only_waits_is_drawn_to_scale():
    drawn = chart(step("spawn", 0, 0), step("join", 0, 25), step("sleep", 25, 100))
    assert (extents(drawn), drawn.breaks) == ([(0, 1), (0, 25), (25, 100)], [])


def test_short_steps_keep_their_proportions_beside_a_long_sleep():
    woken = 0.005 + 30 * DAY_S
    drawn = chart(step("step", 0, 0.005), step("sleep", 0.005, woken), step("step", woken, woken + 0.015))
    first, sleep, last = drawn.bars
    assert first.width > 20 and last.width == pytest.approx(3 * first.width)
    assert drawn.breaks == [pytest.approx((sleep.x, sleep.width, 30 * DAY_S))]


def test_many_sleeps_and_backoffs_leave_room_for_the_work():
    days = [day * DAY_S for day in range(20)]
    steps = [one for day in days for one in (step("step", day, day + 1), step("step", day + 1, day + DAY_S, tries=5))]
    drawn = chart(*steps)
    assert len(drawn.breaks) == 20 and min(bar.width for bar in drawn.bars) > 2


def test_a_waiting_step_lasts_until_now_or_until_its_job_ended():
    waiting = step("wait", 10, None)
    assert [(bar.label, bar.duration_s) for bar in chart(waiting, now_s=70).bars] == [("waiting", 60)]
    assert [(bar.label, bar.duration_s) for bar in chart(waiting, ended_s=15).bars] == [("unfinished", 5)]


@pytest.mark.parametrize(
    "steps",
    [
        [step("spawn", 0, 0)],
        [step("step", 0, 3600), step("step", 3600, 3600.001)],
        [step("wait", 50, 20), step("step", None, 60), step("sleep", 400 * DAY_S, None)],
    ],
    ids=["an instant", "a tiny last step", "a signal that came first and times out of order"],
)
def test_every_bar_is_visible_and_within_the_axis(steps):
    for bar in chart(*steps).bars:
        assert bar.x >= 0 and bar.width >= BAR_WIDTH_MIN and bar.x + bar.width <= 100.001 and bar.duration_s >= 0
