"""When the next try of a step starts, and how many plain functions run at once."""

import math
from random import Random

import pytest

import rota
from rota.queue.declarations.error_rules import ancestry_of
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import Failure
from rota.queue.retry import WAIT_S_MAX
from rota.steps.tries import FailedTry, backoff_of_kind, retry_in_s, step_failed, threads_needed
from tests.unit.steps.stored import step

POLICY = rota.Exponential(10)
SECOND_S = POLICY.wait_s(2, random=Random(1))


class BrokenPolicy:
    def wait_s(self, tries, *, random):
        raise KeyError


@pytest.mark.parametrize(
    ("settings", "wait_s"),
    [
        ({}, SECOND_S),
        ({"retry_on": (OSError,)}, SECOND_S),
        ({"retry_on": (KeyError,)}, None),
        ({"fail_on": (OSError,)}, None),
        ({"retry": BrokenPolicy()}, 30),
    ],
)
def test_the_task_has_a_backoff_only_for_errors_that_it_retries(settings, wait_s):
    kind = KindSettings("work", **{"retry": POLICY} | settings)
    assert backoff_of_kind(kind, 2, (ancestry_of(OSError()),), random=Random(1)) == wait_s


@pytest.mark.parametrize(
    ("error_class", "fields", "options", "wait_s"),
    [
        ("OSError", {}, {}, 7),
        ("OSError", {}, {"retry": POLICY}, SECOND_S),
        ("OSError", {}, {"tries": 3}, None),
        ("OSError", {}, {"of_kind": None, "retry": POLICY}, None),
        ("OSError", {"final": True}, {}, None),
        ("rota.Retry", {"after_s": 0}, {"retry": POLICY}, 0),
        ("rota.Retry", {"after_s": 5}, {"tries": 3}, None),
        ("rota.Retry", {"after_s": math.nan}, {}, 0),
        ("rota.Retry", {"after_s": math.inf}, {}, WAIT_S_MAX),
        ("rota.Snooze", {"after_s": 5}, {"tries": 3, "of_kind": None}, 5),
        ("rota.Snooze", {"after_s": -5}, {}, 0),
        ("rota.Snooze", {}, {}, 0),
    ],
)
def test_the_delay_before_the_next_try(error_class, fields, options, wait_s):
    defaults = {"tries": 2, "max_tries": 3, "retry": None, "of_kind": 7, "random": Random(1)}
    assert retry_in_s(FailedTry("", Failure(error_class), **fields), **defaults | options) == wait_s


@pytest.mark.parametrize(("tries", "counted"), [(1, "1 try"), (2, "2 tries")])
def test_the_error_of_a_failed_step_has_its_last_failure(tries, counted):
    error = step_failed(step("pay", state="failed", tries=tries, error_class="OSError", error="OSError: full"))
    assert (type(error), str(error)) == (rota.StepFailed, f"Step 'pay' failed after {counted}: OSError: full")
    assert (error.step, error.error_class, error.error) == ("pay", "OSError", "OSError: full")


def test_a_failure_without_details_has_empty_ones():
    error = step_failed(step(state="failed"))
    assert (error.error_class, error.error) == ("", "")


@pytest.mark.parametrize(("error", "reason"), [("sold out", "sold out"), ("", None)])
def test_a_step_that_cancelled_its_job_does_so_again(error, reason):
    assert step_failed(step(state="failed", error_class="rota.Cancelled", error=error)) == rota.Cancelled(reason)


@pytest.mark.parametrize(
    ("left_s", "waited_s", "waiting", "running_s", "each_s", "threads"),
    [
        (math.inf, 0, 100, [], 1, 0),
        # No function can end in time.
        (10, 0, 100, [], 10, 0),
        # The last function must start after 70 s, which leaves 20 s to spare.
        (100, 0, 70, [], 10, 10),
        (100, 0, 71, [], 10, 11),
        (100, 0, 69, [4, 6, 50], 10, 10),
        (100, 0, 69, [4, 5], 10, 11),
        # The time to spare is a fifth of the whole, but at most half of the rest.
        (100, 100, 70, [], 10, 14),
        (100, 900, 80, [], 10, 20),
        (20, 900, 70, [1], 10, 71),
        (21, 900, 70, [1], 10, 71),
        (1, 9, 100, [], 0.125, 34),
        # A function that takes a quarter of the time is too slow to wait for.
        (100, 0, 70, [1], 25, 71),
        (100, 0, 70, [], 24, 30),
    ],
)
def test_enough_threads_start_to_meet_a_deadline(*, left_s, waited_s, waiting, running_s, each_s, threads):
    assert threads_needed(left_s, waited_s=waited_s, waiting=waiting, running_s=running_s, each_s=each_s) == threads
