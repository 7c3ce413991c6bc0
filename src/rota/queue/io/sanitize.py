"""Makes a restored copy of a production database safe for the workers of another environment."""

from dataclasses import dataclass
from typing import Final

from rota.errors import SchemaError, SettingsError
from rota.io.actor import current_actor
from rota.io.postgres import migrate
from rota.io.postgres.database import Database
from rota.queue.io.statements import queue_statements

KEPT: Final = frozenset({
    "schedules", "passes", "celery_schedules", "pauses", "queue_pauses", "limit_overrides", "retention",
    "declared_kinds", "role_capacities", "forever_keys", "disabled_organisations", "celery_bindings",
    "retention_periods", "hiding_fields",
})  # fmt: skip
"""The tables that keep their rows. All others are emptied, so that a new table is safe by default."""
NOTE: Final = "rota sanitize: this database is a copy"


@dataclass(frozen=True, slots=True)
class Sanitized:
    """The number of paused stored schedules, and the kinds that were paused because the code schedules them."""

    paused_schedules: int
    paused_kinds: list[str]


async def sanitize(database: Database, name: str, *, force: bool) -> Sanitized:
    """Deletes the jobs, webhooks and credentials, and pauses the schedules and the whole queue, in one transaction.

    Raises:
        SettingsError: The database has another name, or it may be production.
        SchemaError: The schema is not that of this release.
    """
    target, sql = database.target, queue_statements(database)
    # This comes first, so that nobody is told to migrate the wrong database.
    await _require_copy(database, name, force=force)
    await migrate.require_current(target)
    if migrate.newer((await migrate.status(target))[0], target.schema):
        raise SchemaError("The schema is newer than this program. Sanitize it with the release that migrated it.")
    emptied = ", ".join(f'"{target.schema}"."{table}"' for table in migrate.table_names() if table not in KEPT)
    async with database.transaction() as conn:
        # Cancelling or deleting the jobs would start their dependents, follow-ups and compensations.
        await conn.execute(f"TRUNCATE {emptied}")
        ((stored, kinds),) = await sql.fetch("pause_copied_schedules.sql", conn=conn)
        for scope, paused in [("all", ""), *(("kind", kind) for kind in kinds)]:
            await sql.fetch(
                "pause.sql",
                scope=scope,
                name=paused,
                note=NOTE,
                paused_by=current_actor(),
                for_s=None,
                by_job=None,
                now=None,
                conn=conn,
            )
        await conn.execute(f'INSERT INTO "{target.schema}".sanitized_copy DEFAULT VALUES')
    return Sanitized(stored, kinds)


async def _require_copy(database: Database, name: str, *, force: bool) -> None:
    ((actual, connected, worked),) = await queue_statements(database).fetch("signs_of_use.sql")
    refusal = f"Nothing was changed in {database.target.shown}"
    if actual != name:
        raise SettingsError(f"{refusal}: that database is not named {name!r}. Point --dsn at the copy.")
    if connected:
        raise SettingsError(
            f"{refusal}: Rota is connected to it ({', '.join(connected)}), so it may be production. "
            "If it is a copy, stop its workers and other programs first."
        )
    if worked and not force:
        raise SettingsError(
            f"{refusal}: jobs or workers have run in it, so it may be production. Point --dsn at a fresh copy."
        )
