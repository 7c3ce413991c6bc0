"""Keeps a worker from starting beside another program that has a task of the same name, whose jobs it would run."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Final

from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Connection, Database
from rota.model.ids import Holder
from rota.queue.fleet.origins import Origins, clashes
from rota.queue.io.store import Store

RECHECK_S: Final = 0.5
"""How often a starting worker checks whether the other program's worker is alive."""

log: Final = get_logger("rota.worker")


async def register_unless_clashing(
    database: Database, store: Store, origins: Origins, *, register: Callable[[Connection], Awaitable[object]]
) -> None:
    """Writes a starting worker's row once no live worker clashes with it. A refused worker stores nothing.

    A killed worker leaves its row behind. So this waits until a clashing row is refreshed, or stops counting as live.

    Raises:
        SettingsError: A running worker of another program declares one of the tasks.
    """
    first_seen: dict[Holder, datetime] = {}
    while True:
        async with database.transaction() as conn:
            live = await store.hold_live_origins(conn=conn)
            found = {clash.worker.holder: clash for clash in clashes(origins, live)}
            if not found:
                await register(conn)
                return
        for clash in found.values():
            row = clash.worker
            if row.holder not in first_seen:
                first_seen[row.holder] = row.seen_at
                log.warning("waiting for the worker of another program", kind=clash.task, holder=row.holder)
            elif row.seen_at != first_seen[row.holder]:
                raise SettingsError(
                    f"Two programs in this schema have the task {clash.task!r}, and would run each other's jobs. This "
                    f"one declares it in {clash.own_module}, and the running worker {row.holder} in "
                    f"{clash.other_module}. Rename one of the tasks, or give each program its own schema. If you have "
                    "moved both the task and its app, stop the old workers first."
                )
        await asyncio.sleep(RECHECK_S)
