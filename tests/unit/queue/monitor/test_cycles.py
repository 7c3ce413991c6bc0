"""Finding jobs that wait for each other."""

from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from random import Random

from rota.queue.monitor.cycles import describe_cycle, find_cycles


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
