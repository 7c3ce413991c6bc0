"""Applies migrations to a database that is in use, without blocking its job tables for more than a moment.

Indexes on existing tables are built first, concurrently. Each migration then runs in a transaction of its own, which
waits only briefly for a lock and is otherwise rolled back and tried again. A second connection finds out who holds the
lock. No lock outlives a transaction, so this works behind a pooler in transaction mode. See ADR 0022.
"""

# ruff: noqa: S608 - the names in these statements come from Rota's own files, and the schema's name is validated

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from random import SystemRandom
from typing import Any, Final, Protocol

from rota.errors import DatabaseError, SchemaError
from rota.formats.durations import duration, measured
from rota.formats.hints import ROTA
from rota.io.backoff import Backoff
from rota.io.postgres import migration_sql as sql
from rota.io.postgres import schema_source
from rota.io.postgres.database import fill_in
from rota.io.postgres.migration_sql import LOCK, Index, Migration

LOCK_TIMEOUT_MS: Final = 250
"""The longest wait for a table lock. Other statements on that table queue behind the migration meanwhile."""
VACUUM_LOCK_TIMEOUT_MS: Final = 3_000
"""PostgreSQL cancels an autovacuum only for a statement that has waited for `deadlock_timeout`, by default 1 s."""
RETRY_FIRST_S: Final = 1.0
RETRY_MAX_S: Final = 10.0
"""The bounds of the backoff between attempts. During a long wait, the tables are free for nine tenths of the time."""
TIMEOUT_S: Final = 300.0
"""The default for how long other transactions may hold up one migration or index."""
POLL_S: Final = 0.1
"""How often the second connection looks for blockers. It must be well below the lock timeout."""
REPORT_S: Final = 5.0
"""How often a long statement is reported."""
BUILD_START_S: Final = 10.0
"""How long the migration lock is held for an index build that has not reached the server yet."""
BLOCKERS_SHOWN: Final = 3

_LOCK_NOT_AVAILABLE: Final = "55P03"
_DEADLOCK_DETECTED: Final = "40P01"
_QUERY_CANCELED: Final = "57014"
_SETTING_MAX: Final = 2**31 - 1
_UNKNOWN_BLOCKER: Final = "another transaction"
_TIMEOUTS: Final = "FROM pg_settings WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout')"
# Of another role's session, PostgreSQL shows the name and the application, but not the state or the times.
_BLOCKERS: Final = """
    SELECT blocker, a.usename::text, a.application_name, a.state, date_part('epoch', clock_timestamp() - a.xact_start)
    FROM (SELECT DISTINCT unnest(pg_blocking_pids(pid)) AS blocker FROM ({waiters}) AS waiters) AS blockers
    LEFT JOIN pg_stat_activity AS a ON a.pid = blocker
    ORDER BY a.xact_start NULLS FIRST"""
# An index build holds this lock from start to end. Autovacuum, which has no user, gives way by itself.
_BUILDERS: Final = """
    SELECT l.pid FROM pg_locks AS l JOIN pg_stat_activity AS a ON a.pid = l.pid
    WHERE l.relation = '{table}'::regclass AND l.mode = 'ShareUpdateExclusiveLock' AND a.usesysid IS NOT NULL
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())"""

Report = Callable[[str], None]
"""Receives a line of progress."""


class Session(Protocol):
    """A connection in autocommit mode, such as asyncpg's. Cancelling a call cancels its statement."""

    async def execute(self, query: str) -> object:
        """Runs one or more statements."""

    async def fetch(self, query: str) -> Sequence[Any]:
        """Runs one statement and returns its rows."""


@dataclass(frozen=True, slots=True)
class Options:
    """How an upgrade waits and reports.

    Attributes:
        timeout_s: How long other transactions may hold up one migration or index.
        report: Receives the progress of slow steps.
        applied: Receives the migrations of each commit: one, or all of them for a new schema.
    """

    timeout_s: float = TIMEOUT_S
    report: Report = lambda _line: None
    applied: Callable[[Sequence[Migration]], None] = lambda _steps: None


class _Blocked(Exception):
    """An attempt has to be repeated. The message names the cause."""


