"""Runs a worker's claim and poll statements, and remembers where each claim continues.

The planner decides how many jobs of each kind to claim. This module adds the positions: the claim cursors
(`rota.queue.claims.claim_cursor`), the next tenant (`rota.queue.claims.turn_cursor`) and the next queues
(`rota.worker.claiming.queue_turns`).
"""

import secrets
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import count
from typing import Final

from msgspec import structs

from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.model.ids import Holder, JobId
from rota.queue.arguments.validation import DELAY_S_MAX, PRIORITY_MAX
from rota.queue.claims.claim_cursor import SLOW_SCANS, ClaimCursor, ClaimCursors, FullScans
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.claims.turn_cursor import TurnCursors
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, ClaimRequest, Finish, FullKind, Poll, SharedClaim
from rota.queue.limits import last_turn
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.capacity import may_be_cut_short
from rota.worker.claiming.events import ChunkRipens, Claim
from rota.worker.claiming.queue_turns import LOOKUP_QUEUES, QueueTurns, in_claim_order
from rota.worker.io.built_in import BuiltIn
lazy from rota.worker.claiming.io.chunk_claimer import ChunkClaimer, for_places

SWEEP_WAIT_S: Final = 5.0
"""How long a worker delays its sweep while it is about to release or complete jobs whose leases have expired."""
POLL_WITHIN_S: Final = 60.0
"""How far a poll looks ahead: the highest value of the setting `poll_s`."""
SLOW_SCAN_S: Final = 0.05
"""A survey uses cursors only if it takes this long without them. Those of a hundred kinds are costly too."""
FEW_KINDS: Final = 8
"""The cursors of this many competing kinds are cheap enough for any claim."""
LOST_CLAIM_S: Final = 900.0
"""How long a claim on an abandoned connection may still reach the database: about as long as TCP retransmits."""


