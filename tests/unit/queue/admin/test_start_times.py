"""The start time and the deadline of a job that is added by hand."""

from datetime import UTC, datetime, timedelta

import pytest

from rota.queue.admin.start_times import has_times, past_start, why_never_runs
from rota.queue.new_job import build_job

NOW = datetime(2030, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"run_after": NOW + 2 * HOUR, "expires": NOW + HOUR}, "not after its start"),
        ({"run_after": NOW + HOUR, "expires": NOW + HOUR}, "not after its start"),
        ({"delay_s": 7200, "expires": NOW + HOUR}, "not after its start"),
        ({"expires": NOW - HOUR}, "ago"),
        ({"run_after": NOW - 2 * HOUR, "expires": NOW - HOUR}, "ago"),
    ],
)
def test_a_job_that_expires_before_its_start_never_runs(options, reason):
    job = build_job("mail", **options)
    assert has_times(job) and reason in why_never_runs(job, NOW)


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"expires": NOW + HOUR},
        {"run_after": NOW + HOUR, "expires": NOW + 2 * HOUR},
        {"run_after": NOW - HOUR, "expires": 1},
        {"delay_s": 7200, "expires": 1},
    ],
)
def test_any_other_job_may_run(options):
    assert why_never_runs(build_job("mail", **options), NOW) is None


def test_only_a_start_that_is_long_past_gets_a_remark():
    assert "365 d ago" in past_start(build_job("mail", run_after=NOW - timedelta(days=365)), NOW)
    for start in (None, NOW - timedelta(minutes=5), NOW + HOUR):
        assert past_start(build_job("mail", run_after=start), NOW) is None
