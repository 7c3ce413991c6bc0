"""Runs the claims of chunk tasks, and tells the planner when to claim again. See docs/adr/0038-chunks.md."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from msgspec import structs

from rota.io.clock import lease_clock
from rota.model.ids import Holder
from rota.queue.arguments.validation import PRIORITY_MAX, PRIORITY_MIN
from rota.queue.claims.claim_cursor import ClaimCursor, ClaimCursors
from rota.queue.io.store import Store
from rota.queue.job import ChunkClaim, ClaimedJob, ClaimRequest, SharedClaim
from rota.queue.limits import Limits, last_turn
from rota.worker.claiming.capacity import at_least
from rota.worker.claiming.events import ChunkRipens
from rota.worker.claiming.queue_turns import QueueTurns


class ChunkClaimer:
    """The chunk claims of one worker.

    Args:
        store: The queue.
        holder: The worker's holder name.
        queue_turns: The turns of the worker's queues.
        on_due: Receives when a kind has a further chunk to claim.
        waits: Whether a chunk that is not full waits for more jobs.
    """

    def __init__(
        self,
        store: Store,
        *,
        holder: Holder,
        queue_turns: QueueTurns,
        on_due: Callable[[ChunkRipens], None],
        waits: bool,
    ) -> None:
        self._store = store
        self._holder = holder
        self._queue_turns = queue_turns
        self._on_due = on_due
        self._waits = waits
        self._cursors = ClaimCursors()
        self._last_tenant: dict[str, str | None] = {}

    async def take(self, request: ClaimRequest) -> list[ClaimedJob]:
        """Claims chunks of one kind, and returns the first job of each."""
        assert request.chunking is not None, f"{request.kind} is not a chunk task"
        if not self._waits:
            request = structs.replace(request, chunking=replace(request.chunking, wait_s=0.0))
        began = lease_clock()
        if request.limits.by_turns:
            reply = await self._by_tenant(request)
        else:
            turns = self._queue_turns.cursors([request], places=None, in_order=False, now=began)
            reply = await (self._by_queue(request, turns[request.kind]) if turns else self._in_order(request))
            # A claim that was cut short has not shown that the queues are empty.
            share = len(reply.jobs) if reply.is_cut_short else request.free
            shared = SharedClaim(reply.jobs, {request.kind: share}, priorities={request.kind: PRIORITY_MAX})
            self._queue_turns.claimed([request], turns, shared)
        if reply.is_cut_short:
            self._on_due(ChunkRipens(request.kind, 0.0))
        elif reply.ripens_in_s is not None:
            wasted_s = 0.0 if reply.jobs else lease_clock() - began
            self._on_due(ChunkRipens(request.kind, reply.ripens_in_s, wasted_s))
        return reply.jobs

    async def _in_order(self, request: ClaimRequest) -> ChunkClaim:
        sent_at = lease_clock()
        marks = self._cursors.of([request.kind], now=sent_at)
        reply = await self._store.claim_chunks(request, holder=self._holder, marks=marks)
        if reply.ripens_in_s is None:
            # The claim may have stopped at any chunk, so it counts as full.
            as_full = structs.replace(request, free=0)
            self._cursors.claimed([as_full], reply.jobs, marks=marks, sent_at=sent_at, took_s=lease_clock() - sent_at)
        else:
            # A cursor would leave the waiting jobs behind.
            self._cursors.forget([request.kind])
        return reply

    async def _by_tenant(self, request: ClaimRequest) -> ChunkClaim:
        after = self._last_tenant.get(request.kind)
        reply = await self._store.claim_chunks(request.behind(after), holder=self._holder)
        self._last_tenant[request.kind] = last_turn([job.tenant for job in reply.jobs], after=after)
        return reply

    async def _by_queue(self, request: ClaimRequest, cursor: ClaimCursor) -> ChunkClaim:
        """Takes the jobs above the cursor's priority, then those of one queue after another, and then any."""
        self._cursors.forget([request.kind])
        stages = [(cursor.priority + 1, None)] if cursor.priority < PRIORITY_MAX else []
        jobs: list[ClaimedJob] = []
        for lowest, turn in [*stages, *((cursor.priority, turn) for turn in cursor.turns), (PRIORITY_MIN, None)]:
            rest = at_least(structs.replace(request, free=request.free - len(jobs), prefetch=0), lowest)
            marks = [] if turn is None else [ClaimCursor(request.kind, lowest, turn.run_after, turn.job_id, turn.age_s)]
            reply = await self._store.claim_chunks(rest, holder=self._holder, marks=marks, queue=turn)
            jobs += reply.jobs
            if reply.is_cut_short or len(jobs) == request.free:
                break
        return structs.replace(reply, jobs=jobs)

    async def fill_shares(self, requests: Sequence[ClaimRequest], reply: SharedClaim) -> None:
        """Claims chunks for the places that these requests have won in the form of `for_places`, and adds them."""
        # The first job of another chunk task may be waiting for its chunk to fill, and not for a place.
        unable = (reply.shares.keys() - {job.kind for job in reply.jobs}) | {one.kind for one in requests}
        rivals = [priority for kind, priority in reply.priorities.items() if kind not in unable]
        for request in requests:
            share = reply.shares.get(request.kind, 0)
            if share or request.prefetch:
                # As in claim_shared.sql, its further chunks must not overtake the first job of another kind.
                first = reply.priorities.get(request.kind, PRIORITY_MAX)
                lowest = max((one for one in rivals if one <= first), default=PRIORITY_MIN)
                reply.jobs.extend(await self.take(at_least(structs.replace(request, free=share), lowest)))
        reply.jobs.sort(key=lambda job: -job.priority)

    def returned(self, kinds: Iterable[str]) -> None:
        """Resets the cursors of kinds whose jobs may lie before them."""
        self._cursors.forget(kinds)


def for_places(request: ClaimRequest) -> ClaimRequest:
    """Returns a request that wins places in `Store.claim_shared`, but gets no job."""
    return structs.replace(request, limits=Limits(fleet=0), prefetch=0)
