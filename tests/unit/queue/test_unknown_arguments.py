"""The delays of a job that waits for a newer worker."""

from uuid import UUID

import pytest

from rota.model.lease import Lease
from rota.queue.job import Outcome, Release
from rota.queue.unknown_arguments import WAIT_S, after_waiting

JOB = UUID(int=1)


@pytest.mark.parametrize(("waited_s", "interval_s"), [(0, 1), (30, 3), (500, 5)])
def test_the_delay_grows_and_varies_from_claim_to_claim(waited_s, interval_s):
    waiting, over = after_waiting([Release(Lease(JOB, epoch)) for epoch in range(100)], {JOB: waited_s})
    shares = sorted(release.wait_s / interval_s for release in waiting)
    assert not over
    assert 0.5 <= shares[0] < 0.6
    assert 1.4 < shares[-1] <= 1.5


def test_the_last_delay_ends_with_the_wait():
    (release,), _ = after_waiting([Release(Lease(JOB, 1))], {JOB: WAIT_S - 0.25})
    assert release.wait_s == 0.25


def test_the_job_then_fails_with_its_reason_and_other_releases_stay():
    other = Release(Lease(UUID(int=2), 1))
    waiting, (failure,) = after_waiting([Release(Lease(JOB, 1), reason="Unknown."), other], {JOB: WAIT_S})
    assert waiting == [other]
    assert (failure.outcome, failure.error) == (Outcome.FAILED, "Unknown.")
