"""The order in which several jobs are retried."""

from collections.abc import Iterable, Sequence
from graphlib import CycleError, TopologicalSorter

from rota.ids import JobId


def awaited_first(ids: Sequence[JobId], edges: Iterable[tuple[JobId, JobId]]) -> list[JobId]:
    """Returns `ids` with each job behind those that it waits for. An edge is a job and one that it waits for.

    A job that is retried before them would see their old outcomes, and fail or be cancelled again.
    """
    awaited: dict[JobId, list[JobId]] = {job_id: [] for job_id in ids}
    for job_id, other in edges:
        if job_id in awaited and other in awaited:
            awaited[job_id].append(other)
    if not any(awaited.values()):
        return list(ids)
    try:
        return list(TopologicalSorter(awaited).static_order())
    except CycleError:
        return list(ids)
