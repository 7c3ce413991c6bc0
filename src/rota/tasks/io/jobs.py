"""`app.jobs`, which lists, counts, retries and cancels jobs by a filter."""

import builtins
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from functools import wraps
from typing import Any, Concatenate, Final, Protocol, Unpack, cast
from uuid import UUID

from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database
from rota.queue.admin.actions import Action, ActionOutcome
from rota.queue.admin.answers import JobChanges, ListedJob, changes_of, listed_job
from rota.queue.admin.conditions import CheckedConditions, ForeignTask, JobConditions, check_conditions, for_action
from rota.queue.admin.io.job_source import PROGRAM, DatabaseJobSource, JobSource
from rota.queue.client.io import joining
from rota.queue.client.io.backend import Backend
from rota.queue.declarations.registry import Registry, kind_of
from rota.queue.history.retry_plan import StepChoice
from rota.queue.monitor.search import HIGHEST_ID, SearchFilter
from rota.queue.new_job import job_id_of
from rota.queue.payloads.codec import check_text, cut_text
from rota.tasks.io.foreign_tasks import foreign_task
from rota.worker.io.execution.current import tenant_or_inherited

LIMIT_MAX: Final = 10_000
"""The largest page, as for `rota jobs list`."""
WARNINGS_MAX: Final = 20
"""The most jobs that one retry logs a warning for, so that a large one does not flood the log."""

log: Final = get_logger("rota.jobs")


class _App(Protocol):
    """The part of `App` that `Jobs` uses."""

    _registry: Registry
    _replacement: Backend | None

    def _at_home(self, tenant: str | None) -> _App: ...
    def _joined(self, conn: Any, *, tenant: str | None) -> Database | None: ...
    def _wait_for[T](self, method: Callable[..., Coroutine[Any, Any, T]], /, *args: Any, **options: Any) -> T: ...
    async def _database(self) -> Database: ...


class _MemoryBackend(Protocol):
    """The part of the in-memory queue's backend that `Backend` cannot name, because it is in a lower layer."""

    job_source: JobSource


