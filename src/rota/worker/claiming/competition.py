"""Decides the claims in which kinds compete for the places of a worker's budget. Pure.

A `ClaimPolicy` decides who wins: `by_task.py` or `by_queue.py`. This module has what both need. See
docs/adr/0024-concurrency-budget.md and docs/adr/0030-refills.md.
"""

from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import Final, Protocol

from msgspec import structs

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.claims.claim_cursor import SLOW_SCANS, FullScans
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim
from rota.queue.limits import NO_LIMITS
from rota.worker.claiming.capacity import CLAIM_BYTES, CLAIM_MAX, Slots, at_least, may_be_cut_short
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Claim, PolicyQuery
from rota.worker.claiming.prefetch import Prefetcher

SLOW_REFILL_S: Final = 0.01
"""A refill is slow if it takes this long, and twice as long as the last survey. On a busy machine, both vary."""


class ClaimPolicy(Protocol):
    """Decides which jobs get the free places of the budget, and when the worker has spare places beyond it.

    It has nothing to decide before kinds share the budget, so `claimed` and `query` are not called until then.
    """

    @property
    def shares_load(self) -> bool:
        """Whether other workers' policies depend on the load in this worker's row of `rota.waiting`."""

    @property
    def query_at(self) -> float:
        """From when `query` returns a statement."""

    def claim(self, competition: Competition, *, now: float) -> Claim:
        """Returns the claim for the free places."""

    def record(
        self, competition: Competition, claim: Claim, reply: SharedClaim, *, sent_at: float, now: float
    ) -> tuple[Claim, SharedClaim]:
        """Records a reply. Returns the claim and the reply, with the fields that those of a refill lack."""

    def watched_kinds(self) -> Collection[str]:
        """Returns the kinds whose new jobs a series of full claims finds without notifications."""

    def behind(self, now: float) -> None:
        """Records that jobs may be due for which no other worker is responsible."""

    def claimed(self, competition: Competition, *, now: float) -> None:
        """Records the end of any claim, whether or not kinds have competed in it."""

    def query(self, now: float) -> PolicyQuery | None:
        """Returns a statement of the policy's own for the end of this round, if it needs one."""

    def answered(self, *, result: bool, now: float) -> None:
        """Records the result of that statement."""


