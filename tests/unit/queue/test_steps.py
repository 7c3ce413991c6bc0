"""The names and turns of stored steps."""

import pytest

from rota.queue.steps import NAME_LENGTH_MAX, TIMEOUT_NAME, Dependency, has_reached, timer_of
from tests.unit.queue.stored_job import A


def test_the_timer_of_a_join_has_a_valid_name_however_long_that_of_the_join_is():
    assert timer_of("parts") == "parts (timeout)"
    longest = timer_of("a" * NAME_LENGTH_MAX)
    assert len(longest) == NAME_LENGTH_MAX
    assert longest.endswith("a (timeout)")


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("pay (asyncio timeout)", True),
        ("pay (asyncio timeout 12)", True),
        ("pay (asyncio timeout) again", False),
        ("pay", False),
    ],
)
def test_an_asyncio_timeout_is_recognized_by_the_end_of_its_name(name, expected):
    assert bool(TIMEOUT_NAME.search(name)) is expected


@pytest.mark.parametrize(
    ("after_turn", "missed_turn", "reached"),
    [(4, None, False), (5, None, True), (9, 6, True), (9, 5, False), (9, 0, False), (4, 6, False)],
)
def test_a_failure_has_reached_a_later_call_unless_its_branch_missed_it(after_turn, missed_turn, reached):
    assert has_reached(5, after_turn=after_turn, missed_turn=missed_turn) is reached


def test_the_job_of_another_tenant_is_not_named():
    assert Dependency(A, "mail").label == f"job {A} (mail)"
    assert Dependency(A, "mail", other_tenant=True).label == "a job of another tenant"
