"""Reads what has become of the jobs of the workers that have stopped reporting."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from rota.io.postgres.database import Database
from rota.queue.fleet.servers import ServerRow
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.silent_workers import SilentWorker

LOST_MAX: Final = 1000
"""The most lost jobs of one worker that are read."""


async def read_silent(database: Database, servers: Sequence[ServerRow]) -> list[SilentWorker]:
    """Describes those of these workers that are not live. If all are, it sends no query."""
    silent = [server for server in servers if not server.live]
    if not silent:
        return []
    holders, seen_at = [server.holder for server in silent], [server.seen_at for server in silent]
    held: dict[str, dict[str, int]] = defaultdict(dict)
    lost: dict[str, dict[State, int]] = defaultdict(dict)
    for row in await monitor_statements(database).fetch("silent_workers.sql", holders, seen_at, LOST_MAX):
        if row["state"] is None:
            held[row["holder"]][row["kind"]] = row["jobs"]
        else:
            lost[row["holder"]][State(row["state"])] = row["jobs"]
    now = await Store(database).clock()
    return [
        SilentWorker(one, (now - one.seen_at).total_seconds(), held[one.holder], lost[one.holder]) for one in silent
    ]
