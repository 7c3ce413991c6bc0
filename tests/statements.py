"""For tests that run the queue's statements themselves."""

from rota.io.postgres.database import _resolved
from rota.io.postgres.statements import Statements


def parameter_names(name):
    """Returns the named parameters of a statement, in the order of their numbers."""
    return _resolved("rota.queue.io.sql", name)[1]


def number_of(name, parameter):
    """Returns a named parameter as it appears in the loaded text of a statement, such as `$3`."""
    return f"${parameter_names(name).index(parameter) + 1}"


def arguments(name, /, **given):
    """Returns the arguments for a statement with named parameters. Those that are not given are null."""
    values = dict.fromkeys(parameter_names(name)) | given
    assert len(values) == len(parameter_names(name)), f"{name} lacks one of {list(given)}"
    return list(values.values())


def run_on(sql, conn):
    """Makes a `Statements` use only this connection, until `del sql.fetch`."""
    sql.fetch = lambda name, /, *args, **named: Statements.fetch(sql, name, *args, **named | {"conn": conn})
