"""The claim policy of Rota's own tasks: the tasks take turns. Pure.

Each place goes to the highest priority, then to the kind with the fewest running jobs, and then to the one that was
served longest ago. A survey reads the first job of every kind. The claims between surveys include only the best kinds,
and are refills if the worker knows enough to put these in order. See docs/adr/0024-concurrency-budget.md.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.arguments.validation import PRIORITY_MIN
from rota.queue.job import ClaimRequest, SharedClaim
from rota.worker.claiming.capacity import Slots, at_least, may_be_cut_short
from rota.worker.claiming.competition import Competition, Refills, ran_as_refill
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Claim

FRESH_S_PER_KIND: Final = 0.002
"""Claims rely on the last survey for this long for each of its kinds, so surveys take a fixed share of the time."""
FRESH_S_MAX: Final = 1.0
ARRIVAL_S: Final = 0.05
"""Between surveys, a claim notices the new jobs of all kinds, if their transactions have committed within this time."""
EXTRA_KINDS: Final = 3
"""It includes this many more kinds than it has places, in case some have run out of jobs."""


class ByTask:
    """A `ClaimPolicy` without spare places."""

    celery_tasks = frozenset[str]()
    shares_load = False
    query_at = inf

    def __init__(self, slots: Slots) -> None:
        self._slots = slots
        self._refills = Refills(slots)
        self._survey_at = -inf
        """From when the next claim is a survey."""
        self._looked_at = -inf
        """When a claim last looked for new jobs."""
        self._gave_way = False
        """Whether such a job may have kept a place empty. It may be for another worker, so the next claim goes on."""

    def claim(self, competition: Competition, *, now: float) -> Claim:
        """Returns a survey if one is due, and otherwise a claim for the best kinds."""
        names, places = competition.contenders(now=now), competition.places()
        if now >= self._survey_at:
            survey = competition.claim_for(self._slots.requests(names), places, now=now)
            return structs.replace(survey, is_survey=True)
        due = competition.due
        names = [name for name in names if name in due.highest]
        if competition.prefetching_kinds():
            requests = self._slots.requests(names)
        else:
            requests = self._best(names, places + EXTRA_KINDS, due)
        claim = competition.claim_for(requests, places, now=now)
        if not self._gave_way:
            claim = structs.replace(claim, arrivals_s=now - self._looked_at + ARRIVAL_S)
        if claim.completes and now >= self._refills.next_at:
            return self._as_refill(claim, due.highest)
        return claim

    def _best(self, names: list[str], places: int, due: DueJobs) -> list[ClaimRequest]:
        """Returns requests for the kinds that can win a place. None may overtake a kind that is left out."""
        highest, running = due.highest, self._slots.running
        ranked = sorted([(-highest[name], running.get(name, 0), turn, name) for turn, name in enumerate(names)])
        best: dict[str, ClaimRequest] = {}
        for *_, name in ranked:
            request = self._slots.request(name)
            if not (request and due.may_fill(request)):
                continue
            if places <= 0:
                return [at_least(best[one], int(highest[name])) for one in names if one in best]
            best[name] = request
            if highest[name] < inf:
                places -= 1
        return [best[name] for name in names if name in best]

    def _as_refill(self, claim: Claim, highest: Mapping[str, float]) -> Claim:
        """Turns a claim for the best kinds into a refill, unless their order is unknown or one has limits."""
        kinds = self._refills.kinds()
        ranked = sorted(claim.requests, key=lambda one: (-highest[one.kind], one.running))
        levels = [highest[one.kind] for one in ranked]
        if not ranked or inf in levels[1:] or not kinds.names.issuperset([one.kind for one in ranked]):
            return claim
        if len(ranked) == 1:
            return structs.replace(claim, refill=kinds)
        # The priorities are upper bounds, so a refill can pass from one level to the next only after a single kind.
        level = int(levels[1])
        requests = _divide([one for one in ranked if highest[one.kind] == level], claim.places or 0, level)
        if levels[0] > level:
            requests.insert(0, structs.replace(ranked[0], lowest=level + 1))
        return structs.replace(claim, requests=requests, refill=kinds)

    def record(
        self, competition: Competition, claim: Claim, reply: SharedClaim, *, sent_at: float, now: float
    ) -> tuple[Claim, SharedClaim]:
        """Records a reply, and completes that of a refill."""
        self._refills.record(claim, sent_at=sent_at, now=now)
        if ran_as_refill(claim, reply):
            reply = _completed(claim, reply, competition.due.highest)
        if claim.is_survey:
            self._survey_at = sent_at + min(FRESH_S_PER_KIND * len(claim.requests), FRESH_S_MAX)
        elif claim.refill and reply.priorities and not (reply.jobs or reply.arrivals):
            # These kinds' next jobs have unknown priorities, if there are any.
            self._survey_at = -inf
        if claim.is_survey or claim.arrivals_s is not None:
            self._looked_at = sent_at
        self._gave_way = bool(reply.arrivals) and len(reply.jobs) < (claim.places or 0)
        return claim, reply

    def watched_kinds(self) -> Collection[str]:
        """Returns all kinds of the budget, because each survey covers them."""
        return self._slots.sharing

    def behind(self, now: float) -> None:
        """Does nothing."""

    def claimed(self, competition: Competition, *, now: float) -> None:
        """Does nothing."""

    def query(self, now: float) -> None:
        """Needs no statement."""

    def answered(self, *, result: bool, now: float) -> None:
        """Does nothing."""


def _divide(ranked: Sequence[ClaimRequest], places: int, level: int) -> list[ClaimRequest]:
    """Gives each place to the kind with the fewest running jobs. The others stand in for kinds that run out."""
    bids = sorted([(one.running + nth, n) for n, one in enumerate(ranked) for nth in range(min(one.free, places))])
    shares = Counter([n for _, n in bids[:places]])
    return [structs.replace(one, free=shares.get(n, 1), lowest=level) for n, one in enumerate(ranked)]


def _completed(claim: Claim, reply: SharedClaim, highest: Mapping[str, float]) -> SharedClaim:
    """Adds the shares and the remaining priorities that follow from a refill's jobs."""
    shares = Counter([job.kind for job in reply.jobs])
    places_left = len(reply.jobs) if may_be_cut_short(reply.jobs) else claim.places or 0
    priorities: dict[str, float] = {job.kind: job.priority for job in reply.jobs}
    arrived = max(reply.arrivals.values(), default=-inf)
    for one in claim.requests:
        got = shares.get(one.kind, 0)
        priorities.setdefault(one.kind, highest[one.kind])
        if got < min(one.free, places_left):
            # The kind has no further job at the priorities that the refill has read.
            lowest_read = arrived if one.lowest is None else max(arrived, one.lowest)
            priorities[one.kind] = min(priorities[one.kind], lowest_read - 1)
        places_left -= got
    priorities = {kind: priority for kind, priority in priorities.items() if priority >= PRIORITY_MIN}
    return structs.replace(reply, shares=shares, priorities=priorities)
