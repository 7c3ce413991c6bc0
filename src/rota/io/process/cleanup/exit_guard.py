"""Keeps the exit hooks of one process from destroying what other processes use or have written.

A refused call raises `PermissionError` in the hook. The checks are audit hooks, which are added only at the exit.
"""

import atexit
import contextlib
import fcntl
import os
import sys
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache
from typing import Any, Final

from rota.io.logs.log import get_logger
from rota.io.process.cleanup import own_files

_STARTED_AT: Final = time.time()

log = get_logger("rota.processes")


class NotOwned(PermissionError):
    """An exit hook has tried to delete, overwrite or signal something of another process."""


def protect_parent(*, processes: Collection[int] = (), connections: Mapping[int, int] | None = None) -> None:
    """Lets the hooks that are registered so far delete only what this process has created.

    Args:
        processes: The parent's other children, which the hooks must not signal.
        connections: The inode of each descriptor that is a connection of the parent, which the hooks must not end.
    """
    # Hooks run in reverse order, so this one precedes exactly those.
    atexit.register(_guard_parent, processes, connections or {})


def protect_output(descriptors: Iterable[int]) -> None:
    """From here on, this process may append to a file that has changed since it started, but not overwrite it."""
    _log_refusals()
    for fd in descriptors:
        with contextlib.suppress(OSError):
            if fd not in range(3) and not fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND:
                _disconnect(fd)
    _audit("open", lambda path, _mode, flags: _check_overwrite(path) if flags & os.O_TRUNC else None)
    _audit("os.rename", lambda _source, path, *_: _check_overwrite(path))


def _guard_parent(processes: Collection[int], connections: Mapping[int, int]) -> None:
    def check_signal(pid: int, number: int) -> None:
        if number and pid in processes:
            raise NotOwned(f"process {pid}")

    _log_refusals()
    for event in ("os.remove", "os.rmdir", "shutil.rmtree") if own_files.is_tracking() else ():
        _audit(event, _check_deletion)
    for event in ("os.kill", "os.killpg"):
        _audit(event, check_signal)
    for fd, inode in connections.items():
        with contextlib.suppress(OSError):
            if os.fstat(fd).st_ino == inode:
                _disconnect(fd)


def _audit(wanted: str, check: Callable[..., None]) -> None:
    sys.addaudithook(lambda event, args: check(*args) if event == wanted else None)


def _check_deletion(path: Any, folder: int | None = None) -> None:
    # A name in an open folder comes from `rmtree`, whose root has been checked.
    if folder in (None, -1) and os.path.lexists(name := own_files.absolute(path)) and not own_files.owns(name):
        raise NotOwned(name)


def _check_overwrite(path: Any) -> None:
    if not isinstance(path, int) and os.path.isfile(path):
        found = os.stat(path)
        if found.st_size and found.st_mtime >= _STARTED_AT:
            raise NotOwned(own_files.absolute(path))


def _disconnect(fd: int) -> None:
    with open(os.devnull, "r+b") as nothing:
        os.dup2(nothing.fileno(), fd, inheritable=False)


@cache
def _log_refusals() -> None:
    """Replaces the traceback that `atexit` or `weakref.finalize` would print."""
    unraisable, uncaught = sys.unraisablehook, sys.excepthook

    def logged(error: BaseException | None) -> bool:
        if refused := isinstance(error, NotOwned):
            log.info("an exit hook was stopped at something that another process uses", target=str(error))
        return refused

    sys.unraisablehook = lambda report: logged(report.exc_value) or unraisable(report)
    sys.excepthook = lambda kind, error, trace: logged(error) or uncaught(kind, error, trace)
