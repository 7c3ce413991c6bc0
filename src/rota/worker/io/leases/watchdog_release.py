"""Releases the jobs of a dead worker. The watchdog runs this in a separate process.

If the watchdog has killed the worker, it first gives back the jobs that are neither suspects nor in child processes.
When all of the worker's processes are gone, it expires the remaining leases, and the sweep decides about their tries.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final
from uuid import UUID

import asyncpg

from rota.errors import RotaError
from rota.io.logs.log import get_logger, setup_as
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder, JobId
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.worker.io.leases.orphans import Family

STATEMENTS_S: Final = 10.0
LOCKED_RETRY_S: Final = 0.2

log = get_logger("rota.warden")


async def give_back(target: Target, holder: Holder, *, left: list[JobId]) -> int:
    """Releases the leases of a dead holder without counting their tries.

    Args:
        target: The database.
        holder: The killed worker.
        left: The jobs to leave alone. Their leases expire, and their tries count.

    Returns:
        The number of jobs given back.
    """
    database = Database(target, size=1)
    store = Store(database)
    try:
        async with asyncio.timeout(STATEMENTS_S):
            # The watchdog knows a call of a chunk task only by its first job.
            mates = await queue_statements(database).fetch("chunk_mates.sql", holder, left)
            known = [*left, *(JobId(row["id"]) for row in mates)]
            return await store.disown(holder, known=known, before=await store.clock())
    finally:
        await database.stop()


async def expire(target: Target, holder: Holder, *, kept: Sequence[JobId] = ()) -> int:
    """Makes the leases of a dead holder expire, except for the jobs in `kept`, and returns their number."""
    database, count = Database(target, size=1), 0
    try:
        async with asyncio.timeout(STATEMENTS_S):
            while True:
                (row,) = await queue_statements(database).fetch("expire_leases.sql", holder, kept)
                count += int(row["expired"])
                if not row["locked"]:
                    return count
                await asyncio.sleep(LOCKED_RETRY_S)
    finally:
        await database.stop()


def main(config: dict[str, Any]) -> None:
    """Carries out the request that the watchdog sent."""
    if config["log_format"] is not None:
        setup_as(config["log_format"], config["log_level"])
    (_give_back_others if "suspects" in config else _expire_all)(config)


def _expire_all(config: dict[str, Any]) -> None:
    if not Family(**config["family"]).wait_until_gone(adopter=config["adopter"]):
        return
    holder = Holder(config["holder"])
    try:
        count = asyncio.run(expire(Target(**config["target"]), holder))
    except (RotaError, OSError, asyncpg.exceptions.PostgresError) as error:
        log.error("the jobs of a dead worker could not be released", holder=holder, error=str(error) or "no answer")
    else:
        if count:
            log.warning("the jobs of a dead worker were released", holder=holder, jobs=count)
        if path := config.get("lock_file"):
            Path(path).unlink(missing_ok=True)


def _give_back_others(config: dict[str, Any]) -> None:
    left = [JobId(UUID(one)) for one in (*config["suspects"], *config["apart"])]
    try:
        count = asyncio.run(give_back(Target(**config["target"]), Holder(config["holder"]), left=left))
    except (RotaError, OSError, TimeoutError, asyncpg.exceptions.PostgresError) as error:
        # The leases will expire, which costs each job a try.
        log.error("the other jobs of a killed worker could not be given back", error=str(error) or "no answer")
    else:
        log.warning("the other jobs of a killed worker were given back", given_back=count, suspects=config["suspects"])
