"""Claim cursors: index positions that let a claim skip the dead entries at the head of a queue.

A claimed job leaves a dead index entry until vacuum removes it, and vacuum cannot while any transaction holds an old
snapshot. A claim that starts at the head of the index then reads every job claimed since. So for each priority of a
kind (a level), a worker remembers how far it has claimed, and starts its next claim there. A level without a cursor is
read from its start.

A claim with cursors misses jobs that appear before them: a job requeued at its old position, one with an earlier
`run_after`, or one whose transaction took longer than `MARGIN_S` to commit. So some claims are full scans, without
cursors. The next full scan is due after `FULL_SCAN_COST_FACTOR` times the duration of the last one, or
`FULL_SCAN_INTERVAL_S_MAX` at the latest. While full scans are fast, nearly every claim is one and no job is delayed.
While they are slow, they take a twentieth of the time, and a missed job waits at most ten seconds plus one poll. All
other jobs are claimed in the usual order.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from msgspec import Struct, structs

from rota.model.ids import JobId
from rota.queue.job import ClaimedJob, ClaimRequest

MARGIN_S: Final = 1.0
"""How far a cursor stays behind the database's clock. The SQL statements use the same value.

A job is due from the start of the transaction that adds it, but visible only from its commit.
"""
FULL_SCAN_COST_FACTOR: Final = 20.0
"""Limits full scans to a twentieth of the time."""
FULL_SCAN_INTERVAL_S_MAX: Final = 10.0
"""The longest interval between full scans, however slow. Only they find jobs that other workers have requeued."""
CHEAP_FACTOR: Final = 3.0
"""A full scan is cheap if it takes less than this many of the fastest claims with cursors."""
SLOW_SCANS: Final = 3
"""How many scans in a row must be slow. On a busy machine, a single one often is."""
CHEAP_SCANS_MAX: Final = 32
"""After this many cheap scans a claim uses cursors again, because the last such claim may have been unusually slow."""
LEVELS_MAX: Final = 32
"""The most cursors for one kind. Beyond that, the least recently reached are dropped."""


class QueueCursor(Struct, frozen=True, gc=False):
    """The turn of one queue in a claim. Its position is given as in `ClaimCursor`.

    Attributes:
        is_default: Whether it is the kind's default queue, which includes the jobs that name none.
        number: Its place among the turns of the claim, which kinds may share.
    """

    queue: str
    is_default: bool
    run_after: datetime | None = None
    job_id: JobId | None = None
    age_s: float = 0.0
    number: int = 0


class QueueHead(Struct, frozen=True, gc=False):
    """A row of queue_heads.sql."""

    kind: str
    priority: int
    queue: str
    run_after: datetime | None
    ends_lookup: bool


class ClaimCursor(Struct, frozen=True, gc=False):
    """Where to start in one level: after a given job, or at the jobs that became due `age_s` seconds ago.

    Where tenants take turns, a cursor applies to the jobs of its `tenant`. "" stands for the jobs without one.
    With `turns`, it must be the only cursor of its kind. At this level, the claim then takes the jobs of these queues
    first, one queue after another. Where tenants take turns, that order applies to the jobs of each tenant.
    """

    kind: str
    priority: int
    run_after: datetime | None = None
    job_id: JobId | None = None
    age_s: float | None = None
    tenant: str = ""
    turns: tuple[QueueCursor, ...] = ()

    def rewound(self, age_s: float) -> ClaimCursor:
        """Returns a copy that also sees the jobs that have been due for so long."""
        turns = tuple(structs.replace(turn, age_s=max(turn.age_s, age_s)) for turn in self.turns)
        return structs.replace(self, age_s=max(self.age_s or 0.0, age_s), turns=turns)


@dataclass(slots=True)
class FullScans:
    """Schedules full scans: the next one is due after a multiple of the last one's duration."""

    next_at: float = float("-inf")
    took_s: float = 0.0
    cheap_s: float | None = None
    preferred: int = 0
    """So many more claims are full scans, unless `SLOW_SCANS` in a row have taken longer than `cheap_s`."""
    slow_scans: int = 0

    def due(self, now: float) -> bool:
        """Returns whether the next full scan is due."""
        return now >= self.next_at or (self.preferred > 0 and self.slow_scans < SLOW_SCANS)

    def prefer(self, *, with_cursors_s: float) -> None:
        """Makes the next claims full scans if cursors save little, for a kind whose jobs often appear before them."""
        self.cheap_s = min(CHEAP_FACTOR * with_cursors_s, self.cheap_s or FULL_SCAN_INTERVAL_S_MAX)
        self.preferred = CHEAP_SCANS_MAX

    def record(self, *, sent_at: float, took_s: float) -> None:
        """Records the start and the duration of a full scan."""
        self.next_at, self.took_s = sent_at + min(FULL_SCAN_INTERVAL_S_MAX, FULL_SCAN_COST_FACTOR * took_s), took_s
        self.slow_scans = self.slow_scans + 1 if self.cheap_s is not None and took_s > self.cheap_s else 0
        self.preferred = max(0, self.preferred - 1)


