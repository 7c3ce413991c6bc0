"""A timer that interrupts blocking code in the main thread."""

import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

DELAY_S_MIN: Final = 1e-6
"""The shortest delay of the timer. Zero turns it off."""


@contextmanager
def ringing(handler: Callable[..., None], *, after_s: float, repeat_s: float) -> Iterator[None]:
    """Calls `handler` as a signal handler during the block. A running timer, such as a test's, continues afterwards.

    Args:
        handler: It gets a function that sets the timer again, from a delay and an interval, and then the arguments of a
            signal handler.
        after_s: The delay before the first call.
        repeat_s: The interval of further calls.
    """
    set_timer = partial(signal.setitimer, signal.ITIMER_REAL)
    began = time.monotonic()
    previous_s, interval_s = set_timer(0)
    previous = signal.signal(signal.SIGALRM, partial(handler, set_timer))
    set_timer(after_s, repeat_s)
    try:
        yield
    finally:
        set_timer(0)
        signal.signal(signal.SIGALRM, signal.SIG_DFL if previous is None else previous)
        if previous_s:
            set_timer(max(previous_s - (time.monotonic() - began), DELAY_S_MIN), interval_s)
