"""The `timeout_s` of one try of a step. It excludes the time in which one of its calls waits for a machine."""

import asyncio
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from rota.io.machine_waits import LAPSE_S, listening

PAUSED_DELAY_S_MIN: Final = 0.05
"""The shortest delay of the timer of a paused timeout."""


class StepTimeout:
    """Measures the pauses of a try, from its creation until `close`. Call both with the try's context variables."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._paused_at: float | None = None
        self._paused_s = 0.0
        self._lapses_at = 0.0
        self._listening = ExitStack()
        self._listening.enter_context(listening(self._hold))

    def close(self) -> None:
        """Ends the measurement."""
        self._listening.close()

    def take_extension_s(self) -> float:
        """Returns how long the timeout has been paused since the last call. A due timer waits that much more."""
        with self._lock:
            paused_s, self._paused_s = self._paused_s, 0.0
            if self._paused_at is None:
                return paused_s
            now = time.monotonic()
            paused_s += now - self._paused_at
            self._paused_at = now if now < self._lapses_at else None
            return max(paused_s, PAUSED_DELAY_S_MIN)

    @contextmanager
    def expiring(self, scope: asyncio.Timeout, timeout_s: float) -> Iterator[None]:
        """Lets `scope` expire once the current task has spent `timeout_s` in the block."""
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def expire() -> None:
            nonlocal timer
            if extension_s := self.take_extension_s():
                timer = loop.call_later(extension_s, expire)
            else:
                scope.reschedule(loop.time())

        timer = loop.call_later(timeout_s, expire)
        try:
            yield
        finally:
            timer.cancel()

    def _hold(self, paused: bool) -> None:
        with self._lock:
            now = time.monotonic()
            if self._paused_at is not None:
                self._paused_s += now - self._paused_at
            self._paused_at = now if paused else None
            self._lapses_at = now + LAPSE_S
