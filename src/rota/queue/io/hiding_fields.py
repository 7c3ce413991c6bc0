"""Tells the database that the application hides fields, so that it records which values a job loses."""

import asyncio
import contextlib
from typing import Final

from rota.errors import DatabaseError
from rota.io.postgres.database import Database
from rota.queue.io.statements import queue_statements

RETRY_S: Final = 5.0
"""The pause after the database has refused the statement."""


async def start_hiding_fields(database: Database) -> None:
    """Stores that fact, and keeps trying until it has. The process's other statements report an outage."""
    while True:
        with contextlib.suppress(DatabaseError):
            await queue_statements(database).fetch("start_hiding_fields.sql")
            return
        await asyncio.sleep(RETRY_S)
