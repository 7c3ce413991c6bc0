"""A worker's decisions: what it claims, and the completion that it writes for each way a run can end."""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from random import Random
from typing import Any
from uuid import UUID

import pytest
from msgspec import structs

from rota.errors import ExecRefused, NoSlot, PayloadError, StepFailed
from rota.model.ids import JobId
from rota.model.lease import Lease, Loss
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import Failure, from_message
from rota.queue.history.tries import TryEnd
from rota.queue.job import ClaimedJob, Finish, NewJob, Outcome, Release, Scope
from rota.queue.limits import Limits, Rate
from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze, Yield
from rota.queue.payloads.codec import TEXT_BYTES_MAX, encode
from rota.queue.progress import Progress
from rota.queue.retry import Exponential, Fixed
from rota.steps.aftermath import Aftermath
from rota.worker.completions.reported import Reported
from rota.worker.completions.tracebacks import failure_of
from rota.worker.completions.transitions import (
    NOT_COMMITTED,
    STALLED,
    UNWRITTEN,
    WAIT_S_MAX,
    Stop,
    as_started,
    completed,
    describe_error,
    failed_try,
    fenced_try,
    give_back,
    give_back_unstarted,
    invalid_payload,
    not_committed,
    settle,
    starts_too_late,
    stopped,
    with_aftermath,
    with_follow_ups,
    with_next_pass_run,
    with_progress,
    yielding,
)
from rota.worker.handlers.handler import make_handler

START = datetime(2026, 1, 1, tzinfo=UTC)
KIND = KindSettings("work", retry=Fixed(30.0))
LEASE = Lease(JobId(UUID(int=1)), 4)
ASKED = "The task asked for a retry"
RELEASED_GROUP = Failure("rota.Retry", "The handler asked for a retry")
BUSY = Failure("rota.Retry", "busy")
NAN, INF = float("nan"), float("inf")


def claimed(
    *,
    tries: int = 1,
    max_tries: int = 3,
    scope: Scope | None = None,
    kind: str = "work",
    number: int = 1,
    priority: int = 0,
) -> ClaimedJob:
    return ClaimedJob(
        lease=LEASE if number == 1 else Lease(JobId(UUID(int=number)), 4),
        kind=kind,
        tenant=None,
        payload="{}",
        priority=priority,
        tries=tries,
        max_tries=max_tries,
        run_after_unix=START.timestamp(),
        created_at_unix=START.timestamp(),
        dedupe_scope=scope,
        progress=None,
        trace=None,
    )


def settled(returned: Any, *, kind: KindSettings = KIND, **job: Any) -> Finish | Release:
    return settle(claimed(**job), kind=kind, returned=returned, random=Random(1))


# Handlers that returned


@dataclass
class Report:
    rows: int


@pytest.mark.parametrize(
    ("returned", "write"),
    [
        (None, Finish(LEASE, Outcome.DONE)),
        ({"rows": 3}, Finish(LEASE, Outcome.DONE, result='{"rows":3}')),
        (Report(3), Finish(LEASE, Outcome.DONE, result='{"rows":3}')),
        (0, Finish(LEASE, Outcome.DONE, result="0")),
        ("", Finish(LEASE, Outcome.DONE, result='""')),
        (
            Fail("no licence"),
            Finish(LEASE, Outcome.FAILED, error="no licence", failure=Failure("rota.Fail", "no licence")),
        ),
        (
            Fail(),
            Finish(
                LEASE,
                Outcome.FAILED,
                error="The task failed the job",
                failure=Failure("rota.Fail", "The handler failed the job"),
            ),
        ),
        (
            Retry(5.0, "busy", "slow"),
            Finish(LEASE, Outcome.RETRY, error="busy", wait_s=5.0, failure=BUSY, queue="slow"),
        ),
        (Cancelled("not wanted"), Finish(LEASE, Outcome.CANCELLED, error="not wanted")),
        (Cancelled(), Finish(LEASE, Outcome.CANCELLED)),
        (Retry(), Finish(LEASE, Outcome.RETRY, error=ASKED, wait_s=30.0, failure=RELEASED_GROUP)),
        (Retry(5.0, "busy"), Finish(LEASE, Outcome.RETRY, error="busy", wait_s=5.0, failure=BUSY)),
        (Retry(0), Finish(LEASE, Outcome.RETRY, error=ASKED, wait_s=0.0, failure=RELEASED_GROUP)),
        (Snooze(60.0), Release(LEASE, wait_s=60.0, how=TryEnd.SNOOZED)),
        (Snooze(60.0, "later"), Release(LEASE, wait_s=60.0, reason="later", how=TryEnd.SNOOZED)),
        (Yield(), Release(LEASE, how=TryEnd.YIELDED)),
        (GiveBack(), Release(LEASE, wait_s=1.0)),
        (GiveBack("no GPU", 9.0), Release(LEASE, wait_s=9.0, reason="no GPU")),
    ],
)
def test_each_return_value_maps_to_its_completion(returned: Any, write: Finish | Release) -> None:
    assert settled(returned) == write


