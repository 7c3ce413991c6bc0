"""The `timeout_s` of one try of a step. It excludes the time in which the try only waits for a machine."""

import asyncio
import threading
import time
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from rota.io.machine_waits import LISTENERS
from rota.steps.io.machine_watch import MachineWatch, Root
from rota.steps.io.services import StepServices

PAUSED_DELAY_S_MIN: Final = 0.05
"""The shortest delay of the timer of a paused timeout."""


class StepTimeout:
    """Measures the pauses of a try, from its creation until `close`. Call both with the try's context variables."""

    def __init__(self, services: StepServices) -> None:
        self._services = services
        self._task: asyncio.Task[Any] | None = None
        self._work: Awaitable[Any] | None = None
        self._lock = threading.Lock()
        self._paused_at: float | None = None
        self._paused_s = 0.0
        self._watch = MachineWatch(self._root, self._hold)
        self._outer = LISTENERS.set((*LISTENERS.get(), self._watch))

    def close(self) -> None:
        """Ends the measurement."""
        self._watch.close()
        # The garbage collector closes a stopped handler in another context.
        with suppress(ValueError):
            LISTENERS.reset(self._outer)

    def take_extension_s(self) -> float:
        """Returns how long the timeout has been paused since the last call. A due timer waits that much more."""
        with self._lock:
            paused_s, self._paused_s = self._paused_s, 0.0
            if self._paused_at is None:
                return paused_s
            now = time.monotonic()
            paused_s += now - self._paused_at
            self._paused_at = now
            return max(paused_s, PAUSED_DELAY_S_MIN)

    @contextmanager
    def expiring(self, scope: asyncio.Timeout, work: Awaitable[Any], timeout_s: float) -> Iterator[None]:
        """Lets `scope` expire once the current task has spent `timeout_s` on `work`."""
        loop = asyncio.get_running_loop()
        self._task, self._work = asyncio.current_task(), work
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

    def _root(self) -> Root:
        is_handler = self._task is not None and self._task is self._services.handler_task()
        return Root(self._task, self._work, self._services.handler_awaits() if is_handler else None)

    def _hold(self, paused: bool) -> None:
        with self._lock:
            now = time.monotonic()
            if self._paused_at is not None:
                self._paused_s += now - self._paused_at
            self._paused_at = now if paused else None
