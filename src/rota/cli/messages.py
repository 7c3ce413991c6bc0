"""Errors and warnings on standard error: one line of text, or one JSON object if the command has `--json`.

Standard output holds results only, so that `| jq` and `> file` never take an error for a result.
"""

import contextlib
import json
import sys
from typing import NoReturn

from rota.formats.text import visible
from rota.io import terminal


def fail(message: str, *, error_type: str, status: int, as_json: bool, traceback: str | None = None) -> NoReturn:
    """Reports an error and exits with `status`."""
    if as_json:
        details = {} if traceback is None else {"traceback": traceback}
        _write(json.dumps({"error": message, "type": error_type, "status": status, **details}))
        sys.exit(status)
    if traceback is not None:
        _write(visible(traceback.rstrip().expandtabs()))
    terminal.fail(message, status=status)


def warn(message: str, *, as_json: bool) -> None:
    """Reports a probable mistake. The command continues."""
    _write(json.dumps({"warning": message}) if as_json else f"rota: warning: {visible(message)}")


def _write(line: str) -> None:
    with contextlib.suppress(OSError):  # The exit status must not depend on a closed pipe.
        sys.stderr.write(line + "\n")
        sys.stderr.flush()
