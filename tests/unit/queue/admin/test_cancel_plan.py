"""What a cancellation or a deletion does to a job and to those that wait for it."""

import pytest

from rota.queue.admin.actions import Action
from rota.queue.admin.cancel_plan import as_applied
from rota.queue.job import State
from rota.queue.monitor.search import SearchFilter
from tests.unit.queue.admin.cancels import job, plan, waits


def numbers(jobs):
    return [one.id.int for one in jobs]


@pytest.mark.parametrize(
    ("facts", "options", "expected"),
    [
        (job(1), {}, ("cancelled", False, False)),
        (job(1, "leased"), {}, ("stopping", False, False)),
        (job(1, "done"), {}, ("ended", False, False)),
        (job(1, compensates=True), {}, ("stopping", True, False)),
        (job(1, compensates=True), {"force": True}, ("cancelled", False, True)),
        (job(1, compensates=True), {"action": Action.DELETE}, ("deleted", False, True)),
        (job(1, "leased", compensates=True), {"action": Action.DELETE}, ("running", False, False)),
        (job(1, batch_open=True), {"action": Action.DELETE}, ("batch_open", False, False)),
        (job(1), {"tenant": "acme"}, ("not_owned", False, False)),
        (job(1, key="pass:sync"), {}, ("cancelled", False, False)),
        (job(1, key="pass:sync"), {"selected_by": SearchFilter()}, ("periodic", False, False)),
        (job(1, "leased", key="pass:sync"), {"selected_by": SearchFilter()}, ("stopping", False, False)),
    ],
)
def test_the_outcome_and_the_compensation(facts, options, expected):
    (planned,) = plan([facts], **options)
    assert (planned.outcome, planned.compensates, planned.skips_compensation) == expected


def test_dependents_are_found_transitively_and_count_once():
    first, second = plan([job(1), job(2)], [waits(2, 1), waits(3, 1), waits(3, 2), waits(4, 3), waits(4, 1)])
    assert (numbers(first.dependents), second.dependents) == ([3, 4], [])
    assert (first.has_consequences, second.has_consequences) == (True, False)


def test_a_shared_dependent_ends_with_the_job_that_ends_first():
    running, queued = plan([job(1, "leased"), job(2)], [waits(3, 1), waits(3, 2)])
    assert (running.dependents, numbers(queued.dependents)) == ([], [3])


def test_a_job_that_stays_has_no_dependents_but_may_be_one():
    deleted, kept = plan([job(1), job(2, batch_open=True)], [waits(2, 1), waits(3, 2)], action=Action.DELETE)
    assert (numbers(deleted.dependents), kept.dependents) == ([2, 3], [])


def test_a_job_that_continues_is_released_and_keeps_its_own_dependents():
    (planned,) = plan([job(1)], [waits(2, 1), waits(3, 2, is_cancelled=False), waits(4, 3)])
    assert (numbers(planned.dependents), numbers(planned.released)) == ([2], [3])


def test_a_tenant_sees_no_job_of_another():
    others = [
        waits(3, 1, tenant="globex"),
        waits(4, 3, tenant="acme"),
        waits(5, 1, tenant="globex", is_cancelled=False),
    ]
    (planned,) = plan([job(1, tenant="acme"), job(2, tenant="globex")], others, tenant="acme")
    assert (numbers(planned.dependents), planned.released) == ([4], [])


def test_the_applied_plan_has_the_real_outcome():
    (planned,) = plan([job(1)], [waits(2, 1)])
    claimed, ended = as_applied(planned, State.LEASED), as_applied(planned, None)
    assert (claimed.outcome, numbers(claimed.dependents)) == ("stopping", [2])
    assert (ended.outcome, ended.dependents) == ("ended", [])
