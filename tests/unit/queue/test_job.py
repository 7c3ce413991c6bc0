"""State transitions, keys, queue order and the validation of handler outcomes."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import (
    ENDED,
    NEXT_STATES,
    ClaimedJob,
    Dedupe,
    Outcome,
    Scope,
    State,
    forever_key,
    open_key,
    queued_key,
)
from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze

START = datetime(2026, 1, 1, tzinfo=UTC)


def reachable(start: State) -> set[State]:
    seen, pending = set(), [start]
    while pending:
        state = pending.pop()
        if state not in seen:
            seen.add(state)
            pending += NEXT_STATES[state]
    return seen


def test_transition_table_covers_every_state() -> None:
    assert set(NEXT_STATES) == set(State)
    assert all(states <= set(State) for states in NEXT_STATES.values())


def test_every_state_is_reached_from_queued() -> None:
    assert reachable(State.QUEUED) == set(State)


def test_from_every_open_state_a_job_can_end() -> None:
    assert all(reachable(state) & ENDED for state in State if state not in ENDED)


def test_ended_job_can_only_be_requeued_and_done_is_final() -> None:
    assert NEXT_STATES[State.DONE] == set()
    assert all(NEXT_STATES[state] <= {State.QUEUED} for state in ENDED)


def test_only_queued_jobs_can_be_leased() -> None:
    assert [state for state in State if State.LEASED in NEXT_STATES[state]] == [State.QUEUED]


def test_no_state_has_a_transition_to_itself() -> None:
    assert all(state not in NEXT_STATES[state] for state in State)


def test_final_outcomes_are_valid_states_after_leased() -> None:
    assert {State(outcome) for outcome in Outcome if outcome not in (Outcome.RETRY, Outcome.AGAIN)} <= NEXT_STATES[
        State.LEASED
    ]


def test_key_functions_set_the_scope() -> None:
    assert open_key("a") == Dedupe("a", Scope.OPEN)
    assert queued_key("a") == Dedupe("a", Scope.QUEUED)
    assert forever_key("a") == Dedupe("a", Scope.FOREVER)
    assert len({open_key("a"), queued_key("a"), forever_key("a"), open_key("a")}) == 3


def claimed(number: int, *, priority: int = 0, after_s: float = 0.0) -> ClaimedJob:
    return ClaimedJob(
        lease=Lease(JobId(UUID(int=number)), 1),
        kind="work",
        tenant=None,
        payload="{}",
        priority=priority,
        tries=1,
        max_tries=3,
        run_after_unix=(START + timedelta(seconds=after_s)).timestamp(),
        created_at_unix=START.timestamp(),
        dedupe_scope=None,
        progress=None,
        trace=None,
    )


def test_claimed_jobs_sort_in_queue_order() -> None:
    """Highest priority, then oldest run_after, then oldest job."""
    in_order = [
        claimed(9, priority=50, after_s=99),
        claimed(8, priority=0, after_s=-5),
        claimed(1),
        claimed(2),
        claimed(3, after_s=1),
        claimed(0, priority=-1, after_s=-99),
    ]
    assert sorted(reversed(in_order), key=lambda job: job.order) == in_order
    assert in_order[0].id == JobId(UUID(int=9))


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: Snooze("3"), "Snooze takes a number of seconds, not a str"),
        (lambda: Snooze(None), "Snooze takes a number of seconds, not a NoneType"),
        (lambda: Snooze(3, reason=7), "Snooze takes a string, not a int"),
        (lambda: Retry(after_s=[5]), "Retry takes a number of seconds, not a list"),
        (lambda: Retry(error=5), "Retry takes a string"),
        (lambda: Again("soon"), "Again takes a number"),
        (lambda: GiveBack(after_s=b"1"), "GiveBack takes a number"),
        (lambda: GiveBack(5), "GiveBack takes a string"),
        (lambda: Fail(None), "Fail takes a string, not a NoneType"),
        (lambda: Cancelled(5), "Cancelled takes a string"),
    ],
)
def test_outcome_with_a_wrong_argument_type_raises_on_construction(make: Callable[[], object], message: str) -> None:
    with pytest.raises(TypeError, match=f"^rota.{message}"):
        make()


def test_optional_outcome_arguments_have_defaults() -> None:
    assert (Retry().after_s, Snooze(0).reason, Again().after_s, GiveBack().reason) == (None, None, 0.0, None)
    assert (Cancelled().reason, Fail("").reason, Snooze(float("nan")).reason) == (None, "", None)


def test_the_state_of_a_running_job_equals_both_of_its_names():
    assert State.RUNNING == "running" == State("running") and State.RUNNING == "leased" == str(State.RUNNING)
    assert [state for state in State if state != "running"] == [state for state in State if state != "leased"]
    assert State.RUNNING in ("queued", "running") and State.RUNNING in {"queued", "leased"}
    assert [state for state in State if state == "running"] == [State.RUNNING]