@pytest.mark.parametrize(
    ("after_s", "wait_s"), [(-1.0, 0.0), (NAN, 0.0), (INF, WAIT_S_MAX), (1e300, WAIT_S_MAX), (-INF, 0.0)]
)
@pytest.mark.parametrize("outcome", [Retry, Snooze, lambda after_s: GiveBack(after_s=after_s)])
def test_delays_are_clamped_to_the_storable_range(
    outcome: Callable[[float], Any], after_s: float, wait_s: float
) -> None:
    write = settled(outcome(after_s))
    assert write.wait_s == wait_s
    assert settled(None, kind=KindSettings("work", retry=Fixed(after_s))) == Finish(LEASE, Outcome.DONE)
    assert (
        failed_try(claimed(), kind=KindSettings("work", retry=Fixed(after_s)), error="", random=Random(1)).wait_s
        == wait_s
    )


@pytest.mark.parametrize("returned", [Retry(), Snooze(1.0), Yield(), GiveBack()])
def test_requeueing_a_job_with_a_queued_scope_key_is_a_keyed_write(returned: Any) -> None:
    assert settled(returned, scope=Scope.QUEUED).keyed
    assert not settled(returned, scope=Scope.OPEN).keyed
    assert not settled(returned).keyed


@pytest.mark.parametrize("returned", [None, 1, Fail("x"), Cancelled()])
def test_a_final_outcome_is_not_a_keyed_write(returned: Any) -> None:
    assert not settled(returned, scope=Scope.QUEUED).keyed


def test_retry_on_the_last_try_fails_the_job_but_snooze_does_not() -> None:
    assert settled(Retry(5.0, "busy"), tries=3) == Finish(LEASE, Outcome.FAILED, error="busy", failure=BUSY)
    assert settled(Retry(), tries=1, max_tries=1).outcome is Outcome.FAILED  # type: ignore[union-attr]
    assert settled(Snooze(5.0), tries=3) == Release(LEASE, wait_s=5.0, how=TryEnd.SNOOZED)


def test_the_retry_delay_grows_with_the_try() -> None:
    kind = KindSettings("work", max_tries=12, retry=Exponential(jitter=0.0))
    waits = [settled(Retry(), kind=kind, tries=tries, max_tries=12) for tries in (1, 2, 5)]
    assert [write.wait_s for write in waits] == [30.0, 60.0, 480.0]


@pytest.mark.parametrize("returned", [math.nan, {"a": ["\0"]}, object(), {(1, 2): 3}])
def test_a_result_that_cannot_be_stored_fails_the_job(returned: Any) -> None:
    write = settled(returned)
    assert isinstance(write, Finish)
    assert (write.outcome, write.result) == (Outcome.FAILED, None)
    assert (write.error or "").startswith("The result cannot be stored: $")
    assert write.failure == from_message("InvalidResult", write.error)


@pytest.mark.parametrize(
    "returned", [Fail("a\0\ud800" + "😀" * 5000), Retry(1.0, "a\0\ud800" + "😀" * 5000)], ids=["fail", "retry"]
)
def test_reasons_are_made_storable(returned: Any) -> None:
    error = settled(returned).error  # type: ignore[union-attr]
    assert error is not None
    assert error.startswith("a�?😀")
    assert len(error.encode()) <= 8192


