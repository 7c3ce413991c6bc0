"""Finding jobs that wait for each other."""

from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from random import Random

import pytest

from rota.queue.monitor.cycles import Waiter, cycle_of, cycles_among, describe_cycle, find_cycles


def has_cycle(edges):
    sorter = TopologicalSorter()
    for job, other in edges:
        sorter.add(job, other)
    try:
        sorter.prepare()
    except CycleError:
        return True
    return False


def test_the_cycles_are_real_share_no_job_and_leave_none_behind():
    random = Random(1)
    for _ in range(500):
        edges = [(random.randrange(9), random.randrange(9)) for _ in range(random.randrange(14))]
        cycles = find_cycles(edges)
        members = [job for cycle in cycles for job in cycle]
        assert len(members) == len(set(members))
        assert all(edge in edges for cycle in cycles for edge in pairwise([*cycle, cycle[0]]))
        assert not has_cycle([edge for edge in edges if edge[0] not in members])


def test_a_long_cycle_is_found_and_abbreviated():
    (cycle,) = find_cycles([*pairwise(range(50_000)), (49_999, 0)])
    assert describe_cycle(cycle) == "0 → 1 → 2 → 3 → 4 → 49,995 more → 0"


@pytest.mark.parametrize(("waits", "is_stuck"), [([[2]], True), ([[2, 9]], True), ([[2], [9]], False)])
def test_a_job_is_stuck_only_if_each_of_its_waits_has_a_stuck_job(waits, is_stuck):
    assert bool(cycles_among([Waiter(1, waits), Waiter(2, [[1]])])) is is_stuck


def test_the_cycles_that_cannot_end_come_first():
    waiters = [Waiter(1, [[2]], may_end=True), Waiter(2, [[1]]), Waiter(3, [[4]]), Waiter(4, [[3]])]
    assert [(cycle.jobs, cycle.may_end) for cycle in cycles_among(waiters)] == [([3, 4], False), ([1, 2], True)]


def test_a_job_is_explained_by_its_own_cycle_or_else_by_one_that_it_waits_for():
    waiters = [Waiter(1, [[2]]), Waiter(2, [[1]]), Waiter(3, [[4, 1]]), Waiter(4, [[3]]), Waiter(5, [[1]])]
    assert cycle_of(3, waiters).jobs == [3, 4]
    assert cycle_of(5, waiters).jobs == [1, 2]
    assert cycle_of(9, waiters) is None


@pytest.mark.parametrize(
    ("state", "advice"),
    [
        ({}, "Cancel one of them: rota jobs cancel 2"),
        ({"is_compensating": True}, "Cancel one of them: rota jobs cancel 2 --force"),
        ({"is_running": True}, "Cancel a running job and the one that it waits for: rota jobs cancel 2 1"),
    ],
)
def test_the_holder_of_an_order_key_is_the_job_to_cancel(state, advice):
    (cycle,) = cycles_among([Waiter(1, [[2]], order_key="k", behind=2), Waiter(2, [[1]], **state)])
    assert (cycle.keys, cycle.advice) == (["the order key k is held by 2"], advice)


def test_a_limit_key_closes_a_cycle_only_if_stuck_jobs_use_it_up():
    holders = [Waiter(job, [[3]], limit_key="k", is_running=True) for job in (1, 2)]
    assert cycles_among([*holders, Waiter(3, limit_key="k", concurrency=3)]) == []
    (cycle,) = cycles_among([*holders, Waiter(3, limit_key="k", concurrency=2)])
    assert cycle.keys == ["the limit of the key k is used up by 1, 2"]
    assert cycle.advice.startswith(
        "Run rota keys limit k --concurrency 3 if that many may run at once. Otherwise, cancel"
    )
