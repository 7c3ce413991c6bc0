"""`--database`: selects one of several named databases, for every command that has `--dsn`."""

from typing import Final

import click

given: str | None = None
"""The name on this process's command line."""


def _remember(_context: click.Context, _parameter: click.Parameter, name: str | None) -> None:
    global given  # noqa: PLW0603 - the option belongs to no command's function
    if name is not None:
        given = name


OPTION: Final = click.Option(
    ["--database"],
    callback=_remember,
    expose_value=False,
    metavar="NAME",
    help="One of several named databases. Default: ROTA_DATABASE.",
)
