"""Finds jobs that wait for each other."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from rota.ids import JobId

SHOWN_MAX: Final = 5
"""The most jobs of a cycle that a message names."""


def find_cycles(edges: Iterable[tuple[JobId, JobId]]) -> list[list[JobId]]:
    """Returns cycles that share no job, each starting at its oldest job. An edge is a job and one that it waits for.

    The list is empty only if there is no cycle. The time is linear in the number of edges.
    """
    awaited: dict[JobId, list[JobId]] = defaultdict(list)
    for job, other in edges:
        awaited[job].append(other)
    cycles = []
    for start in list(awaited):
        # A depth-first search without recursion, because a chain can have any length. It consumes the edges.
        path, positions = [start], {start: 0}
        while path:
            if not awaited.get(path[-1]):
                del positions[path.pop()]
            elif (other := awaited[path[-1]].pop()) not in positions:
                positions[other] = len(path)
                path.append(other)
            else:
                cycle = path[positions[other] :]
                for job in cycle:
                    awaited[job].clear()
                first = cycle.index(min(cycle))
                cycles.append(cycle[first:] + cycle[:first])
    return sorted(cycles)


def describe_cycle(cycle: Sequence[JobId]) -> str:
    """Formats a cycle as `A → B → A`, in which each job waits for the next."""
    more = [f"{len(cycle) - SHOWN_MAX:,} more"] if len(cycle) > SHOWN_MAX else []
    return " → ".join([*map(str, cycle[:SHOWN_MAX]), *more, str(cycle[0])])
