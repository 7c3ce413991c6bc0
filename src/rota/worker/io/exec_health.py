"""A worker's record of where commands were interrupted. It is stored before their jobs are retried.

An interrupted call cannot wait for that write, because its task must stop in time. Its retry may be due at once, in any
worker, and needs the record to avoid a server that hangs. So the write runs in the background, and the completion of
the failed try waits for it.
"""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

from msgspec import Struct

from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database
from rota.queue.io.machines import MachineStore

WAIT_S_MAX: Final = 2.0
"""The longest that a completion waits. The record only guides the choice of a server, so a job goes on without it."""
WRITE_TIMEOUT_S: Final = 30.0
"""How long a write may take, including the wait for its turn. A later try can still use it."""
WRITES_AT_ONCE: Final = 2
"""The writes take turns on one lock in the database, so more of them would only occupy the worker's connections."""
PAUSE_S: Final = 0.01

log = get_logger("rota.exec")


class _Interruption(Struct, frozen=True):
    service: str
    machine: str
    call: str


class _ByJob[T]:
    """The unfinished items of each job. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # The garbage collector can end an abandoned call at any point.
        self._items: dict[str, list[T]] = {}

    def add(self, work: str, item: T) -> None:
        with self._lock:
            self._items.setdefault(work, []).append(item)

    def remove(self, work: str, item: T) -> None:
        with self._lock:
            self._items[work].remove(item)
            if not self._items[work]:
                del self._items[work]

    def of(self, work: str) -> list[T]:
        with self._lock:
            return list(self._items.get(work, ()))


class ExecHealth(MachineStore):
    """Implements `rota.interfaces.machines.HealthStore`. Handlers may use it from any thread and event loop.

    Args:
        through: As for `MachineStore`.
        in_background: Runs a coroutine function on the worker's event loop, which outlives that of a handler.
    """

    def __init__(
        self,
        database: Database,
        *,
        through: Callable[..., Awaitable[list[Any]]],
        in_background: Callable[[Callable[[], Awaitable[None]]], None],
    ) -> None:
        super().__init__(database, through=through)
        self._in_background = in_background
        self._open_calls = _ByJob[Callable[[], None]]()
        self._unwritten = _ByJob[_Interruption]()
        self._turns = asyncio.Semaphore(WRITES_AT_ONCE)

    @contextlib.contextmanager
    def open_call(self, work: str, on_try_failed: Callable[[], None]) -> Iterator[None]:
        """Marks a job's exec call, which may outlive the try that has made it."""
        self._open_calls.add(work, on_try_failed)
        try:
            yield
        finally:
            self._open_calls.remove(work, on_try_failed)

    def try_failed(self, work: str) -> None:
        """Lets the calls that a failed try has left running add their records."""
        for on_try_failed in self._open_calls.of(work):
            on_try_failed()

    def interrupted(self, service: str, machine: str, work: str, call: str, error: str) -> None:
        """Starts to record a failure, and returns at once."""
        interruption = _Interruption(service, machine, call)
        self._unwritten.add(work, interruption)

        async def write() -> None:
            try:
                async with asyncio.timeout(WRITE_TIMEOUT_S), self._turns:
                    await self.failed(service, machine, work, call, error)
            except (RotaError, OSError) as cause:
                log.warning("interrupted command not recorded", error=str(cause) or "The database timed out.")
            finally:
                self._unwritten.remove(work, interruption)

        self._in_background(write)

    async def failures(self, service: str, work: str) -> list[tuple[str, str]]:
        """Includes the failures that are not stored yet, for a step that is retried within its run."""
        # These come first, so that a write that ends during the query is not missed.
        unwritten = [(one.machine, one.call) for one in self._unwritten.of(work) if one.service == service]
        return unwritten + await super().failures(service, work)

    def is_recording(self, work: str) -> bool:
        """Returns whether a job has a record that is not stored yet."""
        return bool(self._unwritten.of(work))

    async def wait_for_records(self, work: str, *, lease_ends_at: float) -> None:
        """Waits briefly for a job's records. Half of the remaining lease is left for its completion."""
        now = lease_clock()
        give_up_at = now + min(WAIT_S_MAX, (lease_ends_at - now) / 2)
        while self.is_recording(work) and lease_clock() < give_up_at:  # noqa: ASYNC110 - other threads change it
            await asyncio.sleep(PAUSE_S)
