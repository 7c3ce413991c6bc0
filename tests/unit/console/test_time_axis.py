"""The time axis of a job's timeline."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from rota.console.models.steps import step_chart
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
