"""Reads the facts for `rota doctor`: PostgreSQL's statistics, its clock, the presence of a pooler, and the workers.

It changes no job. `rota.queue.monitor.health` and `fleet_health` evaluate the facts.
"""

from datetime import UTC, datetime
from typing import Final

from rota.errors import DatabaseError
from rota.io.clock import lease_clock
from rota.io.postgres import migrate
from rota.io.postgres.database import Connection, Database
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.io.overrides import read_overrides
from rota.queue.io.statements import queue_sql
from rota.queue.io.store import Store
from rota.queue.monitor.fleet_health import FailingTask, FleetHealth
from rota.queue.monitor.health import Check, Health, Level, TableHealth, VacuumHold
from rota.queue.monitor.io.backlogs import read_backlogs
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.silent_workers import read_silent
from rota.queue.monitor.io.statistics import Spawn, monitor_statements
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.overview import counted_at
from rota.queue.monitor.schedule_health import LATE_S, TroubledSchedules
from rota.queue.monitor.storage_health import IndexHealth, SequenceHealth, examine_indexes, examine_sequences
from rota.queue.monitor.wait_health import examine_waits, missing_grant

WAITS_EXAMINED_MAX: Final = 500_000
"""The most suspended jobs whose steps `rota doctor` reads, which keeps it within the statement timeout."""
WAITS_EXAMINED_ON_PAGES_MAX: Final = 10_000
"""The same for a page, which repeats the checks several times a minute."""


async def read_health(database: Database) -> Health:
    """Reads the facts about the database."""
    target = database.target
    applied, missing = await migrate.status(target)

    def text(name: str) -> str:
        return queue_sql(name, target.schema)

    sent_at = lease_clock()
    before = datetime.now(UTC)
    now = await Store(database).clock()
    round_trip_s = lease_clock() - sent_at
    ahead_s = (now - before).total_seconds() - round_trip_s / 2
    facts = (await database.fetch(text("health.sql")))[0]
    return Health(
        **dict(facts),
        schema=target.schema,
        ahead_s=ahead_s,
        round_trip_s=round_trip_s,
        pooler=target.pooler,
        shares_sessions=await _shares_sessions(database),
        missing=[step.label for step in missing],
        newer=[step.label for step in migrate.newer(applied, target.schema)],
        tables=[TableHealth(**dict(row)) for row in await database.fetch(text("health_tables.sql"))],
        holds=[VacuumHold(**dict(row)) for row in await database.fetch(text("health_holds.sql"))],
    )


async def read_fleet(database: Database, *, spawn: Spawn | None = None) -> FleetHealth:
    """Reads the facts about the workers and the jobs. `spawn` is passed to `Statistics`."""
    store = Store(database)
    counts = await MonitorQueries(database, spawn=spawn).counts(ended=False)
    last_tries = await database.fetch(queue_sql("lapsed_last_tries.sql", database.target.schema))
    failing = await monitor_statements(database).fetch("housekeeping_failures.sql", LIVE_S)
    servers, overrides = await store.servers(), await read_overrides(database)
    return FleetHealth(
        now=await store.clock(),
        servers=servers,
        orphans=await store.orphan_kinds(),
        overdue={one.kind: one.overdue for one in counts if one.overdue},
        due=sum(one.due for one in counts),
        due_as_of=counted_at(counts),
        pauses=await store.pauses(),
        overrides=overrides,
        last_tries={row["kind"]: row["count"] for row in last_tries},
        failing=[FailingTask(**row) for row in failing],
        connections_allowed=await MonitorQueries(database).connections_allowed(),
        silent=await read_silent(database, servers),
        backlogs=await read_backlogs(database, counts, servers, overrides),
    )


async def check_waits(database: Database, *, examined_max: int = WAITS_EXAMINED_MAX) -> list[Check]:
    """Checks for jobs that could wait for ever."""
    health = await WaitQueries(database).health(examined_max=examined_max)
    if health is None:
        return [missing_grant(database.target.schema)]
    return examine_waits(health)


async def check_schedules(database: Database) -> list[Check]:
    """Checks for stored schedules that cannot run."""
    rows = await monitor_statements(database).fetch("troubled_schedules.sql", LIVE_S, LATE_S)
    return [TroubledSchedules(**row).check() for row in rows]


async def check_storage(database: Database) -> list[Check]:
    """Checks for sequences that lag and for bloated indexes. A locked or slow table does not fail the other checks."""
    sql = monitor_statements(database)
    tables = migrate.table_names()
    sequences = []
    try:
        for name, table, highest, readable in await sql.fetch("health_sequences.sql", tables):
            lags = None
            if readable:
                query = f"SELECT (SELECT {highest} FROM {table}) >= last_value + is_called::integer FROM {name}"  # noqa: S608
                rows = await database.fetch(query)
                lags = bool(rows[0][0])
            sequences.append(SequenceHealth(name, table, highest, lags))
        indexes = [IndexHealth(**row) for row in await sql.fetch("health_indexes.sql", tables)]
    except DatabaseError as error:
        return [Check("database", Level.NOTE, f"sequences and indexes were not checked: {error}")]
    return [*examine_sequences(sequences), *examine_indexes(indexes)]


async def _shares_sessions(database: Database) -> bool:
    """Detects a pooler in transaction mode, which lends out a server session for one transaction at a time.

    Only behind such a pooler can two open connections get the same session, or one connection get two.
    """
    if database.size < 2:
        return False  # Waiting for a second connection would block the only one until the timeout.
    sessions_of_one = set()
    sessions_of_other = set()
    try:
        async with database.acquire() as one, database.acquire() as other:
            for _ in range(2):
                sessions_of_one.add(await _session_id(one))
                sessions_of_other.add(await _session_id(other))
    except DatabaseError:
        return False
    return len(sessions_of_one) > 1 or not sessions_of_one.isdisjoint(sessions_of_other)


async def _session_id(conn: Connection) -> int:
    """Returns the process id of the server session that serves a new transaction."""
    async with conn.transaction():
        pid: int = await conn.fetchval("SELECT pg_backend_pid()")
    return pid
