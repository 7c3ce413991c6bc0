"""What a worker believes about the due jobs of each kind, after hints and replies."""

from math import inf

import pytest

from rota.queue.limits import Limits, Rate
from rota.worker.claiming.due import DueJobs
from tests.unit.worker.claiming.parts import request


def test_at_first_any_job_of_the_workers_kinds_may_be_due():
    due = DueJobs("ab")
    assert (due.highest, due.next_recheck_at) == ({"a": inf, "b": inf}, inf)


@pytest.mark.parametrize(
    ("highest", "lowest", "expected"), [(None, None, False), (-5, None, True), (5, 5, True), (5, 6, False)]
)
def test_a_request_may_get_a_job_only_up_to_the_highest_priority_that_was_left(highest, lowest, expected):
    due = DueJobs("a")
    due.record(request("a", 1), got=1, highest=highest, now=0)
    assert due.may_fill(request("a", 1, lowest=lowest)) is expected


def test_a_hint_removes_the_bound_of_its_kinds_only():
    due = DueJobs("")
    due.record_priorities({"a": 1, "b": 2})
    due.mark("ac")
    assert due.highest == {"a": inf, "b": 2, "c": inf}


def test_a_reply_does_not_erase_a_hint_that_arrived_during_its_claim():
    due = DueJobs("ab")

    def empty_claim(*, hints):
        due.begin_claim()
        due.mark(hints)
        for kind in "ab":
            due.record(request(kind, 1), got=0, highest=None, now=0)
        due.end_claim()
        return due.highest

    assert empty_claim(hints="a") == {"a": inf}
    due.mark("b")
    assert empty_claim(hints="") == {}
    due.end_claim()  # Any failed statement leads to this call.
    assert due.highest == {}


def test_kinds_are_marked_later_in_the_order_of_their_times():
    due = DueJobs("")
    for at, kind in [(2, "b"), (1, "a"), (3, "c")]:
        due.mark_at(at, kind, "reason")
    due.recheck(0.9)
    assert (due.highest, due.next_recheck_at) == ({}, 1)
    due.recheck(1)
    assert (due.highest, due.next_recheck_at) == ({"a": inf}, 2)
    due.recheck(5)
    assert (set(due.highest), due.next_recheck_at) == ({"a", "b", "c"}, inf)


def recheck_times(due):
    times = []
    while due.next_recheck_at < inf and len(times) < 9:
        times.append(due.next_recheck_at)
        due.highest.clear()
        due.recheck(times[-1])
        assert due.highest == {"a": inf}
    return times


def test_a_kind_has_one_recheck_for_each_reason():
    due = DueJobs("")
    for at, reason in [(2, "first"), (1, "first"), (3, "first"), (4, "second")]:
        due.mark_at(at, "a", reason)
    assert recheck_times(due) == [2, 4]


@pytest.mark.parametrize(("got", "times"), [(0, []), (1, [101, 161]), (2, [161])])
def test_a_rate_limited_kind_is_claimed_when_its_starts_leave_the_window_and_a_slice_after_a_short_claim(got, times):
    due = DueJobs("a")
    due.record(request("a", 2, limits=Limits(rate=Rate(5, per_s=60))), got=got, highest=None, now=100)
    assert recheck_times(due) == times


def test_a_changed_rate_does_not_wait_for_the_rechecks_of_the_old_one():
    due = DueJobs("a")
    for per_s in (120, 60):
        due.record(request("a", 2, limits=Limits(rate=Rate(5, per_s=per_s))), got=1, highest=None, now=0)
    assert recheck_times(due) == [1, 2, 61, 122]
