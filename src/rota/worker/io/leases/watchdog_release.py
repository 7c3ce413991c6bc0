"""Gives back the jobs of a worker that the watchdog has killed, except for the suspects.

The watchdog runs this in a separate process once the worker is gone, so none of the jobs is still running. Jobs in
child processes may be, so their leases are left to expire, like those of the suspects.
"""

import asyncio
from typing import Any, Final
from uuid import UUID

import asyncpg

from rota.errors import RotaError
from rota.ids import Holder, JobId
from rota.io.logs.log import get_logger, setup_as
from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store

STATEMENTS_S: Final = 10.0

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
            return await store.disown(holder, known=left, before=await store.clock())
    finally:
        await database.stop()


def main(config: dict[str, Any]) -> None:
    """Gives back the jobs, using the configuration and the suspects that the watchdog sent."""
    if config["log_format"] is not None:
        setup_as(config["log_format"], config["log_level"])
    left = [JobId(UUID(one)) for one in (*config["suspects"], *config["apart"])]
    try:
        count = asyncio.run(give_back(Target(**config["target"]), Holder(config["holder"]), left=left))
    except (RotaError, OSError, TimeoutError, asyncpg.exceptions.PostgresError) as error:
        # The leases will expire, which costs each job a try.
        log.error("the other jobs of a killed worker could not be given back", error=str(error) or "no answer")
    else:
        log.warning("the other jobs of a killed worker were given back", given_back=count, suspects=config["suspects"])
