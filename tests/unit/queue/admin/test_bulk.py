"""The jobs that a bulk action selects, and the sums of its results."""

import pytest

from rota.queue.admin.actions import Action, ActionOutcome, ActionResult, Actor
from rota.queue.admin.bulk import SKIPPED_MAX, BulkAction, BulkState, in_other_states, selection, tally
from rota.queue.job import State
from rota.queue.monitor.search import SearchFilter
from tests.unit.queue.stored_job import NOW, A, B, C


def select(action, *, of_tenant=None, **wanted):
    return selection(action, SearchFilter(**wanted), actor=Actor("ann", of_tenant), as_of=NOW)


def bulk(outcomes, skipped=()):
    return BulkAction(
        id=A,
        action=Action.RETRY,
        filter=SearchFilter(),
        as_of=NOW,
        state=BulkState.RUNNING,
        tenant=None,
        created_by="ann",
        created_at=NOW,
        progressed_at=NOW,
        ended_at=None,
        aborted_by=None,
        total=100,
        total_exact=True,
        position=None,
        outcomes=outcomes,
        skipped=skipped,
        error=None,
        now=NOW,
    )


def test_a_filter_without_states_gets_those_of_the_action_and_the_time():
    expected = SearchFilter(kinds=("mail",), states=(State.QUEUED, State.LEASED), due=True, as_of=NOW)
    assert select(Action.CANCEL, kinds=("mail",), due=True) == expected


def test_states_that_the_action_cannot_change_are_dropped():
    assert select(Action.RETRY, states=(State.DONE, State.FAILED)).states == (State.FAILED,)
    assert select(Action.RETRY, states=(State.DONE,)) is None


@pytest.mark.parametrize(
    ("actor", "wanted", "selected"),
    [(None, None, None), (None, "acme", "acme"), ("acme", None, "acme"), ("acme", "acme", "acme")],
)
def test_a_tenants_user_selects_only_that_tenant(actor, wanted, selected):
    assert select(Action.CANCEL, of_tenant=actor, tenant=wanted).tenant == selected


@pytest.mark.parametrize("wanted", ["other", ""])
def test_a_tenants_user_who_asks_for_other_jobs_selects_none(wanted):
    assert select(Action.CANCEL, of_tenant="acme", tenant=wanted) is None


def test_run_now_selects_only_jobs_that_are_not_due():
    assert select(Action.RUN_NOW).due is False
    assert select(Action.RUN_NOW, due=True) is None


def test_the_other_states_are_those_that_match_but_cannot_be_changed():
    assert in_other_states(Action.RETRY, SearchFilter()).states == (State.QUEUED, State.LEASED, State.DONE)
    assert in_other_states(Action.CANCEL, SearchFilter(states=(State.QUEUED, State.DONE))).states == (State.DONE,)
    assert in_other_states(Action.CANCEL, SearchFilter(due=True)) is None


def test_only_changes_count_as_changed():
    action = bulk({ActionOutcome.CANCELLED: 3, ActionOutcome.STOPPING: 2, ActionOutcome.LOCKED: 4})
    assert (action.handled, action.changed) == (9, 5)


def test_a_chunk_adds_to_the_counts_and_keeps_a_limited_number_of_examples_of_each_refusal():
    earlier = ActionResult(A, ActionOutcome.LOCKED)
    last, beyond = ActionResult(B, ActionOutcome.LOCKED), ActionResult(C, ActionOutcome.LOCKED)
    other, changed = ActionResult(A, ActionOutcome.DONE), ActionResult(B, ActionOutcome.RETRIED)
    outcomes, skipped = tally(bulk({ActionOutcome.LOCKED: SKIPPED_MAX - 1}, [earlier]), [last, beyond, other, changed])
    assert outcomes == {"locked": SKIPPED_MAX + 1, "done": 1, "retried": 1}
    assert skipped == [earlier, last, other]
