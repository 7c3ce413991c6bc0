"""Lets a worker's other jobs finish before the process exits because of a thread that does not stop.

Meanwhile the heartbeat thread keeps the stuck job's lease, so that no other run starts beside it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.model.lease import Lease
from rota.worker.io.leases.table import LockedLeaseTable

DRAIN_S: Final = 3600.0
"""How long the other jobs may take. Those that are still running then are given back."""
CHECK_S: Final = 0.1
LOOP_BLOCKED_S: Final = 300.0
"""The process exits if its event loop has not checked the other jobs for this long."""

log = get_logger("rota.worker")


class Retirement:
    """Decides when a worker with stuck threads exits.

    Args:
        leases: The worker's lease table.
        begin: Called from the heartbeat thread. It must get `run` awaited on the event loop.
    """

    def __init__(self, leases: LockedLeaseTable, *, begin: Callable[[], None]) -> None:
        self._leases = leases
        self._begin = begin
        self._checked_at: float | None = None
        self._over = False

    def must_exit(self) -> bool:
        """Returns whether the wait is over. The heartbeat thread calls this at each check while a thread is stuck."""
        checked_at = self._checked_at
        if checked_at is None and not self._over:
            self._checked_at = lease_clock()
            self._begin()
        return self._over or (checked_at is not None and lease_clock() - checked_at > LOOP_BLOCKED_S)

    def end(self) -> None:
        """From here on, a stuck thread makes the process exit at once."""
        self._over = True
        self._leases.wake_heartbeat(0.0)

    async def run(
        self, *, replaced: bool, stop_claiming: Callable[[], None], before_exit: Callable[[], Awaitable[None]]
    ) -> None:
        """Waits for the other jobs, and lets the process exit. It returns only if the threads end after all.

        Args:
            replaced: Whether another process takes over at once. If not, the worker keeps claiming while it waits for
                the jobs that are running now, so that one long job does not halt the queue.
            stop_claiming: Called at most once.
            before_exit: Writes what the exit would lose.
        """
        began, claims = lease_clock(), True
        stuck, first = self._jobs()
        log.error(
            "a thread did not stop; this process ends after its other jobs",
            job_ids=[str(lease.job_id) for lease in stuck],
            jobs=len(first),
            at_most_s=DRAIN_S,
        )
        others = first
        while stuck:
            self._checked_at = now = lease_clock()
            late = now - began >= DRAIN_S
            if claims and (replaced or first.isdisjoint(others) or now - began >= DRAIN_S / 2):
                claims = False
                stop_claiming()
            elif not self._over and (late or not others):
                await before_exit()
                # A claim that was in flight may have started more jobs.
                if late or not self._jobs()[1]:
                    self.end()
            await asyncio.sleep(CHECK_S)
            stuck, others = self._jobs()
        log.info("the stuck threads have ended")
        self._checked_at, self._over = None, False

    def _jobs(self) -> tuple[Sequence[Lease], set[Lease]]:
        """Returns the stuck jobs, and the others that are running or have an unwritten completion."""
        with self._leases.lock:
            stuck = self._leases.table.stuck(now=lease_clock())
            return stuck, set(self._leases.table).difference(stuck)
