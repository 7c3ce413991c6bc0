"""The values that `after` and `if_failed` accept."""

from uuid import UUID

import pytest

from rota.errors import EnqueueError
from rota.queue.arguments.after import AFTER_MAX, checked_after, runs_after_failure
from rota.queue.job import Enqueued, NewJob
from tests.unit.queue.stored_job import A, B, C


@pytest.mark.parametrize("job", [A, str(A), Enqueued(A, True)])
def test_one_job_needs_no_list(job):
    assert checked_after(job) == checked_after([job]) == (A,)


def test_jobs_keep_their_order_and_count_once():
    assert checked_after(iter([C, str(A), Enqueued(C, False), B])) == (C, A, B)
    assert checked_after(None) == checked_after([]) == ()


def test_the_limit_counts_distinct_jobs():
    ids = [UUID(int=number) for number in range(AFTER_MAX)]
    assert len(checked_after([*ids, ids[0]])) == AFTER_MAX
    with pytest.raises(EnqueueError, match="after has 10,001 jobs"):
        checked_after([*ids, UUID(int=AFTER_MAX)])


@pytest.mark.parametrize("after", [7, "", b"", {A: 1}, [A, None], [[A]]])
def test_anything_but_jobs_is_refused(after):
    with pytest.raises(EnqueueError, match="not a job id"):
        checked_after(after)


def test_a_job_that_is_only_built_must_be_enqueued_first():
    with pytest.raises(EnqueueError, match="task 'mail' that is not enqueued yet"):
        checked_after([NewJob("mail")])


def test_if_failed_is_run_or_cancel():
    assert (runs_after_failure("run"), runs_after_failure("cancel")) == (True, False)
    with pytest.raises(EnqueueError, match="Invalid if_failed=True"):
        runs_after_failure(True)
