"""The Django migration operation that applies one of Rota's SQL migrations."""

from typing import Any

from django.db import migrations, router
from django.db.migrations.operations.base import Operation

from rota.contrib.django import conf, upgrade
from rota.io.postgres import migrate


class RotaStep(Operation):
    """Stands for one of Rota's numbered migrations in a project's history.

    The first step that runs creates the current schema or upgrades to it, as a squashed migration would. `replaces` is
    not used, because `manage.py migrate rota 0050` fails for a migration that is replaced.

    Args:
        number: The number of the migration.
    """

    reversible = True
    reduces_to_sql = True

    def __init__(self, number: int) -> None:
        self.number = number

    def state_forwards(self, app_label: str, state: Any) -> None:
        """Does nothing, because Django's model state does not change."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """Applies the migration to the database that holds the jobs."""
        connection = schema_editor.connection
        if connection.alias not in conf.aliases() or not router.allow_migrate(connection.alias, app_label):
            return
        conf.connection(connection.alias)
        if schema_editor.collect_sql:
            for statement in migrate.statements(conf.schema(), first=self.number, grants_to=self.number):
                schema_editor.execute(statement, params=None)
        else:
            upgrade.apply(connection, self.number)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """Does nothing, because the tables hold jobs. `DROP SCHEMA rota CASCADE` removes them permanently."""

    def describe(self) -> str:
        """Returns the description that `manage.py migrate --plan` prints."""
        return f"Rota's migration {self.number:04}"


def migration(number: int, *, after: str) -> type[Any]:
    """Returns the Django migration that applies Rota's migration of this number, after the one with that name."""

    class Migration(migrations.Migration):
        dependencies = (("rota", after),)
        operations = (RotaStep(number),)

    return Migration
