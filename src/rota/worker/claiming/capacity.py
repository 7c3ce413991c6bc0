"""Compares the jobs that a worker holds with its limits. Pure.

`Slots.room` is the one answer to "is there room?". The other methods put it in the form that a statement needs.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, ClaimRequest, FullKind
from rota.queue.pause import NOTHING_PAUSED, Paused
from rota.worker.claiming.budget import NO_BUDGET, Budget
from rota.worker.claiming.held import HeldJobs, Limit

OWN_LIMITS: Final = frozenset[Limit](["task", "allowance"])
"""The limits of a new job, apart from the budget for which it may have to compete."""
ALL_LIMITS: Final = frozenset[Limit](["task", "allowance", "budget"])
CLAIM_MAX: Final = 1000
"""The most jobs in one claim. Larger batches gain nothing and hold row locks for longer."""
CLAIM_BYTES: Final = 8 * 1024 * 1024
"""The payload size that one claim aims at, judging by the previous ones. `claim.sql` stops at four times as much."""


def may_be_cut_short(claimed: Sequence[ClaimedJob]) -> bool:
    """Returns whether a claim may have stopped at its limit in bytes. As jsonb, a text can be several times larger."""
    return sum([len(job.payload) for job in claimed]) >= CLAIM_BYTES // 2


def at_least(request: ClaimRequest, lowest: int) -> ClaimRequest:
    """Returns a request that claims no job below this priority."""
    return structs.replace(request, lowest=lowest) if request.lowest is None or request.lowest < lowest else request


@dataclass(slots=True)
class Slots:
    """The limits of one worker, and the jobs that it holds.

    All CPU-bound kinds share `cpus` slots. If any of them has an urgent priority, a quarter of those slots is reserved
    for urgent jobs.
    """

    kinds: Mapping[str, KindSettings]
    cpus: int = 1
    open: bool = True
    """False once the worker has stopped taking new work."""
    allowances: dict[str, Callable[[], int]] = field(default_factory=dict)
    """Dynamic limits by kind. Each returns how many jobs may run here now, which may change at any time."""
    paused: Paused | None = NOTHING_PAUSED
    """The active pauses, or None while they are unknown."""
    budget: Budget = NO_BUDGET
    held: HeldJobs = field(default_factory=HeldJobs)
    running: Mapping[str, int] = field(init=False)
    """How many jobs of each kind count against its limit."""
    sharing: frozenset[str] = frozenset()
    """The kinds of the budget. It is empty if their own limits keep them within it."""
    cpu_bound: tuple[str, ...] = ()
    aliased: tuple[str, ...] = ()
    """The kinds that share their limit with other names of their task."""
    line: dict[str, float] = field(default_factory=dict)
    """The time of each kind's last turn in a claim, oldest first."""
    in_reserve: set[str] = field(default_factory=set)
    """The kinds that run one job beyond the budget."""
    spare_places: int = 0
    """How many places claims may fill beyond the budget, while a prefetch window is open."""
    claiming_places: int = 0
    """The places that the claim in flight may fill."""
    unknown_waits: int = 0
    """How many handlers wait for other jobs in threads that do not show which job they belong to."""
    payload_bytes: dict[str, int] = field(default_factory=dict)
    """The size of the last payload of each kind, if a full claim of such payloads would be too large."""

    def __post_init__(self) -> None:
        self.running = self.held.counts["task"]
        self.line = dict.fromkeys(sorted(self.kinds.keys() - self.line.keys()), -inf) | self.line
        self.cpu_bound = tuple(name for name, kind in self.kinds.items() if kind.cpu_bound)
        self.aliased = tuple([name for name, kind in self.kinds.items() if kind.shares_limit_with])
        if self.sharing or sum(self.kinds[name].limit for name in self.budget.kinds) > self.budget.size:
            self.sharing = self.budget.kinds
            self.held.set_budget_kinds(self.sharing)

    def put_kind(self, kind: KindSettings) -> None:
        """Adds a kind, or gives it other limits. Once the kinds share the budget, they keep doing so."""
        self.kinds = {**self.kinds, kind.name: kind}
        self.__post_init__()

    # Room

    def room(self, name: str, limits: Collection[Limit], *, is_urgent: bool = False) -> int:
        """Returns how many more jobs of a kind fit within these limits. Urgent jobs may use the reserved CPU slots."""
        kind, counts = self.kinds[name], self.held.counts
        room = kind.limit
        if "task" in limits:
            room -= counts["task"].get(name, 0)
            for other in kind.shares_limit_with:
                room -= counts["task"].get(other, 0)
            if kind.cpu_bound:
                room = min(room, self._cpus_left(is_urgent=is_urgent))
        if "allowance" in limits and room > 0 and name in self.allowances:
            room = min(room, self.allowances[name]() - counts["allowance"].get(name, 0))
        if "budget" in limits and name in self.sharing:
            room = min(room, self.free_places())
        if "look_ahead" in limits:
            room = min(room, kind.limit - counts["look_ahead"].get(name, 0))
        return max(0, room)

    def free_places(self, *, lent: int = 0) -> int:
        """Returns the free places of the budget, if so many more jobs did not count against it."""
        used = self.held.places_used - len(self.in_reserve) - self.unknown_waits - lent
        return max(0, self.budget.size + self.spare_places - max(0, used) - self.claiming_places)

    def accepts(self, name: str) -> bool:
        """Returns whether the worker takes new work and the kind is not paused."""
        return self.open and self.paused is not None and not self.paused.holds(name)

    def is_full(self, name: str) -> bool:
        """Returns what other workers are told: whether an ordinary job of a kind would have to wait here.

        A spare place does not start a job, and the claim in flight may come back empty, so neither matters.
        """
        used = self.held.places_used - len(self.in_reserve) - self.unknown_waits
        if name in self.sharing and used >= self.budget.size:
            return True
        return not (self.accepts(name) and self.room(name, OWN_LIMITS))

    @property
    def lent_places(self) -> int:
        """The number of handlers that wait for other jobs."""
        return len(self.held.waits["awaits_job"]) + self.unknown_waits

    @property
    def cpus_reserved(self) -> int:
        """The number of CPU slots reserved for urgent jobs."""
        urgent = any(self.kinds[name].urgent_priority is not None for name in self.cpu_bound)
        return max(1, self.cpus // 4) if urgent and self.cpus > 1 else 0

    def _cpus_left(self, *, is_urgent: bool) -> int:
        left = self.cpus - sum(self.running.get(name, 0) for name in self.cpu_bound)
        return left if is_urgent else left - self.cpus_reserved

    # Claims

    def request(self, name: str) -> ClaimRequest | None:
        """Returns a request for the room that a kind has regardless of the budget, or None if it has none."""
        if not self.accepts(name):
            return None
        kind, lowest = self.kinds[name], None
        free = self.room(name, OWN_LIMITS)
        if not free and kind.cpu_bound and kind.urgent_priority is not None:
            free = self.room(name, OWN_LIMITS, is_urgent=True)
            lowest = kind.urgent_priority
        if not free:
            return None
        running = self.running.get(name, 0)
        return ClaimRequest(
            name, free, kind.lease_s, kind.max_tries, lowest, kind.limits, running=running, chunking=kind.chunking
        )

    def requests(self, names: Iterable[str]) -> list[ClaimRequest]:
        """Returns the requests of those kinds that have room."""
        return list(filter(None, map(self.request, names)))

    def cpu_shares(self, requests: Sequence[ClaimRequest]) -> dict[str, int]:
        """Divides the free CPU slots equally among CPU-bound kinds. The first ones get the remainder."""
        left = self._cpus_left(is_urgent=all(one.lowest is not None for one in requests))
        shares = {}
        for number, one in enumerate(requests):
            shares[one.kind] = min(one.free, -(-left // (len(requests) - number)))
            left -= shares[one.kind]
        return shares

    def one_name_each(self, requests: Iterable[ClaimRequest]) -> set[str]:
        """Returns the kinds that get the free slots of a task with aliases in one claim: the first of each task."""
        chosen: set[str] = set()
        for one in requests:
            if chosen.isdisjoint(self.kinds[one.kind].shares_limit_with):
                chosen.add(one.kind)
        return chosen

    def had_turn(self, name: str, *, now: float) -> None:
        """Moves a kind to the end of the line."""
        del self.line[name]
        self.line[name] = now

    def record_payloads(self, jobs: Mapping[str, Sequence[ClaimedJob]]) -> None:
        """Records the sizes of a claim's payloads. Its jobs are given by kind."""
        for kind, own in jobs.items():
            if (size := len(own[-1].payload)) > CLAIM_BYTES // CLAIM_MAX:
                self.payload_bytes[kind] = size
            else:
                self.payload_bytes.pop(kind, None)

    # Polls

    def free_kinds(self) -> list[str]:
        """Returns the kinds with a free slot, even if the budget has no free place."""
        return list(filter(self.request, self.kinds))

    def full_kinds(self, free: Collection[str]) -> list[FullKind]:
        """Returns the other kinds that run jobs. A paused one is left out, because no job should yield to it."""
        priorities = defaultdict[str, list[int]](list)
        for job in self.held.jobs("task"):
            is_paused = self.paused is not None and self.paused.holds(job.kind)
            if job.kind not in free and not is_paused:
                priorities[job.kind].append(job.priority)
        return [FullKind(kind, len(own), min(own)) for kind, own in priorities.items()]

    def short_of_places(self) -> list[FullKind]:
        """Returns the kinds that lack only a place in the budget, with the lowest priority that occupies one.

        Chunk tasks and kinds with fleet-wide limits are left out: their jobs might not start in a yielded place.
        """
        priorities = [job.priority for job in self.held.jobs("task") if job.kind in self.sharing]
        if self.free_places() or not priorities:
            return []
        lowest, kinds = min(priorities), []
        for request in self.requests(sorted(self.sharing)):
            is_limited = request.limits.limits_concurrency or request.limits.rate is not None
            if not (is_limited or request.chunking) and request.lowest is None:
                kinds.append(FullKind(request.kind, min(request.free, len(priorities)), lowest))
        return kinds