# Other ways for a run to end


def test_a_failed_try_is_retried_until_the_last() -> None:
    random = Random(1)
    assert failed_try(claimed(tries=2), kind=KIND, error="why", random=random) == Finish(
        LEASE, Outcome.RETRY, error="why", wait_s=30.0
    )
    assert failed_try(claimed(tries=3), kind=KIND, error="why", random=random) == Finish(
        LEASE, Outcome.FAILED, error="why"
    )
    assert failed_try(claimed(scope=Scope.QUEUED), kind=KIND, error="", random=random).keyed


class BrokenPolicy:
    def wait_s(self, tries, *, random):
        raise SystemExit("odd")


@pytest.mark.parametrize(("error", "kept"), [("why", "why"), ("x" * 9000, "x" * 4093 + "…")], ids=["short", "long"])
def test_a_retry_policy_that_raises_is_replaced_by_the_default_delay(error, kept):
    write = failed_try(claimed(), kind=replace(KIND, retry=BrokenPolicy()), error=error, random=Random(1))
    assert write.wait_s == 30
    assert write.error.startswith(f"{kept}; the retry policy failed, so the job waits 30 s: SystemExit: odd (")


@pytest.mark.parametrize(
    "end",
    [
        partial(settle, returned=Retry()),
        partial(settle, error=Retry()),
        partial(settle, error=OSError()),
        partial(settle, error=Reported(Retry(), "{}")),
        partial(stopped, why=Stop(loss=Loss.STALLED)),
        partial(stopped, why=Stop(over=True)),
        partial(stopped, why=Stop()),
        partial(not_committed, write=None),
        fenced_try,
    ],
)
def test_each_kind_of_failed_try_waits_as_the_policy_says(end):
    policy = Exponential(0.5)
    write = end(claimed(tries=2), kind=replace(KIND, retry=policy), random=Random(1))
    assert write.wait_s == policy.wait_s(2, random=Random(1))


@pytest.mark.parametrize("tries", [1, 3])
def test_the_error_of_a_try_is_stored_without_secrets(tries):
    error = "cannot reach postgresql://shop:hunter2@db/shop"
    assert "hunter2" not in failed_try(claimed(tries=tries), kind=KIND, error=error, random=Random(1)).error


def test_an_invalid_payload_is_not_retried() -> None:
    assert invalid_payload(claimed(), PayloadError("It does not fit.", path="$.a"), kind=KindSettings("a")) == Finish(
        LEASE, Outcome.FAILED, error="It does not fit.", failure=Failure("InvalidPayload", "It does not fit.")
    )


def again(error: str, how: TryEnd | None = TryEnd.STOPPED) -> Finish:
    classes = {STALLED.format(lease_s=300): "Stalled", UNWRITTEN: "HeartbeatFailed"}
    failure = Failure(classes.get(error, "asyncio.exceptions.CancelledError"))
    return Finish(LEASE, Outcome.RETRY, error=error, wait_s=30.0, how=how, failure=failure)


@pytest.mark.parametrize(
    ("why", "write"),
    [
        (Stop(loss=Loss.TAKEN), None),
        (Stop(loss=Loss.TAKEN, cancel_asked=True, given_back=True, over=True, started=False), None),
        (Stop(loss=Loss.STALLED), again(STALLED.format(lease_s=300))),
        (Stop(loss=Loss.UNWRITTEN), again(UNWRITTEN)),
        (Stop(over=True), again(UNWRITTEN)),
        (Stop(cancel_asked=True), Finish(LEASE, Outcome.CANCELLED, how=TryEnd.STOPPED)),
        (Stop(cancel_asked=True, killed=True), Finish(LEASE, Outcome.CANCELLED, how=TryEnd.KILLED)),
        (Stop(loss=Loss.STALLED, killed=True), again(STALLED.format(lease_s=300), TryEnd.KILLED)),
        (Stop(over=True, killed=True), again(UNWRITTEN, TryEnd.KILLED)),
        (
            Stop(cancel_asked=True, loss=Loss.STALLED, given_back=True),
            Finish(LEASE, Outcome.CANCELLED, how=TryEnd.STOPPED),
        ),
        (Stop(given_back=True), Release(LEASE)),
        (Stop(given_back=True, give_back_reason="shutdown"), Release(LEASE, reason="shutdown")),
        (Stop(started=False, cancel_asked=True), Finish(LEASE, Outcome.CANCELLED, how=TryEnd.STOPPED)),
        (Stop(started=False, cancel_asked=True, given_back=True), Release(LEASE)),
        (Stop(given_back=True, loss=Loss.STALLED), again(STALLED.format(lease_s=300))),
        (Stop(given_back=True, started=False), Release(LEASE)),
        (Stop(given_back=True, started=False, loss=Loss.STALLED), Release(LEASE)),
        (Stop(), again("The task was cancelled by its own code", None)),
    ],
)
def test_each_reason_to_stop_maps_to_its_completion(why: Stop, write: Finish | Release | None) -> None:
    assert stopped(claimed(), kind=KIND, why=why, random=Random(1)) == write


