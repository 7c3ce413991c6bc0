"""Outcomes are values that can also be raised, and `retry_on` and `fail_on` choose among exceptions."""

import asyncio
import copy
import dataclasses
import pickle
from contextlib import contextmanager
from datetime import timedelta
from enum import IntEnum, StrEnum

import pytest

import rota
from rota.queue.outcomes import split_payload
from rota.testing import in_memory

OUTCOMES = [
    rota.Retry(after_s=5, error="busy"),
    rota.Snooze(60, reason="later"),
    rota.Again(),
    rota.Yield(),
    rota.GiveBack(after_s=2),
    rota.Fail(reason="void"),
    rota.Cancelled(),
]


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@contextmanager
def passing_through():
    yield


@pytest.mark.parametrize("outcome", OUTCOMES, ids=repr)
def test_an_outcome_remains_an_immutable_value_after_it_was_raised(outcome):
    with pytest.raises(type(outcome)) as caught, passing_through():
        raise dataclasses.replace(outcome) from KeyError()
    raised = caught.value
    raised.add_note("a note")
    for same in (raised, pickle.loads(pickle.dumps(raised)), copy.copy(raised), copy.deepcopy(raised)):
        assert (same, hash(same), str(same)) == (outcome, hash(outcome), repr(outcome))
    for name in (*outcome.__match_args__, "other"):
        with pytest.raises(dataclasses.FrozenInstanceError):
            setattr(raised, name, 1)


def test_outcomes_match_patterns_and_differ_by_class_and_fields():
    match rota.Snooze(60, "later"):
        case rota.Snooze(after_s, reason):
            matched = (after_s, reason)
    assert matched == (60, "later")
    assert repr(rota.Retry(5)) == "Retry(after_s=5, error=None, queue=None)"
    assert len({rota.Fail("a"), rota.Fail("a"), rota.Fail("b"), rota.Cancelled("a")}) == 3


def test_an_outcome_that_the_first_release_pickled_can_be_loaded():
    pickled = b"\x80\x02crota.queue.outcomes\nSnooze\nq\x00)\x81q\x01]q\x02(K<X\x05\x00\x00\x00laterq\x03eb."
    assert pickle.loads(pickled) == rota.Snooze(60, "later")


@pytest.mark.parametrize("stop_asked", [False, True])
@pytest.mark.parametrize("outcome", OUTCOMES, ids=repr)
def test_raising_an_outcome_is_the_same_as_returning_it(app, caplog, outcome, stop_asked):
    @app.job(fail_on=Exception)
    def work(ctx: rota.Context, raises: bool):
        assert ctx.should_stop is stop_asked
        if raises:
            raise dataclasses.replace(outcome)
        return outcome

    with in_memory(app) as queue:
        runs = [queue.sync.run_one(work, raises, stop_asked=stop_asked, reraise=True) for raises in (False, True)]
    assert dataclasses.replace(runs[0], job=None) == dataclasses.replace(runs[1], job=None)
    assert "try failed" not in caplog.text


async def test_yielding_inside_a_task_group_uses_no_try(app):
    async def step(ctx):
        ctx.yield_if_waiting()

    @app.job(max_tries=1)
    async def work(ctx: rota.Context):
        async with asyncio.TaskGroup() as group:
            group.create_task(step(ctx))

    with in_memory(app) as queue:
        ran = await queue.run_one(work, yield_asked=True)
    assert (ran.state, ran.returned) == ("queued", rota.Yield())


def test_an_outcome_raised_after_finish_with_rolls_the_success_back(app):
    @app.job
    def work(ctx: rota.Context):
        ctx.finish_with(object()).write()
        raise rota.Fail("void")

    with in_memory(app) as queue:
        ran = queue.sync.run_one(work)
    assert (ran.state, ran.reason) == ("failed", "void")


