"""The label, duration and rejections of a step in a job's timeline."""

import pytest

from rota.queue.admin.timeline import TimelineStep
from rota.queue.job import State
from rota.queue.steps import POSTPONED, StepState, StepType
from tests.unit.queue.stored_job import at


def step(called="step", state="waiting", **fields):
    return TimelineStep("charge", StepType(called), StepState(state), **fields)


@pytest.mark.parametrize(
    ("shown", "job_state", "label"),
    [
        (step(state="done", abandoned=True), State.DONE, "abandoned"),
        (step(state="done"), State.FAILED, "done"),
        (step("wait", "timed_out"), State.LEASED, "timed out"),
        (step(), State.LEASED, "running"),
        (step(), State.QUEUED, "interrupted"),
        (step(), State.FAILED, "interrupted"),
        (step(tries=1), State.LEASED, "retrying"),
        (step(tries=1), State.CANCELLED, "unfinished"),
        (step(error_class=POSTPONED), State.QUEUED, "postponed"),
        (step(error_class=POSTPONED), State.EXPIRED, "unfinished"),
        (step("sleep"), State.LEASED, "waiting"),
        (step("wait", tries=1), State.QUEUED, "waiting"),
        (step("join"), State.DONE, "unfinished"),
    ],
)
def test_the_label_depends_on_the_step_and_on_its_job(shown, job_state, label):
    assert shown.label(job_state) == label


@pytest.mark.parametrize(
    ("started_at", "ended_at", "took_s"),
    [(at(0), at(1.5), 1.5), (at(5), at(0), 0.0), (at(0), None, None), (None, at(0), None)],
)
def test_a_duration_needs_both_times_and_is_never_negative(started_at, ended_at, took_s):
    assert step(started_at=started_at, ended_at=ended_at).took_s == took_s


def test_only_the_tries_of_a_wait_or_a_receive_are_rejected_values():
    assert [step(called, tries=2).rejected for called in ("wait", "receive", "step")] == [2, 2, 0]


def test_a_step_that_has_ended_is_not_in_its_first_try():
    assert step().is_in_first_try
    assert not step(state="cancelled").is_in_first_try
