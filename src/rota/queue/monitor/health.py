"""The checks of `rota doctor` for the database. They are pure functions of facts that `io/health.py` reads.

A check that passes reports that in a few words. One that fails states what is wrong, and then what to do.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from rota.formats.hints import ROTA
from rota.version import SERVER_VERSION_MIN

SKEW_S: Final = 2.0
"""NTP keeps clocks within a tenth of a second. At two seconds, a `run_after` computed by a program is visibly off."""
NOTIFY_WARNING: Final = 0.1
"""The used fraction of the NOTIFY queue, which is normally empty. At 1, every commit that notifies fails."""
NOTIFY_PROBLEM: Final = 0.5
DEAD_MIN: Final = 20_000
"""Ten times the threshold for an autovacuum of the open jobs. Fewer dead rows do not slow down a claim."""
HOLD_S: Final = 300.0
"""A snapshot that is held this long keeps the dead rows of a whole lease period."""
HOLD_PROBLEM_S: Final = 3600.0
SLOT_AGE: Final = 1_000_000
"""How many transactions a replication slot may lag behind: about an hour at a few hundred per second."""
CONNECTIONS_SHARE: Final = 0.9
TIMEOUTS: Final = {"statement_timeout": "30s", "lock_timeout": "5s", "idle_timeout": "1min"}
"""The session timeouts that each of Rota's connections requests."""


class Level(StrEnum):
    """The severity of a check."""

    OK = "ok"
    NOTE = "note"
    """Information or advice, which does not change the exit status."""

    WARNING = "warning"
    """Jobs run, but this should be fixed."""

    PROBLEM = "problem"
    """Jobs are not running or are running late, or soon will be."""


@dataclass(frozen=True, slots=True)
class Check:
    """The result of one check. The attributes are the keys of an entry in `rota doctor --json`.

    Attributes:
        about: The subject, such as `database` or `leases`.
        level: The severity.
        words: The finding.
        advice: What to do, if anything.
    """

    about: str
    level: Level
    words: str
    advice: str | None = None


@dataclass(frozen=True, slots=True)
class TableHealth:
    """The live and dead rows of one table, according to PostgreSQL's statistics."""

    name: str
    live: int
    dead: int
    vacuumed_ago_s: float | None = None


@dataclass(frozen=True, slots=True)
class VacuumHold:
    """A session, prepared transaction, standby or replication slot that holds back vacuum. See health_holds.sql."""

    what: str
    name: str
    detail: str
    age: int
    open_s: float | None


@dataclass(frozen=True, slots=True)
class Health:
    """The facts about the database.

    Attributes:
        ahead_s: How far the database's clock is ahead of this machine's, accurate to half of `round_trip_s`.
        pooler: The value of the setting `pooler`.
        read_only_by: Where default_transaction_read_only was turned on, in PostgreSQL's terms: user, database, client …
        missing: The migrations that have not been applied.
        newer: The applied migrations of a later release, all of which support this program.
        hidden: Rota's tables in which row-level security hides rows from this user.
        shares_sessions: Whether one server session served two connections, which reveals a pooler in transaction mode.
    """

    version_num: int
    version: str
    schema: str = "rota"
    in_recovery: bool = False
    read_only_by: str | None = None
    ahead_s: float = 0.0
    round_trip_s: float = 0.0
    pooler: str = "none"
    shares_sessions: bool = False
    statement_timeout: str = "30s"
    lock_timeout: str = "5s"
    idle_timeout: str = "1min"
    fsync: str = "on"
    synchronous_commit: str = "on"
    autovacuum: str = "on"
    connections: int = 1
    connections_max: int = 100
    notify_usage: float = 0.0
    missing: Sequence[str] = ()
    newer: Sequence[str] = ()
    hidden: Sequence[str] = ()
    tables: Sequence[TableHealth] = field(default_factory=list)
    holds: Sequence[VacuumHold] = field(default_factory=list)


def examine(health: Health) -> list[Check]:
    """Checks the database, and returns the results in the order in which problems should be fixed."""
    return [
        *_database(health),
        *_schema(health),
        *_pooler(health),
        *_clock(health),
        *_connections(health),
        *_notifications(health),
        *_vacuum(health),
    ]


