"""Decides how a worker learns of new jobs: which notifications it asks for, and which of them lead to a claim. Pure.

It asks for those of all but the busy kinds, which it keeps claiming anyway. That spares their producers a NOTIFY. Its
row in `rota.waiting` also shows its load, so that a notification can name a worker with a free slot. See
docs/adr/0002-claims-and-wake-ups.md.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from math import inf
from typing import Final

from rota.queue.job import ClaimedJob, ClaimRequest
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.competition import Competition
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Subscribe
from rota.worker.claiming.muting import Muting
from rota.worker.claiming.offers import Offers, Part

SUBSCRIPTION_S: Final = 30.0
"""How long a subscription lasts. It is renewed halfway."""
BUSY_S: Final = 0.25
"""A kind is busy once its claims have come back full for this long."""
LOAD_AFTER_S: Final = 0.05
"""The row follows a change of the load after this long, so a short job costs no write."""
UNNAMED_PAUSE_S: Final = 0.025
"""The least time between an idle worker's claims for jobs that named no worker. Most of them are for other queues."""
FIRST_POLL_S: Final = 0.01
LAST_POLL_S: Final = 0.5
"""Without notifications, a worker claims again after its last job, with pauses that double between these bounds."""


class WakeUps:
    """The subscription of one worker, and the notifications that it has to follow up.

    Args:
        listens: Whether the worker can receive notifications.

    Attributes:
        row: What is stored in `rota.waiting`.
        renew_at: When the row has to be written again.
        review_at: When to compare the row with the load.
        poll_at: When a worker without notifications claims again.
        full_since: The kinds whose last claims came back full, with the time of the first.
    """

    def __init__(self, slots: Slots, due: DueJobs, competition: Competition, *, listens: bool) -> None:
        self.listens = listens
        self.muting = Muting()
        self.offers = Offers()
        self.row = Subscribe(frozenset())
        self.renew_at = -inf
        self.review_at = inf
        self.poll_at = inf
        self.full_since: dict[str, float] = {}
        self._slots = slots
        self._due = due
        self._competition = competition
        self._busy: set[str] = set()
        self._must_write = False
        self._poll_pause_s = FIRST_POLL_S
        self._unnamed_at: dict[str, float] = {}
        """For each kind, the time of the last or the next claim for a job that named no worker."""

    # Notifications

    def notified(self, kind: str, part: Part, *, now: float) -> bool:
        """Records the hint of a job. Returns whether the worker has to count it as due now."""
        self.offers.add(kind, part, now=now)
        if part == "named" and self._slots.is_full(kind):
            self.review_at = now
        if part in ("anyone", "named", "muting") or not self._is_idle_for(kind):
            return True
        if part != "full":
            return False
        # The enqueue saw only full workers, but its commit can come much later, and nobody else is responsible.
        last_at = self._unnamed_at.get(kind, -inf)
        if last_at > now:
            return False
        claim_at = self._unnamed_at[kind] = max(now, last_at + UNNAMED_PAUSE_S)
        if claim_at > now:
            self._due.mark_at(claim_at, kind, claim_at)
        return claim_at == now

    def _is_idle_for(self, kind: str) -> bool:
        """Only such a worker can ignore a job. A busy one may have the next free slot, and must know its priority."""
        is_full = self._slots.is_full(kind) or kind in self.row.no_slot
        return not (is_full or kind in self._due.highest or self._competition.wanted(enough=1))

    def claimed(
        self, requests: Iterable[ClaimRequest], jobs: Mapping[str, Sequence[ClaimedJob]], *, sent_at: float
    ) -> None:
        """Records a claim, whose jobs are given by kind."""
        for request in requests:
            kind = request.kind
            own = jobs.get(kind, ())
            self.muting.claimed[kind] += sum([len(job._chunk or ()) for job in own]) if request.chunking else len(own)
            if kind in self.offers.open and kind not in self._due.highest:
                self.offers.caught_up(kind, sent_at=sent_at)

    # Without notifications

    def poll_soon(self, now: float) -> None:
        """Records that jobs have completed. They may have enqueued others, such as the next task of a chain."""
        self.poll_at = min(self.poll_at, now + FIRST_POLL_S)
        self._poll_pause_s = FIRST_POLL_S

    def poll(self, now: float) -> list[str]:
        """Schedules the claim after the one at `poll_at`, and returns the kinds to count as due."""
        self.poll_at = now + self._poll_pause_s if self._poll_pause_s <= LAST_POLL_S else inf
        self._poll_pause_s *= 2
        if self._competition.wanted(enough=1):
            return []
        return [kind for kind in self._slots.kinds if kind not in self._due.highest]

    # The subscription

    def record_full(self, kinds: Collection[str], *, now: float) -> None:
        """Records that a claim has filled the slots of these kinds."""
        if self._busy.issuperset(kinds):
            return
        for kind in kinds:
            since = self.full_since.setdefault(kind, now)
            if now - since > BUSY_S and kind not in self._busy:
                self._busy.add(kind)
                self._must_write = True

    def need(self, kinds: Iterable[str]) -> None:
        """Records that the worker would not find new jobs of these kinds without a notification."""
        for kind in kinds:
            self.full_since.pop(kind, None)
            self._busy.discard(kind)
            if kind not in self.row.kinds:
                self._must_write = True

    def outdated(self) -> None:
        """Records that the worker's queues may have changed."""
        self._must_write = True

    def review_soon(self, now: float) -> None:
        """Records that the worker may have more or fewer free slots."""
        if self.review_at == inf and self.row.kinds:
            self.review_at = now + LOAD_AFTER_S

    def slots_freed(self, *, shares_load: bool, now: float) -> None:
        """Records that jobs have ended or have become idle. `shares_load` is that of the `ClaimPolicy`."""
        shows_load = self.row.has_jobs or self.row.no_slot
        if any(self._slots.running.values()):
            if shows_load:
                self.review_soon(now)
        elif not shows_load:
            # A series of short jobs must not count as one long job.
            self.review_at = inf
        elif shares_load and self.row.kinds:
            # Until the row shows that this worker is idle, the others could prefetch its next jobs.
            self.review_at = now
        else:
            self.review_soon(now)

    def next_row(self, *, surveyed: Collection[str], now: float) -> Subscribe | None:
        """Returns the row to store at the end of a round, or None if it can stay."""
        slots = self._slots
        if full := self.full_since:
            # An urgent job of such a kind can start while the kind is full: in a reserved CPU slot, or by overtaking.
            admit_urgent_jobs = [*slots.cpu_bound, *slots.allowances]
            # No claim will look at these kinds again.
            run_out = [kind for kind in full if kind not in surveyed and kind not in self._due.highest]
            # A muting is stored in the row, which exists only while it has a kind.
            self.need(full.keys() & [*admit_urgent_jobs, *run_out, *self.muting.muted])
        must_write = self._must_write or now >= self.renew_at
        if not must_write and now < self.review_at:
            return None
        self._must_write = False
        self.review_at = inf
        kinds = frozenset(slots.kinds) - self._busy
        row = Subscribe(kinds, frozenset(filter(slots.is_full, kinds)), any(slots.running.values()))
        return row if must_write or row != self.row else None

    def stored(self, row: Subscribe, *, sent_at: float, now: float) -> frozenset[str]:
        """Records the written row. Returns the kinds whose notifications may have been missed until then."""
        had_expired = now > self.renew_at + SUBSCRIPTION_S / 2
        missed = row.kinds if had_expired else row.kinds - self.row.kinds
        self.row = row
        self.renew_at = sent_at + SUBSCRIPTION_S / 2 if row.kinds else inf
        if row.has_jobs:
            self.review_soon(now)  # They may have ended meanwhile.
        return missed

    def lost(self) -> None:
        """Records that the content of the row is unknown."""
        self.renew_at = -inf
