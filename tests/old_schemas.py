"""Builds the schemas of earlier releases. Rota itself creates only the current one."""

import psycopg

from rota.io.postgres import migrate
from rota.io.postgres.migration_sql import begin, record


def archived_sql(last, *, first=1, schema="rota"):
    """Returns the SQL of these archived migrations, for one transaction."""
    steps = migrate.migrations(schema)[first - 1 : last]
    return "\n".join([begin(schema), *(f"{step.text}\n;{record(schema, step)}" for step in steps)])


def install_archived(dsn, last):
    with psycopg.connect(dsn) as conn:
        conn.execute(archived_sql(last))
