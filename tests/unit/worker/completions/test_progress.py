"""An interrupted try carries the delay of a first try, which applies if the run has finished a step."""

from dataclasses import replace
from random import Random

import pytest
from msgspec import structs

from rota.errors import JobTimeout
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import Failure
from rota.queue.job import Finish, Outcome, Release
from rota.queue.retry import Exponential
from rota.worker.completions.progress import with_first_try_wait
from tests.unit.worker.completions.test_transitions import LEASE, claimed

KIND = KindSettings("work", retry=Exponential(0.5, jitter=0))
TIMEOUT = "rota.errors.JobTimeout"


def interrupted(error_class):
    return Finish(LEASE, Outcome.RETRY, wait_s=8, alone=True, failure=Failure(error_class))


def prepared(write, *, kind=KIND, tries=2, max_tries=2, **options):
    return with_first_try_wait(write, claimed(tries=tries, max_tries=max_tries), kind=kind, random=Random(1), **options)


@pytest.mark.parametrize("error_class", ["Stalled", "HeartbeatFailed", "ChildDied", TIMEOUT])
def test_an_interruption_of_a_later_try_gets_the_first_delay(error_class):
    write = interrupted(error_class)
    assert prepared(write) == structs.replace(write, first_try_wait_s=0.5, alone=False)


def test_the_delay_lasts_until_the_process_is_gone():
    assert prepared(interrupted("Stalled"), gone_in_s=3).first_try_wait_s == 3


@pytest.mark.parametrize(
    "write", [interrupted("ValueError"), Finish(LEASE, Outcome.DONE), Release(LEASE, failure=Failure("Stalled"))]
)
def test_an_ending_that_the_task_has_chosen_is_unchanged(write):
    assert prepared(write) is write


@pytest.mark.parametrize(("tries", "max_tries"), [(1, 3), (2, 1)])
def test_a_first_or_only_try_is_unchanged(tries, max_tries):
    assert prepared(interrupted("Stalled"), tries=tries, max_tries=max_tries) == interrupted("Stalled")


@pytest.mark.parametrize(
    ("rules", "error_class", "wait_s"),
    [
        ({"fail_on": (JobTimeout,)}, TIMEOUT, None),
        ({"fail_on": (JobTimeout,)}, "Stalled", 0.5),
        ({"retry_on": (OSError,)}, TIMEOUT, 0.5),
    ],
)
def test_a_timeout_in_fail_on_stays_final(rules, error_class, wait_s):
    assert prepared(interrupted(error_class), kind=replace(KIND, **rules)).first_try_wait_s == wait_s
