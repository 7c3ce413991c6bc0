"""`manage.py flush`, which Django also runs after each TransactionTestCase test."""

from typing import Any

from django.core.management.commands import flush
from django.db import connections

from rota.contrib.django import tables
from rota.contrib.django.management.overrides import Override
from rota.io import patches


class Command(Override, flush.Command):
    """Also empties Rota's tables. A surviving job would refer to deleted rows, or to new rows that reuse their keys."""

    def handle(self, *args: str, **options: Any) -> Any:
        """Adds Rota's statements to Django's, after its confirmation and in its transaction."""
        connection = connections[options["database"]]

        def with_jobs(execute: Any) -> Any:
            return lambda statements: execute([*statements, *tables.flush_sql(connection)])

        # Django sends no signal for a flush, and post_migrate cannot tell one from a migration.
        undo = patches.install(connection.ops, "execute_sql_flush", with_jobs, reason="flush its tables with Django's")
        try:
            return super().handle(*args, **options)
        finally:
            undo()
