"""Runs the statements in a package of .sql files on a database."""

from collections.abc import Coroutine
from typing import Any

from rota.io.postgres.database import Connection, Database, parameter_order, statement


class Statements:
    """The .sql files of one package, bound to one database and its schema.

    Args:
        database: The database that runs the statements.
        package: The dotted name of the package that contains the files.
    """

    def __init__(self, database: Database, package: str) -> None:
        self.database = database
        self._package = package
        self._schema = database.target.schema

    def text(self, name: str) -> str:
        """Returns the text of the file `name`, with the schema filled in."""
        return statement(self._package, name, self._schema)

    def fetch(
        self, name: str, /, *args: Any, conn: Connection | None = None, **named: Any
    ) -> Coroutine[Any, Any, list[Any]]:
        """Runs the file `name` on `conn`, or on a pooled connection, and returns its rows. Await the result.

        The file has either numbered parameters, for `args`, or named ones.

        Raises:
            TypeError: A named parameter is missing or unknown.
        """
        # Not an `async def`: that would add a coroutine to every statement.
        values = [named[parameter] for parameter in parameter_order(self._package, name, *named)]
        return self.database.fetch(self.text(name), *args, *values, conn=conn)