@pytest.mark.parametrize(
    ("options", "error", "state"),
    [
        ({"fail_on": LookupError}, KeyError(), "failed"),
        ({"fail_on": LookupError}, OSError(), "queued"),
        ({"fail_on": OSError, "retry_on": ConnectionError}, ConnectionError(), "failed"),
        ({"fail_on": ExceptionGroup}, ExceptionGroup("", [OSError()]), "failed"),
        ({"fail_on": KeyError}, type("KeyError", (Exception,), {})(), "queued"),
        ({"retry_on": ()}, OSError(), "failed"),
        ({"retry_on": Exception}, rota.ExecRefused("invalid"), "failed"),
        ({"retry_on": KeyError}, ExceptionGroup("", [KeyError(), rota.NotNow("", after_s=1)]), "queued"),
    ],
)
def test_exception_classes_decide_about_a_retry(app, options, error, state):
    @app.job(**options)
    def work():
        raise error

    with in_memory(app) as queue:
        assert queue.sync.run_one(work).state == state


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"retry_on": "OSError"}, "has retry_on='OSError'; give an exception class"),
        ({"retry_on": OSError("x")}, r"has retry_on=OSError\('x'\)"),
        ({"fail_on": [OSError, int]}, "has <class 'int'> in fail_on"),
        ({"fail_on": False}, "has fail_on=False"),
        ({"fail_on": rota.NoSlot}, "has NoSlot in fail_on, but that is not an error"),
    ],
)
def test_invalid_exception_classes_are_refused_at_the_declaration(app, options, message):
    with pytest.raises(rota.SettingsError, match=f"Task 'work' {message}"):
        app.job("work", **options)(lambda: None)


@pytest.mark.parametrize(
    ("raised", "cause", "reason"),
    [
        (rota.Fail, None, "The task failed the job"),
        (rota.Fail, ValueError("void"), "ValueError: void"),
        (rota.Fail(ValueError("void")), None, "ValueError: void"),
        (rota.Fail(TimeoutError()), None, "TimeoutError"),
    ],
)
def test_fail_takes_an_exception_or_no_reason(app, raised, cause, reason):
    @app.job(max_tries=5)
    def work():
        raise raised from cause

    with in_memory(app) as queue:
        ran = queue.sync.run_one(work)
    assert (ran.state, ran.reason) == (rota.State.FAILED, reason)


def test_an_exception_given_to_an_outcome_is_redacted():
    error = rota.Retry(error=OSError("cannot reach postgresql://shop:hunter2@db/shop")).error
    assert error.startswith("OSError: cannot reach")
    assert "hunter2" not in error


WITH_DELAY = [rota.Retry, rota.Snooze, rota.Again, rota.GiveBack]
WITH_TEXT = [
    (rota.Retry, "error", {}),
    (rota.Snooze, "reason", {"after_s": 1}),
    (rota.GiveBack, "reason", {}),
    (rota.Fail, "reason", {}),
    (rota.Cancelled, "reason", {}),
]


@pytest.mark.parametrize("outcome", WITH_DELAY)
def test_a_delay_is_a_plain_number_or_a_timedelta(outcome):
    assert outcome(after_s=timedelta(minutes=1)).after_s == 60
    assert type(outcome(after_s=IntEnum("Delay", {"SHORT": 5}).SHORT).after_s) is int
    with pytest.raises(TypeError, match=rf"^rota\.{outcome.__name__} takes a number of seconds, not a str$"):
        outcome(after_s="5")


@pytest.mark.parametrize(("outcome", "field", "required"), WITH_TEXT)
def test_a_reason_is_a_plain_string_or_an_exception(outcome, field, required):
    def stored(reason):
        return getattr(outcome(**required, **{field: reason}), field)

    assert (stored(OSError("full")), stored(TimeoutError())) == ("OSError: full", "TimeoutError")
    assert type(stored(StrEnum("Reason", ["busy"]).busy)) is str
    with pytest.raises(TypeError, match=rf"^rota\.{outcome.__name__} takes a string, not a int$"):
        stored(5)


def test_a_retry_checks_the_queue_to_which_it_moves_the_job():
    assert rota.Retry(queue="slow").queue == "slow"
    with pytest.raises(rota.RotaError, match="queue"):
        rota.Retry(queue="")


def test_a_subclass_may_set_its_own_attributes_but_not_the_fields():
    class Declined(rota.Fail):
        pass

    declined = Declined("stolen")
    declined.code = 5
    assert declined.code == 5
    with pytest.raises(dataclasses.FrozenInstanceError, match="'reason'"):
        declined.reason = "lost"


def test_an_outcome_without_a_payload_is_not_changed_by_splitting_it_off():
    for outcome in (rota.Again(5), rota.Snooze(5)):
        assert split_payload(outcome) == (outcome, None)


def test_a_payload_that_no_job_has_encoded_fails_the_job():
    failure = rota.Fail("rota.Again(payload=…) was created outside the job: create it in the task")
    outside = rota.Again(payload={"page": 2})
    for outcome in (outside, pickle.loads(pickle.dumps(outside)), type("Next", (rota.Again,), {})(payload=1)):
        assert split_payload(outcome) == (failure, None)
