"""A job's steps in the API, and as the bars of its timeline."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from msgspec import Raw

from rota.console.models.steps import BAR_WIDTH_MIN, job_message, job_step, page_links, step_chart
from rota.queue.admin.details import StoredJson
from rota.queue.admin.timeline import Timeline, TimelineStep, UnreadMessage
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


def test_a_job_without_steps_has_no_chart():
    assert chart() is None


def test_an_abandoned_wait_does_not_last_until_now():
    assert [(bar.label, bar.duration_s) for bar in chart(step("wait", 10, None, abandoned=True)).bars] == [
        ("abandoned", 0)
    ]


@pytest.mark.parametrize(
    ("kind", "due_s", "ended_s", "may_wake"),
    [
        ("sleep", 71, None, True),
        ("sleep", 70, None, False),
        ("sleep", None, None, False),
        ("sleep", 71, 15, False),
        ("wait", 71, None, False),
    ],
)
def test_only_a_sleep_of_an_open_job_that_is_not_over_can_be_woken(kind, due_s, ended_s, may_wake):
    (bar,) = chart(step(kind, 10, None, due_at=at(due_s)), now_s=70, ended_s=ended_s).bars
    assert bar.may_wake is may_wake


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        (StoredJson("[1]", True), (Raw(b"[1]"), False)),
        (StoredJson("[1", False), (Raw(b"null"), True)),
        (None, (Raw(b"null"), False)),
    ],
)
def test_a_value_is_too_large_only_if_it_was_cut(stored, shown):
    of_step, message = job_step(step("step", 0, 1, result=stored)), job_message(UnreadMessage("note", START, stored))
    assert (of_step.result, of_step.too_large) == (message.value, message.too_large) == shown


@pytest.mark.parametrize(
    ("start", "total", "links"),
    [
        (1, 10, {}),
        (1, 15, {"Later →": 11, "Last": 11}),
        (4, 35, {"First": 1, "← Earlier": 1, "Later →": 14, "Last": 26}),
        (26, 35, {"First": 1, "← Earlier": 16}),
        (99, 35, {"First": 1, "← Earlier": 26}),
    ],
)
def test_a_page_links_to_its_neighbours_and_to_both_ends(start, total, links):
    steps = [step("step", 0, 1, number=number) for number in range(start, min(start + 10, total + 1))]
    assert page_links(Timeline(steps, total), start, size=10, more=start + 10 <= total) == links
