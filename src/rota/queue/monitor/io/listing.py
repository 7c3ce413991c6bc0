"""The search behind `rota jobs list`, whose pages are complete if indexes serve all of its conditions."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.io.store import Store
from rota.queue.job import JobFilter, JobRow
from rota.queue.monitor.io.search import UNBOUNDED, JobSearch, RangeSearch
from rota.queue.monitor.io.statistics import Statistics, monitor_statements
from rota.queue.monitor.overview import EVERYTHING
from rota.queue.monitor.search import ALL_IDS, PayloadMatch, SearchFilter, SearchPage
from rota.queue.monitor.substates import Substate
from rota.queue.payloads.signatures import Signature


async def list_page(
    store: Store,
    job_filter: JobFilter,
    payload: tuple[PayloadMatch, ...],
    *,
    metadata: tuple[PayloadMatch, ...] = (),
    substates: tuple[Substate, ...] = (),
    worker: str | None = None,
    queues: tuple[str, ...] = (),
    error: str | None = None,
    signatures: Mapping[str, Signature] | None = None,
    limit: int,
    below: JobId | None,
    examined_max: int,
) -> SearchPage:
    """Returns a page of jobs. A search by a field, worker, queue or error stops after `examined_max` jobs."""
    (session,) = await monitor_statements(store.database).fetch("may_search.sql")
    wanted = search_filter(job_filter, now=session["now"])
    search = JobSearch(store.database, EVERYTHING)
    needs_bound = bool(payload or metadata or queues or error) or worker is not None
    if needs_bound or substates:
        wanted = replace(
            wanted,
            payload=payload,
            metadata=metadata,
            substates=substates,
            worker=worker,
            queues=queues,
            error=error,
            signatures=signatures,
        )
        bound = examined_max if needs_bound else UNBOUNDED
        return await search.page(wanted, limit=limit, below=below, examined_max=bound)
    if not session["allowed"]:
        # This needs only the view `jobs`.
        return _page(await store.page(job_filter, limit=limit + 1, below=below), limit)
    if wanted.indexed:
        return await search.page(wanted, limit=limit, below=below, examined_max=UNBOUNDED)
    return _page(await _list_by_age(store, job_filter, wanted, limit=limit + 1, below=below), limit)


async def kinds_of_tasks(
    database: Database, names: tuple[str, ...], signatures: Mapping[str, Signature]
) -> tuple[str, ...]:
    """Adds the kinds that a Django task has on other backends and queues to the names that a user has given."""
    kinds = [*names, *(kind for kind, signature in signatures.items() if signature.task in names)]
    sql = monitor_statements(database)
    # Django names a task `module.function`.
    if any("." in name for name in names) and (await sql.fetch("access.sql", None))[0]["queues_readable"]:
        kinds += [row["kind"] for row in await sql.fetch("kinds_of_tasks.sql", names)]
    return tuple(dict.fromkeys(kinds))


async def _list_by_age(
    store: Store, job_filter: JobFilter, wanted: SearchFilter, *, limit: int, below: JobId | None
) -> list[JobRow]:
    """Returns the newest matching jobs. Unlike a plain search, it misses no job from a long transaction."""
    # If the newest jobs all match, no range is needed. Finding one may read a long queue.
    newest = await RangeSearch(store.database, ALL_IDS).page(wanted, limit=limit, below=below, examined_max=limit)
    if _is_complete(newest, limit):
        return list(newest.jobs)
    lowest, above = await Statistics(store.database).id_range(wanted)
    below = min(below or above, above)
    in_range = await RangeSearch(store.database, (lowest, above)).page(wanted, limit=limit, below=below)
    if _is_complete(in_range, limit):
        return list(in_range.jobs)
    # A search is bounded. This reads as far as it takes.
    return await store.page(job_filter, limit=limit, below=below)


def _is_complete(page: SearchPage, limit: int) -> bool:
    return page.next is None or len(page.jobs) == limit


def _page(rows: list[JobRow], limit: int) -> SearchPage:
    """Makes a page from up to `limit` + 1 jobs. The last one shows that there is a next page."""
    next_id = rows[limit - 1].id if len(rows) > limit else None
    return SearchPage(rows[:limit], next_id, partial=False, examined=0)


def search_filter(job_filter: JobFilter, *, now: datetime) -> SearchFilter:
    """Converts a filter with ages to one with times."""
    wanted = SearchFilter(kinds=job_filter.kinds or (), states=job_filter.states or (), tenant=job_filter.tenant)
    return wanted.with_ages(now, older_s=job_filter.older_s, newer_s=job_filter.newer_s)
