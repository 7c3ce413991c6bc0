"""Reports a value that is accepted although its reader gets it in another form."""

import logging
from functools import lru_cache

_log = logging.getLogger("rota.payloads")


@lru_cache(maxsize=1024)
def warn_once(message: str) -> None:
    """Logs a warning that this process has not logged lately. Python's warnings would be errors in many test suites."""
    _log.warning(message)
