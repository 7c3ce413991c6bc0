"""The report of what a task has raised, and the completion that a worker derives from it."""

from dataclasses import replace
from random import Random

import pytest
from msgspec import structs

from rota.errors import ExecRefused, NoRunner, SessionError, StepFailed
from rota.queue.declarations.error_rules import ancestry_of, error_rules
from rota.queue.failures import Failure, from_message
from rota.queue.history.tries import EndReason, TryEnd
from rota.queue.job import Finish, Outcome, Release, Scope
from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze, Yield
from rota.queue.payloads.noted import noted, with_its_notes
from rota.steps.suspension import Suspended, Suspension
from rota.worker.children.child_messages import RunEnded, outcome_message
from rota.worker.completions.reported import Reported
from rota.worker.completions.tracebacks import failure_of, format_traceback
from rota.worker.completions.transitions import PERIODIC_PAYLOAD, fails_for_good, report_of, settle, settle_child
from tests.unit.worker.completions.test_raised import caused
from tests.unit.worker.completions.test_transitions import KIND, LEASE, claimed

ONCE = replace(KIND, at_most_once=True)
NOTES = '{"t":"tuple"}'


def after_raising(error, *, kind=KIND, **job):
    return settle(claimed(**job), kind=kind, error=error, random=Random(1))


def after_report(ended, *, kind=KIND, **job):
    return settle_child(claimed(**job), kind=kind, ended=ended, random=Random(1))


def bad_input():
    return type("BadInput", (SessionError,), {"failure_class": "input"})("no video")


@pytest.mark.parametrize(
    ("error", "final"),
    [
        (OSError("no video"), False),
        (ExecRefused("no video"), True),
        (StepFailed("no video"), True),
        (bad_input(), True),
    ],
)
def test_an_error_is_final_if_the_same_call_would_fail_again(error, final):
    text, failure = f"{type(error).__name__}: no video", failure_of(error)
    assert report_of(error) == RunEnded(error=text, failure=failure, final=final, ancestries=(ancestry_of(error),))
    write = after_raising(error)
    assert (write.outcome, write.error, write.failure) == (Outcome.FAILED if final else Outcome.RETRY, text, failure)


@pytest.mark.parametrize(
    ("rules", "outcome"),
    [
        ({"fail_on": (LookupError,)}, Outcome.FAILED),
        ({"fail_on": (OSError,)}, Outcome.RETRY),
        ({"retry_on": (LookupError,)}, Outcome.RETRY),
        ({"retry_on": (OSError,)}, Outcome.FAILED),
    ],
)
def test_the_rules_of_the_task_decide_about_an_error(rules, outcome):
    assert after_raising(KeyError(), kind=replace(KIND, **rules)).outcome is outcome


@pytest.mark.parametrize(
    ("raised", "cause", "meant"),
    [
        (Retry(5, queue="slow"), OSError("full"), Retry(5, "OSError: full", "slow")),
        (Retry(5, "busy"), OSError("full"), Retry(5, "busy")),
        (Retry(), None, Retry()),
        (Fail(), OSError("full"), Fail("OSError: full")),
        (Fail("void"), OSError("full"), Fail("void")),
        (Fail(), None, Fail()),
    ],
)
def test_a_retry_or_a_fail_keeps_its_traceback_and_takes_a_missing_reason_from_its_cause(raised, cause, meant):
    trace = format_traceback(caused(raised, cause))
    assert report_of(raised) == structs.replace(outcome_message(meant), traceback=trace)
    assert after_raising(raised).failure.traceback == trace


def test_a_postponement_has_no_traceback_and_keeps_its_reason():
    assert report_of(Snooze(5)) == outcome_message(Snooze(5))
    write = after_raising(NoRunner("none", after_s=60))
    assert write == Release(LEASE, wait_s=60, reason="none", end_reason=EndReason.NO_RUNNER)


def test_a_suspension_requeues_the_job_with_all_that_it_waits_for():
    suspension = Suspension(("pay", "nap"), "OSError: full", Failure("OSError"), replay_in_s=15)
    assert after_raising(Suspended(suspension)) == Release(
        LEASE,
        wait_s=15,
        reason="OSError: full",
        how=TryEnd.SUSPENDED,
        waits_for=("pay", "nap"),
        failure=Failure("OSError"),
    )


