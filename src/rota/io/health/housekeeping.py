"""Tracks the housekeeping tasks of a process that keep failing, and stores them for `rota doctor`."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

import msgspec

from rota.errors import RotaError
from rota.formats.text import visible
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
lazy from rota.io.logs.redaction import redacted

LASTING_S: Final = 30.0
"""How long after its first failure a task must fail again to be reported. Retention's rounds are further apart."""
RETRY_S: Final = 5.0
"""The pause after a report could not be stored."""
ERROR_CHARS_MAX: Final = 300
"""The longest stored error, which is a few lines in a terminal."""

Loop = Callable[[Backoff], Awaitable[None]]


class HousekeepingFailures:
    """The failing tasks of one worker or gateway. A process whose tasks succeed writes nothing."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}
        self._lasting: dict[str, dict[str, object]] = {}
        self._changed = asyncio.Event()

    def failed(self, task: str, error: Exception) -> None:
        """Notes a failed run of a task."""
        now = lease_clock()
        failing_s = now - self._since.setdefault(task, now)
        if failing_s >= LASTING_S:
            text = str(error) if isinstance(error, RotaError) else f"{type(error).__name__}: {error}"
            line = visible(redacted(text).partition("\n")[0])[:ERROR_CHARS_MAX]
            self._lasting[task] = {"failing_s": failing_s, "error": line}
            self._changed.set()

    def succeeded(self, task: str) -> None:
        """Notes a successful run of a task."""
        self._since.pop(task, None)
        if self._lasting.pop(task, None):
            self._changed.set()

    @contextlib.contextmanager
    def noting(self, task: str) -> Iterator[None]:
        """Notes the outcome of a block. Its exception propagates."""
        try:
            yield
        except Exception as error:
            self.failed(task, error)
            raise
        self.succeeded(task)

    def watching(self, task: str, loop: Loop) -> Loop:
        """Wraps a loop that raises after a failure, and resets its backoff after each success."""

        async def run(backoff: Backoff) -> None:
            backoff.on_reset = lambda: self.succeeded(task)
            with self.noting(task):
                await loop(backoff)

        return run

    async def report(self, store: Callable[[str], Awaitable[object]]) -> None:
        """Passes the failing tasks to `store` as JSON after each change, until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                await store(msgspec.json.encode(self._lasting).decode())
            except Exception:  # The task has logged its own failure, which probably has the same cause.
                self._changed.set()
                await asyncio.sleep(RETRY_S)
