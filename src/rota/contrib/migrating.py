"""Internal helpers with which Django and Alembic run an upgrade on their own connections."""

import asyncio
import contextlib
from typing import Any, Final

from rota.errors import SettingsError
from rota.settings import load

HAS_HELD_JOBS: Final = """
    SELECT pg_relation_size(to_regclass('"{0}".open_jobs')) + pg_relation_size(to_regclass('"{0}".ended_jobs')) > 0"""
"""A query with the schema's name to fill in. If it returns false or null, a migration blocks no job."""
IS_NEW: Final = """SELECT to_regclass('"{0}".migrations') IS NULL"""
"""Another such query: whether Rota is not installed in the schema yet."""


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
