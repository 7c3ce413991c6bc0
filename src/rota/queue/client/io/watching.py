"""Follows the state and the progress of jobs. All watchers of an event loop share one query.

A watcher asks for the next change only when its caller asks for the next status. So a slow caller gets the latest
status instead of a backlog, and an abandoned loop holds nothing.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from typing import Any, Final, NamedTuple

from rota.io import waiting
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.client.io.poller import Poller
from rota.queue.client.io.results import not_found
from rota.queue.io.rows import job_from_row
from rota.queue.io.statements import queue_statements
from rota.queue.job import JobRow
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import Waiting, is_deferred
from rota.queue.status import JobStatus

PAUSE_MIN_S: Final = 0.1
"""Every change resets the backoff, so this bounds the rate of queries."""
PAUSE_MAX_S: Final = 0.5
"""Half the interval at which a worker stores progress."""
UNSEEN: Final = ""
"""The version that no job has."""


class Change(NamedTuple):
    """A job and the events that it waits for. `version` changes with its state and its progress."""

    version: str
    job: JobRow
    waits: Sequence[Waiting]


NextChange = Callable[[str], Coroutine[Any, Any, Change]]
"""Waits until one job has another version than the given one. Raises `JobNotFound`."""
Describe = Callable[[JobRow, Sequence[Waiting]], JobStatus]
type _Seen = tuple[JobId, str]


class Watchers:
    """The watchers of one database. `database` returns its pool."""

    def __init__(self, database: Callable[[], Awaitable[Database]]) -> None:
        self._database = database
        self._poller = Poller(self._changes, pause_min_s=PAUSE_MIN_S, pause_max_s=PAUSE_MAX_S)

    async def next_change(self, job_id: JobId, seen: str) -> Change:
        """Waits as `NextChange` does. Raises any error of the query except `DatabaseAway`."""
        if seen == UNSEEN:
            change = await self._poller.wait((job_id, seen))
        else:
            with waiting.blocked(job_id):
                change = await self._poller.wait((job_id, seen))
        if change is None:
            raise not_found(job_id)
        return change

    async def stop(self) -> None:
        """Fails the waiting watchers with `DatabaseAway`."""
        await self._poller.stop()

    async def _changes(self, watched: Sequence[_Seen]) -> dict[_Seen, Change | None]:
        database = await self._database()
        ids = [job_id for job_id, _ in watched]
        versions = [version for _, version in watched]
        changes: dict[_Seen, Change | None] = {}
        for row in await queue_statements(database).fetch("changed.sql", ids, versions):
            columns = dict(row)
            key = watched[columns.pop("number") - 1]
            version = columns.pop("version")
            changes[key] = None if version is None else Change(version, job_from_row(columns), ())
        deferred = {key: change for key, change in changes.items() if change and is_deferred(change.job)}
        waits = await WaitQueries(database).waits_by_id([job_id for job_id, _ in deferred])
        for key, change in deferred.items():
            changes[key] = change._replace(waits=waits.get(change.job.id, ()))
        return changes


async def watch(opening: Callable[[], Awaitable[NextChange]], describe: Describe) -> AsyncIterator[JobStatus]:
    """Yields a job's status, and again after each change, until the job has ended."""
    next_change = await opening()
    seen, has_ended = UNSEEN, False
    while not has_ended:
        seen, job, waits = await next_change(seen)
        status = describe(job, waits)
        has_ended = status.ended
        yield status


def watch_sync(next_change: Callable[[str], Change], describe: Describe) -> Iterator[JobStatus]:
    """The synchronous version of `watch`."""
    seen, has_ended = UNSEEN, False
    while not has_ended:
        seen, job, waits = next_change(seen)
        status = describe(job, waits)
        has_ended = status.ended
        yield status
