"""What a worker asks of the queue and what it remembers of the answers: where lines begin, and whose turn it was.

Kinds with limits beyond one server have a statement of their own, so the others pay nothing for them. The rules are in
`rota.queue.claim_cursor` and `rota.queue.limits`; here are the calls, and the clock that times them.
"""

from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Final

from msgspec import structs

from rota.ids import Holder
from rota.io.clock import lease_clock
from rota.queue.claim_cursor import ClaimCursors, FullScans
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, ClaimRequest, FullKind, Poll
from rota.queue.limits import last_turn

SWEEP_WAIT_S: Final = 5.0
"""How long a worker puts off its sweep while it is about to give back or complete jobs whose leases have ended."""


class Claimer:
    """The claims and looks of one worker.

    Args:
        store: the queue.
        holder: who claims.
        holds_expired: whether it has a job whose lease has ended and whose outcome is not written yet.
    """

    def __init__(self, store: Store, *, holder: Holder, holds_expired: Callable[[], bool] = lambda: False) -> None:
        self._store = store
        self._holder = holder
        self._holds_expired = holds_expired
        self._claim_expires_at = inf
        """When the first lease ends that the claim under way may bring."""
        self._sweeps_at: float | None = None
        self._marks = ClaimCursors()
        self._turns: dict[str, str | None] = {}
        self._looks = FullScans()
        self._none_expired_at: float | None = None

    async def take(self, asks: Sequence[ClaimRequest]) -> list[ClaimedJob]:
        """Claims, in the queue's order. The asks are all of kinds with limits beyond one server, or all of others."""
        self._claim_expires_at = lease_clock() + min(ask.lease_s for ask in asks)
        try:
            return await (self._limited(asks) if asks[0].limits else self._plain(asks))
        finally:
            self._claim_expires_at = inf

    async def _plain(self, asks: Sequence[ClaimRequest]) -> list[ClaimedJob]:
        sent_at = lease_clock()
        marks = self._marks.of((ask.kind for ask in asks), now=sent_at)
        jobs = await self._store.claim(asks, holder=self._holder, marks=marks)
        self._marks.claimed(asks, jobs, marks=marks, sent_at=sent_at, took_s=lease_clock() - sent_at)
        return jobs

    async def _limited(self, asks: Sequence[ClaimRequest]) -> list[ClaimedJob]:
        asks = [ask.behind(self._turns.get(ask.kind)) for ask in asks]
        jobs = await self._store.claim_turns(asks, holder=self._holder)
        for ask in asks:
            if ask.limits.by_turns:
                self._turns[ask.kind] = last_turn((job.tenant for job in jobs if job.kind == ask.kind), after=ask.after)
        return jobs

    async def look(
        self, kinds: Sequence[str], *, full: Sequence[FullKind], grace_s: float, takes: Iterable[str] | None = None
    ) -> Poll:
        """Asks what a worker needs to know; `Store.poll` has the arguments. From time to time it looks at all of it,
        else at what is new."""
        sent_at = lease_clock()
        whole = self._looks.due(sent_at)
        none_expired_s = None if whole or self._none_expired_at is None else sent_at - self._none_expired_at
        seen = await self._store.poll(
            kinds,
            holder=self._holder,
            full=full,
            grace_s=grace_s,
            marks=() if whole else self._marks.all([*kinds, *(one.kind for one in full)], now=sent_at),
            none_expired_s=none_expired_s,
            takes=None if takes is None else list(takes),
        )
        if whole:
            self._looks.was(sent_at=sent_at, took_s=lease_clock() - sent_at)
        self._none_expired_at = None if seen.expired else sent_at
        return structs.replace(seen, expired=False) if self._sweep_waits(expired=seen.expired) else seen

    def _sweep_waits(self, *, expired: bool) -> bool:
        """After a stall of the network the expired leases may be this worker's own. A sweep would count a try for jobs
        that never began or that are done, so their own writes go first."""
        now = lease_clock()
        if not expired or not (now >= self._claim_expires_at or self._holds_expired()):
            self._sweeps_at = None
            return False
        self._sweeps_at = self._sweeps_at or now + SWEEP_WAIT_S
        return now < self._sweeps_at

    def returned(self, kinds: Iterable[str]) -> None:
        """Notes that jobs of these kinds went back to their old places."""
        self._marks.forget(kinds)
