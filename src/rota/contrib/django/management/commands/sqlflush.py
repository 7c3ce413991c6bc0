"""`manage.py sqlflush`."""

from typing import Any

from django.core.management.commands import sqlflush
from django.db import connections

from rota.contrib.django import tables


class Command(sqlflush.Command):
    """Prints what `manage.py flush` runs, including the statements for Rota's tables."""

    def handle(self, **options: Any) -> str:
        """Returns the statements, one on each line."""
        statements = [super().handle(**options), *tables.flush_sql(connections[options["database"]])]
        return "\n".join(filter(None, statements))
