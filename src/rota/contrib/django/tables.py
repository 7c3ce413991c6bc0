"""Creates and empties Rota's tables on a Django connection."""

from typing import Any

from rota.contrib.django import conf
from rota.contrib.migrating import IS_NEW
from rota.io.postgres import migrate


def holds_jobs(connection: Any) -> bool:
    """Whether this connection is to a database in ROTA_DATABASE or ROTA_DATABASES, and that is PostgreSQL."""
    return bool(connection.alias in conf.aliases() and connection.vendor == "postgresql")


def apply_migrations(connection: Any, *, first: int = 1, last: int | None = None) -> None:
    """Applies the pending ones of Rota's migrations in this range, in the caller's transaction."""
    with connection.cursor() as cursor:
        cursor.execute(IS_NEW.format(conf.schema()))
        (is_new,) = cursor.fetchone()
        for statement in migrate.statements(conf.schema(), first=1 if is_new else first, last=last, is_new=is_new):
            cursor.execute(statement)


def existing(connection: Any) -> list[str]:
    """Returns the quoted names of Rota's tables in this database, without the table that records its migrations."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT tablename FROM pg_catalog.pg_tables WHERE schemaname = %s", [conf.schema()])
        found = {name for (name,) in cursor.fetchall()}
    return [f'"{conf.schema()}"."{name}"' for name in migrate.table_names() if name in found]


def flush_sql(connection: Any) -> list[str]:
    """Returns the statements that empty Rota's tables, or none if this is another database."""
    # TRUNCATE would lock the tables one after the other, and could deadlock with a running worker.
    return [f"DELETE FROM {table};" for table in existing(connection)] if holds_jobs(connection) else []  # noqa: S608
