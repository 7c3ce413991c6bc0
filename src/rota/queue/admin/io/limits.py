"""Applies an operator's change to the limits of a task. The command, the console and the API end here."""

import json
from collections.abc import Callable
from dataclasses import dataclass

from rota.formats.known_names import meant
from rota.io.postgres.database import Connection, Database
from rota.queue.admin.manual import check_limits
from rota.queue.fleet.limit_plan import LimitChange, plan_override
from rota.queue.fleet.overrides import LimitOverride, workers_of
from rota.queue.io.overrides import read_overrides, reset_override, set_override
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.limits import Override
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import PauseScope, PauseTarget
from rota.queue.pause_plan import Naming, name_target

type Check = Callable[[LimitOverride | None], None]
"""Gets the stored override while it is locked, and raises an error to prevent the change."""


@dataclass(frozen=True, slots=True)
class ChangedLimits:
    """The task that a typed name stood for, and its whole override after the change."""

    naming: Naming
    limits: Override


async def change_limits(
    database: Database, typed: str, change: LimitChange, *, set_by: str, check: Check | None = None
) -> ChangedLimits:
    """Changes the override of a task. Raises `SettingsError` if the limits are invalid."""
    naming = name_target(PauseTarget(PauseScope.KIND, typed), await MonitorQueries(database).known_kinds())
    kind = naming.target.name
    declared = await declared_limits(database, kind) or Override()
    async with database.transaction() as conn:
        stored = await _lock(database, kind, check, conn)
        limits = plan_override(change, stored=Override() if stored is None else stored.limits, declared=declared)
        check_limits(kind, limits)
        await set_override(database, kind, limits, set_by=set_by, conn=conn)
    return ChangedLimits(naming, limits)


async def remove_limits(database: Database, typed: str, *, check: Check | None = None) -> bool:
    """Returns a task to the code's limits. Returns whether it had an override."""
    kind = meant(typed, [one.kind for one in await read_overrides(database)])
    async with database.transaction() as conn:
        await _lock(database, kind, check, conn)
        return await reset_override(database, kind, conn=conn)


async def declared_limits(database: Database, kind: str) -> Override | None:
    """Returns the fleet limit and the rate in a task's code, or None if no worker has ever declared the task."""
    if workers := workers_of(kind, await Store(database).servers()):
        return Override.from_dict(workers[0].limits.get(kind, {}))
    rows = await queue_statements(database).fetch("declared_limits.sql", kind)
    return Override.from_dict(json.loads(rows[0]["limits"])) if rows else None


async def override_of(database: Database, kind: str, *, conn: Connection | None = None) -> LimitOverride | None:
    """Returns the override of a task, if it has one."""
    return next((one for one in await read_overrides(database, conn=conn) if one.kind == kind), None)


async def _lock(database: Database, kind: str, check: Check | None, conn: Connection) -> LimitOverride | None:
    await queue_statements(database).fetch("lock_override.sql", kind, conn=conn)
    stored = await override_of(database, kind, conn=conn)
    if check is not None:
        check(stored)
    return stored
