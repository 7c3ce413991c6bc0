"""Reads the facts of `queue/pause_plan.py`, and applies its plans. The command, the console and the API end here."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from rota.formats.typed_names import trimmed
from rota.io.postgres.database import Connection, Database
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.io.tenant_pauses import author_of, pause_own, require_own
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import Pause, PauseScope, PauseTarget
from rota.queue.pause_plan import (
    JOBS_READ_MAX,
    Backlog,
    Naming,
    PauseFacts,
    PausePlan,
    PauseRequest,
    Resumed,
    name_paused,
    name_target,
    plan_pause,
)

type Check = Callable[[Pause | None], None]
"""Gets the existing pause while it is locked, and raises an error to prevent the change."""


class Pauses:
    """Pauses and resumes for an operator.

    Args:
        database: The database.
        tenant: The tenant that the operator is restricted to. It must then be the target of each call.
    """

    def __init__(self, database: Database, *, tenant: str | None = None) -> None:
        self._database = database
        self._store = Store(database)
        self._fetch = queue_statements(database).fetch
        self._tenant = tenant

    async def facts(self, typed: PauseTarget, *, to_resume: bool = False) -> PauseFacts:
        """Returns what a pause of a typed name depends on. With `to_resume`, a pause of exactly that name is meant."""
        kinds = await MonitorQueries(self._database).known_kinds()
        known = await self._known_names(typed, kinds)
        pauses = await self._store.pauses()
        naming = name_target(typed, known)
        if to_resume and naming.target != typed and _pause_of(typed, pauses):
            naming = Naming(typed, is_known=False)
        backlog = await self._backlog(naming.target, kinds)
        return PauseFacts(naming, backlog, _pause_of(naming.target, pauses), await self._store.clock())

    async def pause(self, request: PauseRequest, *, check: Check | None = None) -> PausePlan:
        """Plans a pause, and applies the plan unless it has a refusal.

        Raises:
            PausedByDeployment: The operator's tenant has a pause that its users may not change.
        """
        if self._tenant is not None:
            request = replace(request, paused_by=author_of(request.paused_by, self._tenant))
        facts = await self.facts(request.target)
        target = facts.naming.target
        async with self._database.transaction() as conn:
            plan = plan_pause(request, replace(facts, existing=await self._lock(target, check, conn)))
            if plan.refusal is not None:
                return plan
            if self._tenant is None:
                await self._store.pause(
                    target.scope, target.name, note=plan.note, paused_by=request.paused_by, for_s=plan.for_s, conn=conn
                )
            else:
                await pause_own(
                    self._database, target.name, note=plan.note, author=request.paused_by, for_s=plan.for_s, conn=conn
                )
        return plan

    async def resume(self, typed: PauseTarget, *, check: Check | None = None) -> Resumed:
        """Ends a pause, and finds the pauses that still hold its jobs. Raises what `pause` raises."""
        pauses = await self._store.pauses() if self._tenant is None else []
        naming = name_paused(typed, pauses)
        target = naming.target if self._tenant is None else typed
        async with self._database.transaction() as conn:
            await self._lock(target, check, conn)
            ended = await self._store.resume(target.scope, target.name, conn=conn)
        backlog = await self._backlog(target, await MonitorQueries(self._database).known_kinds())
        return Resumed(target, ended, backlog, naming.similar)

    async def _lock(self, target: PauseTarget, check: Check | None, conn: Connection) -> Pause | None:
        """Locks the pause of a target and returns it, once the operator is known to be allowed to change it."""
        await self._fetch("lock_pause.sql", target.scope.value, target.name, conn=conn)
        existing = _pause_of(target, await self._store.pauses(conn=conn))
        if existing is not None and self._tenant is not None:
            require_own(existing, self._tenant)
        if check is not None:
            check(existing)
        return existing

    async def _known_names(self, typed: PauseTarget, kinds: list[str]) -> list[str]:
        if self._tenant is not None:
            return [self._tenant]
        wanted = [typed.name, trimmed(typed.name)]
        match typed.scope:
            case PauseScope.QUEUE:
                rows = await self._fetch("known_queues.sql", wanted, JOBS_READ_MAX)
            case PauseScope.TENANT:
                rows = await self._fetch("known_tenants.sql", wanted, JOBS_READ_MAX, kinds)
            case _:
                return kinds
        return [row["name"] for row in rows]

    async def _backlog(self, target: PauseTarget, kinds: list[str]) -> Backlog:
        (row,) = await self._fetch(
            "pause_backlog.sql", scope=target.scope.value, name=target.name, kinds=kinds, jobs_max=JOBS_READ_MAX
        )
        held_by = map(PauseTarget, map(PauseScope, row["scopes"]), row["names"], strict=True)
        return Backlog(row["jobs"], row["held"], tuple(held_by))


def _pause_of(target: PauseTarget, pauses: Sequence[Pause]) -> Pause | None:
    return next((one for one in pauses if (one.scope, one.name) == (target.scope, target.name)), None)
