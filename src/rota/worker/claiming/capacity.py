"""Counts a worker's free slots, and decides how many jobs of each kind to claim."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Final

from msgspec import structs

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, ClaimRequest, FullKind
from rota.queue.pause import NOTHING_PAUSED, Paused
from rota.worker.claiming.budget import NO_BUDGET, Budget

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
    """Counts the running jobs of each kind, and computes the free slots.

    All CPU-bound kinds share `cpus` slots. If any of them has an urgent priority, a quarter of those slots is reserved
    for urgent jobs.
    """

    kinds: Mapping[str, KindSettings]
    cpus: int = 1
    running: dict[str, int] = field(default_factory=dict)
    open: bool = True
    """False once the worker has stopped taking new work."""
    allowances: dict[str, Callable[[], int]] = field(default_factory=dict)
    """Dynamic limits by kind. Each returns how many jobs may run here now, which may change at any time."""
    paused: Paused | None = NOTHING_PAUSED
    """The active pauses, or None while they are unknown."""
    budget: Budget = NO_BUDGET
    sharing: frozenset[str] = frozenset()
    """The kinds of the budget. It is empty if their own limits keep them within it."""
    cpu_bound: tuple[str, ...] = ()
    line: dict[str, float] = field(default_factory=dict)
    """The time of each kind's last turn in a claim, oldest first."""
    lent: int = 0
    """The places of handlers that wait for other jobs."""
    uses_spare: bool = False
    """Whether claims may fill the budget's spare places."""
    _held: int = 0
    """The places for which a claim is in flight."""
    _in_reserve: set[str] = field(default_factory=set)
    """The kinds that run one job beyond the budget."""
    _occupied: int = 0
    _payload_bytes: dict[str, int] = field(default_factory=dict)
    """The size of the last payload of each kind, if a full claim of such payloads would be too large."""

    def __post_init__(self) -> None:
        self.line = dict.fromkeys(sorted(self.kinds.keys() - self.line.keys()), -inf) | self.line
        self.cpu_bound = tuple(name for name, kind in self.kinds.items() if kind.cpu_bound)
        if self.sharing or sum(self.kinds[name].limit for name in self.budget.kinds) > self.budget.size:
            self.sharing = self.budget.kinds
            self._occupied = sum(self.running.get(name, 0) for name in self.sharing)

    def put_kind(self, kind: KindSettings) -> None:
        """Adds a kind, or gives it other limits. Once the kinds share the budget, they keep doing so."""
        self.kinds = {**self.kinds, kind.name: kind}
        self.__post_init__()

    def places_with(self, lent: int = 0) -> int:
        """Returns the free places of the budget if this many more were lent."""
        used = self._occupied - len(self._in_reserve) - self.lent - lent
        size = self.budget.size if self.uses_spare else self.budget.size - self.budget.spare
        return max(0, size - max(0, used) - self._held)

    @property
    def places(self) -> int:
        """The free places of the budget."""
        return self.places_with()

    @property
    def reserve_left(self) -> int:
        """The free places of the budget's reserve."""
        return self.budget.reserve - len(self._in_reserve)

    def places_for_claim(self, due: Collection[str]) -> int:
        """Returns how many of the free places one claim may fill with jobs of these kinds."""
        sizes = [size for name, size in self._payload_bytes.items() if name in due and name in self.sharing]
        return min(self.places, CLAIM_MAX, max(1, CLAIM_BYTES // max(sizes, default=1)))

    def hold_places(self, requests: Iterable[ClaimRequest], places: int | None) -> None:
        """Keeps prefetched jobs out of the places that the claim in flight may fill."""
        self._held = sum([one.free for one in requests if one.kind in self.sharing]) if places is None else places

    def had_turn(self, name: str, *, now: float) -> None:
        """Moves a kind to the end of the line."""
        del self.line[name]
        self.line[name] = now

    def in_line(self, names: Iterable[str]) -> list[str]:
        """Sorts kinds by their last turns, oldest first."""
        return sorted(names, key=self.line.__getitem__)

    def request(self, name: str) -> ClaimRequest | None:
        """Returns a request for the free slots of a kind regardless of the budget, or None if it has none."""
        kind, running, lowest = self.kinds[name], self.running.get(name, 0), None
        if (free := kind.limit - running) <= 0 or not self.accepts(name):
            return None
        if name in self.allowances:
            free = min(free, self.allowances[name]() - running)
        if kind.cpu_bound:
            cpus = self._cpus_left - self.cpus_reserved
            if cpus <= 0 and kind.urgent_priority is not None:
                cpus, lowest = self._cpus_left, kind.urgent_priority
            free = min(free, cpus)
        if free <= 0:
            return None
        return ClaimRequest(name, free, kind.lease_s, kind.max_tries, lowest, kind.limits, running=running)

    def requests(self, names: Iterable[str]) -> list[ClaimRequest]:
        """Returns the requests of those kinds that have free slots."""
        return list(filter(None, map(self.request, names)))

    def divide(self, requests: Sequence[ClaimRequest]) -> list[ClaimRequest]:
        """Reduces requests so that together they fit the CPU slots, the budget and one claim.

        Beyond CLAIM_MAX jobs, kinds with few slots get all of theirs and the others share the rest. A kind with a
        thousand slots therefore never crowds out another.
        """
        cpus = self.cpu_shares([one for one in requests if one.kind in self.cpu_bound]) if self.cpu_bound else {}
        divided, left, places = [], CLAIM_MAX, self.places
        for number, one in enumerate(sorted(requests, key=attrgetter("free", "kind"))):
            fit = CLAIM_BYTES // len(requests) // self._payload_bytes.get(one.kind, 1)
            share = min(cpus.get(one.kind, one.free), max(1, min(fit, left // (len(requests) - number))))
            if one.kind in self.sharing:
                share = min(share, places)
                places -= share
            if share:
                divided.append(structs.replace(one, free=share))
            left -= share
        return divided

    def cpu_shares(self, requests: Sequence[ClaimRequest]) -> dict[str, int]:
        """Divides the free CPU slots equally among CPU-bound kinds. The first ones get the remainder."""
        left = self._cpus_left - (self.cpus_reserved if any(one.lowest is None for one in requests) else 0)
        shares = {}
        for number, one in enumerate(requests):
            shares[one.kind] = min(one.free, -(-left // (len(requests) - number)))
            left -= shares[one.kind]
        return shares

    def free_kinds(self) -> list[str]:
        """Returns the kinds with a free slot, even if the budget has no free place."""
        return list(filter(self.request, self.kinds))

    def short_of_places(self, running: Iterable[ClaimedJob]) -> list[FullKind]:
        """Returns the kinds that lack only a place in the budget, with the lowest priority that occupies one.

        Kinds with fleet-wide limits are left out, because their jobs might not start in a place that is yielded.
        """
        priorities = [job.priority for job in running if job.kind in self.sharing]
        if self.places or not priorities:
            return []
        return [
            FullKind(name, min(room.free, len(priorities)), min(priorities))
            for name in sorted(self.sharing)
            if not (limits := self.kinds[name].limits).limits_concurrency
            and limits.rate is None
            and (room := self.request(name))
            and room.lowest is None
        ]

    def paused_kinds(self) -> list[str]:
        """Returns the paused kinds."""
        return [name for name in self.kinds if self.paused is not None and self.paused.holds(name)]

    def accepts(self, name: str) -> bool:
        """Returns whether the worker takes new work and the kind is not paused."""
        return self.open and self.paused is not None and not self.paused.holds(name)

    def free(self, name: str) -> int:
        """Returns the number of free slots of a kind."""
        if (own := self.request(name)) is None:
            return 0
        return min(own.free, self.places) if name in self.sharing else own.free

    def is_full(self, name: str) -> bool:
        """Returns whether an ordinary job of a kind would have to wait, apart from the claim in flight."""
        used = self._occupied - len(self._in_reserve) - self.lent
        if name in self.sharing and used >= self.budget.size - self.budget.spare:
            return True
        return (own := self.request(name)) is None or own.lowest is not None

    def free_in_limit(self, name: str) -> int:
        """Returns the number of free slots of a kind regardless of its allowance and the budget."""
        kind = self.kinds[name]
        free = kind.limit - self.running.get(name, 0) if self.accepts(name) else 0
        return max(0, min(free, self._cpus_left - self.cpus_reserved) if kind.cpu_bound else free)

    def may_resume(self, name: str) -> bool:
        """Returns whether an idle run of a kind can have a slot, even if the worker takes no new jobs."""
        kind = self.kinds[name]
        is_full = self.running.get(name, 0) >= kind.limit or (kind.cpu_bound and self._cpus_left <= 0)
        return not is_full and (name not in self.sharing or self.places > 0)

    @property
    def _cpus_left(self) -> int:
        return self.cpus - sum(self.running.get(name, 0) for name in self.cpu_bound)

    @property
    def cpus_reserved(self) -> int:
        """The number of CPU slots reserved for urgent jobs."""
        urgent = any(self.kinds[name].urgent_priority is not None for name in self.cpu_bound)
        return max(1, self.cpus // 4) if urgent and self.cpus > 1 else 0

    def has_room_for_batch(self, kind: str) -> bool:
        """Returns whether at least half of a full claim of this kind fits. Smaller claims cost more per job."""
        most = min(self.budget.size - self.budget.spare, CLAIM_MAX) if kind in self.sharing else CLAIM_MAX
        return 2 * self.free(kind) >= max(1, min(self.kinds[kind].limit, most))

    def occupy(self, claimed: Sequence[ClaimedJob], *, in_reserve: bool = False) -> int:
        """Occupies a slot for each claimed job. Returns how many of them belong to the budget."""
        before = self._occupied
        for kind, group in groupby(claimed, attrgetter("kind")):
            jobs = list(group)
            self.running[kind] = self.running.get(kind, 0) + len(jobs)
            if kind in self.sharing:
                self._occupied += len(jobs)
            if in_reserve:
                self._in_reserve.add(kind)
            if (size := len(jobs[-1].payload)) > CLAIM_BYTES // CLAIM_MAX:
                self._payload_bytes[kind] = size
            else:
                self._payload_bytes.pop(kind, None)
        return self._occupied - before

    def left(self, kind: str, count: int = 1) -> None:
        """Frees the slots of jobs that have ended or were given back."""
        assert self.running.get(kind, 0) >= count, f"freeing a slot of {kind} that was not taken"
        self.running[kind] -= count
        if kind in self.sharing:
            self._occupied -= count
            self._in_reserve.discard(kind)