def has_findings(checks: Sequence[Check]) -> bool:
    """Whether any check is a warning or a problem."""
    return any(check.level in (Level.WARNING, Level.PROBLEM) for check in checks)


def _database(health: Health) -> Iterator[Check]:
    about = "database"
    if health.version_num < SERVER_VERSION_MIN:
        yield Check(
            about, Level.PROBLEM, f"PostgreSQL {health.version} is too old", "Rota needs PostgreSQL 14 or later."
        )
    elif health.in_recovery:
        yield Check(
            about,
            Level.PROBLEM,
            f"PostgreSQL {health.version} is a standby and accepts no writes",
            "Point ROTA_DSN at the primary, or add target_session_attrs=read-write to it.",
        )
    elif health.read_only_by is not None:
        yield Check(
            about,
            Level.PROBLEM,
            f"PostgreSQL {health.version} is read-only: default_transaction_read_only is on ({health.read_only_by})",
            "Turn it off there: ALTER ROLE or ALTER DATABASE … RESET default_transaction_read_only, or in ROTA_DSN.",
        )
    else:
        yield Check(about, Level.OK, f"PostgreSQL {health.version}")
    if health.fsync != "on":
        yield Check(
            about,
            Level.PROBLEM,
            "fsync is off: a crash of the machine can destroy the whole database",
            "Set fsync = on in postgresql.conf and restart the server.",
        )
    if health.synchronous_commit == "off":
        yield Check(
            about,
            Level.WARNING,
            "synchronous_commit is off: a crash loses jobs whose enqueue had committed",
            "Set synchronous_commit = on for this database or this user.",
        )
    if health.autovacuum != "on":
        yield Check(
            about,
            Level.PROBLEM,
            "autovacuum is off: dead rows accumulate, and claims get steadily slower",
            "Set autovacuum = on in postgresql.conf and reload the server.",
        )


def _schema(health: Health) -> Iterator[Check]:
    if health.missing:
        yield Check(
            "schema",
            Level.PROBLEM,
            f"lacks {', '.join(health.missing)}: workers of this version cannot start",
            f"Run: {ROTA} migrate up",
        )
    elif health.newer:
        yield Check("schema", Level.OK, f"newer than this program ({', '.join(health.newer)}), and supports it")
    else:
        yield Check("schema", Level.OK, "up to date")
    if health.hidden:
        yield Check(
            "schema",
            Level.PROBLEM,
            f"row-level security hides rows of {', '.join(health.hidden)} from this user",
            "Turn it off: ALTER TABLE … DISABLE ROW LEVEL SECURITY, or ALTER ROLE … BYPASSRLS. "
            "A worker has to see every job.",
        )


def _pooler(health: Health) -> Iterator[Check]:
    about = "pooler"
    if health.pooler == "none" and health.shares_sessions:
        yield Check(
            about,
            Level.PROBLEM,
            "a pooler in transaction mode is in use, but ROTA_POOLER is not set: notifications and timeouts are lost",
            "Set ROTA_POOLER=transaction, or point ROTA_DSN directly at the database.",
        )
    elif health.pooler == "transaction" and not health.shares_sessions:
        yield Check(
            about,
            Level.NOTE,
            "ROTA_POOLER=transaction is set, but no pooler in transaction mode was detected",
            "If there is none, unset it, so that jobs start at once instead of within poll_s.",
        )
    elif health.shares_sessions:
        yield Check(about, Level.OK, "transaction mode, as configured")
    else:
        yield Check(about, Level.OK, "none detected")
    lost = [name for name, wanted in TIMEOUTS.items() if getattr(health, name) != wanted]
    if lost and health.pooler == "none":
        shown = ", ".join(f"{name} is {getattr(health, name)}" for name in lost)
        yield Check(
            about,
            Level.WARNING,
            f"Rota's session timeouts are not applied: {shown}",
            "A proxy drops startup parameters. If it is a pooler, set ROTA_POOLER=transaction.",
        )


