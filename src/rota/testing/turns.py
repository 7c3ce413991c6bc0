"""Picks the next job to run from an in-memory queue, and finds the next due time.

Jobs run one at a time, ordered across all kinds by priority, due time and ID. Pauses, limits and tenant fairness apply
as in a worker, because `Slots` builds the claim requests and `MemoryStore` executes them.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final
from uuid import UUID

from msgspec import structs

from rota.model.ids import Holder, JobId
from rota.queue.declarations.kind_settings import on_failure_kinds
from rota.queue.fleet.declared_kinds import declared_kinds
from rota.queue.job import ClaimedJob, ClaimRequest, JobRow
from rota.queue.limits import SLICES, last_turn
from rota.queue.memory.store import MemoryStore
from rota.queue.pause import paused_of
from rota.queue.periodic import Declared, PutPeriodic, reconcile
from rota.worker.claiming.capacity import Slots
from rota.worker.handlers.handler import Handler

HOLDER: Final = Holder("rota.testing")
ALL_JOBS: Final = (JobId(UUID(int=0)), JobId(UUID(int=2**128 - 1)))
NO_LIMIT: Final = 2**31


class JobPicker:
    """Claims jobs one at a time.

    Args:
        store: The queue.
        handlers: The handlers of the kinds that may run.
        roles: The setting `roles`.

    Attributes:
        passes: The passes that the test has registered.
        declared: The kinds, whose roles are the queues of their jobs that name none.
    """

    def __init__(self, store: MemoryStore, handlers: Mapping[str, Handler], roles: Mapping[str, Sequence[str]]) -> None:
        self._store = store
        self._handlers = handlers
        self.passes: Mapping[str, Declared] = {}
        self._last_tenant: dict[str, str | None] = {}
        self.declared = declared_kinds([handler.kind for handler in handlers.values()], table=roles)
        store.fleet.declare(self.declared)
        store.declare_on_failure(HOLDER, on_failure_kinds(handler.kind for handler in handlers.values()))

    def sync_passes(self, *, now: datetime) -> None:
        """Schedules the next run of each pass that has no open one."""
        for step in reconcile(self._store.passes(), declared=self.passes, now=now):
            if isinstance(step, PutPeriodic):
                self._store.put_pass(step)

    def next(
        self, among: Collection[str] | None, queues: Collection[str] | None, *, now: datetime
    ) -> ClaimedJob | None:
        """Claims the next job. Returns None if no due job is allowed to run."""
        self._store.fleet.queues = queues
        if self._store.admit().expired:
            self.sync_passes(now=now)
        if self._store.schedules.enqueue_due():
            self._store.admit()  # A late run may have expired already.
        paused = paused_of([f"{pause.scope}:{pause.name}" for pause in self._store.pauses()])
        slots = Slots({name: handler.kind for name, handler in self._handlers.items()}, paused=paused)
        names = [name for name in self._handlers if among is None or name in among]
        claim_requests = {request.kind: request for request in slots.requests(names)}
        due = sorted(
            (row for row in self._store.fleet.unpaused(now) if row.kind in claim_requests and row.run_after <= now),
            key=lambda row: (-row.priority, row.run_after, row.id),
        )
        for kind in dict.fromkeys(row.kind for row in due):
            request = structs.replace(claim_requests[kind], free=1, after=self._last_tenant.get(kind))
            for job in self._claim(request):
                self._last_tenant[kind] = last_turn([job.tenant], after=request.after)
                return job
        return None

    def _claim(self, request: ClaimRequest) -> list[ClaimedJob]:
        if request.chunking is not None:
            # No further job arrives while a test drains, so a chunk does not wait.
            request = structs.replace(request, chunking=replace(request.chunking, wait_s=0.0))
            return self._store.claim_chunks(request, holder=HOLDER).jobs
        claim = self._store.claim_turns if request.limits else self._store.claim
        return claim([request], holder=HOLDER)

    def next_at(self, among: Collection[str] | None, *, now: datetime) -> datetime | None:
        """Returns the first time after `now` at which another job may be able to run, or None if there is none."""
        kinds = self._handlers.keys() if among is None else self._handlers.keys() & set(among)
        rows = [row for row in self._queued() if row.kind in kinds]
        times = [row.run_after for row in rows]
        if (due_s := self._store.admit().due_s) is not None:
            times.append(now + timedelta(seconds=due_s))
        times += self._store.schedules.due_times(kinds)
        if rows:
            times += [pause.until for pause in self._store.pauses() if pause.until is not None]
        for kind in {row.kind for row in rows if row.run_after <= now}:
            rate = self._handlers[kind].kind.limits.rate
            if rate is not None:
                times.append(now + timedelta(seconds=rate.per_s / SLICES))
        return min((at for at in times if at > now), default=None)

    def _queued(self) -> list[JobRow]:
        return self._store.rows.queued()


def rows_of(store: MemoryStore) -> list[JobRow]:
    """Returns all jobs in the order in which they were enqueued."""
    return store.show(*ALL_JOBS, limit=NO_LIMIT)[::-1]
