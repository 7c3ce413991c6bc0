"""The search behind `rota jobs list`, whose pages are complete unless it searches by a field, worker or queue."""

from dataclasses import replace
from datetime import datetime

from rota.model.ids import JobId
from rota.queue.io.store import Store
from rota.queue.job import JobFilter
from rota.queue.monitor.io.search import UNBOUNDED, JobSearch
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.overview import EVERYTHING
from rota.queue.monitor.search import PayloadMatch, SearchFilter, SearchPage
from rota.queue.monitor.substates import Substate


async def list_page(
    store: Store,
    job_filter: JobFilter,
    payload: tuple[PayloadMatch, ...],
    *,
    metadata: tuple[PayloadMatch, ...] = (),
    substates: tuple[Substate, ...] = (),
    worker: str | None = None,
    queues: tuple[str, ...] = (),
    limit: int,
    below: JobId | None,
    examined_max: int,
) -> SearchPage:
    """Returns a page of matching jobs. A search by a field, worker or queue stops after `examined_max` jobs."""
    (session,) = await monitor_statements(store.database).fetch("may_search.sql")
    wanted = search_filter(job_filter, now=session["now"])
    search = JobSearch(store.database, EVERYTHING)
    if payload or metadata or substates or queues or worker is not None:
        wanted = replace(wanted, payload=payload, metadata=metadata, substates=substates, worker=worker, queues=queues)
        bound = examined_max if payload or metadata or queues or worker is not None else UNBOUNDED
        return await search.page(wanted, limit=limit, below=below, examined_max=bound)
    # The search finds a time range through the ids, and can miss a job that was enqueued in a long transaction.
    is_indexed = session["allowed"] and wanted.since is None and wanted.until is None
    if is_indexed and not (page := await search.page(wanted, limit=limit, below=below)).partial:
        return page
    # This needs only the view `jobs`, and reads as far as it takes.
    rows = await store.page(job_filter, limit=limit + 1, below=below)
    return SearchPage(rows[:limit], rows[limit - 1].id if len(rows) > limit else None, partial=False, examined=0)


def search_filter(job_filter: JobFilter, *, now: datetime) -> SearchFilter:
    """Converts a filter with ages to one with times."""
    wanted = SearchFilter(kinds=job_filter.kinds or (), states=job_filter.states or (), tenant=job_filter.tenant)
    return wanted.with_ages(now, older_s=job_filter.older_s, newer_s=job_filter.newer_s)
