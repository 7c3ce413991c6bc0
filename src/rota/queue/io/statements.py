"""Access to the queue's statements, the files under `sql/`."""

from typing import Any, Final

from rota.io.postgres.database import Database, parameter_order, statement
from rota.io.postgres.statements import Statements

_PACKAGE: Final = "rota.queue.io.sql"


def queue_statements(database: Database) -> Statements:
    """Returns the queue's statements, bound to `database`."""
    return Statements(database, _PACKAGE)


def queue_sql(name: str, schema: str) -> str:
    """Returns the text of one statement, for code that runs it on the application's own connection."""
    return statement(_PACKAGE, name, schema)


def queue_arguments(name: str, /, **named: Any) -> list[Any]:
    """Returns the arguments for the text of a statement with named parameters."""
    return [named[parameter] for parameter in parameter_order(_PACKAGE, name, *named)]
