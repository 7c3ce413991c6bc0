"""Upgrades the schema for `manage.py migrate` as `rota migrate up` does, without blocking the job tables.

Django runs each step inside a transaction, where an index cannot be built concurrently and a lock timeout cannot be
retried. The driver begins that transaction only with its first statement, so the step can run before it in autocommit
mode, and Django's transaction stays empty.
"""

import asyncio
import contextlib
import sys
from collections.abc import Iterator
from typing import Any, Final

from django.core.management import CommandError
from django.db import OperationalError

from rota.contrib.django import conf, tables
from rota.contrib.migrating import HAS_HELD_JOBS, BlockingSession, is_pooled
from rota.errors import DatabaseError
from rota.formats.text import visible
from rota.io.loop_local import in_event_loop
from rota.io.postgres import migrate
from rota.io.postgres.upgrade import Options, Upgrade

_IDLE: Final = 0
"""The status of a psycopg or psycopg2 connection on which no transaction has begun."""


def apply(connection: Any, number: int) -> None:
    """Makes the schema current, and extends the grants to the tables up to the migration of this number.

    The step runs in Django's transaction if the schema has never held a job, as in a new or a test database. It also
    does if the caller has begun a transaction, whose locks an upgrade would wait for, or runs an event loop.
    """
    connection.ensure_connection()
    driver = connection.connection
    if driver.info.transaction_status == _IDLE and not in_event_loop():
        with connection.wrap_database_errors, _autocommit(driver) as work:
            if work.run(HAS_HELD_JOBS.format(conf.schema()))[0][0]:
                _upgrade(connection, work, number)
                return
    tables.apply_migration(connection, number)


def _upgrade(connection: Any, work: BlockingSession, number: int) -> None:
    schema = conf.schema()
    options = Options(report=lambda line: print(f"\n    {visible(line)}", end="", file=sys.stderr, flush=True))
    with _second_session(connection) as watch:
        upgrade = Upgrade(
            work, watch, schema=schema, steps=migrate.migrations(schema), pooled=is_pooled(), options=options
        )
        try:
            asyncio.run(upgrade.run(grants_to=number))
        except DatabaseError as error:
            raise CommandError(str(error)) from error


@contextlib.contextmanager
def _autocommit(driver: Any) -> Iterator[BlockingSession]:
    usual, driver.autocommit = driver.autocommit, True
    session = BlockingSession(driver)
    try:
        yield session
    finally:
        if not driver.closed:
            if driver.info.transaction_status != _IDLE:  # after an interruption
                session.run("ROLLBACK")
            driver.autocommit = usual


@contextlib.contextmanager
def _second_session(connection: Any) -> Iterator[BlockingSession | None]:
    with contextlib.closing(connection.copy()) as copy:
        copy.settings_dict["OPTIONS"].pop("pool", None)  # the pool may have no second connection to lend
        copy.settings_dict["AUTOCOMMIT"] = True
        with contextlib.suppress(OperationalError):  # and neither may the role
            copy.ensure_connection()
        yield BlockingSession(copy.connection) if copy.connection else None
