"""`app.jobs`, which lists, counts, retries and cancels jobs by a filter."""

from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial, wraps
from typing import Any, Concatenate, Final, ParamSpec, Protocol, TypeVar, Unpack, cast
from uuid import UUID

from rota.errors import SettingsError
from rota.io.postgres.database import Database
from rota.queue.admin.actions import Action
from rota.queue.admin.answers import JobChanges, ListedJob, changes_of, listed_job
from rota.queue.admin.conditions import JobConditions, filter_of, states_for
from rota.queue.admin.io.job_source import DatabaseJobSource, JobSource
from rota.queue.client.io.backend import Backend
from rota.queue.declarations.registry import Registry, kind_of
from rota.queue.history.retry_plan import NO_CHOICE, StepChoice
from rota.queue.job import JobRow
from rota.queue.monitor.search import HIGHEST_ID, SearchFilter
from rota.queue.new_job import job_id_of
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.noted import noted

P = ParamSpec("P")
T = TypeVar("T")

LIMIT_MAX: Final = 10_000
"""The largest page, as for `rota jobs list`."""


class _App(Protocol):
    """The part of `App` that `Jobs` uses."""

    _registry: Registry
    _replacement: Backend | None

    @property
    def _backend(self) -> Backend: ...
    def _at_home(self, tenant: str | None) -> "_App": ...
    async def database(self) -> Database: ...


class _MemoryBackend(Protocol):
    """The part of the in-memory queue's backend that `Backend` cannot name, because it is in a lower layer."""

    job_source: JobSource


class Jobs:
    """The type of `app.jobs`. `app.sync.jobs` has the same methods without `await`.

    Each method takes the conditions `task`, `state`, `tenant`, `metadata`, `payload` and `ids`. It raises
    `SettingsError` if one of them is None or empty, except that `ids=[]` matches no job. Like `App.status` and
    `App.cancel`, the methods are not limited to the tenant of a running job. See docs/guide/managing-jobs.md.
    """

    def __init__(self, app: _App) -> None:
        self._app = app

    async def list(
        self, *, limit: int = 50, after: UUID | str | None = None, **conditions: Unpack[JobConditions]
    ) -> list[ListedJob]:
        """Returns a page of matching jobs, newest first. A page with fewer than `limit` jobs is the last.

        Args:
            limit: The page size.
            after: The ID of the previous page's last job, or None for the first page. That job need not exist.
            **conditions: Which jobs. By default, all.
        """
        if type(limit) is not int or not 1 <= limit <= LIMIT_MAX:
            raise SettingsError(f"Invalid limit={limit!r}: use 1 to {LIMIT_MAX:,}, and after= for further pages.")
        wanted, below = self._filter(conditions), HIGHEST_ID if after is None else job_id_of(after)
        found = await (await self._source(wanted)).page(wanted, limit=limit, below=below)
        return [listed_job(job, result=self._result(job), waits=waits) for job, waits in found]

    async def count(self, **conditions: Unpack[JobConditions]) -> int:
        """Returns the number of matching jobs. It is neither capped nor estimated, so a large count takes time."""
        wanted = self._filter(conditions)
        return await (await self._source(wanted)).count(wanted)

    async def retry(
        self,
        *,
        from_step: str | None = None,
        restart: bool = False,
        keep_steps: bool = False,
        **conditions: Unpack[JobConditions],
    ) -> JobChanges:
        """Queues matching jobs again with new tries, like `rota jobs retry`. A job with steps continues.

        Args:
            from_step: Runs this step and all later ones again.
            restart: Runs all steps again.
            keep_steps: Continues even if steps have run after the failure.
            **conditions: At least one. Cancelled and expired jobs match only if `state` or `ids` names them.

        Returns:
            The jobs that were retried, and those that were skipped.
        """
        if (from_step is not None) + restart + keep_steps > 1:
            raise SettingsError("Give only one of restart, from_step and keep_steps.")
        check_text("from_step", from_step)
        return await self._apply(Action.RETRY, conditions, choice=StepChoice(from_step, restart, keep_steps))

    async def cancel(self, *, reason: str | None = None, **conditions: Unpack[JobConditions]) -> JobChanges:
        """Cancels the matching queued and running jobs, each as `App.cancel` does.

        Args:
            reason: The reason, which is stored with each job.
            **conditions: At least one. The next run of a schedule in the code matches only if `task` or `ids` names it.

        Returns:
            The jobs that were cancelled or asked to stop, and those that were skipped.
        """
        return await self._apply(Action.CANCEL, conditions, reason=reason)

    async def _apply(
        self, action: Action, conditions: JobConditions, *, choice: StepChoice = NO_CHOICE, reason: str | None = None
    ) -> JobChanges:
        wanted = self._filter(conditions)
        wanted = replace(wanted, states=states_for(action, wanted))
        results = await (await self._source(wanted)).apply(action, wanted, choice=choice, reason=reason)
        return changes_of(results, named=wanted.ids or ())

    def _filter(self, conditions: JobConditions) -> SearchFilter:
        return filter_of(conditions, name_of=partial(kind_of, registry=self._app._registry))

    async def _source(self, wanted: SearchFilter) -> JobSource:
        if self._app._replacement is not None:
            return cast(_MemoryBackend, self._app._replacement).job_source
        return DatabaseJobSource(await self._app._at_home(wanted.tenant or None).database())

    def _result(self, job: JobRow) -> Any:
        return job.result and self._app._registry.decode_result(job.kind, noted(job.result, job._result_notes))


def _blocking(
    method: Callable[Concatenate[Jobs, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["SyncJobs", P], T]:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(sync: "SyncJobs", /, *args: P.args, **options: P.kwargs) -> T:
        return sync._app._backend.wait_for(lambda: method(Jobs(sync._app), *args, **options))

    return call


class SyncJobs:
    """The type of `app.sync.jobs`: blocking versions of the methods of `Jobs`."""

    def __init__(self, app: _App) -> None:
        self._app = app

    list = _blocking(Jobs.list)
    count = _blocking(Jobs.count)
    retry = _blocking(Jobs.retry)
    cancel = _blocking(Jobs.cancel)
