"""The claim policy of a Celery app: the oldest job of a queue gets the next place, whatever its task. Pure.

Most claims are refills that read the head of each queue. A survey reads the first jobs of every kind instead, which
also finds the jobs that name no queue, and those of kinds with limits. See docs/adr/0030-refills.md.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import replace
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.claims.kind_groups import KindGroups
from rota.queue.job import ClaimRequest, SharedClaim
from rota.worker.claiming.capacity import Slots, may_be_cut_short
from rota.worker.claiming.competition import Competition, Refills
from rota.worker.claiming.events import CheckPrefetch, Claim
from rota.worker.claiming.window import PrefetchWindow

SURVEY_EVERY_S: Final = 2.0
"""While refills are full, a survey comes this often, for the jobs that were added without a queue."""
SURVEY_PAUSE_S: Final = 0.25
"""One also follows an empty refill, at least this long after the last. Usually another worker was first."""
FEW_QUEUES: Final = 20
"""The heads of this many queues cost a refill less than the rest of a survey would."""


def suits_refills(queues: Collection[str] | None, *, kinds: int) -> bool:
    """Returns whether a worker names few enough queues. A refill reads each queue, and a survey each kind."""
    return queues is not None and len(queues) <= max(FEW_QUEUES, kinds)


class ByQueue:
    """A `ClaimPolicy` whose spare places are Celery's prefetch window.

    Args:
        celery_tasks: The tasks of the Celery app. The budget may have other kinds too.
        uses_refills: The result of `suits_refills`. If it is false, every claim is a survey.
        listens: Whether the worker can receive notifications.
    """

    def __init__(self, slots: Slots, celery_tasks: frozenset[str], *, uses_refills: bool, listens: bool = True) -> None:
        self.celery_tasks = celery_tasks
        self._window: PrefetchWindow | None = None
        self._slots = slots
        self._uses_refills = uses_refills
        self._listens = listens
        self._refills = Refills(slots)
        self._start_once = frozenset[str]()
        self._kinds = self._starting_kinds = KindGroups(())
        """The kinds of a refill, and the same with the starts that it records."""
        self._other_kinds = frozenset[str]()
        self._built_for: object = None
        self._survey_at = -inf
        """From when the next claim is a survey."""
        self._surveyed_at = -inf

    def resize(self, *, concurrency: int, spare: int, start_once: frozenset[str]) -> None:
        """Applies the settings of Celery's own worker.

        Args:
            concurrency: The size of its pool.
            spare: By how many places its prefetch window exceeds the pool.
            start_once: The kinds that a refill starts as at-most-once jobs, unless it may fill spare places.
        """
        slots = self._slots
        slots.budget = replace(slots.budget, size=concurrency)
        if slots.spare_places:
            slots.spare_places = spare
        if self._window is None or self._window.spare != spare:
            self._window = PrefetchWindow(slots, spare) if spare else None
        self._start_once = start_once
        self._built_for = None

    def claim(self, competition: Competition, *, now: float) -> Claim:
        """Returns a refill if that would miss no job, and otherwise a survey."""
        if self._may_refill(competition, now):
            kinds = self._kinds if self._slots.spare_places else self._starting_kinds
            return Claim([], competition.places(), refill=kinds, completes=True)
        requests = self._slots.requests(competition.contenders(now=now))
        survey = competition.claim_for(requests, competition.places(), now=now)
        return structs.replace(survey, is_survey=True, in_order=True)

    def _may_refill(self, competition: Competition, now: float) -> bool:
        slots, prefetcher, due = self._slots, competition.prefetcher, competition.due.highest
        if not self._uses_refills or not self._refills.next_at <= now < self._survey_at:
            return False
        # A refill ignores each kind's own limit, which it could exceed in lent places.
        if not slots.free_places() or slots.lent_places:
            return False
        # Only a survey can prefetch, or keep the order of prefetched jobs.
        if slots.held.prefetched or prefetcher.returning(now=now) or prefetcher.may_spread(due, now=now):
            return False
        if any(prefetcher.is_short(kind, now=now) for kind in competition.prefetching_kinds()):
            return False
        self._sort_kinds()
        may_be_due = self._other_kinds.intersection(due) if self._listens else self._other_kinds
        return not slots.requests(may_be_due)

    def _sort_kinds(self) -> None:
        """Separates the kinds that a refill may claim from the others."""
        unlimited = self._refills.kinds()
        if unlimited is self._built_for:
            return
        places = self._slots.budget.size + (self._window.spare if self._window else 0)
        kinds = [kind for kind in unlimited.by_name.values() if kind.name in self.celery_tasks and kind.limit >= places]
        self._kinds = KindGroups(kinds)
        self._starting_kinds = KindGroups(
            replace(kind, at_most_once=True) if kind.name in self._start_once else kind for kind in kinds
        )
        self._other_kinds = self._slots.sharing - self._kinds.names
        self._built_for = unlimited

    def record(
        self, competition: Competition, claim: Claim, reply: SharedClaim, *, sent_at: float, now: float
    ) -> tuple[Claim, SharedClaim]:
        """Records a reply, and completes a refill and its reply."""
        self._refills.record(claim, sent_at=sent_at, now=now)
        if claim.is_survey:
            self._surveyed_at = now
            # A refill misses the jobs that name no queue, so the claim after one of them must be a survey too.
            found_job_without_queue = None in [job._queue for job in reply.jobs]
            self._survey_at = -inf if found_job_without_queue else inf
        if claim.refill is None:
            return claim, reply
        claim, reply = _completed(claim, claim.refill, reply, competition.due.highest)
        if not reply.jobs:
            self._survey_at = max(now, self._surveyed_at + SURVEY_PAUSE_S)
            if claim.requests:
                # The job that was announced may name no queue. One due kind is enough to start the survey.
                competition.due.mark_at(self._survey_at, claim.requests[0].kind, "survey")
        elif len(reply.jobs) == claim.places:
            self._survey_at = min(self._survey_at, now + SURVEY_EVERY_S)
        else:
            self._survey_at = inf
        return claim, reply

    def watched_kinds(self) -> Collection[str]:
        """Returns the kinds that refills see, or all if each claim is a survey."""
        if not self._uses_refills:
            return self._slots.sharing
        self._sort_kinds()
        return self._kinds.names

    # The prefetch window

    @property
    def shares_load(self) -> bool:
        """Whether it has a window. The other workers then have one too, which stays closed while this one is idle."""
        return self._window is not None

    @property
    def query_at(self) -> float:
        """When to check for idle workers."""
        return self._window.check_at if self._window else inf

    def behind(self, now: float) -> None:
        """Plans a check, unless the kinds' own limits leave no use for spare places."""
        if self._window and self._slots.sharing:
            self._window.behind(now)

    def claimed(self, competition: Competition, *, now: float) -> None:
        """Closes the window if no due job is left, and otherwise plans a check."""
        if self._window:
            self._window.claimed(caught_up=not competition.wanted(enough=1), now=now)

    def query(self, now: float) -> CheckPrefetch | None:
        """Returns the check for idle workers, if it is due."""
        return CheckPrefetch() if now >= self.query_at else None

    def answered(self, *, result: bool, now: float) -> None:
        """Opens the window if the check has found no idle worker."""
        if self._window:
            self._window.checked(may_prefetch=result, now=now)


def _completed(
    claim: Claim, kinds: KindGroups, reply: SharedClaim, highest: Mapping[str, float]
) -> tuple[Claim, SharedClaim]:
    """Adds the requests, the shares and the remaining priorities that follow from a refill's jobs."""
    shares = Counter([job.kind for job in reply.jobs])
    names = set(shares)
    priorities = {}
    if len(reply.jobs) == claim.places or may_be_cut_short(reply.jobs):
        priorities = {job.kind: job.priority for job in reply.jobs}
    else:
        # The queues are empty, so no kind has a job left.
        names.update(kinds.names.intersection(highest))
    requests = [ClaimRequest(name, 0, 0, 0) for name in sorted(names)]
    return structs.replace(claim, requests=requests), structs.replace(reply, shares=shares, priorities=priorities)
