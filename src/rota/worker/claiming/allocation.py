"""Builds the claims in which kinds compete for the places of a worker's budget. Pure.

The statement gives each place to the highest priority, then to the kind with the fewest running jobs, and then to the
first in the claim: the one that was served longest ago. See docs/adr/0024-concurrency-budget.md.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim
from rota.worker.claiming.capacity import Slots, at_least
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Claim

FRESH_S_PER_KIND: Final = 0.002
"""Claims rely on the last survey for this long for each of its kinds, so surveys take a fixed share of the time."""
FRESH_S_MAX: Final = 1.0
ARRIVAL_S: Final = 0.05
"""Between surveys, a claim notices the new jobs of all kinds, if their transactions have committed within this time."""
SPARE_KINDS: Final = 3
"""It includes this many more kinds than it has places, in case some have run out of jobs."""


@dataclass(slots=True)
class Allocator:
    """The state of the competition in one worker.

    Attributes:
        batch: The number of places that the last claim filled.
    """

    slots: Slots
    due: DueJobs
    batch: int = 0
    _fresh_until: float = -inf
    _looked_at: float = -inf
    """When a claim last looked for new jobs."""
    _gave_way: bool = False
    """Whether such a job may have kept a place empty. It may be for another worker, so the next claim does not look."""
    _skipped: set[str] = field(default_factory=set)
    """The kinds that won a place and could not use it, because of a fleet-wide limit or a row lock."""
    _searching: bool = False
    """Whether such a place is still empty. Skipped kinds then wait until the others have had a chance."""
    ceilings: dict[str, int] = field(default_factory=dict)
    """The priority that a kind's last claim got, if its tenant limit or its round-robin passed over a higher one."""

    def wanted(self, *, enough: int, without: Collection[str] = ()) -> int:
        """Adds up the free slots of the budget's kinds that may have due jobs, until there are enough."""
        slots, wanted = self.slots, 0
        for name in self.due.highest:
            if wanted >= enough:
                break
            if name in slots.sharing and name not in without and (own := slots.request(name)):
                wanted += own.free * self.due.may_fill(own)
        return wanted

    def competes(self) -> bool:
        """Returns whether the due jobs could use up the budget, so that the priorities of all its kinds matter."""
        places = self.slots.places
        return self.wanted(enough=places) >= places

    def reconsider(self, kinds: Collection[str]) -> None:
        """Records that these kinds may have new jobs, of any tenant."""
        self.ceilings = {name: ceiling for name, ceiling in self.ceilings.items() if name not in kinds}

    def claim(self, *, without: Collection[str], may_shorten: bool, now: float) -> Claim:
        """Returns the claim for the free places. Between surveys, it includes only the best kinds."""
        slots, highest = self.slots, self.due.highest
        if self._skipped and not (self._searching and self.wanted(enough=1, without={*self._skipped, *without})):
            self._skipped = {name for name in self._skipped if name not in highest and slots.kinds[name].limits}
        competing = slots.sharing.difference(self._skipped, without) if self._skipped or without else slots.sharing
        names, places = [name for name in slots.line if name in competing], slots.places_for_claim(highest)
        is_fresh = now < self._fresh_until and not slots.budget.in_order
        if is_fresh:
            names = [name for name in names if name in highest]
        requests = self._best(names, places + SPARE_KINDS) if is_fresh and may_shorten else slots.requests(names)
        if self.ceilings:
            requests = [structs.replace(one, ceiling=self.ceilings.get(one.kind)) for one in requests]
        if len(slots.cpu_bound) > 1:
            requests = self._within_cpus(requests, places)
        arrivals_s = now - self._looked_at + ARRIVAL_S if is_fresh and not self._gave_way else None
        return Claim(requests, places, not is_fresh, bool(slots.budget.in_order), arrivals_s=arrivals_s)

    def _best(self, names: list[str], places: int) -> list[ClaimRequest]:
        """Returns requests for the kinds that can win a place. None may overtake a kind that is left out."""
        highest, running = self.due.highest, self.slots.running
        best: dict[str, ClaimRequest] = {}
        for *_, name in sorted([(-highest[name], running.get(name, 0), n, name) for n, name in enumerate(names)]):
            if (request := self.slots.request(name)) and self.due.may_fill(request):
                if places <= 0:
                    return [at_least(best[one], int(highest[name])) for one in names if one in best]
                best[name] = request
                places -= highest[name] < inf
        return [best[name] for name in names if name in best]

    def _within_cpus(self, requests: list[ClaimRequest], places: int) -> list[ClaimRequest]:
        """Divides the CPU slots in advance, if the places could exceed them. Kinds that get none remain as rivals."""
        bound = [one for one in requests if one.kind in self.slots.cpu_bound]
        if places <= max((one.free for one in bound), default=places):
            return requests
        due = sorted(filter(self.due.may_fill, bound), key=lambda one: (-self.due.highest[one.kind], one.running))
        shares = dict.fromkeys(self.slots.cpu_bound, 0) | self.slots.cpu_shares(due)
        return [structs.replace(one, free=shares[one.kind]) if one.kind in shares else one for one in requests]

    def idle_kinds(self) -> list[ClaimRequest]:
        """Returns requests for the kinds that run nothing, and lack only a place."""
        slots = self.slots
        return slots.requests(name for name in slots.line if name in slots.sharing and not slots.running.get(name))

    def reserve_claim(self, idle: list[ClaimRequest], running: Iterable[ClaimedJob]) -> Claim | None:
        """Returns the claim for one place of the reserve. The last one needs a job more urgent than a running one."""
        if self.slots.reserve_left == 1:
            lowest = min((job.priority for job in running if job.kind in self.slots.sharing), default=PRIORITY_MAX)
            idle = [at_least(one, lowest + 1) for one in idle if lowest < PRIORITY_MAX]
        requests = list(filter(self.due.may_fill, idle))
        if self._searching:
            requests = [one for one in requests if one.kind not in self._skipped] or requests
        return Claim(requests, 1) if requests else None

    def record(
        self, claim: Claim, reply: SharedClaim, jobs: Mapping[str, list[ClaimedJob]], *, sent_at: float, now: float
    ) -> set[str]:
        """Records a reply, whose jobs are given by kind. Returns the kinds that could not use their places."""
        skipped = reply.shares.keys() - jobs.keys()
        self._skipped = (self._skipped | skipped) - jobs.keys()
        self._searching = bool(skipped) or (self._searching and not jobs and bool(reply.priorities))
        self.batch = min(len(reply.jobs), claim.places or 0)
        self._gave_way = bool(reply.arrivals) and self.batch != claim.places
        if claim.is_survey:
            self._fresh_until = sent_at + min(FRESH_S_PER_KIND * len(claim.requests), FRESH_S_MAX)
        elif claim.refill and reply.priorities and not (jobs or reply.arrivals):
            # These kinds' next jobs have unknown priorities, if there are any.
            self._fresh_until = -inf
        if claim.is_survey or claim.arrivals_s is not None:
            self._looked_at = sent_at
        for name, own in jobs.items():
            if self.slots.kinds[name].limits.by_turns and own[-1].priority < reply.priorities.get(name, -inf):
                self.ceilings[name] = own[-1].priority
        return skipped

    def record_arrivals(self, priorities: Mapping[str, int]) -> None:
        """Records the priorities of new jobs. A skipped kind could not start them, and would be tried in a loop."""
        for name in self.slots.sharing.intersection(priorities) - self._skipped:
            self.due.record_priorities({name: max(priorities[name], self.due.highest.get(name, -inf))})
