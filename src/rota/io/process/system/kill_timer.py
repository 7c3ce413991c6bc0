"""A kernel timer that sends a signal to its own process, by default SIGKILL (Linux).

No thread has to run for it, so it works while C code holds the GIL and while the process is stopped. It also counts the
time that the machine is suspended.
"""

import ctypes
import signal
import struct
import sys
import threading
from math import inf
from typing import Final

from rota.io.clock import lease_clock

CLOCK_BOOTTIME: Final = 7
"""Linux's id of the clock that `rota.io.clock` uses."""
SIGEV_SIGNAL: Final = 0
SIGEV_THREAD: Final = 2
SIGEV_THREAD_ID: Final = 4
TIMER_ABSTIME: Final = 1
NS: Final = 1_000_000_000
WITHDRAW_LEAD_S: Final = 1.0
"""How long before its time a `SuspensionTimer` is withdrawn, at most. A busy machine must get to start a thread."""
_TIMES: Final = struct.Struct("4l")
"""`struct itimerspec`: the seconds and nanoseconds of the interval, and then of the time."""


class _Event(ctypes.Structure):
    """`struct sigevent`, which has 64 bytes."""

    _fields_ = (
        ("value", ctypes.c_void_p),
        ("number", ctypes.c_int),
        ("notify", ctypes.c_int),
        ("thread", ctypes.c_int),
        ("rest", ctypes.c_char * 44),
    )


class _Call(ctypes.Structure):
    """`struct sigevent` for SIGEV_THREAD: the C library calls `function(value)` in a new thread."""

    _fields_ = (
        ("value", ctypes.c_void_p),
        ("number", ctypes.c_int),
        ("notify", ctypes.c_int),
        ("function", ctypes.c_void_p),
        ("rest", ctypes.c_char * 48),
    )


class KillTimer:
    """One kill timer. Forked children do not inherit it. It does nothing on a platform without such timers.

    Args:
        number: The signal. Any but SIGKILL goes to the thread that creates the timer, and interrupts its system call.
        deletes: Another timer, which this one deletes instead of sending a signal.
    """

    def __init__(self, number: int = signal.SIGKILL, *, deletes: KillTimer | None = None) -> None:
        self._timer = ctypes.c_void_p()
        self._libc: ctypes.CDLL | None = None
        if sys.platform == "linux":
            notify = SIGEV_SIGNAL if number == signal.SIGKILL else SIGEV_THREAD_ID
            libc = ctypes.CDLL(None)
            event: ctypes.Structure = _Event(None, number, notify, threading.get_native_id())
            # Old C libraries have it in librt instead.
            if hasattr(libc, "timer_create") and (deletes is None or deletes._libc is not None):
                if deletes is not None:
                    event = _Call(deletes._timer, 0, SIGEV_THREAD, ctypes.cast(libc.timer_delete, ctypes.c_void_p))
                result = libc.timer_create(CLOCK_BOOTTIME, ctypes.byref(event), ctypes.byref(self._timer))
                self._libc = libc if result == 0 else None

    @property
    def exists(self) -> bool:
        """Whether the kernel has created the timer, and it is not closed."""
        return self._libc is not None

    def set(self, at: float, *, repeat_s: int = 0) -> None:
        """Arms the timer for a time on the lease clock. `inf` disarms it."""
        if self._libc is not None:
            at_ns = 0 if at == inf else max(1, int(at * NS))
            times = _TIMES.pack(repeat_s, 0, at_ns // NS, at_ns % NS)
            self._libc.timer_settime(self._timer, TIMER_ABSTIME, times, None)

    def close(self) -> None:
        """Deletes the timer, because the kernel limits their number per user. Safe to repeat."""
        libc, self._libc = self._libc, None
        if libc is not None:
            libc.timer_delete(self._timer)


class SuspensionTimer:
    """A kill timer that fires only if the process is suspended at its time.

    A process in which C code holds the GIL cannot move a timer. So shortly before that time, a thread of the C library,
    which needs no GIL, deletes the timer. In a suspended process that thread does not run.
    """

    def __init__(self) -> None:
        self._spent: list[tuple[float, KillTimer]] = []
        self._create()

    def _create(self) -> None:
        self._kill = KillTimer()
        self._withdrawal = KillTimer(deletes=self._kill)
        self._at = self._movable_until = inf

    def set(self, at: float) -> None:
        """Arms the timer for a time on the lease clock. `inf` disarms it."""
        if at == self._at:
            return
        now = lease_clock()
        if now >= self._movable_until:
            # The deletion may be under way, so both timers are left alone until their time has passed.
            self._spent.append((self._at, self._withdrawal))
            while self._spent and self._spent[0][0] < now:
                self._spent.pop(0)[1].close()
            self._create()
        lead_s = min(WITHDRAW_LEAD_S, (at - now) / 4)
        self._at, self._movable_until = at, at - 2 * lead_s
        self._kill.set(at)
        self._withdrawal.set(at - lead_s)
