"""A worker's record of where commands were interrupted. It is stored before their jobs are retried.

An interrupted call cannot wait for that write, because its task must stop in time. Its retry may be due at once, in any
worker, and needs the record to avoid a server that hangs. So the write runs in the background, and the completion of
the failed try waits for it.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

from msgspec import Struct

from rota.io.clock import lease_clock
from rota.io.postgres.database import Database
from rota.queue.io.machines import MachineStore

WAIT_S_MAX: Final = 2.0
"""The longest that a completion waits. The record only guides the choice of a server, so a job goes on without it."""
WRITE_TIMEOUT_S: Final = 30.0
"""How long the write itself may take. A later try can still use it."""
PAUSE_S: Final = 0.01


class _Interruption(Struct, frozen=True):
    service: str
    machine: str
    work: str
    call: str
    error: str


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
        self._open_calls: dict[object, str | None] = {}
        self._unwritten: dict[object, _Interruption] = {}

    @contextlib.contextmanager
    def open_call(self, work: str | None) -> Iterator[None]:
        """Marks a job's exec call. One that is made for a thread or a child process can end just after its run."""
        token = object()
        self._open_calls[token] = work
        try:
            yield
        finally:
            del self._open_calls[token]

    def interrupted(self, service: str, machine: str, work: str, call: str, error: str) -> None:
        """Starts to record a failure, and returns at once."""
        token = object()
        self._unwritten[token] = _Interruption(service, machine, work, call, error)

        async def write() -> None:
            try:
                async with asyncio.timeout(WRITE_TIMEOUT_S):
                    await self.failed(service, machine, work, call, error)
            finally:
                del self._unwritten[token]

        self._in_background(write)

    async def failures(self, service: str, work: str) -> list[tuple[str, str]]:
        """Includes the failures that are not stored yet, for a step that is retried within its run."""
        # These come first, so that a write that ends during the query is not missed.
        unwritten = [(one.machine, one.call) for one in self._unwritten_of(work) if one.service == service]
        return unwritten + await super().failures(service, work)

    def is_recording(self, work: str) -> bool:
        """Returns whether a job has a record that is not stored yet, or a call that can still add one."""
        # In this order, because a call adds its record before it ends.
        return work in self._open_calls.copy().values() or bool(self._unwritten_of(work))

    async def wait_for_records(self, work: str, *, lease_ends_at: float) -> None:
        """Waits briefly for a job's records. Half of the remaining lease is left for its completion."""
        now = lease_clock()
        give_up_at = now + min(WAIT_S_MAX, (lease_ends_at - now) / 2)
        while self.is_recording(work) and lease_clock() < give_up_at:  # noqa: ASYNC110 - other threads change it
            await asyncio.sleep(PAUSE_S)

    def _unwritten_of(self, work: str) -> list[_Interruption]:
        return [one for one in self._unwritten.copy().values() if one.work == work]
