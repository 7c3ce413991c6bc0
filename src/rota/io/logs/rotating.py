"""A runner's activity log: its most recent events, in rotating files of bounded size.

It shows the owner of a machine why it was busy, and a desktop app can attach it to a bug report. It records the names
and outcomes of ops, but never their arguments, URL query strings, tokens or signatures.
"""

import json
import logging
from datetime import UTC, datetime
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Any, Final

from rota.io.logs.log import redact

FILE_NAME: Final = "runner.log"
FILE_BYTES_MAX: Final = 1024 * 1024
OLDER_COUNT: Final = 3
"""The number of rotated files. With the current one they hold 4 MiB, or about 20,000 events."""
VALUE_CHARS_MAX: Final = 2000


class RotatingLog:
    """Writes the events of one runner to `folder`, or discards them if that is None.

    Write errors, such as a full disk, lose the event and are otherwise ignored.
    """

    def __init__(self, folder: Path | None, *, file_bytes_max: int = FILE_BYTES_MAX) -> None:
        self._handler: logging.Handler | None = None
        if folder is not None:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._handler = _SilentHandler(
                folder / FILE_NAME, maxBytes=file_bytes_max, backupCount=OLDER_COUNT, encoding="utf-8", delay=True
            )
            self._handler.setFormatter(logging.Formatter("%(message)s"))

    def write(self, event: str, **fields: Any) -> None:
        """Adds an event."""
        if self._handler is None:
            return
        line: dict[str, object] = {"at": datetime.now(UTC).isoformat(timespec="milliseconds"), "event": event}
        line |= {name: value if isinstance(value, int | float) else _loggable(value) for name, value in fields.items()}
        record = logging.LogRecord("rota.runner", logging.INFO, "", 0, json.dumps(line), None, None)
        self._handler.handle(record)

    def close(self) -> None:
        """Closes the file. Safe to repeat."""
        if self._handler is not None:
            self._handler.close()


class _SilentHandler(RotatingFileHandler):
    def handleError(self, record: logging.LogRecord) -> None:
        """Ignores the error, because a failure to log must not stop any work."""


def _loggable(value: object) -> str:
    return redact(str(value))[:VALUE_CHARS_MAX]
