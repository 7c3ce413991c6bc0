"""Notices that the database has lost steps which it had stored for this run.

A failover to an asynchronous standby loses the newest commits, with the children that they have added. The run's lease
may still be valid, so only a query can tell.
"""

import asyncio
import math
import time
from collections.abc import Collection
from typing import Final

from rota.io.logs.log import get_logger
from rota.queue.steps import StepType
from rota.steps.io.call import Call
from rota.steps.io.job_clock import JobClock
from rota.steps.io.services import StepServices
from rota.steps.suspension import Suspension

FAILOVER_S_MIN: Final = 1.0
"""A run that ends this soon after its first record, and has added no child, saves the query."""
_SPAWN: Final = StepType.SPAWN

log = get_logger("rota.worker")


class Records:
    """The records of one run. `uncommitted` names those in a transaction of the handler, which it may roll back."""

    def __init__(self, services: StepServices, clock: JobClock, uncommitted: Collection[str]) -> None:
        self._names: list[str] = []
        self._check_from = math.inf
        """From when the end of the run needs a check, by `Call.now`."""
        self._lost: list[str] = []
        self._services = services
        self._clock = clock
        self._uncommitted = uncommitted

    def add(self, call: Call) -> None:
        """Records that the handler receives the outcome of a step that this run has ended."""
        if call.type is _SPAWN:
            self._check_from = -math.inf
        elif not self._names:
            self._check_from = call.now() + FAILOVER_S_MIN
        self._names.append(call.name)

    async def are_lost(self, *, blocking: bool) -> bool:
        """Returns whether records are gone. It is false if the database is unavailable until the lease nearly ends."""
        uncommitted = set(self._uncommitted)
        expected = [name for name in self._names.copy() if name not in uncommitted]
        if expected and not self._lost:
            self._services.progressed()
            self._clock.hold(paused=True)
            try:
                stored = await self._services.ended_steps(blocking=blocking)
            finally:
                self._clock.hold(paused=False)
            if stored is not None:
                self._lost = [name for name in expected if name not in stored]
        return bool(self._lost)

    async def replay_at_end(self, *, blocking: bool) -> Suspension | None:
        """Returns the suspension that replaces the handler's outcome if records are gone. The job is due at once."""
        services = self._services
        now = time.monotonic() if blocking else asyncio.get_running_loop().time()
        if (now < self._check_from and not self._lost) or services.must_stop() or services.has_finished():
            return None
        if not await self.are_lost(blocking=blocking):
            return None
        job, first = services.job, self._lost[0]
        log.warning("step records lost", job_id=str(job.id), kind=job.kind, step=first, count=len(self._lost))
        reason = f"The database has lost the record of step {first!r}, as a failover to an asynchronous standby can"
        return Suspension((first,), reason, replay_in_s=0.0)
