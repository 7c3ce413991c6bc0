"""Resets signal handling in processes that the application forks.

An event loop receives signals through a pipe, and a forked child shares that pipe with its parent (`multiprocessing`
forks by default on Linux). A SIGTERM sent to the child, as `Pool` does, would then stop the parent too. A child would
also inherit a handler that ignores signals. These hooks give it the default behaviour instead.
"""

import os
import signal
import threading
from typing import Final

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""The signals that request a shutdown."""

_before_fork: Final = threading.local()
"""The signal mask that each thread had before it forked."""
_registered: Final = threading.Event()


def reset_signals_in_forks() -> None:
    """Makes every process forked from this one start with default signal handling. Safe to repeat."""
    if not _registered.is_set():
        _registered.set()
        os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset_in_child)


def ignore_signal(*_: object) -> None:
    """A signal handler that does nothing. Unlike `SIG_IGN`, it is not inherited by a program that is started."""


def ignore_stop_signals() -> None:
    """Ignores the stop signals in this process, but not in the processes that it starts. Call it in the main thread."""
    for number in STOP_SIGNALS:
        signal.signal(number, ignore_signal)
        # Restart interrupted system calls, because not every library handles EINTR.
        signal.siginterrupt(number, False)
    reset_signals_in_forks()


def _block() -> None:
    # A signal that arrives right after the fork stays pending until the child has reset its handlers.
    _before_fork.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _before_fork.mask)


def _reset_in_child() -> None:
    signal.set_wakeup_fd(-1)
    for number in STOP_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler if number is signal.SIGINT else signal.SIG_DFL)
    _unblock()
