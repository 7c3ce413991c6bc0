"""Internal helpers with which Django and Alembic run an upgrade on their own connections."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any, Final

from rota.errors import SettingsError
from rota.io.postgres import migrate
from rota.io.postgres.migration_sql import inherit_grants
from rota.settings import load

HAS_HELD_JOBS: Final = """
    SELECT pg_relation_size(to_regclass('"{0}".open_jobs')) + pg_relation_size(to_regclass('"{0}".ended_jobs')) > 0"""
"""A query with the schema's name to fill in. If it returns false or null, a migration blocks no job."""


def pending_statements(schema: str, grants_to: int, value_of: Callable[[str], Any]) -> list[str]:
    """Returns only those of `migrate.statements` that a database needs. `value_of` runs a query on it."""
    if value_of(f"""SELECT to_regclass('"{schema}".migrations') IS NULL"""):
        return migrate.statements(schema, grants_to=grants_to, is_new=True)
    applied = value_of(f'SELECT coalesce(max(number), 0) FROM "{schema}".migrations')  # noqa: S608
    if applied >= migrate.migrations(schema)[-1].number:
        return [inherit_grants(schema, grants_to)]
    return migrate.statements(schema, first=applied + 1, grants_to=grants_to)


def is_pooled() -> bool:
    """Returns whether the settings name a pooler in transaction mode."""
    try:
        return load().pooler != "none"
    except SettingsError:
        # A migration needs no other setting, and what is safe behind a pooler is safe without one.
        return True


class BlockingSession:
    """Runs the statements of a psycopg or psycopg2 connection in a thread."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    async def fetch(self, query: str) -> list[Any]:
        """Runs SQL in a thread, and returns its rows."""
        call = asyncio.create_task(asyncio.to_thread(self.run, query))
        try:
            return await asyncio.shield(call)
        except asyncio.CancelledError:
            self._connection.cancel()
            await asyncio.gather(call, return_exceptions=True)
            raise

    execute = fetch

    def run(self, query: str) -> list[Any]:
        """Runs SQL in this thread, and returns its rows."""
        with contextlib.closing(self._connection.cursor()) as cursor:
            cursor.execute(query)
            return list(cursor.fetchall()) if cursor.description else []
