"""The arguments that step calls accept, and the advice for those that they refuse."""

import inspect
import math
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from uuid import UUID

import pytest

import rota
from rota.steps import arguments

CENTURY_S = 3_155_760_000
OWN, CHILD = UUID(int=1), UUID(int=2)


@contextmanager
def refused(message):
    with pytest.raises(rota.StepError) as raised:
        yield
    assert str(raised.value) == message


async def charge():
    pass


@pytest.mark.parametrize("name", ["a", "x" * 200, "\n", "\n" * 200, StrEnum("Name", ["pay"]).pay])
def test_a_name_or_a_topic_is_returned_as_a_plain_string(name):
    for text in (arguments.checked_name(name), arguments.checked_topic("chat", name)):
        assert (text, type(text)) == (name, str)


@pytest.mark.parametrize(("name", "shown"), [(charge, "charge"), (7, "7"), (10**90, "1" + "0" * 79)])
def test_a_name_must_be_a_string(name, shown):
    with refused(f"Invalid step name {shown}: the first argument is the step's name, a string such as 'charge'."):
        arguments.checked_name(name)


@pytest.mark.parametrize(("name", "shown"), [("", ""), ("x" * 201, "x" * 50)])
def test_a_name_has_1_to_200_characters(name, shown):
    with refused(f"Invalid step name '{shown}': use 1 to 200 characters."):
        arguments.checked_name(name)


def test_a_name_must_be_storable():
    with pytest.raises(rota.StepError, match=r"^The step name 'a\\x00' "):
        arguments.checked_name("a\0")


def test_an_invalid_topic_is_reported_with_its_step():
    with refused("Step 'chat' has the topic 7; give the name that app.send uses, a string of 1 to 200 characters."):
        arguments.checked_topic("chat", 7)


def test_a_coroutine_in_place_of_a_function_is_closed():
    called = charge()
    assert str(arguments.not_a_function("pay", called)) == (
        "Step 'pay' needs a function, and got a coroutine. Pass the function and its arguments without calling it: "
        "ctx.step('pay', function, argument)."
    )
    assert inspect.getcoroutinestate(called) == inspect.CORO_CLOSED


@pytest.mark.parametrize(("max_tries", "retry"), [(None, None), (1, rota.Fixed()), (1000, None)])
def test_valid_retry_options_pass(max_tries, retry):
    arguments.check_retries("pay", max_tries, retry)


@pytest.mark.parametrize("max_tries", [0, 1001, 2.5, True])
def test_max_tries_is_a_whole_number_in_range(max_tries):
    with refused(f"Step 'pay' has max_tries={max_tries}; give a whole number, 1 to 1,000."):
        arguments.check_retries("pay", max_tries, None)


def test_the_fault_of_a_retry_policy_is_reported_with_its_step():
    with refused("Step 'pay' has a retry without wait_s; give rota.Fixed or Exponential."):
        arguments.check_retries("pay", None, "often")


FIRST, LAST = datetime(2, 1, 1, tzinfo=UTC), datetime(9998, 12, 31, tzinfo=UTC)


@pytest.mark.parametrize(
    ("duration", "end"),
    [
        (0, (0, None)),
        (CENTURY_S, (CENTURY_S, None)),
        (timedelta(minutes=1), (60, None)),
        (FIRST, (None, FIRST)),
        (LAST, (None, LAST)),
    ],
)
def test_a_sleep_has_a_duration_or_an_end(duration, end):
    assert arguments.sleep_end("nap", duration) == end


@pytest.mark.parametrize("duration", [-0.5, CENTURY_S + 1, math.nan, "5", None])
def test_another_duration_is_refused(duration):
    advice = "give 0 to 3,155,760,000 seconds, a timedelta, or the datetime at which to continue."
    with refused(f"Step 'nap' cannot sleep for {duration!r}: {advice}"):
        arguments.sleep_end("nap", duration)


def test_the_end_of_a_sleep_needs_a_time_zone_and_a_storable_year():
    with refused("Step 'nap' sleeps until a time without a time zone: give one, such as tzinfo=UTC."):
        arguments.sleep_end("nap", LAST.replace(tzinfo=None))
    for end in (FIRST - timedelta(seconds=1), LAST + timedelta(seconds=1)):
        with refused(f"Step 'nap' sleeps until {end}: use a time in the years 2 to 9998."):
            arguments.sleep_end("nap", end)


@pytest.mark.parametrize("may_be_over", [False, True])
@pytest.mark.parametrize(("timeout_s", "seconds"), [(None, None), (0, 0), (0.5, 0.5), (timedelta(minutes=1), 60)])
def test_the_timeout_of_a_wait_is_optional(timeout_s, seconds, may_be_over):
    assert arguments.wait_timeout("paid", timeout_s, may_be_over=may_be_over) == seconds


def test_a_negative_timeout_is_accepted_only_if_it_may_be_over():
    assert arguments.wait_timeout("paid", -5, may_be_over=True) == 0
    advice = "give 0 to 3,155,760,000 seconds or a timedelta, or None for no timeout."
    with refused(f"Step 'paid' has timeout_s=-5; {advice}"):
        arguments.wait_timeout("paid", -5)
    with refused(f"Step 'pay' has timeout_s=-5; {advice}"):
        arguments.step_timeout("pay", -5)


def test_the_timeout_of_a_try_is_positive():
    assert arguments.step_timeout("pay", 0.5) == 0.5
    with refused("Step 'pay' has timeout_s=0; give more than 0, or None for no timeout."):
        arguments.step_timeout("pay", 0)


def test_a_join_takes_any_iterable_of_jobs():
    jobs = iter([rota.Enqueued(UUID(int=3), created=True), CHILD, str(CHILD)])
    assert arguments.joined_ids("all", jobs, own_id=OWN) == [UUID(int=3), CHILD, CHILD]


@pytest.mark.parametrize("jobs", [CHILD, str(CHILD), b"", {CHILD: 1}])
def test_a_join_needs_a_list(jobs):
    with refused(f"Step 'all' needs a list of jobs, such as [child], and got {type(jobs).__name__}."):
        arguments.joined_ids("all", jobs, own_id=OWN)


def test_a_join_refuses_what_it_cannot_wait_for():
    spawning = charge()
    with refused("Step 'all' joins a coroutine: pass the result of `await ctx.spawn(…)`."):
        arguments.joined_ids("all", [CHILD, spawning], own_id=OWN)
    assert inspect.getcoroutinestate(spawning) == inspect.CORO_CLOSED
    with refused("Step 'all' joins the job itself, which would wait forever."):
        arguments.joined_ids("all", [CHILD, OWN], own_id=OWN)
    with pytest.raises(rota.StepError, match=r"^Step 'all' cannot join its jobs: 7 is not a job id"):
        arguments.joined_ids("all", [7], own_id=OWN)