class Competition:
    """The competition in one worker.

    Attributes:
        batch: The number of places that the last claim filled.
        ceilings: The priority that a kind's last claim got, if a tenant limit or round-robin passed over a higher one.
    """

    def __init__(self, slots: Slots, due: DueJobs, prefetcher: Prefetcher, policy: ClaimPolicy) -> None:
        self.slots = slots
        self.due = due
        self.prefetcher = prefetcher
        self.batch = 0
        self.ceilings: dict[str, int] = {}
        self._policy = policy
        self._skipped: set[str] = set()
        """The kinds that won a place and could not use it, because of a fleet-wide limit or a row lock."""
        self._searching = False
        """Whether such a place is still empty. Skipped kinds then wait until the others have had a chance."""

    def wanted(self, *, enough: int, without: Collection[str] = ()) -> int:
        """Adds up the free slots of the budget's kinds that may have due jobs, until there are enough."""
        slots, wanted = self.slots, 0
        for name in self.due.highest:
            if wanted >= enough:
                break
            if name in slots.sharing and name not in without:
                request = slots.request(name)
                if request and self.due.may_fill(request):
                    wanted += request.free
        return wanted

    def reconsider(self, kinds: Collection[str]) -> None:
        """Records that these kinds may have new jobs, of any tenant."""
        self.ceilings = {name: ceiling for name, ceiling in self.ceilings.items() if name not in kinds}

    def begin_round(self, *, now: float) -> frozenset[str]:
        """Returns the kinds that compete: all those of the budget, if their due jobs could use it up."""
        places = self.slots.free_places()
        self.prefetcher.held_back = frozenset()
        if self.wanted(enough=places) < places:
            return frozenset()
        if not self._may_prefetch(places, now):
            self.prefetcher.held_back = self.slots.sharing
        return self.slots.sharing

    def _may_prefetch(self, places: int, now: float) -> bool:
        """Returns whether prefetched jobs, which get free places first, would keep no other job waiting."""
        highest = self.due.highest
        due = self.slots.sharing.intersection(highest)
        if len(due) < 2 or self.wanted(enough=places + 1) <= places:
            return True
        for kind in due:
            if not self.prefetcher.is_short(kind, now=now):
                return False
        known_priorities = {highest[kind] for kind in due} - {inf}
        return len(known_priorities) < 2

    def claim(self, *, now: float) -> Claim | None:
        """Returns the policy's claim, if it could get a job for a free place or to prefetch."""
        returning = self.prefetcher.returning(now=now)
        can_start = self.slots.free_places() and self.wanted(enough=1, without=returning)
        if can_start or any(self.prefetcher.runs_low(kind, now=now) for kind in self.prefetching_kinds()):
            return self._policy.claim(self, now=now)
        return None

    # For the policies

    def prefetching_kinds(self) -> list[str]:
        """Returns the due kinds that may prefetch at their own pace, as in a plain claim."""
        if self.prefetcher.held_back:
            return []
        return [kind for kind in self.due.highest if kind in self.slots.sharing]

    def places(self) -> int:
        """Returns how many of the free places one claim may fill."""
        slots = self.slots
        due = self.due.highest
        sizes = [size for name, size in slots.payload_bytes.items() if name in due and name in slots.sharing]
        by_bytes = max(1, CLAIM_BYTES // max(sizes, default=1))
        return min(slots.free_places(), CLAIM_MAX, by_bytes)

    def contenders(self, *, now: float) -> list[str]:
        """Returns the kinds that may enter the claim. The one that was served longest ago comes first."""
        slots = self.slots
        returning = self.prefetcher.returning(now=now)
        if self._skipped:
            keeps_searching = self._searching and self.wanted(enough=1, without={*self._skipped, *returning})
            if not keeps_searching:
                not_due = self._skipped - self.due.highest.keys()
                self._skipped = {name for name in not_due if slots.kinds[name].limits or slots.kinds[name].chunking}
        competing = slots.sharing
        if self._skipped or returning:
            competing = competing.difference(self._skipped, returning)
        return [name for name in slots.line if name in competing]

    def claim_for(self, requests: Sequence[ClaimRequest], places: int, *, now: float) -> Claim:
        """Returns the claim in which these requests compete, within the CPU slots and with the jobs to prefetch."""
        if self.ceilings:
            requests = [structs.replace(one, ceiling=self.ceilings.get(one.kind)) for one in requests]
        if len(self.slots.cpu_bound) > 1:
            requests = self._within_cpus(requests, places)
        if self.slots.aliased:
            requests = self._within_aliases(requests)
        if kinds := self.prefetching_kinds():
            requests = self.prefetcher.extend(requests, among=kinds, now=now)
        else:
            requests = self.prefetcher.spread(requests, self.due.highest, now=now)
        # Prefetched jobs end in batches anyway, and a claim for fleet-wide limits or chunks may wait for a lock.
        prefetches = any([one.prefetch for one in requests])
        may_wait = any([one.chunking or one.limits for one in requests if one.chunking or one.limits is not NO_LIMITS])
        return Claim(requests, places, completes=not (prefetches or may_wait))

    def _within_cpus(self, requests: Sequence[ClaimRequest], places: int) -> Sequence[ClaimRequest]:
        """Divides the CPU slots in advance, if the places could exceed them. Kinds that get none remain as rivals."""
        bound = [one for one in requests if one.kind in self.slots.cpu_bound]
        if places <= max((one.free for one in bound), default=places):
            return requests
        due = sorted(filter(self.due.may_fill, bound), key=lambda one: (-self.due.highest[one.kind], one.running))
        shares = dict.fromkeys(self.slots.cpu_bound, 0) | self.slots.cpu_shares(due)
        return [structs.replace(one, free=shares[one.kind]) if one.kind in shares else one for one in requests]

    def _within_aliases(self, requests: Sequence[ClaimRequest]) -> Sequence[ClaimRequest]:
        """Gives the slots of a task with aliases to one of its names. The others remain as rivals."""
        highest = self.due.highest
        chosen = self.slots.one_name_each(sorted(requests, key=lambda one: -highest.get(one.kind, -inf)))
        return [one if one.kind in chosen else structs.replace(one, free=0) for one in requests]

    # The reserve

    def reserve_candidates(self, *, now: float) -> list[ClaimRequest]:
        """Returns requests for the kinds that run nothing, and lack only a place."""
        slots = self.slots
        competing = slots.sharing.difference(self.prefetcher.returning(now=now))
        return slots.requests([name for name in slots.line if name in competing and not slots.running.get(name)])

    def reserve_claim(self, candidates: list[ClaimRequest]) -> Claim | None:
        """Returns the claim for one place of the reserve. The last one needs a job more urgent than a running one."""
        slots = self.slots
        if slots.budget.reserve - len(slots.in_reserve) == 1:
            priorities = [job.priority for job in slots.held.jobs("task") if job.kind in slots.sharing]
            lowest = min(priorities, default=PRIORITY_MAX)
            if lowest == PRIORITY_MAX:
                return None
            candidates = [at_least(one, lowest + 1) for one in candidates]
        requests = list(filter(self.due.may_fill, candidates))
        if self._searching:
            requests = [one for one in requests if one.kind not in self._skipped] or requests
        return Claim(requests, 1) if requests else None

    # Replies

    def record(
        self, claim: Claim, reply: SharedClaim, jobs: Mapping[str, Sequence[ClaimedJob]], *, sent_at: float, now: float
    ) -> list[ClaimRequest]:
        """Records a reply, whose jobs are given by kind.

        Returns the requests that got places or ran out of jobs, each with its share as its free slots.
        """
        was_refill = ran_as_refill(claim, reply)
        claim, reply = self._policy.record(self, claim, reply, sent_at=sent_at, now=now)
        requests = []
        for one in claim.requests:
            has_run_out = one.kind not in reply.priorities and one.kind in self.due.highest
            if one.kind in reply.shares or one.prefetch or has_run_out:
                requests.append(structs.replace(one, free=reply.shares.get(one.kind, 0)))
        self.batch = min(len(reply.jobs), claim.places or 0)
        self.due.record_priorities(reply.priorities)
        blocked = self._record_obstacles(reply, jobs)
        for request in requests:
            own = jobs.get(request.kind, ())
            highest_left = reply.priorities.get(request.kind)
            if own and not was_refill:
                highest_left = own[-1].priority
            elif request.kind in blocked:
                highest_left = None
            self.due.record(request, got=len(own), highest=highest_left, now=now)
            if request.free or own:
                self.slots.had_turn(request.kind, now=now)
        # A skipped kind could not start its new jobs, and would be tried in a loop.
        for name in self.slots.sharing.intersection(reply.arrivals) - self._skipped:
            self.due.record_priorities({name: max(reply.arrivals[name], self.due.highest.get(name, -inf))})
        return requests

    def _record_obstacles(self, reply: SharedClaim, jobs: Mapping[str, Sequence[ClaimedJob]]) -> set[str]:
        """Records where a claim has not got the job that won. Returns the kinds that cannot start any."""
        for name, own in jobs.items():
            if self.slots.kinds[name].limits.by_turns and own[-1].priority < reply.priorities.get(name, -inf):
                self.ceilings[name] = own[-1].priority
        skipped = reply.shares.keys() - jobs.keys()
        self._skipped = (self._skipped | skipped) - jobs.keys()
        if skipped:
            self._searching = True
        elif jobs or not reply.priorities:
            self._searching = False
        return set() if skipped and may_be_cut_short(reply.jobs) else skipped


def ran_as_refill(claim: Claim, reply: SharedClaim) -> bool:
    """Returns whether a claim ran as a refill. Only the general claim, which may replace one, returns priorities."""
    return claim.refill is not None and not reply.priorities


class Refills:
    """What both policies know about refills: claims that apply no limits and compare no kinds.

    Attributes:
        next_at: Until when refills are avoided, because the last ones were slow.
    """

    def __init__(self, slots: Slots) -> None:
        self._slots = slots
        self._kinds = KindGroups(())
        self._built_for: object = None
        self._survey_s = 0.0
        self._slow_refills = 0
        self._retries = FullScans()
        self.next_at = self._retries.next_at

    def kinds(self) -> KindGroups:
        """Returns the kinds that a refill could claim now. It is the same object until they may have changed."""
        slots = self._slots
        state = (slots.kinds, slots.paused, slots.open, len(slots.allowances))
        if state != self._built_for:
            self._kinds = KindGroups(slots.kinds[name] for name in slots.sharing if self._is_unlimited(name))
            self._built_for = state
        return self._kinds

    def _is_unlimited(self, name: str) -> bool:
        slots = self._slots
        kind = slots.kinds[name]
        shares_slots = kind.cpu_bound or kind.shares_limit_with or name in slots.allowances
        return slots.accepts(name) and not (kind.limits or kind.chunking or shares_slots)

    def record(self, claim: Claim, *, sent_at: float, now: float) -> None:
        """Records how long a claim has taken."""
        took_s = now - sent_at
        if claim.is_survey:
            self._survey_s = took_s
        elif claim.refill:
            is_slow = took_s > max(SLOW_REFILL_S, 2 * self._survey_s)
            self._slow_refills = self._slow_refills + 1 if is_slow else 0
            if self._slow_refills >= SLOW_SCANS:
                self._retries.record(sent_at=sent_at, took_s=took_s)
                self.next_at = self._retries.next_at
