"""Marks a process, so that its descendants can be recognized after they have become orphans (Linux).

The mark is the value of a resource limit that the kernel does not enforce. Unlike a process group or an environment
variable, it survives `setsid` and `env -i`, and it needs no privileges.
"""

import contextlib
import os
import resource
import signal
import sys
from typing import Final

import psutil

RLIMIT_LOCKS: Final = 10
_LIMITS: Final = (RLIMIT_LOCKS, resource.RLIMIT_RSS) if sys.platform == "linux" else ()
"""The second is for a system that does not let a process set the first."""


def new_mark() -> int:
    """Returns a unique mark. It is too large to restrict a program that reads the limit."""
    return 1 << 56 | int.from_bytes(os.urandom(7))


def set_mark(mark: int) -> None:
    """Marks this process and its future descendants, and starts a new session."""
    os.setsid()
    for limit in _LIMITS:
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(limit, (mark, resource.getrlimit(limit)[1]))
            return


def marks_of(pid: int) -> set[int]:
    """Returns a process's mark, among other numbers. Its session ID is one: it is readable for a setuid program too."""
    found = set()
    with contextlib.suppress(OSError):
        found.add(os.getsid(pid))
    for limit in _LIMITS:
        with contextlib.suppress(OSError, ValueError):
            found.add(resource.prlimit(pid, limit)[0])
    return found


def kill_marked(mark: int) -> bool:
    """Kills the processes with this mark, and returns whether any was running. It reads the whole process table."""
    killed = False
    with contextlib.suppress(OSError, IndexError):  # The table is hidden.
        for pid in psutil.pids():
            with contextlib.suppress(OSError, psutil.Error):
                if mark in marks_of(pid) and psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                    os.kill(pid, signal.SIGKILL)
                    killed = True
    return killed
