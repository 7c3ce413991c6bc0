"""When a job is a suspect, and when it may run again."""

import pytest

from rota.queue.crashes import is_strict, is_suspect, may_repeat
from rota.queue.declarations.kind_settings import KindSettings
from tests.unit.worker.claiming.held_jobs import job


@pytest.mark.parametrize(
    ("options", "strict", "repeats_only_try", "repeats_one_of_two"),
    [
        ({}, True, False, True),
        ({"repeats_only_try": True}, False, True, True),
        ({"at_most_once": True}, False, False, False),
    ],
)
def test_a_crash_repeats_a_job_with_one_try_only_on_request_and_an_at_most_once_job_never(
    options, strict, repeats_only_try, repeats_one_of_two
):
    kind = KindSettings("a", **options)
    assert is_strict(kind) is strict
    assert may_repeat(job("a", max_tries=1), kind) is repeats_only_try
    assert may_repeat(job("a", max_tries=2), kind) is repeats_one_of_two


@pytest.mark.parametrize(
    ("crashes", "tries", "expected"), [(None, 3, False), (1, 2, False), (2, 2, True), (1, 3, True), (1, 4, True)]
)
def test_a_job_is_a_suspect_after_two_crashes_or_after_one_in_its_last_try(crashes, tries, expected):
    assert is_suspect(job("a", crashes=crashes, tries=tries, max_tries=3)) is expected
