"""The result of one job of a batch, and the pages in which results are read."""

import pytest

from rota.errors import EnqueueError
from rota.queue.batch_results import PAGE_JOBS, BatchResult, batch_result, check_limit, pages_of
from rota.queue.job import State
from tests.unit.queue.stored_job import A


def decode(kind, text):
    return f"{text} of {kind}"


def test_a_result_is_decoded_for_its_task_and_hides_the_error_of_an_earlier_try():
    assert batch_result(A, "add", State.DONE, "7", "boom", decode=decode) == BatchResult(
        A, "add", State.DONE, "7 of add"
    )


@pytest.mark.parametrize(
    ("state", "error"),
    [("queued", None), ("leased", None), ("failed", "boom"), ("cancelled", "boom"), ("expired", "boom")],
)
def test_only_a_job_that_ended_without_success_has_an_error(state, error):
    found = batch_result(A, "add", State(state), None, "boom", decode=decode)
    assert (found.result, found.error) == (None, error)


@pytest.mark.parametrize(("valid", "invalid"), [(1, 0), (2**63 - 1, 2**63), (2, 2.0), (None, True)])
def test_a_limit_is_a_positive_bigint_or_none(valid, invalid):
    check_limit(valid)
    with pytest.raises(EnqueueError, match="Invalid limit"):
        check_limit(invalid)


@pytest.mark.parametrize(("jobs", "sizes"), [(0, []), (PAGE_JOBS, [PAGE_JOBS]), (PAGE_JOBS + 1, [PAGE_JOBS, 1])])
def test_pages_hold_every_job_once_and_in_order(jobs, sizes):
    pages = pages_of(range(jobs))
    assert [len(page) for page in pages] == sizes
    assert [job for page in pages for job in page] == list(range(jobs))
