"""Renews what a kombu connection holds, while its program does other things."""

import os
import threading
from collections.abc import Callable
from typing import Final

from rota.errors import DatabaseError

RETRY_S: Final = 2.0


class Renewer:
    """Calls a function at an interval in a thread, until it returns False.

    A forked process inherits the connection but not what that holds, so there `is_own` is False.
    """

    def __init__(self, renew: Callable[[], bool]) -> None:
        self._renew, self._pid = renew, os.getpid()
        self._is_running = self._is_wanted = False
        self._lock, self._woken = threading.Lock(), threading.Event()

    @property
    def is_own(self) -> bool:
        """Whether this process has started the renewals."""
        return self._pid == os.getpid()

    def start(self, every_s: float) -> None:
        """Makes sure that the function is called again."""
        if not self.is_own:
            self._pid, self._is_running = os.getpid(), False
            self._lock, self._woken = threading.Lock(), threading.Event()
        with self._lock:
            was_running, self._is_running, self._is_wanted = self._is_running, True, True
        if not was_running:
            threading.Thread(target=self._run, args=(every_s,), name="rota-kombu", daemon=True).start()

    def wake(self) -> None:
        """Calls the function early, so that the thread of a closed connection ends."""
        if self._is_running and self.is_own:
            self._woken.set()

    def _run(self, every_s: float) -> None:
        wait_s = every_s
        while True:
            self._woken.wait(wait_s)
            self._woken.clear()
            self._is_wanted = False
            try:
                has_more, wait_s = self._renew(), every_s
            except DatabaseError:
                has_more, wait_s = True, min(RETRY_S, every_s)
            with self._lock:
                if not (has_more or self._is_wanted):
                    self._is_running = False
                    return
