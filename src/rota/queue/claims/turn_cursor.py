"""Claim cursors for the kinds whose tenants take turns. `claim_cursor` explains cursors and full scans.

Each tenant has its own place in the queue, so a cursor belongs to a tenant and a priority. A job that appears before
its tenant's cursor is found by the first full scan in which that tenant has a turn.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from heapq import nsmallest
from typing import Final

from rota.queue.claims.claim_cursor import ClaimCursor, FullScans, cursor_at
from rota.queue.job import ClaimedJob, ClaimRequest
from rota.queue.limits import begins_round

KEPT_MAX: Final = 1024
"""The most cursors for one kind. Beyond that, the least recently reached are dropped."""
SENT_MAX: Final = 64
"""The most cursors in one claim. A claim that serves more tenants meets few dead entries for each."""


@dataclass(slots=True)
class TurnCursors:
    """The cursors of one kind. The tenant "" stands for the jobs without one. Times are on a monotonic clock."""

    _levels: dict[tuple[str, int], ClaimedJob | float] = field(default_factory=dict)
    """The last job claimed, or the time at which none was found. The most recently reached is last."""
    full_scans: FullScans = field(default_factory=FullScans)

    def of(self, request: ClaimRequest, *, now: float) -> list[ClaimCursor]:
        """Returns the cursors of the tenants whose turns come next, or none if a full scan is due."""
        if self.full_scans.due(now):
            return []
        after = request.after or ""
        levels = nsmallest(SENT_MAX, self._levels, key=lambda level: (level[0] <= after, level[0]))
        return [cursor_at(request.kind, level[1], self._levels[level], now=now, tenant=level[0]) for level in levels]

    def claimed(
        self, request: ClaimRequest, jobs: Sequence[ClaimedJob], *, full_scan: bool, sent_at: float, took_s: float
    ) -> None:
        """Advances the cursors after a claim that returned these jobs, in queue order."""
        if not jobs:
            # The limits may have kept the claim from looking.
            return
        if full_scan:
            self.full_scans.record(sent_at=sent_at, took_s=took_s)
        reached: dict[tuple[str, int], ClaimedJob | float] = {(job.tenant or "", job.priority): job for job in jobs}
        tenants = [job.tenant for job in jobs]
        if begins_round(tenants, after=request.after) and all(tenants):
            reached |= {("", job.priority): sent_at for job in jobs}
        for level, position in reached.items():
            self._levels.pop(level, None)
            self._levels[level] = position
        for level in list(self._levels)[:-KEPT_MAX]:
            del self._levels[level]
