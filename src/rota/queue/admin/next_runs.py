"""Decides whether an action on many jobs spares the next run of a schedule. Emptying the queue must not skip it."""

from collections.abc import Collection, Iterable

from rota.model.ids import JobId
from rota.queue.job import State
from rota.queue.monitor.search import SearchFilter
from rota.queue.periodic import PeriodicRow


def is_spared(run_id: JobId, kind: str, selected_by: SearchFilter) -> bool:
    """Returns whether a next run stays, because the filter names neither its task nor its ID."""
    return kind not in selected_by.kinds and run_id not in (selected_by.ids or ())


def spared_runs(passes: Iterable[PeriodicRow], selected_by: SearchFilter) -> set[JobId]:
    """Returns the next runs that a filter spares."""
    queued = {row.open_id: row.name for row in passes if row.open_id is not None and row.open_state == State.QUEUED}
    return {run_id for run_id, kind in queued.items() if is_spared(run_id, kind, selected_by)}


def ticked(ids: Collection[JobId]) -> SearchFilter:
    """Returns the filter for the ticked rows of a list. One click ticks a page, so only a single row names its job."""
    return SearchFilter(ids=frozenset(ids)) if len(ids) == 1 else SearchFilter()
