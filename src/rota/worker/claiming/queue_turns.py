"""Lets the queues of a kind take turns, so that no job waits for another queue's backlog. Pure.

A claim reads a kind's jobs oldest first, whatever their queues. While a kind has a backlog, the worker therefore looks
up where each of its queues begins. If there are several, each claim gets a cursor that confines it to the next one.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.claims.claim_cursor import ClaimCursor, FullScans
from rota.queue.declarations.queues import WEBHOOK_QUEUE
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim

LOOKUP_S: Final = 0.05
"""The shortest time between two lookups. Slow ones follow the schedule of full scans."""
UNUSED_LOOKUP_S: Final = 1.0
"""The same for a worker of all queues, until it has found a job that names one."""
MISSES_MAX: Final = 2
"""After so many empty claims in a turn, the next one is for any queue. The first may have preceded a completion."""
_ALL: Final = ""
"""In place of a kind: all those of a budget that is `in_order`, which must serve the same queue to keep its order."""


class QueueTurns:
    """The turns of one worker.

    Args:
        default_queues: The queue of each kind's jobs that name none.
        queues: The worker's queues, or None for all.
        ordered: Whether the first of these queues that has a job gets every turn.
    """

    def __init__(
        self, default_queues: Mapping[str, str], queues: Collection[str] | None, *, ordered: bool = False
    ) -> None:
        self._ranks = {queue: rank for rank, queue in enumerate(queues or ())} if ordered else {}
        self.default_queues = default_queues if queues is None or len({*queues} - {WEBHOOK_QUEUE}) > 1 else {}
        self._interval_s = UNUSED_LOOKUP_S if queues is None else LOOKUP_S
        self._scans = FullScans()
        self._looked_at = -inf
        self._heads: dict[str, dict[str, ClaimCursor]] = {}
        """Where the due jobs of each kind and queue begin."""
        self._last: dict[str, str] = {}
        self._backlogged = set(self.default_queues)
        self._misses = Counter[str]()
        """The empty claims of each kind with fleet-wide limits: either the limit is full or the queue is empty."""

    def needs_lookup(self, requests: Iterable[ClaimRequest], *, now: float) -> bool:
        """Returns whether `Store._queue_heads` should precede this claim."""
        is_due = now >= max(self._looked_at + self._interval_s, self._scans.next_at)
        kinds = self.default_queues.keys() if self._ranks else self._backlogged
        return is_due and not kinds.isdisjoint([one.kind for one in requests])

    def looked_up(self, heads: Iterable[ClaimCursor], *, sent_at: float, took_s: float) -> None:
        """Records the result of that statement."""
        self._scans.record(sent_at=sent_at, took_s=took_s)
        self._looked_at, self._heads = sent_at, {}
        for head in heads:
            self._heads.setdefault(head.kind, {})[head.queues[0]] = head
            self._interval_s = LOOKUP_S

    def returned(self, kinds: Iterable[str]) -> None:
        """Records that jobs of these kinds are back at their old positions, which may lie before the cursors."""
        for kind in kinds:
            self._heads.pop(kind, None)

    def in_turn(self, queues: Iterable[str], kind: str = _ALL) -> list[str]:
        """Sorts queues by their next turns. Before the first turn, they keep their order."""
        if self._ranks:
            return sorted(queues, key=lambda queue: self._ranks.get(queue, inf))
        last = self._last.get(kind)
        return list(queues) if last is None else sorted(queues, key=lambda queue: (queue <= last, queue))

    def is_mixed(self, requests: Iterable[ClaimRequest]) -> bool:
        """Returns whether one of these kinds has jobs in several queues."""
        return bool(self._heads) and any(len(self._heads.get(one.kind, ())) > 1 for one in requests)

    def refilled(self, jobs: Sequence[ClaimedJob], *, is_full: bool) -> None:
        """Records the jobs of a refill."""
        if not self.default_queues:
            return
        last = {job.kind: job._queue or self.default_queues[job.kind] for job in jobs}
        self._last.update(last)
        self._backlogged.update(last if is_full else ())
        for queue in self.in_turn({job._queue for job in jobs if job._queue}):
            self._last[_ALL] = queue

    def cursors(self, requests: Sequence[ClaimRequest], *, in_order: bool, now: float) -> dict[str, ClaimCursor]:
        """Returns a cursor for each kind that this claim must confine to one queue."""
        if not self._heads:
            return {}
        requests = [one for one in requests if self._misses[one.kind] < MISSES_MAX]
        known = {one.kind: self._heads[one.kind] for one in requests if one.kind in self._heads}
        mixed = {kind: heads for kind, heads in known.items() if len(heads) > 1}
        ranked = self._ranks and len({queue for heads in known.values() for queue in heads}) > 1
        if not (in_order and (mixed or ranked)):
            turns = [heads[self.in_turn(heads, kind)[0]] for kind, heads in mixed.items()]
            # An ordinary claim serves the oldest queue, and keeps the kind's own cursors and its tenants' turns going.
            return {head.kind: head for head in turns if head is not min(mixed[head.kind].values(), key=_start)}
        heads = sorted((head for own in known.values() for head in own.values()), key=_start)
        priority = max(head.priority for head in heads)
        queue = self.in_turn(head.queues[0] for head in heads if head.priority == priority)[0]
        since = ClaimCursor(_ALL, priority, age_s=now - self._looked_at)
        cursors = {
            one.kind: since.in_queue(one.kind, queue, default_queue=self.default_queues[one.kind]) for one in requests
        }
        return cursors | {head.kind: head for head in heads if (head.priority, head.queues[0]) == (priority, queue)}

    def claimed(
        self, requests: Sequence[ClaimRequest], cursors: Mapping[str, ClaimCursor], reply: SharedClaim
    ) -> list[str]:
        """Records a claim. Returns the kinds that seem to have run out of jobs, but may have more in other queues."""
        by_kind, unfinished = defaultdict[str, list[ClaimedJob]](list), []
        for job in reply.jobs if self.default_queues else ():
            by_kind[job.kind].append(job)
        for request in requests if self.default_queues else ():
            kind, jobs = request.kind, by_kind.get(request.kind, ())
            is_short = len(jobs) < reply.shares.get(kind, 0) or not (jobs or reply.shares)
            if jobs:
                self._took(kind, jobs, by_turns=request.limits.by_turns)
            if jobs or (is_short and kind not in cursors):
                del self._misses[kind]
            if (cursor := cursors.get(kind)) is not None:
                is_short |= reply.priorities.get(kind, -inf) < cursor.priority
                if is_short and self._heads.get(kind):
                    unfinished.append(kind)
                    if request.limits and kind in reply.shares:
                        self._misses[kind] += not jobs
                    else:
                        self._heads[kind].pop(cursor.queues[0], None)
            elif is_short and not request.limits:
                self._backlogged.discard(kind)
            elif jobs:
                self._backlogged.add(kind)
        return unfinished

    def _took(self, kind: str, jobs: Sequence[ClaimedJob], *, by_turns: bool) -> None:
        heads, default_queue = self._heads.get(kind, {}), self.default_queues[kind]
        self._last[_ALL] = queue = jobs[-1]._queue or default_queue
        self._last[kind] = self.in_turn(heads, kind)[0] if len(heads) > 1 else queue
        # Where tenants take turns, older jobs of the queue may still wait.
        if not by_turns and (head := heads.get(queue)) and head.priority == jobs[-1].priority:
            heads[queue] = structs.replace(head, run_after=jobs[-1].run_after, job_id=jobs[-1].id)


def _start(head: ClaimCursor) -> float:
    return -inf if head.run_after is None else head.run_after.timestamp()
