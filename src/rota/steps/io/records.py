"""Notices that the database has lost steps which it had stored for this run.

A failover to an asynchronous standby loses the newest commits, with the children that they have added. The run's lease
may still be valid, so only a query can tell.
"""

import asyncio
import math
import time
from collections.abc import Collection
from typing import Final

from msgspec import structs

from rota.errors import DatabaseAway
from rota.io.logs.log import get_logger
from rota.queue.steps import Restore, Step, StepType
from rota.steps.io.call import Call
from rota.steps.io.job_clock import JobClock
from rota.steps.io.services import StepServices
from rota.steps.lost_records import Loss, loss_of
from rota.steps.suspension import Suspension

FAILOVER_S_MIN: Final = 1.0
"""A run that ends this soon after its first record, and has added no child, saves the query."""
_SPAWN: Final = StepType.SPAWN
_NO_LOSS: Final = Loss()

log = get_logger("rota.worker")


class Records:
    """The records of one run. `uncommitted` names those in a transaction of the handler, which it may roll back.

    Attributes:
        with_conn, tried, progress_step: As for `loss_of`.
        numbers: Those whose outcomes the handler has received. Bit N stands for step number N.
    """

    def __init__(self, services: StepServices, clock: JobClock, uncommitted: Collection[str]) -> None:
        self.with_conn: set[str] = set()
        self.tried: dict[str, int] = {}
        self.progress_step = 0
        self.numbers = 0
        self._received: list[tuple[Step, int, int]] = []
        """Each step, with its turn and its `after_turn`, which may be stored later than the step."""
        self._check_from = math.inf
        """From when the end of the run needs a check, by `Call.now`."""
        self._recheck_from = math.inf
        """The same for `before_effect`."""
        self._loss = _NO_LOSS
        self._was_rejected = False
        self._services = services
        self._clock = clock
        self._uncommitted = uncommitted

    def add(self, call: Call, step: Step, turn: int) -> None:
        """Records that the handler receives the outcome of a step that this run has ended."""
        if not self._received:
            self._check_from = self._recheck_from = call.now() + FAILOVER_S_MIN
        if call.type is _SPAWN:
            self._check_from = -math.inf
        self.numbers |= 1 << call.number
        self._received.append((step, turn, call.after_turn))

    async def explain_rejection(self, *, blocking: bool) -> bool:
        """Returns whether lost records may be why the store has rejected a call. If so, the run must be replayed."""
        await self._check(blocking=blocking)
        self._was_rejected = bool(self._loss.names)
        return self._was_rejected

    async def before_finish(self, *, blocking: bool) -> None:
        """Raises if an effect is lost, so that `finish_with` writes nothing and the end of the run starts a replay."""
        if self._is_due(blocking=blocking):
            await self._check(blocking=blocking)
        if self._loss.has_effects:
            raise DatabaseAway(_lost(self._loss.names[0]))

    async def before_effect(self, *, blocking: bool) -> None:
        """Stores lost records again before an effect between steps. Raises if the run must be replayed instead."""
        if (now := _now(blocking=blocking)) < self._recheck_from:
            return
        await self._check(blocking=blocking)
        if self._loss.has_effects or self._was_rejected:
            raise DatabaseAway(_lost(self._loss.names[0]))
        if self._loss.names:
            await self._repair(blocking=blocking)
            self._loss = _NO_LOSS
        self._recheck_from = now + FAILOVER_S_MIN

    def _is_due(self, *, blocking: bool) -> bool:
        return _now(blocking=blocking) >= self._check_from or self._was_rejected

    async def _check(self, *, blocking: bool) -> None:
        """Finds the lost records. It finds none if the database is unavailable until the lease nearly ends."""
        uncommitted = set(self._uncommitted)
        expected = [one for one in self._received.copy() if one[0].name not in uncommitted]
        if not expected or self._loss.names:
            return
        self._services.progressed()
        self._clock.hold(paused=True)
        try:
            stored = await self._services.ended_steps(blocking=blocking)
        finally:
            self._clock.hold(paused=False)
        if stored is not None and any(step.name not in stored for step, _, _ in expected):
            received = [structs.replace(step, turn=turn, after_turn=after) for step, turn, after in expected]
            self._loss = loss_of(
                received, stored, with_conn=self.with_conn, tried=self.tried, progress_step=self.progress_step
            )

    async def repair_at_end(self, *, may_succeed: bool, blocking: bool) -> Suspension | None:
        """Stores lost records again. Returns a suspension if a replay must replace the handler's outcome at once."""
        services = self._services
        is_stopped = services.must_stop() and not may_succeed
        if not self._is_due(blocking=blocking) or is_stopped or services.has_finished():
            return None
        await self._check(blocking=blocking)
        return await self._repair(blocking=blocking) if self._loss.names else None

    async def _repair(self, *, blocking: bool) -> Suspension | None:
        services, job, loss = self._services, self._services.job, self._loss
        first = loss.names[0]
        log.warning("step records lost", job_id=str(job.id), kind=job.kind, step=first, count=len(loss.names))
        # Without a lost spawn, the missing job of a rejected call was enqueued by one of the lost steps.
        if loss.has_effects or not self._was_rejected:
            for step in loss.to_restore:
                await services.write(Restore(job.lease, step.name, step.number or 0, step), blocking=blocking)
        if not (loss.has_effects or self._was_rejected):
            return None
        return Suspension((first,), _lost(first), replay_in_s=0.0)


def _now(*, blocking: bool) -> float:
    return time.monotonic() if blocking else asyncio.get_running_loop().time()


def _lost(name: str) -> str:
    return f"The database has lost the record of step {name!r}, as a failover to an asynchronous standby can"
