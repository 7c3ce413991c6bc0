"""Interrupts a coroutine that blocks the worker's event loop past its timeout (Linux, main thread only).

While a try with a timeout is running, the event loop keeps postponing a timer signal, so the signal arrives only if the
loop is blocked. Its handler runs with the context variables of the blocking code, which identify the try, also in a
task that the try has started. No other job's code is ever interrupted.
"""

import asyncio
import inspect
import signal
import threading
from contextvars import ContextVar
from math import inf
from types import FrameType
from typing import Final

from rota.io.clock import lease_clock
from rota.io.loop_local import LoopLocal
from rota.io.process.system.kill_timer import KillTimer
from rota.worker.io.execution.timeouts.try_timeout import Pause, TryTimeout

SIGNAL: Final = signal.SIGURG
"""Applications use SIGALRM themselves. This signal is rarely used, and is ignored by default."""
CHECK_S: Final = 0.1
"""How often the loop postpones the signal, and the least time between two signals."""
SHARE_S: Final = 0.005
"""A try that starts this soon after the signal was postponed does not postpone it again."""
BACKOFF: Final = 0.1
"""The time between two signals, as a share of how long the loop has been blocked. Each signal adds a byte to the loop's
wakeup socket, which holds only a few hundred.
"""
REPEAT_S: Final = 5
"""When the kernel repeats a signal. One that arrives just before a blocking system call does not interrupt it."""
SHARED_PACKAGES: Final = frozenset({"rota", "asyncio", "asyncpg", "logging"})
"""The packages whose state all jobs share. They are interrupted only after the grace period."""

_TRY: Final[ContextVar[TryTimeout | None]] = ContextVar("rota_try_timeout", default=None)


class BlockedLoopGuard:
    """Watches the tries with a timeout on one event loop."""

    def __init__(self) -> None:
        self._tries: set[TryTimeout] = set()
        self._check: asyncio.TimerHandle | None = None
        self._blocked_since = 0.0
        self._blocking: TryTimeout | None = None
        """The try that was running at the last signal, unless the loop has run since."""
        self._timer: KillTimer | None = None
        if threading.current_thread() is threading.main_thread() and signal.getsignal(SIGNAL) is signal.SIG_DFL:
            signal.signal(SIGNAL, self._on_signal)
            self._timer = KillTimer(SIGNAL)

    def add(self, timeout: TryTimeout) -> None:
        """Watches a try. Call it with the context variables of the try's handler."""
        _TRY.set(timeout)
        # Short tries share one system call.
        if self._check is None or self._blocking is not None or lease_clock() > self._blocked_since + SHARE_S:
            self._postpone_signal()
        self._tries.add(timeout)
        if self._check is None and self._timer is not None:
            self._check = asyncio.get_running_loop().call_later(CHECK_S, self._on_check)

    def remove(self, timeout: TryTimeout) -> None:
        """Stops watching a try."""
        self._tries.discard(timeout)

    async def stop(self) -> None:
        """Releases the timer and the signal."""
        if self._timer is not None:
            self._timer.close()
            if threading.current_thread() is threading.main_thread() and signal.getsignal(SIGNAL) == self._on_signal:
                signal.signal(SIGNAL, signal.SIG_DFL)

    def _on_check(self) -> None:
        self._postpone_signal()
        self._check = asyncio.get_running_loop().call_later(CHECK_S, self._on_check) if self._tries else None
        if self._check is None:
            self._signal_in(inf)

    def _postpone_signal(self) -> None:
        self._signal_in(2 * CHECK_S)
        self._compensate()
        self._blocking, self._blocked_since = None, lease_clock()

    def _signal_in(self, delay_s: float) -> None:
        if self._timer is not None:
            self._timer.set(lease_clock() + delay_s, repeat_s=REPEAT_S)

    def _compensate(self) -> None:
        """Gives the other tries the time that they have lost to a try that has timed out."""
        if self._blocking is not None and self._blocking.expired:
            now = lease_clock()
            for other in self._tries - {self._blocking}:
                other.extend(now - self._blocked_since)
            self._blocked_since = now

    def _on_signal(self, _number: int, frame: FrameType | None) -> None:
        running = timeout if (timeout := _TRY.get()) in self._tries else None
        # A loop with many short steps can be late too, so one signal does not show that a try is blocking it.
        confirmed = running is self._blocking
        self._compensate()
        self._blocking = running
        delay_s = BACKOFF * (lease_clock() - self._blocked_since)
        self._signal_in(max(CHECK_S, delay_s if running is None else min(delay_s, running.left_s)))
        if running is not None and confirmed:
            # A handler that blocks the loop is not idle.
            for reason in Pause:
                running.resume(reason)
            if running.expired:
                running.interrupt_blocking(in_shared_code=_in_shared_code(frame))


def _in_shared_code(frame: FrameType | None) -> bool:
    """Returns whether the innermost coroutine belongs to a shared package, or is inside a call of one."""
    while frame is not None and str(frame.f_globals.get("__name__")).partition(".")[0] not in SHARED_PACKAGES:
        if frame.f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR):
            return False
        frame = frame.f_back
    return True


GUARDS: Final = LoopLocal(BlockedLoopGuard)


async def release_signal() -> None:
    """Stops the guard of the running loop, unless it watches a try of another worker. The next try starts a new one."""
    if (guard := GUARDS.of(asyncio.get_running_loop())) is not None and not guard._tries:
        await GUARDS.stop()
