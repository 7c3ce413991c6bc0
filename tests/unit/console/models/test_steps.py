"""A job's steps in the API, and as the bars of its timeline."""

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