def _clock(health: Health) -> Iterator[Check]:
    skew_s = abs(health.ahead_s)
    uncertainty_s = health.round_trip_s / 2
    if skew_s - uncertainty_s > SKEW_S:
        direction = "ahead of" if health.ahead_s > 0 else "behind"
        advice = (
            "Leases are not affected, but a run_after computed on this machine is off by that much. "
            "Synchronize both clocks with NTP."
        )
        yield Check(
            "clock", Level.WARNING, f"the database's clock is {skew_s:.1f} s {direction} this machine's", advice
        )
    else:
        yield Check("clock", Level.OK, f"within {max(skew_s, uncertainty_s) * 1000:.0f} ms")


def _connections(health: Health) -> Iterator[Check]:
    words = f"{health.connections} of {health.connections_max} in use"
    if health.connections >= CONNECTIONS_SHARE * health.connections_max:
        yield Check(
            "connections",
            Level.WARNING,
            words,
            "Raise max_connections, lower ROTA_JOB_POOL_SIZE, or use a connection pooler. "
            "A worker that cannot connect waits and retries.",
        )
    else:
        yield Check("connections", Level.OK, words)


def _notifications(health: Health) -> Iterator[Check]:
    words = f"the notification queue is {health.notify_usage:.0%} full"
    advice = (
        "A listening session has a long-running transaction: end it (see the vacuum check). "
        "When the queue is full, every commit that notifies fails."
    )
    if health.notify_usage >= NOTIFY_PROBLEM:
        yield Check("notifications", Level.PROBLEM, words, advice)
    elif health.notify_usage >= NOTIFY_WARNING:
        yield Check("notifications", Level.WARNING, words, advice)
    else:
        yield Check("notifications", Level.OK, words)


def _vacuum(health: Health) -> Iterator[Check]:
    findings = []
    for hold in health.holds:
        finding = _hold(hold)
        if finding is not None:
            findings.append(finding)
    for table in health.tables:
        if table.dead >= max(DEAD_MIN, 2 * table.live):
            findings.append(_dead_rows(table, health.schema))
    yield from findings
    if not findings:
        dead = sum(table.dead for table in health.tables)
        yield Check("vacuum", Level.OK, f"{dead:,} dead rows in total, and nothing holds back vacuum")


def _dead_rows(table: TableHealth, schema: str) -> Check:
    ago = "never" if table.vacuumed_ago_s is None else f"{table.vacuumed_ago_s / 60:.0f} min ago"
    words = f"{table.name} has {table.dead:,} dead and {table.live:,} live rows; last vacuumed {ago}"
    advice = (
        "End whatever holds back vacuum (see above, or long transactions in other databases). "
        f'Otherwise run: VACUUM "{schema}".{table.name}'
    )
    return Check("vacuum", Level.WARNING, words, advice)


def _hold(hold: VacuumHold) -> Check | None:
    """Returns the finding for something that holds back vacuum, or None if it is still harmless."""
    since_s = hold.open_s or 0.0
    if hold.what == "slot":
        if hold.age < SLOT_AGE:
            return None
        return Check(
            "vacuum",
            Level.WARNING,
            f"replication slot {hold.name} ({hold.detail}) holds back {hold.age:,} transactions",
            f"Let its consumer catch up, or drop it: SELECT pg_drop_replication_slot('{hold.name}')",
        )
    if since_s < HOLD_S:
        return None
    level = Level.PROBLEM if since_s >= HOLD_PROBLEM_S else Level.WARNING
    minutes = f"{since_s / 60:.0f} min"
    match hold.what:
        case "prepared":
            words = f"prepared transaction {hold.name} ({hold.detail}) has been open for {minutes}"
            advice = f"Finish it: COMMIT PREPARED '{hold.name}' or ROLLBACK PREPARED '{hold.name}'"
        case "standby":
            words = f"a standby's query (session {hold.name}, {hold.detail}) has held a snapshot for {minutes}"
            advice = "End that query on the standby, or turn hot_standby_feedback off there."
        case _:
            words = f"session {hold.name} ({hold.detail}) has been in a transaction for {minutes}"
            advice = f"End it: SELECT pg_terminate_backend({hold.name})"
    return Check("vacuum", level, words, advice)
