"""A job object: a group of processes that cannot leave it, and that Windows ends when this process does."""

import contextlib
import sys
import threading
import time
from typing import Final

assert sys.platform == "win32"

import win32api
import win32con
import win32job

from rota.io.windows.errors import as_os_error

TERMINATED: Final = 0xC000013A
"""The exit status of a process that `terminate` has ended. Windows uses it for Ctrl-C."""
EXIT_S_MAX: Final = 10.0
"""How long to wait for terminated processes. One that is stuck in a driver may never exit."""
EXIT_POLL_S: Final = 0.005
_LIMITS: Final = (
    win32job.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
    | win32job.JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION  # instead of waiting in a dialog
    | win32job.JOB_OBJECT_LIMIT_JOB_MEMORY
)


class JobObject:
    """An empty job object. Its methods may raise `OSError`.

    Args:
        memory_bytes: The memory that its processes may commit together.
        low_priority: Whether they yield the CPU to other programs.
    """

    def __init__(self, *, memory_bytes: int, low_priority: bool) -> None:
        self.is_low_priority = low_priority
        # A thread that measures the job may outlast its command, and must not use the number of a closed handle.
        self._lock = threading.Lock()
        with as_os_error():
            # No other process inherits this handle, so the end of this process closes the job.
            self._handle = win32job.CreateJobObject(None, "")
            limits = win32job.QueryInformationJobObject(self._handle, win32job.JobObjectExtendedLimitInformation)
            limits["BasicLimitInformation"]["LimitFlags"] = _LIMITS
            limits["JobMemoryLimit"] = memory_bytes
            win32job.SetInformationJobObject(self._handle, win32job.JobObjectExtendedLimitInformation, limits)

    @property
    def handle(self) -> int:
        """The handle, for `rota.io.windows.process`."""
        return int(self._handle)

    def pids(self) -> tuple[int, ...]:
        """Returns the processes of the job. There are none once it is closed."""
        with self._lock, contextlib.suppress(OSError), as_os_error():
            return tuple(win32job.QueryInformationJobObject(self._handle, win32job.JobObjectBasicProcessIdList))
        return ()

    def terminate(self) -> None:
        """Starts to end all processes."""
        with self._lock, contextlib.suppress(OSError), as_os_error():
            win32job.TerminateJobObject(self._handle, TERMINATED - (1 << 32))  # pywin32 takes a signed number.

    def wait_until_empty(self) -> None:
        """Blocks until the processes have exited, and so have closed their files."""
        deadline = time.monotonic() + EXIT_S_MAX
        while self.pids() and time.monotonic() < deadline:
            time.sleep(EXIT_POLL_S)

    def close(self) -> None:
        """Closes the job, which ends its processes. Safe to repeat."""
        with self._lock:
            self._handle.Close()


def suppress_error_dialogs() -> None:
    """Makes a program that this process starts exit if it cannot be loaded, instead of waiting in a dialog."""
    win32api.SetErrorMode(win32con.SEM_FAILCRITICALERRORS | win32con.SEM_NOGPFAULTERRORBOX)


def system_environment() -> dict[str, str]:
    """Returns the variable that Windows's own libraries need."""
    return {"SystemRoot": win32api.GetWindowsDirectory()}
