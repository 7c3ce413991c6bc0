"""Lets the queues of a kind take turns, so that no job waits for another queue's backlog. Pure.

A plain claim reads a kind's jobs oldest first, whatever their queues. While a kind has a backlog, the worker therefore
looks up where its queues begin: `LOOKUP_QUEUES` at a time, in the order of their names. If it knows several, each claim
gets a list of the queues after the one that was served last. The claim takes jobs from the first of these, goes on to
the next if they run out, and fills the remaining slots oldest first. So neither statement grows with the number of
queues.

Where tenants take turns, their rotation comes first, and the list decides only which of its jobs a tenant gets. A queue
may then have to wait for its tenant, so the list has the queues that have waited longest for a job.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import islice
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.claims.claim_cursor import ClaimCursor, FullScans, QueueCursor, QueueHead
from rota.queue.declarations.queues import WEBHOOK_QUEUE
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim
from rota.queue.limits import begins_round

LOOKUP_S: Final = 0.05
"""The shortest time between two lookups. Slow ones follow the schedule of full scans."""
UNUSED_LOOKUP_S: Final = 1.0
"""The same for a worker of all queues, until it has found a job that names one."""
LOOKUP_QUEUES: Final = 100
"""The most queues of a kind in one lookup, which then takes a few milliseconds."""
TURNS_PER_LOOKUP: Final = LOOKUP_QUEUES // 2
"""Until the lookups have reached the last name, one also follows this many turns, so that they stay ahead."""
SPARE_TURNS: Final = 3
"""A claim lists this many more queues than it wants jobs, in case some have run out."""
_ALL: Final = ""
"""In place of a kind: all those of a budget that is `in_order`, which must serve the same queue to keep its order."""
_EARLIEST: Final = datetime(1, 1, 2, tzinfo=UTC)


@dataclass(slots=True)
class _Heads:
    """Where the due jobs of one kind begin, at its highest priority.

    Attributes:
        by_queue: The queues that had a due job at their last lookup, and have not run out since. Where tenants take
            turns, the one that was served last is at the end.
        names: Those queues in the order of their turns, and some that have run out.
        start: No job of any queue was due earlier, when the lookups last went through all names.
        next_start: The same for the names that they have passed since.
        found: The queues in which they have found a due job since.
        first_rounds: How many rounds of the tenants have begun without a job from the first of `by_queue`.
    """

    priority: int
    by_queue: dict[str, QueueCursor] = field(default_factory=dict)
    names: list[str] = field(default_factory=list)
    start: datetime = _EARLIEST
    next_start: datetime | None = None
    found: set[str] = field(default_factory=set)
    first_rounds: int = 0

    def add(self, head: QueueCursor, run_after: datetime) -> None:
        """Records the start of a queue."""
        self.by_queue[head.queue] = structs.replace(head, run_after=run_after)
        self.found.add(head.queue)
        self.next_start = min(run_after, self.next_start or run_after)

    def end_lookups(self) -> None:
        """Records that the lookups have gone through all names, and forgets the queues without a due job."""
        self.by_queue = {queue: head for queue, head in self.by_queue.items() if queue in self.found}
        self.start, self.next_start, self.found = self.next_start or self.start, None, set()

    def served(self, queues: Iterable[str], *, began_round: bool) -> None:
        """Moves the queues from which tenants have taken jobs to the end."""
        first = next(iter(self.by_queue), None)
        to_move = dict.fromkeys(queues)
        self.first_rounds += began_round
        if first is not None and (first in to_move or self.first_rounds > 1):
            # If a whole round has taken no job from it, it is empty, or its tenants are at their limit.
            to_move[first] = None
            self.first_rounds = 0
        for queue in to_move:
            if queue in self.by_queue:
                self.by_queue[queue] = self.by_queue.pop(queue)


class QueueTurns:
    """The turns of one worker.

    Args:
        default_queues: The queue of each kind's jobs that name none.
        queues: The worker's queues, or None for all.
        ordered: Whether the first of these queues that has a job gets every turn.

    Attributes:
        default_queues: Empty for a worker with one queue, which has no turns.
        lookup_after: The name after which the next lookup begins.
    """

    def __init__(
        self, default_queues: Mapping[str, str], queues: Collection[str] | None, *, ordered: bool = False
    ) -> None:
        has_several_queues = queues is None or len({*queues} - {WEBHOOK_QUEUE}) > 1
        self.default_queues = default_queues if has_several_queues else {}
        self.lookup_after = ""
        self._ranks = {queue: rank for rank, queue in enumerate(queues or ())} if ordered else {}
        self._interval_s = UNUSED_LOOKUP_S if queues is None else LOOKUP_S
        self._scans = FullScans()
        self._looked_at = -inf
        self._turns_since_lookup = 0
        self._backlogged = set(self.default_queues)
        self._heads: dict[str, _Heads] = {}
        self._last: dict[str, str] = {}
        """The queue that each kind has served last."""

    # Lookups

    def needs_lookup(self, requests: Iterable[ClaimRequest], *, now: float) -> bool:
        """Returns whether `Store._queue_heads` should precede this claim."""
        if self.lookup_after and self._turns_since_lookup >= TURNS_PER_LOOKUP:
            return True
        is_due = now >= max(self._looked_at + self._interval_s, self._scans.next_at)
        kinds = self.default_queues.keys() if self._ranks else self._backlogged
        return is_due and not kinds.isdisjoint([one.kind for one in requests])

    def looked_up(self, rows: Sequence[QueueHead], *, sent_at: float, took_s: float) -> None:
        """Adds the result of that statement to the known queues."""
        self._scans.record(sent_at=sent_at, took_s=took_s)
        self._looked_at = sent_at
        self._turns_since_lookup = 0
        if rows:
            self._interval_s = LOOKUP_S
        if not self.lookup_after:
            # Every kind with turns has a row in the first lookup of a round.
            found = {row.kind for row in rows}
            self._heads = {kind: heads for kind, heads in self._heads.items() if kind in found}
        # All kinds stop at the same name, so that they know the same queues.
        last_name = min([row.queue for row in rows if row.ends_lookup], default=None)
        for row in rows:
            heads = self._heads_at(row.kind, row.priority)
            is_default = row.queue == self.default_queues[row.kind]
            if row.run_after is not None and (last_name is None or row.queue <= last_name or is_default):
                heads.add(QueueCursor(row.queue, is_default), row.run_after)
        for heads in self._heads.values():
            if last_name is None:
                heads.end_lookups()
            heads.names = self._in_turn(heads.by_queue, after="")
        self.lookup_after = last_name or ""

    def _heads_at(self, kind: str, priority: int) -> _Heads:
        if kind not in self._heads or self._heads[kind].priority != priority:
            # The names that the lookups have already passed may have any jobs.
            self._heads[kind] = _Heads(priority, next_start=_EARLIEST if self.lookup_after else None)
        return self._heads[kind]

    def returned(self, kinds: Iterable[str]) -> None:
        """Records that jobs of these kinds are back at their old positions, which may lie before the cursors."""
        for kind in kinds:
            self._heads.pop(kind, None)

    # Before a claim

    def is_mixed(self, requests: Iterable[ClaimRequest]) -> bool:
        """Returns whether one of these kinds has jobs in several queues."""
        return bool(self._heads) and any(self._has_several_queues(one.kind) for one in requests)

    def _has_several_queues(self, kind: str) -> bool:
        return kind in self._heads and len(self._heads[kind].by_queue) > 1

    def in_turn(self, queues: Iterable[str]) -> list[str]:
        """Sorts the queues of a refill by their next turns. Before the first turn, they keep their order."""
        return self._in_turn(queues, after=self._last[_ALL]) if _ALL in self._last else list(queues)

    def _in_turn(self, queues: Iterable[str], *, after: str) -> list[str]:
        if self._ranks:
            return sorted(queues, key=lambda queue: self._ranks.get(queue, inf))
        return _rotated(sorted(queues), after=after)

    def cursors(
        self, requests: Sequence[ClaimRequest], *, places: int | None, in_order: bool, now: float
    ) -> dict[str, ClaimCursor]:
        """Returns a cursor with turns for each kind that needs them. The arguments are the fields of `Claim`."""
        if not self._heads:
            return {}
        cursors = {}
        if in_order and (self._ranks or self.is_mixed(requests)):
            common = [one for one in requests if not one.limits.by_turns]
            cursors = self._common_cursors(common, places=places, now=now)
            requests = [one for one in requests if one.limits.by_turns]
        for request in requests:
            if self._has_several_queues(request.kind):
                heads, most = self._heads[request.kind], _turns(request, places)
                if request.limits.by_turns and not self._ranks:
                    queues = list(islice(heads.by_queue, most))
                else:
                    queues = self._next_queues(heads, after=self._last.get(request.kind, ""), most=most)
                cursors[request.kind] = _cursor(request.kind, heads, queues)
        return cursors

    def _common_cursors(
        self, requests: Sequence[ClaimRequest], *, places: int | None, now: float
    ) -> dict[str, ClaimCursor]:
        """Gives all kinds the same order of queues, so that each queue's jobs keep their order across kinds."""
        known = {one.kind: self._heads[one.kind] for one in requests if one.kind in self._heads}
        priority = max([heads.priority for heads in known.values()], default=0)
        known = {kind: heads for kind, heads in known.items() if heads.priority == priority}
        after = self._last.get(_ALL, "")
        most = max([_turns(one, places) for one in requests], default=0)
        candidates = {queue for heads in known.values() for queue in self._next_queues(heads, after=after, most=most)}
        queues = self._in_turn(candidates, after=after)[:most]
        if len(queues) < 2:
            return {}
        cursors, age_s = {}, now - self._looked_at
        for kind in [one.kind for one in requests]:
            cursor = _cursor(kind, known[kind], queues) if kind in known else ClaimCursor(kind, priority, age_s=age_s)
            if not cursor.turns or cursor.turns[0].number > 0:
                # The first queue may have got a job of this kind since the lookup.
                first = QueueCursor(queues[0], queues[0] == self.default_queues[kind], age_s=age_s)
                cursor = structs.replace(cursor, turns=(first, *cursor.turns))
            cursors[kind] = cursor
        return cursors

    def _next_queues(self, heads: _Heads, *, after: str, most: int) -> list[str]:
        names = heads.names if self._ranks else _rotated(heads.names, after=after)
        return list(islice(filter(heads.by_queue.__contains__, names), most))

    # After a claim

    def refilled(self, jobs: Sequence[ClaimedJob], *, is_full: bool) -> None:
        """Records the jobs of a refill."""
        if not self.default_queues:
            return
        last = {job.kind: self._queue_of(job) for job in jobs}
        self._last.update(last)
        if is_full:
            self._backlogged.update(last)
        if named := {job._queue for job in jobs if job._queue}:
            self._last[_ALL] = self.in_turn(named)[-1]

    def claimed(
        self, requests: Sequence[ClaimRequest], cursors: Mapping[str, ClaimCursor], reply: SharedClaim
    ) -> list[str]:
        """Records a claim, whose jobs are `in_claim_order`.

        Returns:
            The kinds that seem to have run out of jobs, but may have more before the cursors.
        """
        if not self.default_queues:
            return []
        by_kind, unfinished = defaultdict[str, list[ClaimedJob]](list), []
        for job in reply.jobs:
            by_kind[job.kind].append(job)
        for request in requests:
            kind, jobs, cursor = request.kind, by_kind.get(request.kind, ()), cursors.get(request.kind)
            if jobs or cursor is not None:
                self._backlogged.add(kind)
            if jobs:
                self._last[kind] = self._queue_of(jobs[-1]) if cursor is None else self._advance(request, cursor, jobs)
            if _has_run_out(request, cursor, len(jobs), reply):
                had_heads = self._heads.pop(kind, None) is not None
                if cursor is None:
                    self._backlogged.discard(kind)
                elif had_heads:
                    unfinished.append(kind)
        if reply.jobs:
            self._last[_ALL] = self._last[reply.jobs[-1].kind]
        return unfinished

    def _advance(self, request: ClaimRequest, cursor: ClaimCursor, jobs: Sequence[ClaimedJob]) -> str:
        """Forgets the queues that the claim has emptied, and returns the last one that had its turn."""
        heads = self._heads.get(request.kind) or _Heads(cursor.priority)
        if request.limits.by_turns:
            queues = [self._queue_of(job) for job in jobs]
            self._turns_since_lookup += len(set(queues))
            heads.served(queues, began_round=begins_round([job.tenant for job in jobs], after=request.after))
            return queues[-1]
        if jobs[-1].priority > cursor.priority:
            return self._last.get(request.kind, "")
        for turn in cursor.turns:
            self._turns_since_lookup += 1
            if jobs[-1].priority == cursor.priority and _is_in(jobs[-1], turn):
                heads.by_queue[turn.queue] = QueueCursor(turn.queue, turn.is_default, jobs[-1].run_after, jobs[-1].id)
                return turn.queue
            heads.by_queue.pop(turn.queue, None)
        return cursor.turns[-1].queue

    def _queue_of(self, job: ClaimedJob) -> str:
        return job._queue or self.default_queues[job.kind]


