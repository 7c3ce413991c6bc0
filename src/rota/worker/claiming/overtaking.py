"""Decides which urgent jobs a worker claims although its share of the exec slots, or its budget, is full. Pure.

An exec server gives the next slot to the most urgent call, but knows only the calls of claimed jobs. So a job does not
count against the share for jobs of a higher priority. While it waits for a slot, it also lends them its budget place.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from math import inf
from typing import Final

from msgspec import structs

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.job import ClaimedJob, ClaimRequest
from rota.worker.claiming.capacity import ALL_LIMITS, Slots
from rota.worker.claiming.events import Claim
from rota.worker.claiming.held import HeldJobs, Wait

SHARES_MAX: Final = 4
"""No job overtakes once a worker holds this many shares. Ever higher priorities would give it the whole queue."""


@dataclass(frozen=True, slots=True)
class ExecShare:
    """The allowance of a kind that needs exec slots.

    Attributes:
        kind: The name of the kind.
        running: The worker's number of running jobs of each kind.
        room: Returns how many more jobs fit into the share beside the given numbers of jobs.
        waiting: Returns the IDs of the jobs that wait for a slot and have none.
    """

    kind: str
    running: Mapping[str, int]
    room: Callable[[Mapping[str, int]], int]
    waiting: Callable[[], Collection[str]]

    def __call__(self) -> int:
        """Returns how many jobs of the kind may run, whatever their priority."""
        return self.running.get(self.kind, 0) + self.room(self.running)


def full_shares(slots: Slots) -> list[ExecShare]:
    """Returns the shares of the kinds that have exec servers, and lack only room in the share or the budget."""
    shares = []
    for name, share in slots.allowances.items():
        # The allowances include those of other queues' kinds.
        if not (isinstance(share, ExecShare) and name in slots.kinds and slots.accepts(name)):
            continue
        if slots.room(name, ["task"]) and not slots.room(name, ALL_LIMITS) and share.room({}):
            shares.append(share)
    return shares


def claim(share: ExecShare, *, slots: Slots, due: Mapping[str, float]) -> Claim | None:
    """Returns a claim for the jobs that may overtake, if `due`, the highest priority of each kind, allows for any."""
    name = share.kind
    if name not in due or not share.room({kind: count // SHARES_MAX for kind, count in slots.running.items()}):
        return None
    held = [job for job in slots.held.jobs("allowance") if slots.kinds[job.kind].exec]
    lenders = []
    if name in slots.sharing:
        _record_waits(slots.held, held, share.waiting())
        in_budget = [job for job in slots.held.jobs("budget") if job.kind in slots.sharing]
        lenders = [job for job in in_budget if not slots.held.counts_against(job.lease, "overtaking")]

    def free_from(lowest: int) -> int:
        overtaken = Counter(job.kind for job in held if job.priority < lowest)
        free = share.room(Counter(slots.running) - overtaken)
        if name in slots.sharing:
            lent = sum(job.priority < lowest for job in lenders)
            free = min(free, slots.free_places(lent=lent))
        return min(free, slots.room(name, ["task"]))

    levels = sorted({job.priority + 1 for job in held if job.priority < min(due[name], PRIORITY_MAX)})
    if (first := bisect_left(levels, 1, key=free_from)) == len(levels):
        return None
    kind, lowest = slots.kinds[name], levels[first]
    request = ClaimRequest(
        name, free_from(lowest), kind.lease_s, kind.max_tries, lowest, kind.limits, chunking=kind.chunking
    )
    if name not in slots.sharing:
        return Claim([request])
    # These kinds cannot overtake, and the job would take their next place in the budget.
    rivals = slots.requests(other for other in sorted(slots.sharing) if not slots.kinds[other].exec)
    if any(due[name] < due.get(one.kind, inf) < inf for one in rivals):
        return None
    return Claim([request, *(structs.replace(one, free=0) for one in rivals)], request.free)


def _record_waits(held: HeldJobs, jobs: Iterable[ClaimedJob], waiting: Collection[str]) -> None:
    """Brings the table up to date. The exec client reports no events, because only this module needs them."""
    for wait in list(held.waits["awaits_exec_slot"].values()):
        held.end_wait(wait)
    for job in jobs:
        if str(job.id) in waiting:
            held.begin_wait(Wait(job, "awaits_exec_slot"))
