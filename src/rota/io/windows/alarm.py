"""A timer that interrupts blocking code in the main thread. See `rota.io.posix.alarm`.

Windows has no timer signal, so a thread raises SIGINT, the only signal that ends `time.sleep` there. A wait for a lock,
a socket or a process is not interrupted: the handler runs when that wait ends.
"""

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from queue import Empty, SimpleQueue
from types import FrameType
from typing import Final

assert sys.platform == "win32"

DELAY_S_MIN: Final = 1e-6


class _Timer:
    """The thread that raises the signal.

    Attributes:
        is_due: Whether it has raised a signal that has not been handled. Any other SIGINT is a Ctrl-C.
    """

    def __init__(self) -> None:
        self.is_due = False
        # Unlike a lock, this queue may be used by a signal handler.
        self._settings: SimpleQueue[tuple[float, float] | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="rota-alarm", daemon=True)
        self._thread.start()

    def set(self, after_s: float, repeat_s: float = 0) -> None:
        self._settings.put((after_s, repeat_s))

    def close(self) -> None:
        self._settings.put(None)
        self._thread.join()

    def _run(self) -> None:
        after_s = repeat_s = 0.0
        while True:
            try:
                setting = self._settings.get(timeout=min(after_s, threading.TIMEOUT_MAX) or None)
            except Empty:
                self.is_due, after_s = True, repeat_s
                signal.raise_signal(signal.SIGINT)
                continue
            if setting is None:
                return
            after_s, repeat_s = setting


@contextmanager
def ringing(handler: Callable[..., None], *, after_s: float, repeat_s: float) -> Iterator[None]:
    """Calls `handler` as a signal handler during the block. Ctrl-C keeps its effect."""
    previous, timer = signal.getsignal(signal.SIGINT), _Timer()

    def on_signal(number: int, frame: FrameType | None) -> None:
        if timer.is_due:
            timer.is_due = False
            handler(timer.set, number, frame)
        elif callable(previous):
            previous(number, frame)
        elif previous != signal.SIG_IGN:
            raise KeyboardInterrupt

    signal.signal(signal.SIGINT, on_signal)
    timer.set(after_s, repeat_s)
    try:
        yield
    finally:
        try:
            timer.close()
        finally:
            # This first handles a signal that the timer has just raised.
            signal.signal(signal.SIGINT, signal.SIG_DFL if previous is None else previous)
