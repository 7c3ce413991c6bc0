"""The prctl(2) settings that Rota uses. On a system without them, such as macOS, these functions do nothing."""

import ctypes
import os
import signal
import sys
from typing import Final

PR_SET_PDEATHSIG: Final = 1
PR_GET_PDEATHSIG: Final = 2
PR_SET_DUMPABLE: Final = 4
PR_SET_NAME: Final = 15
PR_SET_CHILD_SUBREAPER: Final = 36

# Resolved at import, because the dynamic loader is not safe to call between fork and exec.
_prctl: Final = getattr(ctypes.CDLL(None), "prctl", None) if sys.platform == "linux" else None


def has_prctl() -> bool:
    """Returns whether prctl works. A container's system call filter can refuse it on Linux too."""
    return _prctl is not None and _prctl(PR_GET_PDEATHSIG, ctypes.byref(ctypes.c_int()), 0, 0, 0) == 0


def set_parent_death_signal(number: signal.Signals, *, parent: int, exit_status: int) -> None:
    """Makes the kernel signal this process when its parent exits. The setting survives exec.

    Args:
        number: The signal to receive.
        parent: The id of the process that started this one.
        exit_status: The status to exit with if the parent has already exited, in which case no signal would come.
    """
    if _prctl is not None:
        _prctl(PR_SET_PDEATHSIG, int(number), 0, 0, 0)
        if os.getppid() != parent:
            os._exit(exit_status)


def become_subreaper() -> bool:
    """Makes this process, instead of init, adopt its orphaned descendants. A forked child does not inherit this.

    Returns:
        Whether it does. Without /proc it does not, because it would wait for orphans that it cannot find and kill.
    """
    return _prctl is not None and os.path.exists("/proc/self") and _prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0


def set_name(name: str) -> None:
    """Sets the name that `top` and `pstree` show, of at most 15 bytes. Call it in the main thread."""
    if _prctl is not None:
        _prctl(PR_SET_NAME, name.encode(), 0, 0, 0)


def hide_from_same_user() -> None:
    """Hides the memory, environment and open files of this process from other processes of the same user.

    An exec server needs this because its commands run as the same user, and a malicious input may take one over. It
    also disables core dumps. Programs that this process starts are not affected. Nothing is hidden from root, so run
    an exec server as a user of its own.
    """
    if _prctl is not None:
        _prctl(PR_SET_DUMPABLE, 0, 0, 0, 0)