@pytest.mark.parametrize("fields", [{"loss": Loss.STALLED}, {"over": True}, {}])
def test_a_stopped_try_stores_where_the_task_was(fields):
    write = stopped(claimed(), kind=KIND, why=Stop(traceback="in work", **fields), random=Random(1))
    assert write.failure.traceback == "in work"


@pytest.mark.parametrize(
    ("settings", "limit"),
    [
        ({"lease_s": 30}, "the lease time (30 s)"),
        ({"lease_s": 30, "stall_s": 60}, "the lease time (60 s)"),
        ({"stall_s": 60, "quiet_s": 90}, "longer than task_stall_s (90 s)"),
    ],
)
def test_a_stall_names_the_limit_that_applied(settings, limit):
    error = f"The job made no progress for {limit}; its worker stopped it by ending the process"
    write = fenced_try(claimed(tries=3), kind=replace(KIND, **settings), random=Random(1), gone_in_s=2)
    assert write == Finish(LEASE, Outcome.FAILED, error=error, how=TryEnd.FENCED, failure=Failure("Stalled"))


def test_the_stall_message_is_stable() -> None:
    """Operators search last_error for 'made no progress'."""
    assert STALLED.format(lease_s=300.0) == (
        "The job made no progress for the lease time (300 s); its worker stopped it"
    )


def test_an_unstoppable_job_counts_as_a_fenced_failed_try() -> None:
    write = fenced_try(claimed(tries=3), kind=KIND, random=Random(1))
    assert write.outcome is Outcome.FAILED
    assert (write.error or "").endswith("its worker stopped it by ending the process")
    assert write.how is TryEnd.FENCED
    again = fenced_try(claimed(), kind=KIND, random=Random(1))
    assert (again.outcome, again.how, again.wait_s) == (Outcome.RETRY, TryEnd.FENCED, 30.0)


def test_an_unstoppable_job_is_not_retried_before_its_process_is_gone() -> None:
    at_once = KindSettings("work", retry=Fixed(0.0))
    write = fenced_try(claimed(), kind=at_once, random=Random(1), gone_in_s=2.0)
    assert (write.outcome, write.wait_s) == (Outcome.RETRY, 2.0)


def test_giving_back_releases_the_job() -> None:
    assert give_back(claimed()) == Release(LEASE)
    assert give_back(claimed(scope=Scope.QUEUED), wait_s=2.0) == Release(LEASE, wait_s=2.0, keyed=True)


@pytest.mark.parametrize(
    ("settings", "has_deadline", "unstart_s"),
    [
        ({}, False, None),
        ({}, True, 0),
        ({"at_most_once": True}, False, 0),
        ({"limits": Limits(rate=Rate(5, 60))}, False, 60),
    ],
)
def test_the_start_of_an_unstarted_job_is_taken_back_where_it_has_counted(settings, has_deadline, unstart_s):
    job = structs.replace(claimed(), _has_deadline=has_deadline)
    assert give_back_unstarted(job, kind=replace(KIND, **settings)) == Release(LEASE, unstart_s=unstart_s)


def test_a_job_starts_only_with_half_of_its_lease_left():
    assert [starts_too_late(left_s=left_s, lease_s=10) for left_s in (4.9, 5)] == [True, False]


