"""Builds stored steps for the tests of the pure modules."""

from datetime import UTC, datetime, timedelta

from rota.queue.steps import Step, StepState, StepType


def at(seconds):
    return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)


def step(name="a", type="step", state="done", **fields):
    return Step(name, StepType(type), StepState(state), **fields)
