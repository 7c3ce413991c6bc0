"""Creates and upgrades Rota's schema from an Alembic revision."""

import asyncio
import contextlib
import logging
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from alembic import op
from sqlalchemy.util import await_only

from rota.contrib.migrating import HAS_HELD_JOBS, BlockingSession, is_pooled, pending_statements
from rota.errors import SchemaError
from rota.formats.text import visible
from rota.io.loop_local import in_event_loop
from rota.io.postgres import migrate
from rota.io.postgres.upgrade import Options, Session, Upgrade
from rota.settings import load
from rota.version import __version__

__all__ = ["upgrade"]

_log = logging.getLogger("alembic.rota")


def upgrade(to: int, *, schema: str | None = None) -> None:
    """Creates or upgrades Rota's schema to that of the installed release.

    Call it from a revision's `upgrade()`. If the schema has held jobs, this commits Alembic's transaction first, and
    then works like `rota migrate up`.

    Args:
        to: The last migration that the revision needs. Existing grants are extended to the tables up to that migration.
        schema: The name of the schema. The default is the setting `schema`.

    Raises:
        SchemaError: The installed Rota has no such migration, or a live worker is too old for its schema.
        DatabaseError: Other transactions held up a migration for five minutes.
    """
    schema = schema or load().schema
    last = migrate.migrations(schema)[-1].number
    if type(to) is not int or not 1 <= to <= last:
        raise SchemaError(
            f"Rota {__version__} has no migration {to!r}: use a number from 1 to {last}, or install a newer Rota."
        )
    context = op.get_context()
    if context.as_sql:
        for statement in migrate.statements(schema, grants_to=to):
            context.impl.static_output(statement)
        return
    bind = op.get_bind()
    with contextlib.ExitStack() as stack:
        if bind.exec_driver_sql(HAS_HELD_JOBS.format(schema)).scalar() and _leave_transaction(stack):
            _upgrade_in_use(schema, to)
        else:
            for statement in pending_statements(schema, to, lambda query: bind.exec_driver_sql(query).scalar()):
                bind.exec_driver_sql(statement, execution_options={"no_parameters": True})


def _leave_transaction(stack: contextlib.ExitStack) -> bool:
    """Switches to autocommit, unless the transaction was begun outside Alembic, which then refuses to commit it."""
    try:
        stack.enter_context(op.get_context().autocommit_block())
    except AssertionError, AttributeError:  # the latter under python -O
        _log.warning("Rota migrates inside your transaction, which blocks the job tables until it commits.")
        return False
    return True


def _upgrade_in_use(schema: str, to: int) -> None:
    bind = op.get_bind()
    driver: Any = bind.connection.driver_connection
    session: Session = BlockingSession(driver)
    if bind.dialect.is_async:
        session = driver if bind.dialect.driver == "asyncpg" else _AsyncPsycopgSession(driver)
    options = Options(report=lambda line: _log.info("%s", visible(line)))
    steps = migrate.migrations(schema)
    run = Upgrade(session, None, schema=schema, steps=steps, pooled=is_pooled(), options=options).run(grants_to=to)
    if bind.dialect.is_async:
        await_only(run)
    elif in_event_loop():
        with ThreadPoolExecutor(1) as thread:
            thread.submit(asyncio.run, run).result()
    else:
        asyncio.run(run)


class _AsyncPsycopgSession:
    """Gives psycopg's asynchronous connection the methods of asyncpg's."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    async def fetch(self, query: str) -> list[Any]:
        async with self._connection.cursor() as cursor:
            await cursor.execute(query)
            return list(await cursor.fetchall()) if cursor.description else []

    execute = fetch
