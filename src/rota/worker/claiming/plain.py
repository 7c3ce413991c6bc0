"""Decides the plain claim, in which each kind asks for as many jobs as it has free slots. Pure.

The methods follow a claim from its beginning to its end. Its statement is `claim.sql`, or a variant for prefetching
or for fleet-wide limits. If several kinds could use up the worker's budget, `competition.py` claims for them instead.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from math import inf
from operator import attrgetter

from msgspec import structs

from rota.queue.job import ClaimedJob, ClaimRequest
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.capacity import ALL_LIMITS, CLAIM_BYTES, CLAIM_MAX, Slots, may_be_cut_short
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Claim
from rota.worker.claiming.prefetch import Prefetcher


class PlainClaims:
    """The plain claims of one worker."""

    def __init__(self, slots: Slots, due: DueJobs, prefetcher: Prefetcher) -> None:
        self._slots = slots
        self._due = due
        self._prefetcher = prefetcher

    def has_batch(self, kinds: Iterable[str], *, now: float) -> bool:
        """Returns whether one of these kinds has room for half of a full claim. Smaller claims cost more per job."""
        slots = self._slots
        for kind in kinds:
            full_claim = min(slots.kinds[kind].limit, CLAIM_MAX)
            if kind in slots.sharing:
                full_claim = min(full_claim, slots.budget.size)
            room = slots.room(kind, ALL_LIMITS, is_urgent=slots.kinds[kind].urgent_priority is not None)
            if slots.accepts(kind) and 2 * room >= max(1, full_claim):
                return True
            if self._prefetcher.runs_low(kind, now=now):
                return True
        return False

    def groups(self, *, without: Collection[str]) -> list[list[str]]:
        """Returns the kinds that may have due jobs, in one group for each statement.

        Kinds with fleet-wide limits have a statement of their own, so that the others do not pay for those limits.
        So has each chunk task.
        """
        slots = self._slots
        unlimited, limited, webhooks, chunk_tasks = [], [], [], []
        names = [name for name in self._due.highest if name not in without]
        for name in sorted(names, key=slots.line.__getitem__):
            if name == WEBHOOK_KIND:
                webhooks.append(name)
            elif slots.kinds[name].chunking:
                chunk_tasks.append([name])
            elif slots.kinds[name].limits:
                limited.append(name)
            else:
                unlimited.append(name)
        return [group for group in (unlimited, limited, *chunk_tasks, webhooks) if group]

    def claim(self, names: Sequence[str], *, now: float) -> Claim | None:
        """Returns the claim for a group of kinds, or None if none of them has room."""
        if returning := self._prefetcher.returning(now=now):
            names = [name for name in names if name not in returning]
        requests = list(filter(self._due.may_fill, self._slots.requests(names)))
        requests = divide(requests, self._slots)
        requests = self._prefetcher.extend(requests, among=names, now=now)
        return Claim(requests) if requests else None

    def record(
        self, claim: Claim, jobs: Sequence[ClaimedJob], by_kind: Mapping[str, Sequence[ClaimedJob]], *, now: float
    ) -> set[str]:
        """Records the reply. Returns the kinds that got all the jobs that they asked for, and so may have more."""
        full = {one.kind for one in claim.requests if len(by_kind.get(one.kind, ())) >= one.free}
        if len(full) < len(claim.requests) and may_be_cut_short(jobs):
            full = {one.kind for one in claim.requests}
        for request in claim.requests:
            highest_left: float | None = None
            if request.kind in full:
                highest_left = inf
            elif request.lowest is not None:
                highest_left = request.lowest - 1
            got = len(by_kind.get(request.kind, ()))
            self._due.record(request, got=got, highest=highest_left, now=now)
            if request.free or got:
                self._slots.had_turn(request.kind, now=now)
        return full


def divide(requests: Sequence[ClaimRequest], slots: Slots) -> list[ClaimRequest]:
    """Reduces requests so that together they fit the CPU slots, the budget and one claim.

    Beyond CLAIM_MAX jobs, kinds with few slots get all of theirs and the others share the rest. A kind with a
    thousand slots therefore never crowds out another.
    """
    if slots.aliased:
        chosen = slots.one_name_each(requests)
        requests = [one for one in requests if one.kind in chosen]
    cpu_shares = {}
    if slots.cpu_bound:
        cpu_shares = slots.cpu_shares([one for one in requests if one.kind in slots.cpu_bound])
    divided, jobs_left, places_left = [], CLAIM_MAX, slots.free_places()
    for number, request in enumerate(sorted(requests, key=attrgetter("free", "kind"))):
        by_count = jobs_left // (len(requests) - number)
        by_bytes = CLAIM_BYTES // len(requests) // slots.payload_bytes.get(request.kind, 1)
        share = min(cpu_shares.get(request.kind, request.free), max(1, min(by_count, by_bytes)))
        if request.kind in slots.sharing:
            share = min(share, places_left)
            places_left -= share
        if share:
            divided.append(structs.replace(request, free=share))
        jobs_left -= share
    return divided
