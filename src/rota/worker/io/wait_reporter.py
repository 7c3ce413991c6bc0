"""Reports the handlers that wait for other jobs, for `rota doctor` and `rota jobs why`."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final
from uuid import UUID

from rota.io import waiting
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.fleet.handler_waits import LASTING_S, HandlerWait, RunWaits

REPEAT_S: Final = 15.0
"""An unchanged report is repeated, because the worker's row may have been replaced."""


class WaitReporter:
    """Sends at most one statement a second, and none while no handler has a lasting wait.

    Args:
        lease_of: Returns the lease of a running job, or None.
        report: Stores the waits in the worker's row.
    """

    def __init__(
        self, *, lease_of: Callable[[JobId], Lease | None], report: Callable[[Sequence[HandlerWait]], Awaitable[None]]
    ) -> None:
        self._lease_of = lease_of
        self._report = report
        self._runs: dict[Lease, RunWaits] = {}
        self._has_work = asyncio.Event()
        self._reported: list[HandlerWait] | None = []
        """None if the outcome of the last report is unknown."""

    @contextlib.contextmanager
    def listening(self) -> Iterator[None]:
        """Follows the waits during a block."""
        loop = asyncio.get_running_loop()

        def listener(job_id: JobId | None, wait_id: UUID, event: waiting.Event, call: waiting.Call | None) -> None:
            if job_id is not None:
                with contextlib.suppress(RuntimeError):  # The loop has closed.
                    loop.call_soon_threadsafe(self._record, job_id, wait_id, event, call)

        with waiting.listening(listener):
            yield

    async def run(self, backoff: Backoff) -> None:
        """Reports each change until it is cancelled."""
        repeat_at = 0.0
        while await self._has_work.wait():
            await asyncio.sleep(LASTING_S)
            now = lease_clock()
            self._runs = {lease: run for lease, run in self._runs.items() if self._lease_of(lease.job_id) == lease}
            waits = [wait for run in self._runs.values() if (wait := run.lasting(now))]
            if waits != self._reported or (waits and now >= repeat_at):
                self._reported = None
                await self._report(waits)
                self._reported, repeat_at = waits, now + REPEAT_S
                backoff.reset()
            if not self._runs:
                self._has_work.clear()

    def _record(self, job_id: JobId, wait_id: UUID, event: waiting.Event, call: waiting.Call | None) -> None:
        if (lease := self._lease_of(job_id)) is None:
            return
        run = self._runs.setdefault(lease, RunWaits(lease))
        if call is not None:
            awaited, has_timeout = call
            run.blocked(wait_id, awaited, lease_clock(), has_timeout=has_timeout)
        elif event == "polled":
            run.polled(wait_id, lease_clock())
        else:
            run.over(wait_id)
        self._has_work.set()
