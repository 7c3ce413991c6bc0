"""The console events that request a shutdown: Ctrl-C, and Ctrl-Break in place of SIGTERM, which Windows never sends."""

import asyncio
import signal
import sys
from collections.abc import Callable
from types import FrameType
from typing import Final

assert sys.platform == "win32"

_ON_LINUX: Final = (
    "SIGHUP",
    "SIGINT",
    "SIGQUIT",
    "SIGILL",
    "SIGTRAP",
    "SIGABRT",
    "SIGBUS",
    "SIGFPE",
    "SIGKILL",
    "SIGUSR1",
    "SIGSEGV",
    "SIGUSR2",
    "SIGPIPE",
    "SIGALRM",
    "SIGTERM",
    "SIGSTKFLT",
    "SIGCHLD",
    "SIGCONT",
    "SIGSTOP",
    "SIGTSTP",
    "SIGTTIN",
    "SIGTTOU",
    "SIGURG",
    "SIGXCPU",
    "SIGXFSZ",
    "SIGVTALRM",
    "SIGPROF",
    "SIGWINCH",
    "SIGIO",
    "SIGPWR",
    "SIGSYS",
)
"""The signals 1 to 31."""


def stop_signals() -> list[signal.Signals]:
    """Returns the signals as which Python reports these events."""
    return [signal.SIGBREAK, signal.SIGINT]


def is_hangup(number: signal.Signals) -> bool:
    """Returns False: Windows ends a process whose console closes."""
    return False


def on_stop_signals(handler: Callable[[signal.Signals], object]) -> None:
    """Makes the running event loop call `handler` for each stop signal."""
    loop = asyncio.get_running_loop()

    def on_signal(number: int, _frame: FrameType | None) -> None:
        if loop.is_closed():
            raise KeyboardInterrupt
        loop.call_soon_threadsafe(handler, signal.Signals(number))

    for number in stop_signals():
        signal.signal(number, on_signal)


def number_of(name: str) -> int | None:
    """Returns the number that a signal has on Linux, where workers and exec servers run, or None if it is unknown."""
    return _ON_LINUX.index(name) + 1 if name in _ON_LINUX else None
