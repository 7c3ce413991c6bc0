"""A confirmation covers the jobs that it showed, in whatever state they are later."""

import pytest

from rota.queue.admin.cancel_confirmation import is_confirmed, seen_jobs
from tests.unit.queue.admin.cancels import job, plan, waits


@pytest.mark.parametrize(
    ("jobs", "dependents", "expected"),
    [
        pytest.param([job(1), job(2)], [waits(3, 1)], True, id="unchanged"),
        pytest.param([job(1, "leased"), job(2)], [waits(3, 1)], True, id="started"),
        pytest.param([job(1), job(2)], [], True, id="gone"),
        pytest.param([job(1)], [waits(2, 1)], True, id="a named job is locked"),
        pytest.param([job(1)], [waits(4, 1, is_cancelled=False)], True, id="a new one continues"),
        pytest.param([job(1)], [waits(4, 1)], False, id="replaced"),
        pytest.param([job(1, "leased")], [waits(3, 1), waits(4, 3)], False, id="indirect and later"),
    ],
)
def test_only_a_further_cancelled_job_is_refused(jobs, dependents, expected):
    seen = seen_jobs(plan([job(1), job(2)], [waits(2, 1), waits(3, 1)]))
    assert is_confirmed(seen, plan(jobs, dependents)) is expected


def test_a_partial_preview_and_a_caller_without_one_accept_any_dependent():
    plans = plan([job(1)], [waits(2, 1), waits(3, 1)])
    assert is_confirmed(seen_jobs(plan([job(1)], [waits(2, 1)], is_partial=True)), plans)
    assert is_confirmed(None, plans)


def test_a_dependent_of_another_tenant_is_not_revealed():
    own = [job(1, tenant="acme")]
    assert is_confirmed(seen_jobs(plan(own, tenant="acme")), plan(own, [waits(2, 1, tenant="globex")], tenant="acme"))