@dataclass(slots=True)
class _KindCursors:
    levels: dict[int, ClaimedJob | float] = field(default_factory=dict)
    """For each priority, the last job claimed, or the time at which no job was due. The most recently reached
    is last.
    """
    full_scans: FullScans = field(default_factory=FullScans)


@dataclass(slots=True)
class ClaimCursors:
    """The claim cursors of one worker. Times are seconds on a monotonic clock."""

    always: tuple[int, ...] = ()
    """The priorities that get a cursor before any of their jobs is claimed, to skip the backlog of other queues."""
    _kinds: dict[str, _KindCursors] = field(default_factory=dict)

    def of(self, kinds: Iterable[str], *, now: float) -> list[ClaimCursor]:
        """Returns the cursors for a claim. A kind that is due for a full scan gets none."""
        return [
            cursor
            for kind in kinds
            if (state := self._kinds.get(kind)) is not None and not state.full_scans.due(now)
            for cursor in _cursors(kind, state, now)
        ]

    def all(self, kinds: Iterable[str], *, now: float) -> list[ClaimCursor]:
        """Returns the cursors for a poll, whether or not a full scan is due."""
        return [cursor for kind in kinds if (state := self._kinds.get(kind)) for cursor in _cursors(kind, state, now)]

    def claimed(
        self,
        requests: Sequence[ClaimRequest],
        jobs: Iterable[ClaimedJob],
        *,
        marks: Sequence[ClaimCursor],
        sent_at: float,
        took_s: float,
    ) -> None:
        """Advances the cursors after a claim.

        Args:
            requests: The claim's requests.
            jobs: The jobs that it returned, in queue order.
            marks: The cursors that it used.
            sent_at: The time just before it was sent.
            took_s: How long it took.
        """
        by_kind: defaultdict[str, list[ClaimedJob]] = defaultdict(list)
        for job in jobs:
            by_kind[job.kind].append(job)
        with_cursors = {cursor.kind for cursor in marks}
        for request in requests:
            state = self._kinds.setdefault(request.kind, _KindCursors())
            taken = by_kind[request.kind]
            # A fleet-wide limit can stop a claim at any point, even before it has looked.
            full = len(taken) >= request.free or bool(request.limits)
            if full and not taken:
                continue
            if request.kind not in with_cursors:
                state.full_scans.record(sent_at=sent_at, took_s=took_s)
            # Every level above the lowest one reached is exhausted. So is that one, unless the claim was full.
            lowest = taken[-1].priority if full else request.lowest
            for priority in {*self.always, *state.levels, *{job.priority for job in taken}}:
                if lowest is None or priority > lowest or (priority == lowest and not full):
                    state.levels[priority] = sent_at
            if full:
                state.levels[taken[-1].priority] = taken[-1]
            for job in taken[:: max(1, len(taken) - 1)]:
                # Move the level to the end, so that it is dropped last.
                state.levels[job.priority] = state.levels.pop(job.priority)
            while len(state.levels) > LEVELS_MAX:
                del state.levels[next(iter(state.levels))]

    def full_scans(self, kind: str) -> FullScans:
        """Returns the schedule of a kind's full scans."""
        return self._kinds.get(kind, _KindCursors()).full_scans

    def forget(self, kinds: Iterable[str]) -> None:
        """Drops the cursors of these kinds, after one of their jobs was requeued at its old position."""
        for kind in kinds:
            self._kinds.pop(kind, None)


def cursor_at(kind: str, priority: int, reached: ClaimedJob | float, *, now: float, tenant: str = "") -> ClaimCursor:
    """Returns the cursor of a level, from the last job claimed or the time at which no job was due."""
    if isinstance(reached, float):
        return ClaimCursor(kind, priority, age_s=now - reached, tenant=tenant)
    return ClaimCursor(kind, priority, run_after=reached.run_after, job_id=reached.id, tenant=tenant)


def _cursors(kind: str, state: _KindCursors, now: float) -> Iterable[ClaimCursor]:
    return (cursor_at(kind, priority, reached, now=now) for priority, reached in state.levels.items())