def test_a_job_that_runs_at_most_once_is_on_its_only_try():
    job = claimed(tries=2)
    assert as_started(job, kind=replace(KIND, at_most_once=True)) == claimed(tries=1, max_tries=1)
    assert as_started(job, kind=KIND) is job


# Describing exceptions


def _raised(error: Exception) -> Exception:
    try:
        raise error
    except Exception as caught:
        return caught


def test_an_error_is_described_in_one_line() -> None:
    here = "test_transitions.py:"
    assert describe_error(_raised(ValueError("no frame"))).startswith(f"ValueError: no frame ({here}")
    assert describe_error(_raised(KeyError("a"))).startswith(f"KeyError: 'a' ({here}")
    assert describe_error(_raised(RuntimeError())).startswith(f"RuntimeError ({here}")
    assert describe_error(_raised(ValueError(" two\n  lines\t"))).startswith(f"ValueError: two lines ({here}")


def _module(name: str, folder: str, source: str, **names: object) -> dict[str, Any]:
    module = {"__name__": name, **names}
    exec(compile(source, f"{folder}/{name.replace('.', '/')}.py", "exec"), module)
    return module


@pytest.mark.parametrize("folder", ["/srv/app", "/srv/venv/lib/site-packages"])
@pytest.mark.parametrize("call", ["json.loads('{')", "wrap(json.loads)('{')", "made()", "encode(object())"])
def test_an_error_names_the_last_line_of_the_application(folder: str, call: str) -> None:
    library = _module("tenacious", "/usr/lib/dist-packages", "def wrap(f): return lambda *args: f(*args)")
    names = {"json": json, "wrap": library["wrap"], "made": eval("lambda: 1 / 0", {}), "encode": encode}
    files = _module("importer.files", folder, f"def read():\n    {call}", **names)
    task = _module("importer.tasks", folder, "def task(): read()", read=files["read"])["task"]
    make_handler(task, kind=KindSettings(name="import"))
    with pytest.raises(Exception) as raised:
        library["wrap"](task)()
    assert describe_error(raised.value).endswith("(files.py:2)")


class _Leaves(Exception):
    def __str__(self) -> str:
        raise SystemExit(3)


class _Hidden(Exception):
    @property
    def __traceback__(self) -> None:
        raise KeyboardInterrupt


def test_an_exception_whose_methods_raise_is_still_described() -> None:
    assert describe_error(_Leaves()) == "_Leaves: its message cannot be read, because that raises SystemExit"
    assert describe_error(_Hidden("h")) == "_Hidden: h"


def test_a_long_message_is_cut() -> None:
    description = describe_error(ValueError("frame\n" * 2_000_000))
    assert description.startswith("ValueError: frame frame") and len(description.encode()) <= TEXT_BYTES_MAX


def test_a_group_is_described_by_the_failure_of_its_step():
    assert describe_error(ExceptionGroup("", [KeyError(), StepFailed("pay")])) == "StepFailed: pay"


def test_an_error_that_was_never_raised_has_no_location() -> None:
    assert describe_error(TimeoutError("slow")) == "TimeoutError: slow"


def test_an_uncaught_no_slot_requeues_the_job_without_a_try() -> None:
    write = settle(claimed(), kind=KIND, error=NoSlot("No slot came.", after_s=60.0), random=Random(1))
    assert write == Release(LEASE, wait_s=60.0, reason="No slot came.", keyed=False)


def test_an_uncaught_exec_refused_fails_the_job() -> None:
    write = settle(claimed(), kind=KIND, error=ExecRefused("no such argument"), random=Random(1))
    assert isinstance(write, Finish)
    assert (write.outcome, write.error) == (Outcome.FAILED, "ExecRefused: no such argument")


def test_any_other_error_is_a_failed_try() -> None:
    error = ValueError("odd")
    assert settle(claimed(), kind=KIND, error=error, random=Random(1)) == failed_try(
        claimed(), kind=KIND, error="ValueError: odd", failure=failure_of(error), random=Random(1)
    )


# Follow-ups, yielding and passes


def test_again_reschedules_the_job() -> None:
    job = claimed()
    write = settle(job, kind=KIND, returned=Again(after_s=5), random=Random(1))
    assert write == Finish(job.lease, Outcome.AGAIN, wait_s=5.0)


