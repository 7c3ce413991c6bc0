"""Runs a program against a real database in virtual time, so that it does the same on any machine and under any load.

Python code takes no time, and each statement takes `STATEMENT_S`. The database runs one statement at a time, and the
reply arrives only when no callback is ready. Batches therefore form as in production, but always in the same way.
"""

import asyncio
import selectors
import threading
import time

import asyncpg

STATEMENT_S = 0.001
START_S = 2.0**30
"""Later than any real reading of the lease clock, so that the watchdog process never sees an expired lease."""
TICK_S = 2.0**-20
"""Moves the clock past a timer despite rounding."""


class VirtualTime(selectors.DefaultSelector):
    """The selector of the main thread's event loop. It patches the whole process, so create it before importing Rota.

    Attributes:
        skips: Whether an idle loop jumps to its next timer. It must not while it waits for another thread, as a
            starting or stopping worker does.
        statements: The number of statements that the main thread has sent.
    """

    def __init__(self) -> None:
        super().__init__()
        self.skips = False
        self.statements = 0
        self._now = START_S
        self._database = asyncio.Lock()
        self._sender = None
        monotonic = time.monotonic
        time.monotonic = time.perf_counter = lambda: self._now if in_main_thread() else monotonic()
        time.clock_gettime = lambda _clock: self._now
        asyncpg.connect = self._in_turn(asyncpg.connect)
        for name in ("execute", "executemany", "fetch", "fetchrow", "fetchval", "copy_records_to_table"):
            setattr(asyncpg.Connection, name, self._in_turn(getattr(asyncpg.Connection, name)))

    def advance(self, seconds: float) -> None:
        self._now += seconds

    def select(self, timeout=None):
        if timeout == 0:
            return []
        if timeout is None or self._database.locked():
            return super().select()
        events = super().select(0 if self.skips else timeout)
        if not events:
            self._now += timeout + TICK_S
        return events

    def _in_turn(self, send):
        async def send_in_turn(*args, **options):
            if not in_main_thread() or self._sender is asyncio.current_task():
                return await send(*args, **options)
            self.statements += 1
            await asyncio.sleep(STATEMENT_S)
            async with self._database:
                self._sender = asyncio.current_task()
                try:
                    return await send(*args, **options)
                finally:
                    self._sender = None

        return send_in_turn


def in_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
