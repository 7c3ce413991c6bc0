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
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Claim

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
    return [
        share
        for name, share in slots.allowances.items()
        if name in slots.kinds  # not those of other roles
        if isinstance(share, ExecShare) and not slots.free(name) and slots.free_in_limit(name) and share.room({})
    ]


def claim(
    share: ExecShare, *, slots: Slots, due: Mapping[str, float], running_jobs: Callable[[], Iterable[ClaimedJob]]
) -> Claim | None:
    """Returns a claim for the jobs that may overtake, if `due`, the highest priority of each kind, allows for any."""
    name = share.kind
    if name not in due or not share.room({kind: count // SHARES_MAX for kind, count in slots.running.items()}):
        return None
    held = [job for job in running_jobs() if slots.kinds[job.kind].exec]
    waiting = share.waiting() if name in slots.sharing else ()

    def free_from(lowest: int) -> int:
        overtaken = [job for job in held if job.priority < lowest]
        free = share.room(Counter(slots.running) - Counter(job.kind for job in overtaken))
        if name in slots.sharing:
            lent = sum(job.kind in slots.sharing and str(job.id) in waiting for job in overtaken)
            free = min(free, slots.places_with(lent))
        return min(free, slots.free_in_limit(name))

    levels = sorted({job.priority + 1 for job in held if job.priority < min(due[name], PRIORITY_MAX)})
    if (first := bisect_left(levels, 1, key=free_from)) == len(levels):
        return None
    kind, lowest = slots.kinds[name], levels[first]
    request = ClaimRequest(name, free_from(lowest), kind.lease_s, kind.max_tries, lowest, kind.limits)
    if name not in slots.sharing:
        return Claim([request])
    # These kinds cannot overtake, and the job would take their next place in the budget.
    rivals = slots.requests(other for other in sorted(slots.sharing) if not slots.kinds[other].exec)
    if any(due[name] < due.get(one.kind, inf) < inf for one in rivals):
        return None
    return Claim([request, *(structs.replace(one, free=0) for one in rivals)], request.free)
