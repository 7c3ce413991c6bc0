"""How long a session waits for an object store that is unavailable, to its runner or to its worker."""

import asyncio
from random import Random
from typing import Final

from rota.io.backoff import Backoff

OUTAGE_S: Final = 90.0
"""How long a request is retried: an outage of a minute, with a margin."""
ATTEMPT_S_MAX: Final = 30.0
"""The most that one retry counts, so that a long transfer that is interrupted again has time left."""


class Outage:
    """The retries of one request or transfer, from its first failure on."""

    def __init__(self) -> None:
        self._backoff = Backoff(Random())  # noqa: S311 - jitter
        self._left_s = OUTAGE_S
        self._failed_at: float | None = None

    async def back_off(self, error: Exception) -> None:
        """Waits before the next attempt, or raises the last one's error if the time is up."""
        now = asyncio.get_running_loop().time()
        if self._failed_at is not None:
            self._left_s -= min(now - self._failed_at, ATTEMPT_S_MAX)
        self._failed_at = now
        if self._left_s <= 0:
            raise error
        await asyncio.sleep(self._backoff.next_s())
