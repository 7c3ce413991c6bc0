"""Gives each Django test Rota's tables, and removes the rows that the test committed to them.

A job that is enqueued without `conn` is committed on a connection of Rota's own, so the rollback at the end of a
TestCase test does not remove it. Django has no hook for that rollback: its test classes are wrapped instead, and only
in a process that runs tests.
"""

import functools
from contextlib import closing
from typing import Any

from django.db import connections, transaction
from django.db.backends.base.creation import BaseDatabaseCreation

from rota.contrib.django import conf, tables
from rota.contrib.django.connections import close_shared_connections
from rota.contrib.django.isolation import DATABASES
from rota.io import patches, private_api


def prepare(**_signal: Any) -> None:
    """Runs at startup and for each new connection. Django connects to a test database before any test runs."""
    DATABASES.export()
    if DATABASES.is_testing():
        _wrap_test_classes()


def on_post_migrate(using: str, **_signal: Any) -> None:
    """Creates Rota's tables in a test database whose migrations were skipped, by a setting or by a router."""
    connection = connections[using]
    if _is_test_database(connection) and not tables.existing(connection):
        with transaction.atomic(using=using):
            tables.apply_migration(connection, 1)


def _is_test_database(connection: Any) -> bool:
    return DATABASES.is_redirected() and tables.holds_jobs(connection) and DATABASES.exists()


@functools.cache
def _wrap_test_classes() -> None:
    from django.test import TestCase, TransactionTestCase  # noqa: PLC0415 - slow to import, and for tests only

    private_api.require(TestCase, "_enter_atomics", "_rollback_atomics", "_fixture_teardown")
    enter, rollback = TestCase._enter_atomics.__func__, TestCase._rollback_atomics.__func__
    set_up_class, tear_down = TransactionTestCase.setUpClass.__func__, TransactionTestCase._fixture_teardown

    def enter_atomics(cls: Any) -> Any:
        atomics = enter(cls)
        if conf.alias() in atomics and _is_test_database(connections[conf.alias()]):
            atomics[conf.alias()].rota_start = DATABASES.uses, _next_transaction_id()
        return atomics

    def rollback_atomics(cls: Any, atomics: Any) -> None:
        rollback(cls, atomics)
        uses, first_id = getattr(atomics.get(conf.alias()), "rota_start", (DATABASES.uses, None))
        if uses != DATABASES.uses:
            _delete_rows_since(first_id)

    def set_up(cls: Any) -> None:
        # With --parallel, this process has switched to a clone and may not have connected to it yet.
        DATABASES.export()
        set_up_class(cls)

    def fixture_teardown(self: Any) -> None:
        tear_down(self)
        # With `available_apps`, Django may not find Rota's flush command.
        if self.available_apps is not None and conf.alias() in self.databases:
            connection = connections[conf.alias()]
            if _is_test_database(connection):
                connection.ops.execute_sql_flush(tables.flush_sql(connection))

    destroy = BaseDatabaseCreation.destroy_test_db

    def destroy_test_db(self: Any, *args: Any, **options: Any) -> None:
        close_shared_connections()
        destroy(self, *args, **options)

    install = functools.partial(patches.install, reason="keep the jobs of a test in its database, and remove them")
    install(BaseDatabaseCreation, "destroy_test_db", lambda _: destroy_test_db)
    install(TestCase, "_enter_atomics", lambda _: classmethod(enter_atomics))
    install(TestCase, "_rollback_atomics", lambda _: classmethod(rollback_atomics))
    install(TransactionTestCase, "setUpClass", lambda _: classmethod(set_up))
    install(TransactionTestCase, "_fixture_teardown", lambda _: fixture_teardown)


def _next_transaction_id() -> Any:
    # Django's cursor would log this query as one of the test's.
    with connections[conf.alias()].connection.cursor() as cursor:
        cursor.execute("SELECT pg_snapshot_xmax(pg_current_snapshot())::xid::text")
        return cursor.fetchone()[0]


def _delete_rows_since(transaction_id: Any) -> None:
    """Deletes the rows written since that transaction. Those of setUpTestData and of migrations are older, and stay."""
    # Django's own connection may still be in the transaction of the test class.
    with closing(connections.create_connection(conf.alias())) as connection, connection.cursor() as cursor:
        for table in tables.existing(connection):
            cursor.execute(f"DELETE FROM {table} WHERE age(xmin) <= age(%s::xid)", [transaction_id])  # noqa: S608
