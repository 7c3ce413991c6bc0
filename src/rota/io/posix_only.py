"""Refuses, in one line, the parts of Rota that do not run on Windows."""

import os

from rota.errors import SettingsError


def is_posix() -> bool:
    """Returns whether this system has the processes and signals that workers and the other services need."""
    return hasattr(os, "fork")


def require_posix(what: str) -> None:
    """Raises `SettingsError` unless `is_posix`. `what` is the subject of its message, such as "A worker"."""
    if not is_posix():
        raise SettingsError(f"{what} does not run on Windows. Run it in WSL 2.")
