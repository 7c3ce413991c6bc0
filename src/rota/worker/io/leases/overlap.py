"""Reports when runs that lost their lease really stopped, and measures how long they overlapped with another run.

A run that ends within its lease needs no report, because its completion records the time. The reports are evidence that
workers stop in time, so the overlap must stay 0. They change no job, and are dropped if they cannot be written for a
long time.
"""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.model.ids import Holder
from rota.model.lease import Lease
from rota.queue.history.tries import OverlapReport
from rota.queue.io.store import Store

PENDING_MAX: Final = 1000
"""The most unwritten reports. Beyond that, the oldest are dropped."""
RETRY_S: Final = 0.5
"""The delay before a report is sent again, if the database was unavailable or has not swept the lease yet."""
GIVE_UP_S: Final = 120.0
"""How long a report is retried: long enough for a sweep, or for the database to restart."""

log = get_logger("rota.worker")


class OverlapReporter:
    """The background task that writes one worker's overlap reports.

    Args:
        store: The queue.
        holder: The worker's holder name.
        overlapped: Called with the seconds of each overlap, for metrics.

    Attributes:
        overlap_seconds_total: How long runs in this process overlapped with runs of the same jobs by other holders.
        reported: How many reports the database has accepted.
    """

    def __init__(self, store: Store, *, holder: Holder, overlapped: Callable[[float], None] | None = None) -> None:
        self._store = store
        self._overlapped = overlapped
        self._holder = holder
        self._pending: dict[Lease, float] = {}
        self._has_work = asyncio.Event()
        self.overlap_seconds_total = 0.0
        self.reported = 0

    @property
    def waiting(self) -> int:
        """The number of unwritten reports."""
        return len(self._pending)

    def add(self, lease: Lease, *, stopped_at: float) -> None:
        """Queues a report for a run that stopped at `stopped_at` on the lease clock, and returns immediately."""
        while len(self._pending) >= PENDING_MAX:
            del self._pending[next(iter(self._pending))]
        self._pending[lease] = stopped_at
        self._has_work.set()

    async def run(self) -> None:
        """Writes reports until cancelled."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            while self._pending:
                await self.send()
                if self._pending:
                    await asyncio.sleep(RETRY_S)

    async def send(self) -> None:
        """Sends all reports once. Those that the database does not accept are kept for a retry."""
        if not self._pending:
            return
        with contextlib.suppress(RotaError, OSError):
            async with self._store.database.acquire() as conn:
                # Read the clock only now, so that the wait for a connection does not count as run time.
                now = lease_clock()
                reports = [
                    OverlapReport(lease, max(0.0, now - stopped_at)) for lease, stopped_at in self._pending.items()
                ]
                accepted = await self._store.stopped(reports, holder=self._holder, conn=conn)
            for lease, overlap_s in accepted.items():
                self._pending.pop(lease, None)
                self.reported += 1
                if overlap_s > 0:
                    self.overlap_seconds_total += overlap_s
                    if self._overlapped is not None:
                        self._overlapped(overlap_s)
                    log.error(
                        "a run went on beside another of its job",
                        job_id=str(lease.job_id),
                        epoch=lease.epoch,
                        overlap_s=round(overlap_s, 3),
                    )
        given_up = lease_clock() - GIVE_UP_S
        self._pending = {lease: stopped_at for lease, stopped_at in self._pending.items() if stopped_at > given_up}
