"""Decides when the budget's free places get a refill: a claim whose cost does not depend on the number of kinds. Pure.

A refill applies no limits and compares no kinds. Either the worker names the best kinds of its last survey, or, for a
Celery app, the statement reads the head of each queue. See docs/adr/0030-refills.md.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.arguments.validation import PRIORITY_MIN
from rota.queue.claims.claim_cursor import SLOW_SCANS, FullScans
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.job import ClaimRequest, SharedClaim
from rota.worker.claiming.capacity import Slots, may_be_cut_short
from rota.worker.claiming.events import Claim

SURVEY_EVERY_S: Final = 2.0
"""While claims by queue are full, a survey comes this often, for the jobs that were added without a queue."""
SURVEY_PAUSE_S: Final = 0.25
"""One also follows an empty claim by queue, at least this long after the last. Usually another worker was first."""
SLOW_S: Final = 0.01
"""A refill is slow if it takes this long, and twice as long as the last survey. On a busy machine, both vary."""


class Refills:
    """The refills of one worker.

    Args:
        listens: Whether the worker can receive notifications.

    Attributes:
        survey_at: From when a survey replaces the next claim by queue.
    """

    def __init__(self, slots: Slots, *, listens: bool) -> None:
        self._slots = slots
        self._listens = listens
        self._kinds = self._starting = KindGroups(())
        self._others = frozenset[str]()
        self._built_for: object = None
        self.survey_at = -inf
        self._surveyed_at = -inf
        self._survey_s = 0.0
        self._slow_refills = 0
        self._retries = FullScans()

    @property
    def kinds(self) -> KindGroups:
        """The kinds that a refill may claim now."""
        slots = self._slots
        if (
            state := (slots.kinds, slots.paused, slots.open, len(slots.allowances), slots.budget.start_once)
        ) != self._built_for:
            self._kinds = KindGroups(slots.kinds[name] for name in slots.sharing if self._is_plain(name))
            self._starting = KindGroups(
                replace(kind, at_most_once=True) if name in slots.budget.start_once else kind
                for name, kind in self._kinds.by_name.items()
            )
            self._built_for, self._others = state, slots.sharing - self._kinds.names
        return self._kinds

    def _is_plain(self, name: str) -> bool:
        slots, budget, kind = self._slots, self._slots.budget, self._slots.kinds[name]
        if budget.in_order and (name not in budget.in_order or kind.limit < budget.size):
            return False
        return slots.accepts(name) and not (kind.limits or kind.cpu_bound or name in slots.allowances)

    def by_queue(self, highest: Mapping[str, float], *, now: float) -> Claim | None:
        """Returns the refill of a Celery app's worker, or None if it may have a job that only a survey can claim."""
        slots, kinds = self._slots, self.kinds
        if not self._retries.next_at <= now < self.survey_at or slots.lent:
            return None
        if slots.requests(self._others.intersection(highest) if self._listens else self._others):
            return None
        refill = kinds if slots.uses_spare else self._starting
        return Claim([], slots.places_for_claim(highest), refill=refill, completes=True)

    def by_kind(self, claim: Claim, highest: Mapping[str, float], *, now: float) -> Claim:
        """Turns a claim for the best kinds into a refill, if the worker knows enough to put them in order."""
        kinds, places = self.kinds, claim.places or 0
        ranked = sorted(claim.requests, key=lambda one: (-highest[one.kind], one.running))
        levels = [highest[one.kind] for one in ranked]
        if now < self._retries.next_at or inf in levels[1:] or not kinds.names.issuperset([one.kind for one in ranked]):
            return claim
        if len(ranked) > 1:
            # The priorities are upper bounds, so a refill can pass from one level to the next only after a single kind.
            level = int(levels[1])
            first = [structs.replace(ranked[0], lowest=level + 1)] if levels[0] > level else []
            ranked = first + _divide([one for one in ranked if highest[one.kind] == level], places, level)
        return structs.replace(claim, requests=ranked, refill=kinds) if ranked else claim

    def record(self, claim: Claim, reply: SharedClaim, *, sent_at: float, now: float) -> None:
        """Records the reply to a refill or a survey."""
        took_s = now - sent_at
        if claim.refill is None:
            self._surveyed_at, self._survey_s = now, took_s
            # A claim by queue misses the jobs that name no queue, so the next claim must be a survey too.
            found_job_without_queue = None in [job._queue for job in reply.jobs]
            self.survey_at = -inf if found_job_without_queue else inf
            return
        self._slow_refills = self._slow_refills + 1 if took_s > max(SLOW_S, 2 * self._survey_s) else 0
        if self._slow_refills >= SLOW_SCANS:
            self._retries.record(sent_at=sent_at, took_s=took_s)
        if not reply.jobs:
            self.survey_at = max(now, self._surveyed_at + SURVEY_PAUSE_S)
        else:
            self.survey_at = min(self.survey_at, now + SURVEY_EVERY_S) if len(reply.jobs) == claim.places else inf


def _divide(ranked: Sequence[ClaimRequest], places: int, level: int) -> list[ClaimRequest]:
    """Gives each place to the kind with the fewest running jobs. The others stand in for kinds that run out."""
    bids = sorted([(one.running + nth, n) for n, one in enumerate(ranked) for nth in range(min(one.free, places))])
    shares = Counter([n for _, n in bids[:places]])
    return [structs.replace(one, free=shares.get(n, 1), lowest=level) for n, one in enumerate(ranked)]


def as_shared(claim: Claim, reply: SharedClaim, highest: Mapping[str, float]) -> tuple[Claim, SharedClaim]:
    """Adds the shares and remaining priorities that follow from a refill's jobs, and any missing requests."""
    assert claim.refill is not None, "it was a refill"
    shares, left = Counter([job.kind for job in reply.jobs]), claim.places or 0
    if may_be_cut_short(reply.jobs):
        left = len(reply.jobs)
    priorities: dict[str, float] = {job.kind: job.priority for job in reply.jobs}
    if not claim.requests:
        emptied = claim.refill.names.intersection(highest) if len(reply.jobs) < left else ()
        claim = structs.replace(claim, requests=[ClaimRequest(kind, 0, 0, 0) for kind in sorted({*shares, *emptied})])
        return claim, structs.replace(reply, shares=shares, priorities=priorities if len(reply.jobs) == left else {})
    arrived = max(reply.arrivals.values(), default=-inf)
    for one in claim.requests:
        got, below = shares.get(one.kind, 0), max(arrived, -inf if one.lowest is None else one.lowest) - 1
        priorities.setdefault(one.kind, highest[one.kind])
        if got < min(one.free, left):
            priorities[one.kind] = min(priorities[one.kind], below)
        left -= got
    priorities = {kind: priority for kind, priority in priorities.items() if priority >= PRIORITY_MIN}
    return claim, structs.replace(reply, shares=shares, priorities=priorities)
