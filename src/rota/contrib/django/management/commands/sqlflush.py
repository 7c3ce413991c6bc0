"""`manage.py sqlflush`."""

from typing import Any

from django.core.management.commands import sqlflush
from django.db import connections

from rota.contrib.django import tables
from rota.contrib.django.management.overrides import Override


class Command(Override, sqlflush.Command):
    """Prints what `manage.py flush` runs, including the statements for Rota's tables."""

    def handle(self, *args: str, **options: Any) -> str:
        """Returns the statements, one on each line."""
        statements = [super().handle(*args, **options), *tables.flush_sql(connections[options["database"]])]
        return "\n".join(filter(None, statements))
