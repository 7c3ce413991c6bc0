"""Records the files and folders that this process creates, to tell them from those of its parent and its siblings."""

import contextlib
import os
from collections.abc import Callable
from functools import cache
from pathlib import PurePath
from typing import Any, Final

from rota.io.at_fork import after_fork_in_child
from rota.io.process.cleanup import audit

PATHS_MAX: Final = 1000
"""How many of the first paths are remembered, and at least how many of the latest."""

_created: Final[list[str]] = []


def on_creation(listener: Callable[[str, bool], None]) -> list[Callable[[], None]]:
    """Reports each path that is about to be created, and whether the call would fail if it existed.

    Returns:
        The functions that end the reports.
    """

    def report(path: Any, exclusive: bool) -> None:
        with contextlib.suppress(OSError, TypeError, ValueError):  # A descriptor, or the call itself will fail.
            name = absolute(path)
            if "__pycache__" not in name and ".pyc." not in name and not os.path.lexists(name):
                listener(name, exclusive)

    def on_open(path: object, _mode: object, flags: int) -> None:
        if flags & os.O_CREAT:
            report(path, bool(flags & os.O_EXCL))

    return [
        audit.listen("open", on_open),
        audit.listen("os.mkdir", lambda path, *_: report(path, True)),
        audit.listen("os.rename", lambda _source, path, *_: report(path, False)),
        audit.listen("sqlite3.connect", lambda path: report(path, False)),
    ]


@cache
def track() -> None:
    """Starts the record. A fork starts with an empty one."""
    on_creation(_add)
    after_fork_in_child(_created.clear)


def _add(path: str, _exclusive: bool) -> None:
    _created.append(path)
    if len(_created) > 3 * PATHS_MAX:
        del _created[PATHS_MAX:-PATHS_MAX]


def owns(path: str) -> bool:
    """Returns whether this process has created an absolute path, or a folder that contains it."""
    return not {path, *map(str, PurePath(path).parents)}.isdisjoint(_created)


def owns_any() -> bool:
    """Returns whether anything that this process has created still exists."""
    return any(map(os.path.lexists, _created))


def absolute(path: Any) -> str:
    """Returns a path in the form in which it is recorded."""
    return os.path.abspath(os.fsdecode(path))
