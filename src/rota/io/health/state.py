"""The answers of `/healthz` and `/readyz`. They come from memory, so a probe never waits for the database.

A cause is a fixed text, because these routes need no token: the error itself, with its addresses, goes to the log. See
docs/operations/deploying.md.
"""

import contextlib
import time
from collections.abc import Callable
from typing import Final
lazy import asyncio

LIVE_PATH: Final = "/healthz"
READY_PATH: Final = "/readyz"

READY: Final = "ready"
STARTING: Final = "starting"
DRAINING: Final = "draining"

LOOP_BLOCKED_S: Final = 60.0
"""An event loop that runs only Rota's code and has not responded for this long is stuck, and a restart helps."""

Unready = Callable[[], str | None]
"""Returns why a service is not ready, or None if it is. It must not block, and may be called from any thread."""


class Health:
    """The health of one service.

    Attributes:
        unready: The source of its readiness. The service replaces it as it starts.
    """

    def __init__(self) -> None:
        self.unready: Unready = lambda: STARTING
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pinged_at: float | None = None

    def watch_loop(self) -> None:
        """Makes liveness depend on the running event loop. Not for a loop on which handlers run, which may block it."""
        self._loop = asyncio.get_running_loop()

    def live(self) -> tuple[int, str]:
        """Returns the status and the body for `/healthz`."""
        pinged_at = self._pinged_at
        if pinged_at is not None and time.monotonic() - pinged_at > LOOP_BLOCKED_S:
            return 503, "the event loop is blocked\n"
        if pinged_at is None and self._loop is not None:
            self._pinged_at = time.monotonic()
            with contextlib.suppress(RuntimeError):  # The loop has closed, and the process is about to exit.
                self._loop.call_soon_threadsafe(self._on_ping)
        return 200, "alive\n"

    def ready(self) -> tuple[int, str]:
        """Returns the status and the body for `/readyz`."""
        return readiness(self.unready())

    def _on_ping(self) -> None:
        self._pinged_at = None


def readiness(cause: str | None) -> tuple[int, str]:
    """Returns the status and the body for `/readyz`, given why the service is not ready."""
    return (200, f"{READY}\n") if cause is None else (503, f"{cause}\n")
