"""`manage.py flush`, which Django also runs after each TransactionTestCase test."""

from typing import Any

from django.core.management.commands import flush
from django.db import connections

from rota.contrib.django import tables
from rota.contrib.django.management.overrides import Override


class Command(Override, flush.Command):
    """Also empties Rota's tables. A surviving job would refer to deleted rows, or to new rows that reuse their keys."""

    def handle(self, *args: str, **options: Any) -> Any:
        """Adds Rota's statements to Django's, after its confirmation and in its transaction."""
        connection = connections[options["database"]]
        execute = connection.ops.execute_sql_flush
        # Django sends no signal for a flush, and post_migrate cannot tell one from a migration.
        connection.ops.execute_sql_flush = lambda statements: execute([*statements, *tables.flush_sql(connection)])
        try:
            return super().handle(*args, **options)
        finally:
            connection.ops.execute_sql_flush = execute
