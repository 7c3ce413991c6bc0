"""A fake clock that only advances when the test tells it to."""

import asyncio
import contextlib
import inspect
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from rota.formats.durations import Duration, to_seconds
from rota.io.clock import lease_clock

START: Final = datetime(2030, 1, 1, 12, tzinfo=UTC)
"""The default start time: noon, well away from date changes and daylight-saving transitions."""


class FakeClock:
    """A clock that a test advances by hand. Calling it returns the current time.

    It stands in for the database's clock in an in-memory queue, and so controls due times, leases and schedules.
    It does not affect the application's own clocks, such as `time.time()`.

    Args:
        now: The start time, with a time zone. The default is noon UTC on 1 January 2030.

    Raises:
        ValueError: `now` has no time zone.
    """

    def __init__(self, now: datetime = START) -> None:
        if now.tzinfo is None:
            raise ValueError("A FakeClock needs a time zone, such as datetime(2030, 1, 1, tzinfo=UTC).")
        self._now = now

    def __call__(self) -> datetime:
        return self.now

    @property
    def now(self) -> datetime:
        """The current time."""
        return self._now

    def advance(self, seconds: Duration) -> datetime:
        """Advances the clock.

        Args:
            seconds: Zero or more, or a `timedelta`. The queue does not support a clock that goes backwards.

        Returns:
            The new time.

        Raises:
            ValueError: `seconds` is negative.
        """
        seconds = to_seconds(seconds)
        if seconds < 0:
            raise ValueError(f"A clock cannot advance by {seconds!r} s: pass 0 or more.")
        self._now = self.now + timedelta(seconds=seconds)
        return self._now

    def advance_to(self, at: datetime) -> datetime:
        """Advances the clock to `at`, unless that is in the past, and returns the new time."""
        self._now = max(self.now, at)
        return self._now


class PresentClock(FakeClock):
    """The default clock of a queue. It starts at the application's time when it is first read, which may be frozen."""

    def __init__(self) -> None:
        super().__init__()
        self._is_started = False

    @property
    def now(self) -> datetime:
        """The current time."""
        if not self._is_started:
            self._now, self._is_started = datetime.now(UTC), True
        return self._now

    def prefer_fixed_start(self) -> None:
        """Starts at `START` unless the clock has been read, so that schedules do not depend on the time of the test."""
        self._is_started = True


@contextlib.contextmanager
def unfrozen_loop() -> Iterator[None]:
    """Keeps the running event loop's timers going under freezegun, which stops `time.monotonic`."""
    loop: Any = asyncio.get_running_loop()
    if inspect.isbuiltin(time.monotonic) or not isinstance(loop, asyncio.BaseEventLoop) or "time" in vars(loop):
        yield
        return
    offset = loop.time() - lease_clock()
    vars(loop)["time"] = lambda: lease_clock() + offset
    try:
        yield
    finally:
        del vars(loop)["time"]