class Upgrade:
    """Applies migrations to one schema. Any number of processes may do so at once.

    Args:
        work: The connection for the migrations.
        watch: A second connection to the same database, if one is available. Without it, blockers are not named, and
            of two processes that start the same index build at the same moment, one fails.
        schema: The name of the schema.
        steps: All migrations of this program.
        pooled: Whether the connections pass through a pooler that may lend their sessions to others.
        options: How to wait and report.
    """

    def __init__(
        self,
        work: Session,
        watch: Session | None,
        *,
        schema: str,
        steps: Sequence[Migration],
        pooled: bool,
        options: Options,
    ) -> None:
        self._work, self._watch = work, watch
        self._schema, self._steps, self._pooled, self._options = schema, steps, pooled, options
        self._build_wait_s = max(options.timeout_s, LOCK_TIMEOUT_MS / 1000)
        self._blockers = ""

    async def run(self, *, grants_to: int) -> None:
        """Creates the schema, or applies all its pending migrations.

        Args:
            grants_to: The migration that the project's own history has reached. See `migration_sql.inherit_grants`.

        Raises:
            DatabaseError: Other transactions held up a step for too long. The earlier steps stay applied.
            SchemaError: A live worker could not run on the result, or an object of the user needs a retired routine.
        """
        try:
            while pending := await self._pending(self._work):
                await self._advance(pending, grants_to)
        except Exception as error:
            if _sqlstate(error) == schema_source.REFUSED:
                raise SchemaError(str(error).partition("\nCONTEXT:")[0]) from error
            raise
        await self._work.execute(sql.inherit_grants(self._schema, grants_to))

    async def _advance(self, pending: Sequence[Migration], grants_to: int) -> None:
        """Creates a new schema, or applies the next migration to an existing one."""
        step = pending[0]
        if len(pending) < len(self._steps):
            await self._work.execute(sql.refuse_old_workers(self._schema, self._steps))
            for index in step.indexes:
                await self._retry(f"index {index.name}", self._build, step, index)
            pending = [step]
        if await self._retry(step.label, self._apply, pending, grants_to):
            self._options.applied(pending)

    async def _retry(self, what: str, attempt: Callable[..., Awaitable[bool]], *args: Any) -> bool:
        """Repeats an attempt, with backoff, until it is not blocked."""
        deadline, backoff = None, Backoff(SystemRandom(), first_s=RETRY_FIRST_S, cap_s=RETRY_MAX_S)
        self._blockers = ""
        while True:
            try:
                return await attempt(what, *args)
            except _Blocked as blocked:
                cause = str(blocked)
            except Exception as error:
                if _sqlstate(error) not in (_LOCK_NOT_AVAILABLE, _DEADLOCK_DETECTED):
                    raise
                cause = self._blockers or _UNKNOWN_BLOCKER
            deadline = deadline or time.monotonic() + self._options.timeout_s
            if time.monotonic() >= deadline:
                raise self._timed_out(what, cause)
            self._options.report(f"{what}: waiting for {cause}")
            await asyncio.sleep(min(backoff.next_s(), deadline - time.monotonic()))

    async def _apply(self, what: str, steps: Sequence[Migration], grants_to: int) -> bool:
        """Applies one migration, or all to a new schema, in a transaction. Returns False if another process has."""
        try:
            pid = await self._begin_locked(self._work)
            if steps[0] not in await self._pending(self._work):
                await self._work.execute("ROLLBACK")
                return False
            texts, tables = await self._changes(steps)
            await self._work.execute(f"SELECT set_config(name, '0', true) {_TIMEOUTS}; SET LOCAL jit = off")
            statements = [
                f"SET LOCAL lock_timeout = {VACUUM_LOCK_TIMEOUT_MS};",
                *await self._vacuum_locks(tables),
                f"SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS};",
                sql.begin(self._schema),
                *texts,
                sql.hand_over(self._schema, steps),
                sql.inherit_grants(self._schema, grants_to) if steps[-1] == self._steps[-1] else "",
                # One message, so that the locks are released even if this process freezes.
                "COMMIT",
            ]
        except Exception:
            await _roll_back(self._work)
            raise

        async def commit() -> None:
            try:
                await self._work.execute("\n".join(statements))
            except Exception:
                await _roll_back(self._work)
                raise

        await self._supervise(what, asyncio.create_task(commit()), waiters=f"SELECT {pid} AS pid")
        return True

    async def _changes(self, steps: Sequence[Migration]) -> tuple[list[str], list[str]]:
        """Returns the statements of a transaction, and the existing tables that they may lock."""
        if len(steps) == len(self._steps):
            return [sql.create(self._schema, steps), sql.routines(self._schema, steps)], []
        (step,) = steps
        built = [index for index in step.indexes if await self._is_valid(self._work, index)]
        text = f"{step.for_upgrade(built)}\n;{sql.record(self._schema, step, self._steps)}"
        if step != self._steps[-1]:
            return [text], step.changed_tables
        rows = await self._work.fetch(fill_in(schema_source.tables_of_changed_triggers(), schema=self._schema))
        tables = [table for (table,) in rows]
        return [text, sql.routines(self._schema, self._steps)], step.changed_tables + tables

    async def _vacuum_locks(self, tables: Sequence[str]) -> list[str]:
        """Returns statements that stop autovacuum on these tables. They block no read and no write."""
        rows = await self._work.fetch(
            f"SELECT tablename::text FROM pg_tables WHERE schemaname = '{self._schema}' "
            f"AND tablename = ANY ('{{{','.join(tables)}}}') ORDER BY 1"
        )
        return [f"LOCK TABLE {self._qualified(table)} IN SHARE UPDATE EXCLUSIVE MODE;" for (table,) in rows]

    async def _build(self, what: str, step: Migration, index: Index) -> bool:
        """Builds an index concurrently, unless it exists or its table is empty, and replaces an invalid one."""
        while statement := await self._next_index_statement(self._work, step, index):
            builders = _BUILDERS.format(table=self._qualified(index.table))
            began = time.monotonic()
            async with self._build_timeouts(what):
                task = await self._start_build(what, step, index, builders)
                if task is None:
                    break
                await self._supervise(what, task, waiters=builders, limited=True)
            if statement == index.concurrently:
                self._options.report(f"{what}: built in {measured(time.monotonic() - began)}")
        return True

    @contextlib.asynccontextmanager
    async def _build_timeouts(self, what: str) -> AsyncIterator[None]:
        """Lifts the session's timeouts for an index build, except behind a pooler, where others share the session."""
        usual = [] if self._pooled else await self._work.fetch(f"SELECT name, setting {_TIMEOUTS}")
        # Without a second connection, only the server can end a build that is blocked.
        lock_ms = 0 if self._watch else int(min(self._build_wait_s * 1000, _SETTING_MAX))
        try:
            await self._set((name, lock_ms if name == "lock_timeout" else 0) for name, _ in usual)
            yield
        except Exception as error:
            if _sqlstate(error) == _LOCK_NOT_AVAILABLE and usual and lock_ms:
                raise self._timed_out(what, _UNKNOWN_BLOCKER) from error
            if _sqlstate(error) == _QUERY_CANCELED:
                raise DatabaseError(
                    f"The build of {what} was cancelled: {error}. Run the migration again. Behind a pooler, the "
                    "role's statement_timeout applies to it: turn that off, or connect directly to the database."
                ) from error
            raise
        finally:
            with contextlib.suppress(Exception):  # a lost connection has no settings to restore
                await self._set(usual)

    async def _set(self, settings: Iterable[Any]) -> None:
        for name, value in settings:
            await self._work.execute(f"SET {name} = {value}")

    async def _start_build(
        self, what: str, step: Migration, index: Index, builders: str
    ) -> asyncio.Task[object] | None:
        """Starts the next statement for an index, if there is one and no other process is building on its table.

        Two concurrent builds on one table can deadlock, and a build waits for older transactions. The migration lock is
        therefore held only until other processes can see the build's own lock.
        """
        task, session = None, self._watch or self._work
        try:
            await self._begin_locked(session)
            if others := await session.fetch(builders):
                raise _Blocked(f"process {others[0][0]}, which is indexing, vacuuming or migrating {index.table}")
            statement = await self._next_index_statement(session, step, index)
            if statement is not None:
                doing = "building concurrently" if statement == index.concurrently else "dropping an interrupted build"
                self._options.report(f"{what}: {doing}")
                if self._watch is None:
                    await session.execute("ROLLBACK")
                    return asyncio.create_task(self._work.execute(statement))
                task = asyncio.create_task(self._work.execute(statement))
                deadline = time.monotonic() + BUILD_START_S
                while not task.done() and time.monotonic() < deadline and not await session.fetch(builders):
                    await asyncio.wait([task], timeout=POLL_S / 10)
                    await session.execute("SELECT pg_stat_clear_snapshot()")
            await session.execute("ROLLBACK")
        except BaseException:
            await _cancel(task)
            await _roll_back(session)
            raise
        return task

    async def _next_index_statement(self, session: Session, step: Migration, index: Index) -> str | None:
        if step not in await self._pending(session):
            return None
        valid = await self._is_valid(session, index)
        if valid is not None:
            return None if valid else f"DROP INDEX CONCURRENTLY {self._qualified(index.name)}"
        # The migration itself indexes an empty table at once, without waiting for unrelated transactions.
        ((size,),) = await session.fetch(f"SELECT pg_relation_size(to_regclass('{self._qualified(index.table)}'))")
        return index.concurrently if size else None

    async def _supervise(self, what: str, task: asyncio.Task[Any], *, waiters: str, limited: bool = False) -> None:
        """Waits for a statement, notes who blocks it, and reports it while it lasts.

        Args:
            what: The name of the step, for messages.
            task: The running statement.
            waiters: A query for the process id of the statement.
            limited: Whether to cancel the statement when it has been blocked for the whole timeout.
        """
        began = reported = unblocked = time.monotonic()
        try:
            while not (await asyncio.wait([task], timeout=POLL_S))[0]:
                rows = await self._watch.fetch(_BLOCKERS.format(waiters=waiters)) if self._watch else []
                now = time.monotonic()
                if rows:
                    self._blockers = " and ".join(_describe(*row) for row in rows[:BLOCKERS_SHOWN])
                else:
                    unblocked = now
                if rows and limited and now - unblocked >= self._build_wait_s:
                    raise self._timed_out(what, self._blockers)
                if now - reported >= REPORT_S:
                    reported = now
                    state = f"waiting for {self._blockers}" if rows else f"running for {duration(now - began)}"
                    self._options.report(f"{what}: {state}")
        finally:
            await _cancel(task)
        task.result()

    async def _begin_locked(self, session: Session) -> int:
        """Begins a transaction that holds the migration lock, and returns the id of its server process."""
        await session.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        # A statement that waited for the lock would hold a snapshot, for which an index build would wait in turn.
        ((locked, pid),) = await session.fetch(
            f"SELECT pg_try_advisory_xact_lock({LOCK}, hashtext('{self._schema}')), pg_backend_pid()"
        )
        if not locked:
            raise _Blocked("another process that is migrating this schema")
        return int(pid)

    async def _pending(self, session: Session) -> list[Migration]:
        table = self._qualified("migrations")
        # Unlike to_regclass, a query of the catalog sees a table that was created during this transaction.
        exists = await session.fetch(
            f"SELECT 1 FROM pg_tables WHERE schemaname = '{self._schema}' AND tablename = 'migrations'"
        )
        done = {number for (number,) in await session.fetch(f"SELECT number FROM {table}")} if exists else set()
        return [step for step in self._steps if step.number not in done]

    async def _is_valid(self, session: Session, index: Index) -> bool | None:
        """Returns whether an index is valid, or None if its table has no index of that name."""
        rows = await session.fetch(
            "SELECT i.indisvalid FROM pg_index AS i JOIN pg_class AS c ON c.oid = i.indexrelid "
            f"WHERE c.relname = '{index.name}' AND i.indrelid = to_regclass('{self._qualified(index.table)}')"
        )
        return bool(rows[0][0]) if rows else None

    def _qualified(self, name: str) -> str:
        return f'"{self._schema}".{name}'

    def _timed_out(self, what: str, cause: str) -> DatabaseError:
        return DatabaseError(
            f"The migration of the schema {self._schema!r} gave up on {what} after waiting "
            f"{self._options.timeout_s:g} s for {cause}. The earlier migrations stay applied. Run it again when that "
            f"has ended, or wait longer with: {ROTA} migrate up --timeout SECONDS"
        )


def _describe(pid: int, user: str | None, application: str | None, state: str | None, age_s: float | None) -> str:
    """Names a blocking session. Its query is left out, because it may contain secrets."""
    if pid == 0:
        return "a prepared transaction (see pg_prepared_xacts)"
    facts = [
        user and f"user {user}",
        application and f"application {application!r}",
        state,
        age_s is not None and f"transaction open for {duration(age_s)}",
    ]
    known = ", ".join(fact for fact in facts if fact)
    return f"process {pid} ({known})" if known else f"process {pid}"


def _sqlstate(error: Exception) -> str | None:
    """Returns the error code of an exception of asyncpg, psycopg or psycopg2."""
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)


async def _roll_back(session: Session) -> None:
    """Ends a transaction after an error, which a failure of the rollback must not hide."""
    with contextlib.suppress(Exception):
        await session.execute("ROLLBACK")


async def _cancel(task: asyncio.Task[Any] | None) -> None:
    if task is not None:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
