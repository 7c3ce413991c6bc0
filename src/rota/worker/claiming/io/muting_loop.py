"""The loop that mutes frequent kinds and polls for them, as `rota.worker.claiming.muting` decides."""

import asyncio
from collections.abc import Collection

from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.worker.claiming.events import Notified
from rota.worker.claiming.io.driver import ClaimLoop
from rota.worker.claiming.muting import LINGER_PAUSE_S, MUTE_S


class MutingLoop:
    """The muting loop of one worker."""

    def __init__(self, claim_loop: ClaimLoop) -> None:
        self.muting = claim_loop.planner.muting
        self._holder = claim_loop.claimer.holder
        self._store = claim_loop.claimer.store
        self._claim_loop = claim_loop
        self._review_due = asyncio.Event()

    async def end(self) -> None:
        """Unsubscribes at the worker's exit, and leaves the jobs that sent no notification to the other workers."""
        await self._store.awake(self._holder)
        if self.muting.polled:
            await self._store.relay(self._holder, kinds=self.muting.polled)

    def notified(self, kind: str) -> None:
        """Counts a notification from the database."""
        self.muting.notified(kind, now=(now := lease_clock()))
        if self.muting.is_review_due(now):
            self._review_due.set()

    async def run(self, backoff: Backoff) -> None:
        """Mutes kinds and polls for them, until it is cancelled. It sends nothing while notifications are rare."""
        muting = self.muting
        while True:
            if not muting.polled:
                await self._review_due.wait()
            self._review_due.clear()
            if muting.is_review_due(lease_clock()):
                await self._review()
            self._poll(muting.next_poll(now=lease_clock()))
            backoff.reset()
            await asyncio.sleep(muting.pause_s if muting.muted else LINGER_PAUSE_S)

    async def _review(self) -> None:
        muting = self.muting
        if (wanted := muting.review(now=lease_clock())) is not None:
            # A request whose reply is lost may have taken effect.
            granted: Collection[str] = wanted | muting.muted
            try:
                granted = await self._store.mute(self._holder, kinds=wanted, seconds=MUTE_S)
            finally:
                muting.record(wanted, granted, now=lease_clock())
        if expired := muting.expired(now=lease_clock()):
            settled = set(expired).difference(await self._store.needs_polling(self._holder, kinds=expired))
            # The job of a long transaction is behind the cursors, and this worker may have no slot for it.
            self._claim_loop.claimer.returned(settled)
            self._poll(settled)
            muting.forget(settled)

    def _poll(self, kinds: Collection[str]) -> None:
        self._claim_loop.handle(Notified(kinds, "muting"))
