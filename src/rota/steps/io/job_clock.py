"""Keeps the waits for threads, which Rota imposes on a run, from using the job's time."""

import asyncio
import math
import threading
import time
from collections.abc import Callable
from typing import Final

from rota.steps.io.services import StepServices

PAUSE_S: Final = 0.005
POLL_S_MAX: Final = 0.1
"""The longest pause between two checks of a thread that must stop."""
UNCOUNTED_S_MAX: Final = 600.0
"""A longer wait uses the job's time, so that a function which never returns makes the job time out or stall."""


class JobClock:
    """Pauses the timeout of one run while any of its branches waits. Thread-safe."""

    def __init__(self, services: StepServices) -> None:
        self._services = services
        self._lock = threading.RLock()
        self._holds = 0

    def hold(self, *, paused: bool) -> None:
        """Begins or ends one wait."""
        with self._lock:
            was_paused = self._holds > 0
            self._holds += 1 if paused else -1
            if was_paused != (self._holds > 0):
                self._services.hold_timeout(paused=paused)

    async def wait_until(self, has_stopped: Callable[[], bool], *, blocking: bool, most_s: float = math.inf) -> None:
        """Waits until abandoned tries have stopped, or for `most_s`. The job neither times out nor stalls meanwhile."""
        pause_s, began, is_held = PAUSE_S, time.monotonic(), False
        try:
            while not has_stopped() and (waited_s := time.monotonic() - began) < most_s:
                if is_held != (waited_s < UNCOUNTED_S_MAX and not self._services.must_stop()):
                    is_held = not is_held
                    self.hold(paused=is_held)
                if is_held:
                    self._services.progressed()
                if blocking:
                    time.sleep(pause_s)  # noqa: ASYNC251 - a blocking call has no event loop
                else:
                    await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, POLL_S_MAX)
        finally:
            if is_held:
                self.hold(paused=False)