class Jobs:
    """The type of `app.jobs`. `app.sync.jobs` has the same methods without `await`.

    Each method takes the conditions `task`, `state`, `tenant`, `queue`, `metadata`, `payload`, `ids`, `older_s`,
    `newer_s` and `since_s`. It raises `SettingsError` if one of them is None or empty, except that `ids=[]` matches no
    job. In a tenant's job, the jobs of other tenants match only if `tenant` or `ids` names them. For `retry` and
    `cancel`, that also applies to the jobs without a tenant.

    With `conn`, your own connection as for `App.enqueue`, a method runs in its transaction and sees that transaction's
    jobs. See docs/guide/managing-jobs.md.
    """

    def __init__(self, app: _App) -> None:
        self._app = app

    @property
    def _is_in_memory(self) -> bool:
        return self._app._replacement is not None

    @joining.reads
    async def list(
        self, *, limit: int = 50, after: UUID | str | None = None, conn: Any = None, **conditions: Unpack[JobConditions]
    ) -> builtins.list[ListedJob]:
        """Returns a page of matching jobs, newest first. A page with fewer than `limit` jobs is the last.

        Args:
            limit: The page size.
            after: The ID of the previous page's last job, or None for the first page. That job need not exist.
            conn: Your own connection.
            **conditions: Which jobs. By default, all.
        """
        if type(limit) is not int or not 1 <= limit <= LIMIT_MAX:
            raise SettingsError(f"Invalid limit={limit!r}: use 1 to {LIMIT_MAX:,}, and after= for further pages.")
        checked = self._checked(conditions)
        below = HIGHEST_ID if after is None else job_id_of(after)
        async with self._source(checked, conn) as source:
            found = await source.page(await _filter(checked, source), limit=limit, below=below)
        return [listed_job(job, result=self._app._registry.result_in_status(job), waits=waits) for job, waits in found]

    @joining.reads
    async def count(self, *, conn: Any = None, **conditions: Unpack[JobConditions]) -> int:
        """Returns the number of matching jobs. It is neither capped nor estimated, so a large count takes time."""
        checked = self._checked(conditions)
        async with self._source(checked, conn) as source:
            return await source.count(await _filter(checked, source))

    @joining.writes
    async def retry(
        self,
        *,
        from_step: str | None = None,
        restart: bool = False,
        keep_steps: bool = False,
        keep_signals: bool = False,
        dependents: bool = False,
        conn: Any = None,
        **conditions: Unpack[JobConditions],
    ) -> JobChanges:
        """Queues matching jobs again with new tries, like `rota jobs retry`. A job with steps continues.

        It logs a warning if the plan of a job names a difference from a fresh job, such as a signal that is discarded.
        Unless `ids` names it, a job is skipped if it has a newer version with the same replace or debounce key. So is
        one whose failure has enqueued a job that may have undone its work, unless you choose what becomes of its steps.

        Args:
            from_step: Runs this step and all later ones again.
            restart: Runs all steps again.
            keep_steps: Continues even if steps have run after the failure.
            keep_signals: With `restart` or `from_step`, the waits that run again receive the same signals.
            dependents: Also retries the jobs that were cancelled because they run after a matching job, and the
                parents that have failed because of one. They need not match, and they continue where they stopped.
            conn: Your own connection. The jobs are retried only if its transaction commits.
            **conditions: At least one. Cancelled and expired jobs match only if `state` or `ids` names them.

        Returns:
            The jobs that were retried, and those that were skipped.
        """
        if (from_step is not None) + restart + keep_steps > 1:
            raise SettingsError("Give only one of restart, from_step and keep_steps.")
        check_text("from_step", from_step)
        choice = StepChoice(from_step, restart, keep_steps, keep_signals)
        if keep_signals and not choice.clears:
            raise SettingsError("keep_signals needs restart or from_step. Any other retry keeps the signals anyway.")
        checked = for_action(Action.RETRY, self._checked(conditions), with_related=dependents)
        async with self._source(checked, conn) as source:
            results = await source.retry(
                await _filter_for_action(checked, source), choice=choice, dependents=dependents
            )
        noted_results = [result for result in results if result.outcome is ActionOutcome.RETRIED and result.notes]
        for result in noted_results[:WARNINGS_MAX]:
            log.warning("retried job may differ from a fresh one", job_id=str(result.id), reason=" ".join(result.notes))
        undecided = [result for result in results if result.outcome is ActionOutcome.NEEDS_CHOICE]
        for result in undecided[:WARNINGS_MAX]:
            log.warning("job needs a choice to be retried", job_id=str(result.id), reason=" ".join(result.notes))
        return changes_of(results, named=checked.wanted.ids or ())

    @joining.writes
    async def cancel(
        self,
        *,
        reason: str | None = None,
        children: bool = False,
        conn: Any = None,
        **conditions: Unpack[JobConditions],
    ) -> JobChanges:
        """Cancels the matching queued and running jobs, each as `App.cancel` does.

        Args:
            reason: The reason, which is stored with each job.
            children: Also cancels the children of the matching jobs and their descendants, which need not match. A
                matching parent may have ended, unless `state` excludes that.
            conn: Your own connection. The jobs are cancelled only if its transaction commits.
            **conditions: At least one. The next run of a schedule in the code matches only if `task` or `ids` names it.

        Returns:
            The jobs that were cancelled or asked to stop, their dependents, and the jobs that were skipped.
        """
        reason = cut_text(reason or f"Cancelled by {PROGRAM.name}")
        checked = for_action(Action.CANCEL, self._checked(conditions), with_related=children)
        async with self._source(checked, conn) as source:
            results = await source.cancel(await _filter_for_action(checked, source), reason=reason, children=children)
        return changes_of(results, named=checked.wanted.ids or ())

    def _checked(self, conditions: JobConditions) -> CheckedConditions:
        return check_conditions(conditions, identify=self._identify, describe=self._app._registry.signatures)

    def _identify(self, task: object) -> str | ForeignTask:
        return foreign_task(task) or kind_of(task, registry=self._app._registry)

    @asynccontextmanager
    async def _source(self, conditions: CheckedConditions, conn: Any) -> AsyncIterator[JobSource]:
        if self._app._replacement is not None:
            yield cast(_MemoryBackend, self._app._replacement).job_source
            return
        tenant = conditions.wanted.tenant or None
        database = self._app._joined(conn, tenant=tenant) or await self._app._at_home(tenant)._database()
        async with database.transaction() if database.is_callers else nullcontext():
            yield DatabaseJobSource(database)


async def _filter(conditions: CheckedConditions, source: JobSource) -> SearchFilter:
    """Returns the filter for the queue's current time."""
    wanted = conditions.wanted
    if wanted.tenant is None and wanted.ids is None:
        wanted = replace(wanted, caller_tenant=tenant_or_inherited())
    if conditions.ages:
        return wanted.with_ages(await source.clock(), **conditions.ages)
    return wanted


async def _filter_for_action(conditions: CheckedConditions, source: JobSource) -> SearchFilter:
    """Like `_filter`. A condition that cannot be checked in some job raises here, before any job is changed."""
    wanted = await _filter(conditions, source)
    if wanted.caller_tenant is not None:
        # Other tenants may depend on a job without a tenant.
        wanted = replace(wanted, tenant=wanted.caller_tenant, caller_tenant=None)
    if wanted.has_fields:
        await source.count(wanted)
    return wanted


def _blocking[**P, T](
    method: Callable[Concatenate[Jobs, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncJobs, P], T]:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(sync: SyncJobs, /, *args: P.args, **options: P.kwargs) -> T:
        return sync._app._wait_for(method, Jobs(sync._app), *args, **options)

    return call


class SyncJobs:
    """The type of `app.sync.jobs`: blocking versions of the methods of `Jobs`."""

    def __init__(self, app: _App) -> None:
        self._app = app

    list = _blocking(Jobs.list)
    count = _blocking(Jobs.count)
    retry = _blocking(Jobs.retry)
    cancel = _blocking(Jobs.cancel)
