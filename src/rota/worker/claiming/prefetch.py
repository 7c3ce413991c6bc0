"""Decides how many jobs a worker claims beyond its free slots, and when these jobs start or go back.

A claim takes a round trip and a commit, during which a freed slot would be idle. That matters only for short jobs, so
the number to prefetch follows the rate at which a kind's runs end. See docs/adr/0021-prefetching.md.

This module is pure: the caller passes `now`, in seconds of a monotonic clock.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Final

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.job import ClaimedJob, ClaimRequest, Finish, Release, with_chunks
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.capacity import ALL_LIMITS, Slots, at_least
from rota.worker.claiming.events import Start

HORIZON_S: Final = 0.025
"""A worker prefetches the jobs that it expects to start within this time, which covers a few claims."""
WAIT_MAX_S: Final = 0.1
"""A prefetched job that has no slot after this long is given back."""
RETURN_MAX_S: Final = 1.0
"""How long a kind's claims wait for the jobs that were given back to reach the queue. Their rows may be locked."""
SAMPLE_RUNS: Final = 100
"""The number of runs over which a kind's rate is measured. Nothing is prefetched before the first measurement."""
LIMIT_SHARE_MIN: Final = 0.625
"""Jobs are too slow to prefetch if less than this share of the limit starts within the horizon: over 40 ms each."""
PREFETCH_MAX: Final = 100
"""The most prefetched jobs of one kind. A claim of this size already spreads its cost well."""
SPREAD: Final = 10
"""The jobs to prefetch of each kind if many short kinds compete. Each further kind adds to the cost of a claim."""
_COMPETING: Final = ""
"""In place of a kind: all that are held back."""


@dataclass(slots=True)
class _Pace:
    """How fast the runs of one kind end, and the number of jobs to keep prefetched as a result."""

    target: int = 0
    runs: int = 0
    since: float = -inf
    last_end_at: float = -inf
    needs_slot: bool = False
    """Whether the next job in the queue, if there is one, can be claimed only for a free slot."""


