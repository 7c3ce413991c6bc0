"""The time limit of a try, and the leases that limit how long a task may be silent."""

import math
from dataclasses import replace

import pytest
from msgspec import structs

from rota.errors import JobTimeout
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import from_message
from rota.queue.job import Finish, Outcome
from rota.worker.completions.time_limit import KILLED, TimeLimit, refuse_timeout, time_limit_of, with_recovery_time
from rota.worker.handlers.handler import make_handler, why_no_timeout
from tests.unit.worker.completions.test_transitions import LEASE, claimed

YEAR_S = 365 * 86_400


def work():
    pass


def job_with(timeout_s):
    return structs.replace(claimed(), timeout_s=timeout_s)


@pytest.mark.parametrize(
    ("own_s", "timeout_s"), [(None, 60), (5, 5), (90, 90), (0, 0.001), (math.inf, YEAR_S), (math.nan, YEAR_S)]
)
def test_the_jobs_own_timeout_comes_first_and_is_kept_in_range(own_s, timeout_s):
    kind = KindSettings("work", timeout_s=60, timeout_grace_s=2)
    assert time_limit_of(job_with(own_s), kind) == TimeLimit(timeout_s, 2)


def test_the_error_names_the_timeout_and_what_became_of_the_task():
    limit, exceeded = TimeLimit(1234567.5, 2.0), "The job exceeded its timeout of 1234567.5 s"
    assert (type(limit.error()), str(limit.error())) == (JobTimeout, exceeded)
    assert str(limit.error(KILLED)) == f"{exceeded} and did not stop within 2 s, so its process was killed"


@pytest.mark.parametrize(("recovery_s", "heartbeat_s"), [(30, 10), (90, 20)])
def test_a_recovery_time_shortens_the_lease_but_not_the_time_until_a_stall(recovery_s, heartbeat_s):
    handler = make_handler(work, kind=KindSettings("work", lease_s=300, heartbeat_s=20))
    kind = replace(handler.kind, lease_s=recovery_s, heartbeat_s=heartbeat_s, stall_s=300)
    assert with_recovery_time(handler, recovery_s) == replace(handler, kind=kind)


@pytest.mark.parametrize("recovery_s", [None, 300, 301])
def test_a_recovery_time_never_lengthens_a_lease(recovery_s):
    handler = make_handler(work, kind=KindSettings("work", lease_s=300))
    assert with_recovery_time(handler, recovery_s) is handler


def test_a_job_whose_timeout_cannot_stop_its_task_fails():
    in_thread = make_handler(work, kind=KindSettings("work", isolation="thread"))
    error = f"A job of task 'work' cannot have timeout_s: {why_no_timeout(work, isolation='thread')}"
    failure = from_message("InvalidTimeout", error)
    assert refuse_timeout(job_with(5), in_thread) == Finish(LEASE, Outcome.FAILED, error=error, failure=failure)
    assert refuse_timeout(job_with(None), in_thread) is None
    assert refuse_timeout(job_with(5), make_handler(work, kind=KindSettings("work"))) is None
