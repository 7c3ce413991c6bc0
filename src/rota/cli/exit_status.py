"""Turns the error that ends a command into a message and an exit status."""

import contextlib
import sys
import traceback
from collections.abc import Iterator
from typing import Final, NoReturn

import click

from rota.errors import DatabaseAway, RotaError, SettingsError
from rota.io.terminal import discard
lazy from rota.cli import messages
lazy from rota.io.importing import ProgramImportError
lazy from rota.io.logs.redaction import redact_whole

INTERRUPTED: Final = 130
"""The exit status after SIGINT, as shells report it."""


@contextlib.contextmanager
def exiting_on_error(*, as_json: bool = False) -> Iterator[None]:
    """Prints an error of the block and raises `SystemExit`. Without `as_json`, an unexpected error propagates."""
    try:
        yield
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except Exception as error:
        if not (as_json or isinstance(error, RotaError | OSError)):
            raise
        _fail(error, as_json=as_json)


def _fail(error: Exception, *, as_json: bool) -> NoReturn:
    message, error_type, status, trace = str(error), type(error).__name__, 1, None
    if isinstance(error, SettingsError):
        status = 2
        trace = error.traceback if isinstance(error, ProgramImportError) else None
    elif isinstance(error, DatabaseAway) and isinstance(error.__cause__, OSError):
        # Nothing listens at the address. A server that refuses the connection gives its own reason.
        message += " Check that it is running and that ROTA_DSN is correct."
    elif isinstance(error, OSError):
        discard()
        message += "."
    elif isinstance(error, click.ClickException):
        message, error_type, status = error.format_message(), "UsageError", error.exit_code
    elif not isinstance(error, RotaError):
        message, trace = redact_whole(message), redact_whole("".join(traceback.format_exception(error)))
    messages.fail(message, error_type=error_type, status=status, as_json=as_json, traceback=trace)