@dataclass(slots=True)
class Prefetcher:
    """The prefetching of one worker.

    Attributes:
        slots: The worker's limits and held jobs.
        enabled: The `prefetch` setting.
        held_back: The kinds that only `spread` may prefetch, because other jobs need the places of the budget.
    """

    slots: Slots
    enabled: bool = True
    held_back: frozenset[str] = frozenset()
    _paces: dict[str, _Pace] = field(default_factory=dict)
    _returning_until: dict[str, float] = field(default_factory=dict)
    _quick: set[str] = field(default_factory=set)
    """The held-back kinds that may be prefetched, and whose last jobs all ended soon after their claim."""

    def record_ends(self, kind: str, count: int, *, now: float) -> None:
        """Records that runs of a kind have ended."""
        if kind in self.held_back:
            self.record_ends(_COMPETING, count, now=now)
            if now - self.slots.line[kind] > WAIT_MAX_S:
                self._quick.discard(kind)
            elif not (self.slots.running[kind] or self.slots.kinds[kind].chunking) and self._is_allowed(kind):
                self._quick.add(kind)
        pace = self._paces.get(kind)
        if pace is None or now - pace.last_end_at > WAIT_MAX_S:
            self._paces[kind] = _Pace(since=now, last_end_at=now)
            return
        pace.last_end_at = now
        pace.runs += count
        if pace.runs >= SAMPLE_RUNS and now > pace.since:
            pace.target = self._target(kind, per_s=pace.runs / (now - pace.since))
            pace.runs, pace.since = 0, now
            pace.needs_slot &= kind not in self.held_back

    def _is_allowed(self, name: str) -> bool:
        kind = self.slots.kinds[name]
        # A waiting job would take a share of these limits from a job that could run.
        if (
            kind.limits
            or kind.cpu_bound
            or kind.shares_limit_with
            or kind.exec
            or name in self.slots.allowances
            or name == WEBHOOK_KIND
        ):
            return False
        # A limit of 1 is a request for strict order, and a single try for a job that is not repeated.
        return self.enabled and 1 not in (kind.limit, self.slots.budget.size, kind.max_tries) and not kind.at_most_once

    def _target(self, name: str, *, per_s: float) -> int:
        if name != _COMPETING and not self._is_allowed(name):
            return 0
        limit = self.slots.budget.size if name == _COMPETING else self.slots.kinds[name].limit
        # Beside hundreds of slots, the most jobs that may be prefetched make no difference.
        if per_s * HORIZON_S < LIMIT_SHARE_MIN * limit or limit > 4 * PREFETCH_MAX:
            return 0
        return min(int(per_s * HORIZON_S), PREFETCH_MAX)

    def measure_anew(self, kind: str) -> None:
        """Stops prefetching a kind until its pace has been measured again."""
        self._paces.pop(kind, None)
        self._quick.discard(kind)

    def is_short(self, kind: str, *, now: float) -> bool:
        """Returns whether a kind's next jobs would be prefetched if it were not `held_back`."""
        pace = self._paces.get(kind)
        return pace is not None and pace.target > 0 and not pace.needs_slot and now - pace.last_end_at <= WAIT_MAX_S

    def is_active(self, kind: str) -> bool:
        """Returns whether the last claim of a kind prefetched all that it asked for, so that more runs end soon."""
        if kind in self.held_back:
            return kind in self._quick and bool(self.slots.held.prefetched)
        pace = self._paces.get(kind)
        return pace is not None and pace.target > 0 and not pace.needs_slot

    def _missing(self, kind: str, now: float) -> int:
        pace = None if kind in self.held_back or self._is_returning(kind, now) else self._paces.get(kind)
        if pace is None or not pace.target or now - pace.last_end_at > WAIT_MAX_S or not self.slots.accepts(kind):
            return 0
        return max(0, pace.target - len(self.slots.held.prefetched.get(kind, ())))

    def runs_low(self, kind: str, *, now: float) -> bool:
        """Returns whether a claim is worthwhile even without a free slot: half of the jobs to prefetch are missing."""
        missing = self._missing(kind, now)
        return missing > 0 and 2 * missing >= self._paces[kind].target and not self._paces[kind].needs_slot

    def returning(self, *, now: float) -> list[str]:
        """Returns the kinds with jobs on their way back to the queue, which a claim would skip for later ones."""
        return [kind for kind, until in self._returning_until.items() if now < until]

    def _is_returning(self, kind: str, now: float) -> bool:
        return now < self._returning_until.get(kind, -inf)

    def returned(self, kinds: Collection[str]) -> None:
        """Records that the expired jobs of these kinds are back in the queue."""
        for kind in kinds:
            self._returning_until.pop(kind, None)

    def extend(self, requests: Sequence[ClaimRequest], *, among: Collection[str], now: float) -> list[ClaimRequest]:
        """Adds the jobs to prefetch to the requests for free slots. `among` are the kinds that may have due jobs."""
        by_kind = {request.kind: request for request in requests}
        for name in among:
            if name not in by_kind and self.runs_low(name, now=now):
                kind = self.slots.kinds[name]
                by_kind[name] = ClaimRequest(name, 0, kind.lease_s, kind.max_tries, chunking=kind.chunking)
        return [
            structs.replace(request, prefetch=missing) if (missing := self._missing(name, now)) else request
            for name, request in by_kind.items()
        ]

    def may_spread(self, due: Collection[str], *, now: float) -> bool:
        """Returns whether `spread` would prefetch, if these kinds have due jobs of equal priority."""
        return bool(self._quick) and self.is_short(_COMPETING, now=now) and self._quick.issuperset(due)

    def spread(
        self, requests: Sequence[ClaimRequest], highest: Mapping[str, float], *, now: float
    ) -> Sequence[ClaimRequest]:
        """Adds jobs to prefetch to a claim for free places, if all kinds of the highest priority are quick."""
        if not self.is_short(_COMPETING, now=now):
            return requests
        due = {kind: priority for kind, priority in highest.items() if kind in self.held_back}
        top = max(due.values(), default=inf)
        best = {kind for kind, priority in due.items() if priority == top}
        idle = [one.kind for one in requests if one.kind in best and not self.slots.running.get(one.kind)]
        chosen = idle[: self._paces[_COMPETING].target // SPREAD]
        if top == inf or not chosen or not best <= self._quick:
            return requests
        requests = [structs.replace(one, prefetch=SPREAD) if one.kind in chosen else one for one in requests]
        return [at_least(one, int(top)) for one in requests]

    def receive(
        self,
        requests: Sequence[ClaimRequest],
        jobs: list[ClaimedJob],
        by_kind: Mapping[str, list[ClaimedJob]],
        *,
        sent_at: float,
        now: float,
    ) -> list[ClaimedJob]:
        """Holds the prefetched jobs of a claim's reply, and returns those that were claimed for free slots."""
        for request in requests:
            if not request.prefetch:
                continue
            own = by_kind.get(request.kind, [])
            for_slots, prefetched = own[: request.free], own[request.free :]
            if prefetched:
                self.slots.held.add_prefetched(request.kind, prefetched, sent_at=sent_at, now=now)
                jobs = [job for job in jobs if job.kind != request.kind] + for_slots
            if (pace := self._paces.get(request.kind)) is not None:
                pace.needs_slot = len(prefetched) < request.prefetch
                if request.free and len(own) == request.free:
                    # The queue may be full of retries, whose rows each claim would lock in vain.
                    pace.target = 0
        return jobs

    def take(self, kind: str) -> list[Start]:
        """Starts the prefetched jobs of a kind that have a free slot, in the order of their claims."""
        if not (free := self.slots.room(kind, ALL_LIMITS)):
            return []
        started = self.slots.held.start_prefetched(kind, free)
        return [
            Start([record.job for record in records], sent_at, prefetched=True)
            for sent_at, records in groupby(started, attrgetter("sent_at"))
        ]

    def next_expiry(self) -> float:
        """Returns when the oldest prefetched job must be given back, or `inf` if there is none."""
        return min([line[0].received_at for line in self.slots.held.prefetched.values()], default=inf) + WAIT_MAX_S

    def expire(self, *, now: float) -> list[ClaimedJob]:
        """Removes and returns the jobs of each kind that has turned out slow, or that may not start any more jobs.

        Such a kind is measured anew before anything is prefetched again. The jobs of a claim that was in flight follow.
        """
        expired = []
        for kind, line in self.slots.held.prefetched.items():
            too_late = now >= line[0].received_at + WAIT_MAX_S
            if too_late or self._is_returning(kind, now) or not self.slots.accepts(kind):
                expired += [record.job for record in line]
                self.measure_anew(kind)
                self._returning_until[kind] = now + RETURN_MAX_S
        if expired:
            self.slots.held.remove(expired)
        return expired

    def remove(self, ids: Collection[JobId]) -> list[ClaimedJob]:
        """Removes and returns those of these jobs that are prefetched. A chunk is removed as a whole."""
        removed = [job for job in self.jobs() if any(one.id in ids for one in with_chunks([job]))]
        self.slots.held.remove(removed)
        return removed

    def jobs(self) -> list[ClaimedJob]:
        """Returns all prefetched jobs."""
        return [record.job for line in self.slots.held.prefetched.values() for record in line]


def give_back(job: ClaimedJob) -> Release:
    """Requeues a prefetched job at its old position. It loses no try, and its history shows none."""
    return Release(job.lease, unstart_s=0.0)


def is_given_back(write: Finish | Release) -> bool:
    """Returns whether a completion was made by `give_back`."""
    return type(write) is Release and write.unstart_s == 0