def in_claim_order(jobs: Iterable[ClaimedJob], cursors: Mapping[str, ClaimCursor]) -> list[ClaimedJob]:
    """Sorts jobs from queue order into the order in which the claim took them, which decides the prefetched ones."""
    numbers: dict[tuple[str, int, str | None], int] = {}
    for kind, cursor in cursors.items():
        for turn in cursor.turns:
            numbers[kind, cursor.priority, turn.queue] = turn.number
            if turn.is_default:
                numbers[kind, cursor.priority, None] = turn.number
    return sorted(jobs, key=lambda job: (-job.priority, numbers.get((job.kind, job.priority, job._queue), inf)))


def _is_in(job: ClaimedJob, turn: QueueCursor) -> bool:
    return turn.is_default if job._queue is None else job._queue == turn.queue


def _has_run_out(request: ClaimRequest, cursor: ClaimCursor | None, got: int, reply: SharedClaim) -> bool:
    if cursor is not None and reply.priorities.get(request.kind, -inf) < cursor.priority:
        return True
    # A fleet-wide limit can stop a claim at any job.
    is_short = got < reply.shares.get(request.kind, 0) or not (got or reply.shares)
    return is_short and not request.limits


def _cursor(kind: str, heads: _Heads, queues: Sequence[str]) -> ClaimCursor:
    turns = [
        structs.replace(heads.by_queue[queue], number=number)
        for number, queue in enumerate(queues)
        if queue in heads.by_queue
    ]
    return ClaimCursor(kind, heads.priority, heads.start, turns=tuple(turns))


def _turns(request: ClaimRequest, places: int | None) -> int:
    free = request.free if places is None else min(request.free, places)
    return min(free + request.prefetch, LOOKUP_QUEUES) + SPARE_TURNS


def _rotated(names: list[str], *, after: str) -> list[str]:
    first = bisect_right(names, after)
    return names[first:] + names[:first]