class Claimer:
    """The claims and polls of one worker.

    Args:
        store: The queue.
        holder: The worker's holder name.
        holds_expired: Returns whether the worker has a job with an expired lease and an unwritten completion.
        built_in: Claims the webhook deliveries, if this worker runs them.
        queues: The worker's queues, or None for all.
        default_queues: The queue of each kind's jobs that name none.

    Attributes:
        on_due: Receives the kinds that may have more jobs than the claim in flight will show.
        on_chunk_due: Receives when a chunk task has a further chunk to claim.
        is_burst: Whether chunks start without waiting for more jobs. Set it before the first claim.
    """

    def __init__(
        self,
        store: Store,
        *,
        holder: Holder,
        holds_expired: Callable[[], bool] = lambda: False,
        built_in: BuiltIn | None = None,
        queues: Sequence[str] | None = None,
        default_queues: Mapping[str, str] | None = None,
    ) -> None:
        self.store = store
        self._built_in = built_in
        self.holder = holder
        self._holds_expired = holds_expired
        self._in_flight: tuple[Claim, float] | None = None
        self._sweeps_at: float | None = None
        self.on_due: Callable[[list[str]], None] = lambda _: None
        self.on_chunk_due: Callable[[ChunkRipens], None] = lambda _: None
        self.is_burst = False
        self._numbers = count(secrets.randbits(62))
        """The numbers of refills. A requeued job keeps its number, so no two workers may use the same."""
        self._lost: dict[int, float] = {}
        """The refills that may have recorded starts although they failed, and the time of each failure."""
        self._last_tenant: dict[str, str | None] = {}
        """For each kind whose tenants take turns, the tenant that was served last."""
        self._full_scans = FullScans()
        """The schedule of the polls without cursors."""
        self._surveys = FullScans()
        """The schedule of the surveys without cursors."""
        self._slow_surveys = 0
        """How many of those in a row took longer than `SLOW_SCAN_S`."""
        self._none_expired_at: float | None = None
        """When the last poll was sent, if it found no expired lease."""
        self._last_marks: Sequence[ClaimCursor] = ()
        self._last_took_s = 0.0
        """The cursors and the duration of the last claim."""
        self._rewinds: dict[str, float] = {}
        """For each kind with newly admitted jobs, the time at which the first of them was due."""
        self._uncounted: set[str] = set()
        """The kinds whose running jobs may have been claimed before the kind had a concurrency limit."""
        self.serve(queues, default_queues or {})

    def serve(self, queues: Sequence[str] | None, default_queues: Mapping[str, str]) -> None:
        """Sets the worker's queues and kinds. It resets the cursors, behind which a new queue's jobs may lie."""
        self._queues = queues or ()
        self._queue_turns = QueueTurns(default_queues, queues, ordered=self.store.served.ordered)
        self._cursors = ClaimCursors(always=() if queues is None else (0,))
        self._tenant_cursors: defaultdict[str, TurnCursors] = defaultdict(TurnCursors)
        self._chunks: ChunkClaimer | None = None

    async def run(self, claim: Claim, successes: Sequence[Finish] = ()) -> SharedClaim | list[ClaimedJob]:
        """Runs a claim with the statement that its kinds need. The jobs are in the order in which they start."""
        now = lease_clock()
        self._in_flight = claim, now
        try:
            if not claim.requests and claim.refill:
                return await self._refill(claim, claim.refill, successes)
            if self._built_in and claim.requests[0].kind == WEBHOOK_KIND:
                return await self._built_in.claim(claim.requests[0].free)
            if self._uncounted:
                await self._count_leases()
            if claim.chosen:
                return await self.store._claim_chosen(claim.requests[0], claim.chosen, holder=self.holder)
            if self._queue_turns.needs_lookup(claim.requests, now=now):
                await self._look_up_queues(of_all=claim.in_order)
            if claim.places is None:
                first = claim.requests[0]
                return await (self._chunk_claimer().take(first) if first.chunking else self.take(claim.requests))
            if claim.refill and not self._queue_turns.is_mixed(claim.requests):
                return await self._refill(claim, claim.refill, successes)
            return await self._share(claim, claim.places, successes)
        finally:
            self._in_flight = None

    def _chunk_claimer(self) -> ChunkClaimer:
        if self._chunks is None:
            self._chunks = ChunkClaimer(
                self.store,
                holder=self.holder,
                queue_turns=self._queue_turns,
                on_due=self.on_chunk_due,
                waits=not self.is_burst,
            )
        return self._chunks

    async def _count_leases(self) -> None:
        kinds = set(self._uncounted)
        to_repeat = await self.store.count_leases(kinds)
        self._uncounted -= kinds - to_repeat

    async def _look_up_queues(self, *, of_all: bool) -> None:
        turns = self._queue_turns
        sent_at = lease_clock()
        marks = self._cursors.all(turns.default_queues, now=sent_at) if self._queues else ()
        heads = await self.store._queue_heads(
            turns.default_queues, after=turns.lookup_after, most=LOOKUP_QUEUES, of_all=of_all, marks=marks
        )
        turns.looked_up(heads, sent_at=sent_at, took_s=lease_clock() - sent_at)

    async def _refill(self, claim: Claim, kinds: KindGroups, successes: Sequence[Finish]) -> SharedClaim:
        queues = self._queue_turns.in_turn(self._queues)
        number = next(self._numbers)
        try:
            reply = await self.store._refill(
                claim.requests,
                kinds=kinds,
                places=claim.places or 0,
                holder=self.holder,
                number=number,
                queues=queues,
                arrivals_s=claim.arrivals_s,
                successes=successes,
            )
        except BaseException:
            self._lost[number] = lease_clock()
            raise
        self._queue_turns.refilled(reply.jobs, is_full=len(reply.jobs) == claim.places)
        if self.store.served.ordered and not claim.requests:
            # They may wait in a prefetch window, which starts them in this order.
            reply.jobs.sort(key=lambda job: (-job.priority, queues.index(job._queue or queues[-1])))
        return reply

    async def disown(self, known: Sequence[JobId] = (), before: datetime | None = None) -> None:
        """Runs `Store.disown`. Without arguments, it only withdraws the starts that failed claims have recorded."""
        if before is not None or self._lost:
            await self.store.disown(self.holder, known=known, before=before, claims=list(self._lost))
            self._lost = {number: at for number, at in self._lost.items() if lease_clock() < at + LOST_CLAIM_S}

    async def mark_shutdown(self, kinds: Collection[str]) -> None:
        """Runs `Store._mark_shutdown`. It ignores database errors, which the worker's polls log."""
        if kinds:
            with suppress(RotaError, OSError):
                await self.store._mark_shutdown(self.holder, list(kinds))

    async def take(self, requests: Sequence[ClaimRequest]) -> list[ClaimedJob]:
        """Claims jobs for kinds that do not compete."""
        sent_at = lease_clock()
        marks = self._cursors.of([one.kind for one in requests if not one.limits.by_turns], now=sent_at)
        requests, marks = self._prepare(requests, marks, places=None, in_order=False, now=sent_at)
        claim = self.store.claim_turns if any(one.limits for one in requests) else self.store.claim
        jobs = await claim(requests, holder=self.holder, marks=marks)
        if self._queue_turns.default_queues:
            shares = {one.kind: one.free for one in requests}
            reply = SharedClaim(jobs, shares, priorities=dict.fromkeys(shares, PRIORITY_MAX))
            if with_turns := self._record_queues(requests, marks, reply):
                requests = [one for one in requests if one.kind not in with_turns]
        self._advance(requests, jobs, marks=marks, sent_at=sent_at)
        return jobs

    async def _share(self, claim: Claim, places: int, successes: Sequence[Finish]) -> SharedClaim:
        """Claims jobs for kinds that compete for `places` free slots."""
        sent_at = lease_clock()
        marks = self._shared_cursors(claim, now=sent_at)
        is_full_scan = claim.is_survey and not marks
        requests, marks = self._prepare(claim.requests, marks, places=places, in_order=claim.in_order, now=sent_at)
        contenders = requests
        if chunk_requests := [one for one in requests if one.chunking]:
            contenders = [for_places(one) if one.chunking else one for one in requests]
            requests = [one for one in requests if not one.chunking]
        reply = await self.store.claim_shared(
            contenders,
            places=places,
            holder=self.holder,
            marks=marks,
            in_order=claim.in_order,
            arrivals_s=claim.arrivals_s,
            successes=successes,
        )
        if is_full_scan:
            self._surveys.record(sent_at=sent_at, took_s=lease_clock() - sent_at)
            is_slow = self._surveys.took_s > SLOW_SCAN_S
            self._slow_surveys = self._slow_surveys + 1 if is_slow else 0
        with_turns = self._record_queues(requests, marks, reply)
        # Another kind may have stopped the claim at any job, so each counts as full.
        served = {job.kind for job in reply.jobs}.difference(with_turns)
        requests = [structs.replace(one, free=0) for one in requests if one.kind in served]
        self._advance(requests, reply.jobs, marks=marks, sent_at=sent_at)
        if chunk_requests:
            await self._chunk_claimer().fill_shares(chunk_requests, reply)
        return reply

    def _shared_cursors(self, claim: Claim, *, now: float) -> list[ClaimCursor]:
        """The cursors of many kinds are costly, so they are used only while surveys without them are slow."""
        kinds = (one.kind for one in claim.requests if not one.limits.by_turns)
        are_scans_slow = self._slow_surveys >= SLOW_SCANS
        if claim.is_survey:
            if are_scans_slow and not self._surveys.due(now):
                return self._cursors.all(kinds, now=now)
        elif are_scans_slow or len(claim.requests) <= FEW_KINDS:
            return self._cursors.of(kinds, now=now)
        return []

    def _prepare(
        self,
        requests: Sequence[ClaimRequest],
        marks: list[ClaimCursor],
        *,
        places: int | None,
        in_order: bool,
        now: float,
    ) -> tuple[Sequence[ClaimRequest], list[ClaimCursor]]:
        """Returns the requests and the cursors, after the turns of tenants and queues and the rewinds are applied."""
        requests = self._continue_turns(requests, marks, now=now)
        if with_turns := self._queue_turns.cursors(requests, places=places, in_order=in_order, now=now):
            marks = [mark for mark in marks if mark.kind not in with_turns]
            marks += with_turns.values()
        if self._rewinds:
            marks = self._rewound(requests, marks, now=now)
        self._last_marks = marks
        return requests, marks

    def _record_queues(
        self, requests: Sequence[ClaimRequest], marks: Sequence[ClaimCursor], reply: SharedClaim
    ) -> Collection[str]:
        """Records which queues a claim has served, and reorders its jobs. Returns the kinds whose queues took turns."""
        with_turns = {mark.kind: mark for mark in marks if mark.turns}
        if with_turns:
            reply.jobs[:] = in_claim_order(reply.jobs, with_turns)
        if unfinished := self._queue_turns.claimed(requests, with_turns, reply):
            self.on_due(unfinished)
        for request in requests:
            if request.limits.by_turns and request.kind in with_turns:
                self._record_tenants(request, [job for job in reply.jobs if job.kind == request.kind])
        return with_turns

    def _record_tenants(self, request: ClaimRequest, jobs: Iterable[ClaimedJob]) -> None:
        self._last_tenant[request.kind] = last_turn((job.tenant for job in jobs), after=request.after)

    def _continue_turns(
        self, requests: Sequence[ClaimRequest], marks: list[ClaimCursor], *, now: float
    ) -> Sequence[ClaimRequest]:
        """Makes each round-robin continue after the tenant served last, and adds its tenants' cursors to `marks`."""
        if last := self._last_tenant:
            requests = [one.behind(last[one.kind]) if one.kind in last else one for one in requests]
            marks += [
                mark for one in requests if one.kind in last for mark in self._tenant_cursors[one.kind].of(one, now=now)
            ]
        return requests

    def _rewound(self, requests: Sequence[ClaimRequest], marks: list[ClaimCursor], *, now: float) -> list[ClaimCursor]:
        ages = {one.kind: now - self._rewinds.pop(one.kind) for one in requests if one.kind in self._rewinds}
        return [mark.rewound(ages.get(mark.kind, 0.0)) for mark in marks]

    def _advance(
        self, requests: Sequence[ClaimRequest], jobs: list[ClaimedJob], *, marks: list[ClaimCursor], sent_at: float
    ) -> None:
        """Moves the cursors of these kinds and of their tenants past the claimed jobs."""
        self._last_took_s = took_s = lease_clock() - sent_at
        without_tenants = []
        for request in requests:
            if not request.limits.by_turns:
                without_tenants.append(request)
                continue
            taken = [job for job in jobs if job.kind == request.kind]
            self._record_tenants(request, taken)
            full_scan = all(mark.kind != request.kind for mark in marks)
            self._tenant_cursors[request.kind].claimed(
                request, taken, full_scan=full_scan, sent_at=sent_at, took_s=took_s
            )
        if not may_be_cut_short(jobs):
            self._cursors.claimed(without_tenants, jobs, marks=marks, sent_at=sent_at, took_s=took_s)

    async def next_priorities(self, kinds: Sequence[str]) -> dict[str, int]:
        """Runs `Store.next_priorities`."""
        return await self.store.next_priorities(kinds, marks=self._cursors.of(kinds, now=lease_clock()))

    async def poll(
        self, kinds: Sequence[str], *, full: Sequence[FullKind], grace_s: float, takes: Iterable[str] | None = None
    ) -> Poll:
        """Runs `Store.poll`, which documents the arguments. Most polls start at the cursors; a few scan everything."""
        await self.disown()
        sent_at = lease_clock()
        full_scan = self._full_scans.due(sent_at)
        none_expired_s = None if full_scan or self._none_expired_at is None else sent_at - self._none_expired_at
        poll = await self.store.poll(
            kinds,
            holder=self.holder,
            full=full,
            grace_s=grace_s,
            marks=() if full_scan else self._cursors.all([*kinds, *(one.kind for one in full)], now=sent_at),
            none_expired_s=none_expired_s,
            takes=None if takes is None else list(takes),
            within_s=POLL_WITHIN_S,
        )
        if full_scan:
            self._full_scans.record(sent_at=sent_at, took_s=lease_clock() - sent_at)
        self._none_expired_at = None if poll.expired else sent_at
        return structs.replace(poll, expired=False) if self._delay_sweep(expired=poll.expired) else poll

    def _delay_sweep(self, *, expired: bool) -> bool:
        """Returns whether to delay the sweep.

        After a network stall, the expired leases may be this worker's own. A sweep would count a try for jobs that
        never started or have succeeded, so their completions go first.
        """
        now = lease_clock()
        if not expired or not (self._is_claim_late(now) or self._holds_expired()):
            self._sweeps_at = None
            return False
        self._sweeps_at = self._sweeps_at or now + SWEEP_WAIT_S
        return now < self._sweeps_at

    def _is_claim_late(self, now: float) -> bool:
        """Returns whether the claim in flight has taken as long as the lease of one of its kinds."""
        if self._in_flight is None:
            return False
        claim, sent_at = self._in_flight
        kinds = claim.refill.by_name.values() if claim.refill and not claim.requests else claim.requests
        return any(now >= sent_at + kind.lease_s for kind in kinds)

    def limited(self, kind: str) -> None:
        """Records that a kind has got a concurrency limit, against which its running jobs count from the next claim."""
        self._uncounted.add(kind)

    def rewind(self, kinds: Iterable[str], seconds: float) -> None:
        """Makes the next claim of these kinds see the jobs that have been due for so long."""
        due_at = lease_clock() - min(seconds, DELAY_S_MAX)
        for kind in kinds:
            if self._chunks:
                self._chunks.returned([kind])
            self._rewinds[kind] = min(due_at, self._rewinds.get(kind, due_at))

    def prefer_full_scans(self) -> dict[str, float]:
        """Prefers them for the kinds that had cursors in the last claim, and returns the wait for each next one."""
        now = lease_clock()
        delays = {}
        for kind in {mark.kind for mark in self._last_marks}:
            if kind in self._tenant_cursors:
                scans = self._tenant_cursors[kind].full_scans
            else:
                scans = self._cursors.full_scans(kind)
            scans.prefer(with_cursors_s=self._last_took_s)
            delays[kind] = 0.0 if scans.due(now) else scans.next_at - now
        self._last_marks = ()
        return delays

    def returned(self, kinds: Iterable[str]) -> None:
        """Resets the claim cursors of kinds whose jobs have returned to their old positions in the queue."""
        kinds = list(kinds)
        self._cursors.forget(kinds)
        self._queue_turns.returned(kinds)
        if self._chunks:
            self._chunks.returned(kinds)
        for kind in kinds:
            self._tenant_cursors.pop(kind, None)