def test_follow_ups_are_enqueued_only_on_success() -> None:
    lease = claimed().lease
    more = (NewJob("next"),)
    for outcome in Outcome:
        write = with_follow_ups(Finish(lease, outcome), more)
        assert isinstance(write, Finish)
        assert write.follow_ups == (more if outcome in (Outcome.DONE, Outcome.AGAIN) else ())
    assert with_follow_ups(Release(lease), more) == Release(lease)


def test_an_uncommitted_finish_with_is_a_failed_try() -> None:
    job, random = claimed(tries=3, max_tries=3), Random(1)
    for write in (None, Finish(job.lease, Outcome.DONE), Finish(job.lease, Outcome.AGAIN)):
        completion = not_committed(job, kind=KIND, write=write, random=random)
        assert completion == Finish(job.lease, Outcome.FAILED, error=NOT_COMMITTED, failure=Failure("NotCommitted"))
    kept = Finish(job.lease, Outcome.CANCELLED)
    assert not_committed(job, kind=KIND, write=kept, random=random) is kept


def test_the_least_urgent_and_newest_jobs_yield_first() -> None:
    jobs = [claimed(number=number, priority=priority) for number, priority in enumerate((1, 0, 0, 7), 1)]
    one, old, new, _ = (job.id for job in jobs)
    assert yielding([], jobs) == set()
    assert yielding([0], jobs) == set()
    assert yielding([1], jobs) == {new}, "of two with equal priority, the newer yields"
    assert yielding([9, 1], jobs) == {new, old}
    assert yielding([9, 9, 9, 9, 9], jobs) == {new, old, one, jobs[3].id}
    assert yielding([2, 2, 2, 2], jobs) == {new, old, one}


def test_every_final_outcome_of_a_pass_schedules_the_next_run() -> None:
    runs = KindSettings("nightly", is_periodic=True)
    for outcome in (Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED):
        end = Finish(LEASE, outcome)
        assert with_next_pass_run(end, runs) == Finish(LEASE, outcome, keyed=True, follows="nightly")
        assert with_next_pass_run(end, KIND) == end
    for requeued in (Finish(LEASE, Outcome.RETRY), Finish(LEASE, Outcome.AGAIN), Release(LEASE)):
        assert with_next_pass_run(requeued, runs) == requeued


def test_a_completion_carries_progress_follow_ups_and_kind_settings() -> None:
    end, more = Finish(LEASE, Outcome.DONE), (NewJob("next"),)
    assert completed(end, kind=KIND, progress=None, follow_ups=()) is end
    assert completed(end, kind=KIND, progress=0.5, follow_ups=()) == Finish(LEASE, Outcome.DONE, progress="0.5")
    assert completed(end, kind=KIND, progress=None, follow_ups=[*more]) == Finish(LEASE, Outcome.DONE, follow_ups=more)
    assert completed(end, kind=KindSettings("pay", ends_alone=True), progress=None, follow_ups=()).alone
    whole = completed(
        end, kind=KindSettings("nightly", is_periodic=True, ends_alone=True), progress=1, follow_ups=[*more]
    )
    assert whole == Finish(
        LEASE, Outcome.DONE, progress="1", follow_ups=more, keyed=True, follows="nightly", alone=True
    )


def test_progress_is_stored_with_the_step_that_reported_it():
    write = with_progress(Release(LEASE), Progress({"page": 4}, 2))
    assert write == Release(LEASE, progress='{"page":4}', progress_step=2)
    with pytest.raises(PayloadError, match="The progress "):
        with_progress(Release(LEASE), NAN)


def test_only_a_job_that_has_failed_or_was_cancelled_stores_its_undo_jobs():
    aftermath = Aftermath(undo_jobs=[UUID(int=9)])
    for outcome in Outcome:
        undo_jobs = (UUID(int=9),) if outcome in (Outcome.FAILED, Outcome.CANCELLED) else ()
        assert with_aftermath(Finish(LEASE, outcome), aftermath) == Finish(LEASE, outcome, undo_jobs=undo_jobs)
    assert with_aftermath(Release(LEASE), aftermath) == Release(LEASE)
