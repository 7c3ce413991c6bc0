"""The order in which several jobs are retried."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter

from rota.model.ids import JobId


def awaited_first(ids: Sequence[JobId], edges: Iterable[tuple[JobId, JobId]]) -> list[JobId]:
    """Returns `ids` with each job behind those that it waits for. An edge is a job and one that it waits for.

    A job that is retried before them would see their old outcomes, and fail or be cancelled again.
    """
    awaited: dict[JobId, list[JobId]] = {job_id: [] for job_id in ids}
    for job_id, other in edges:
        if job_id in awaited and other in awaited:
            awaited[job_id].append(other)
    sorter = TopologicalSorter(awaited)
    with suppress(CycleError):
        sorter.prepare()
    order: list[JobId] = []
    while ready := sorter.get_ready():
        order += ready
        sorter.done(*ready)
    # The rest depend on a cycle, such as a child that runs after its parent. The jobs of an `after` are always older.
    return order + sorted(awaited.keys() - order)
