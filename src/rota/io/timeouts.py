"""Timeouts that do not count the time during which this process was paused.

A process is paused by SIGSTOP, a frozen container, a debugger or a blocked event loop. When it continues, the event
loop runs its overdue timers before it reads any socket. A plain timeout would then blame a peer whose answer is already
in the buffer, or a child process that was paused too. These timeouts count time in short steps, so a pause costs at
most one step.

Use them to wait for a peer or a child. Never use them for a lease, which expires whether or not its holder is running
(see `rota.io.clock`).
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Collection, Iterator
from types import TracebackType
from typing import Any, Final

STEP_S: Final = 1.0
"""The longest interval between two checks for a pause."""
LATE_S: Final = 0.5
"""A timer that fires this much too late reveals a pause."""
CATCH_UP_S: Final = 2.0
"""How long after a pause no timeout expires, so that buffered data is read and paused peers can answer."""
CATCH_UPS_MAX: Final = 5
"""The most consecutive extensions by `CATCH_UP_S`. Timeouts must also expire on a loop that is always overloaded."""


class Timer:
    """Like `loop.call_later`, but the delay does not include pauses. It starts when it is created."""

    __slots__ = ("_callback", "_catch_ups", "_delay_s", "_handle", "_left_s", "_loop", "_step_at")

    def __init__(self, delay_s: float, callback: Callable[[], object]) -> None:
        self._loop = asyncio.get_running_loop()
        self._delay_s = self._left_s = max(0.0, delay_s)
        self._callback = callback
        self._catch_ups = 0
        self._start_step()

    def cancel(self) -> None:
        """Prevents the callback. Idempotent."""
        self._handle.cancel()

    def _start_step(self) -> None:
        self._step_at = self._loop.time()
        self._handle = self._loop.call_later(min(self._left_s, STEP_S), self._end_step)

    def _end_step(self) -> None:
        step_s, elapsed_s = min(self._left_s, STEP_S), self._loop.time() - self._step_at
        paused = elapsed_s > step_s + LATE_S
        self._left_s -= step_s if paused else max(step_s, elapsed_s)
        catch_up_s = min(CATCH_UP_S, self._delay_s)
        if paused and self._left_s < catch_up_s and self._catch_ups < CATCH_UPS_MAX:
            self._left_s = catch_up_s
            self._catch_ups += 1
        if self._left_s > 0:
            self._start_step()
        else:
            self._callback()


class _Timeout:
    __slots__ = ("_delay_s", "_scope", "_timer")

    def __init__(self, delay_s: float) -> None:
        self._delay_s = delay_s
        self._scope = asyncio.timeout(None)

    async def __aenter__(self) -> None:
        await self._scope.__aenter__()
        self._timer = Timer(self._delay_s, self._expire)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._timer.cancel()
        await self._scope.__aexit__(kind, error, traceback)

    def _expire(self) -> None:
        self._scope.reschedule(asyncio.get_running_loop().time())


def timeout(delay_s: float | None) -> contextlib.AbstractAsyncContextManager[None]:
    """Like `asyncio.timeout`, but the delay does not include pauses."""
    return contextlib.nullcontext() if delay_s is None else _Timeout(delay_s)


async def wait_any(futures: Collection[asyncio.Future[Any]], timeout_s: float) -> bool:
    """Waits until one of the futures is done, and returns whether one is. The timeout does not include pauses."""
    with contextlib.suppress(TimeoutError):
        async with timeout(timeout_s):
            await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
    return any(future.done() for future in futures)


async def is_set_within(event: asyncio.Event, delay_s: float) -> bool:
    """Sleeps until the event is set or the delay has passed, and returns whether it is set. Pauses count here."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(delay_s):
            await event.wait()
    return event.is_set()


class RunningClock:
    """Returns the seconds since its creation, without pauses, for a loop that checks a deadline at intervals.

    Args:
        interval_s: The usual time between two readings. A much longer gap is a pause, and counts as one interval.
    """

    def __init__(self, interval_s: float = STEP_S) -> None:
        self._interval_s = interval_s
        self._read_at = time.monotonic()
        self._elapsed_s = 0.0

    def __call__(self) -> float:
        """Reads the clock."""
        now = time.monotonic()
        gap_s, self._read_at = now - self._read_at, now
        self._elapsed_s += self._interval_s if gap_s > self._interval_s + LATE_S else gap_s
        return self._elapsed_s


@contextlib.contextmanager
def running_clock() -> Iterator[RunningClock]:
    """Yields a `RunningClock` that may be read at any intervals, because a timer reads it in between."""
    loop, clock = asyncio.get_running_loop(), RunningClock()
    handle: asyncio.TimerHandle

    def tick() -> None:
        nonlocal handle
        clock()
        handle = loop.call_later(STEP_S, tick)

    handle = loop.call_later(STEP_S, tick)
    try:
        yield clock
    finally:
        handle.cancel()
