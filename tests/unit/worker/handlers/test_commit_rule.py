"""Which endings of a run its providers see as a success."""

import asyncio

import pytest

import rota
from rota.queue.outcomes import Yielded
from rota.steps.suspension import Suspension
from rota.worker.handlers.commit_rule import error_for_providers


def seen(returned=None, error=None, *, suspension=None, was_stopped=False):
    return error_for_providers(returned, error, suspension=suspension, was_stopped=was_stopped)


@pytest.mark.parametrize("outcome", [rota.Again(), rota.Yield()])
def test_work_that_no_run_repeats_is_kept(outcome):
    assert seen(7) is seen(outcome) is seen(error=outcome) is seen(error=Yielded()) is None
    assert seen(outcome, was_stopped=True) is None


@pytest.mark.parametrize("outcome", [rota.Fail(), rota.Retry(), rota.Cancelled(), rota.Snooze(1), rota.GiveBack()])
def test_another_outcome_is_an_exception_whether_returned_or_raised(outcome):
    assert seen(outcome) is seen(error=outcome) is outcome


def test_an_error_beside_a_success_is_an_error():
    group = ExceptionGroup("", [rota.Again(), ValueError()])
    assert seen(error=group) is group


def test_a_return_after_a_request_to_stop_is_no_success():
    assert isinstance(seen(7, was_stopped=True), rota.LeaseLost)


def test_a_wait_keeps_the_changes_of_the_steps_before_it():
    assert seen(error=asyncio.CancelledError(), suspension=Suspension(("nap",))) is None


@pytest.mark.parametrize("suspension", [Suspension(("pay",), reason="boom"), Suspension((), is_requeue=True)])
def test_a_step_that_must_run_again_discards_its_half_of_the_changes(suspension):
    error = rota.Suspended(suspension)
    assert seen(error=error, suspension=suspension) is error
    assert isinstance(seen(7, suspension=suspension), rota.Suspended)