@pytest.mark.parametrize(
    ("error", "request_", "reason"),
    [
        (Snooze(5, "later"), "Snooze", ": later"),
        (GiveBack(), "GiveBack", ""),
        (Yield(), "Yield", ""),
        (Again(), "Again", ""),
        (Suspended(Suspension(("pay",), "full")), "A step that waits or is retried", ": full"),
    ],
)
def test_a_job_that_runs_at_most_once_fails_if_it_asks_for_another_run(error, request_, reason):
    text = f"{request_} needs another run of the task, which at_most_once forbids{reason}"
    failure = Failure("Interrupted", request_)
    assert after_raising(error, kind=ONCE) == Finish(LEASE, Outcome.FAILED, error=text, failure=failure)


@pytest.mark.parametrize("outcome", [Retry(), Fail(), Cancelled()])
def test_a_job_that_runs_at_most_once_may_end_as_any_other(outcome):
    assert after_raising(outcome, kind=ONCE, max_tries=1) == after_raising(outcome, max_tries=1)


def test_a_job_that_runs_at_most_once_is_requeued_if_its_child_process_never_called_it():
    ended = structs.replace(outcome_message(GiveBack("no hooks", 2)), last=True)
    assert after_report(ended, kind=ONCE) == Release(LEASE, wait_s=2, reason="no hooks", unstart_s=0.0)
    assert after_report(ended) == Release(LEASE, wait_s=2, reason="no hooks")
    assert after_report(RunEnded(last=True), kind=ONCE) == Finish(LEASE, Outcome.DONE)
    assert after_report(structs.replace(outcome_message(Yield()), last=True), kind=ONCE).outcome is Outcome.FAILED


def test_the_result_of_a_child_process_keeps_its_notes():
    write = after_report(RunEnded(result="[1]", result_notes=NOTES))
    assert (write, with_its_notes(write.result)) == (Finish(LEASE, Outcome.DONE, result="[1]"), ("[1]", NOTES))


@pytest.mark.parametrize("error", ["too large", None])
def test_a_final_report_without_a_failure_is_an_invalid_result(error):
    expected = Finish(LEASE, Outcome.FAILED, error=error or "", failure=Failure("InvalidResult", error or ""))
    assert after_report(RunEnded(error=error, final=True)) == expected


def test_again_replaces_the_payload_unless_the_job_has_a_schedule():
    ended, periodic = structs.replace(outcome_message(Again(5)), result="[1]"), replace(KIND, is_periodic=True)
    assert after_report(ended, scope=Scope.QUEUED) == Finish(LEASE, Outcome.AGAIN, wait_s=5, keyed=True, payload="[1]")
    failure = from_message("InvalidPayload", PERIODIC_PAYLOAD)
    assert after_report(ended, kind=periodic) == Finish(LEASE, Outcome.FAILED, error=PERIODIC_PAYLOAD, failure=failure)
    assert after_raising(Again(), kind=periodic) == Finish(LEASE, Outcome.AGAIN)


def test_a_redelivery_gets_another_try_with_its_new_payload():
    error = caused(Reported(Retry(error="busy"), noted("[1]", NOTES)), OSError("full"))
    write, failure = after_raising(error, kind=ONCE, tries=3), failure_of(error.__cause__)
    assert write == Finish(LEASE, Outcome.RETRY, error="busy", wait_s=30, payload="[1]", failure=failure)
    assert with_its_notes(write.payload) == ("[1]", NOTES)


def test_any_other_outcome_of_an_adapter_stores_its_text_as_the_result():
    failed = Finish(LEASE, Outcome.FAILED, error="void", result="[1]", failure=Failure("rota.Fail", "void"))
    assert after_raising(Reported(Fail("void"), "[1]")) == failed
    assert after_raising(Reported(Cancelled(), "[1]")) == Finish(LEASE, Outcome.CANCELLED, result="[1]")


@pytest.mark.parametrize("tries", [2, 3, 4])
@pytest.mark.parametrize("fail_on", [None, (OSError,)])
@pytest.mark.parametrize("error", [OSError(), KeyError(), ExecRefused(""), Retry(), Fail(), Cancelled(), Again()])
def test_a_child_process_knows_whether_the_worker_will_fail_the_job(error, fail_on, tries):
    write = after_raising(error, kind=replace(KIND, fail_on=fail_on), tries=tries)
    rules = fail_on and error_rules(None, fail_on)
    assert fails_for_good(claimed(tries=tries), report_of(error), rules) is (write.outcome is Outcome.FAILED)
