"""Runs the claims of chunk tasks, and tells the planner when to claim again. See docs/adr/0038-chunks.md."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from msgspec import structs

from rota.io.clock import lease_clock
from rota.model.ids import Holder
from rota.queue.arguments.validation import PRIORITY_MIN
from rota.queue.claims.claim_cursor import ClaimCursors
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim
from rota.queue.limits import Limits, last_turn
from rota.worker.claiming.capacity import at_least


class ChunkClaimer:
    """The chunk claims of one worker.

    Args:
        store: The queue.
        holder: The worker's holder name.
        on_due: Receives a kind, and the seconds until it has a further chunk to claim.
        waits: Whether a chunk that is not full waits for more jobs.
    """

    def __init__(self, store: Store, *, holder: Holder, on_due: Callable[[str, float], None], waits: bool) -> None:
        self._store = store
        self._holder = holder
        self._on_due = on_due
        self._waits = waits
        self._cursors = ClaimCursors()
        self._last_tenant: dict[str, str | None] = {}

    async def take(self, request: ClaimRequest) -> list[ClaimedJob]:
        """Claims chunks of one kind, and returns the first job of each."""
        assert request.chunking is not None, f"{request.kind} is not a chunk task"
        kind = request.kind
        if not self._waits:
            request = structs.replace(request, chunking=replace(request.chunking, wait_s=0.0))
        sent_at = lease_clock()
        marks = self._cursors.of([kind], now=sent_at)
        reply = await self._store.claim_chunks(
            request.behind(self._last_tenant.get(kind)), holder=self._holder, marks=marks
        )
        if request.limits.by_turns:
            self._last_tenant[kind] = last_turn([job.tenant for job in reply.jobs], after=self._last_tenant.get(kind))
        elif reply.ripens_in_s is None:
            # The claim may have stopped at any chunk, so it counts as full.
            as_full = structs.replace(request, free=0)
            self._cursors.claimed([as_full], reply.jobs, marks=marks, sent_at=sent_at, took_s=lease_clock() - sent_at)
        else:
            # A cursor would leave the waiting jobs behind.
            self._cursors.forget([kind])
        if reply.is_cut_short:
            self._on_due(kind, 0.0)
        elif reply.ripens_in_s is not None:
            self._on_due(kind, reply.ripens_in_s)
        return reply.jobs

    async def fill_shares(self, requests: Sequence[ClaimRequest], reply: SharedClaim) -> None:
        """Claims chunks for the places that these requests have won in the form of `for_places`, and adds them."""
        # The first job of another chunk task may be waiting for its chunk to fill, and not for a place.
        unable = (reply.shares.keys() - {job.kind for job in reply.jobs}) | {one.kind for one in requests}
        rivals = [priority for kind, priority in reply.priorities.items() if kind not in unable]
        for request in requests:
            if share := reply.shares.get(request.kind):
                # As in claim_shared.sql, its further chunks must not overtake the first job of another kind.
                lowest = max((one for one in rivals if one <= reply.priorities[request.kind]), default=PRIORITY_MIN)
                reply.jobs.extend(await self.take(at_least(structs.replace(request, free=share), lowest)))
        reply.jobs.sort(key=lambda job: -job.priority)

    def returned(self, kinds: Iterable[str]) -> None:
        """Resets the cursors of kinds whose jobs may lie before them."""
        self._cursors.forget(kinds)


def for_places(request: ClaimRequest) -> ClaimRequest:
    """Returns a request that wins places in `Store.claim_shared`, but gets no job."""
    return structs.replace(request, limits=Limits(fleet=0))
