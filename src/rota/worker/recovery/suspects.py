"""Decides where and when a worker runs the jobs that may have crashed another worker. Pure.

A suspect moves to a child process, where a crash is its own. If it cannot move, or if workers keep dying although it
has moved, it runs *solo*: one such job at a time, so that the sweep can blame it (`rota.queue.crashes`). New jobs of a
suspected kind run apart too, or a stream of culprits would never let a suspect finish.

Most workers are killed from outside. So the jobs that cannot move first run together, and none of them is solo.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from math import inf
from typing import Final

from rota.model.ids import JobId
from rota.queue.crashes import is_suspect
from rota.queue.job import ClaimedJob

CHILDREN_MAX: Final = 20
"""The most jobs that are moved to child processes side by side."""
TAKE_TURNS_AFTER: Final = 3
"""Suspects that cannot move run together until one has this many crashes. A culprit kills a worker for each."""
SOLO_AFTER: Final = 5
"""After this many crashes, a child process is not enough: a container's memory limit may kill all its processes."""
PATIENCE_S: Final = 30.0
"""How long running jobs may hold up waiting ones. They may run for days, or wait for the result of one of those."""
SETTLE_S: Final = 0.1
"""The pause before a solo run, in which the previous completion is written and the rest of a claim arrives."""
QUARANTINE_S: Final = 600.0
"""How long a kind keeps running in child processes after one of its jobs has killed one."""
NOISE_MIB: Final = 16
"""Processes that do the same work differ by about this much memory."""


def must_run_solo(job: ClaimedJob) -> bool:
    """Returns whether a child process has not been enough to keep a job's worker alive."""
    return bool(job.solo_crashes) or (job.crashes or 0) >= SOLO_AFTER


def largest_jobs(jobs_mib: Mapping[JobId, int], *, workers_mib: Collection[int]) -> list[JobId]:
    """Returns the jobs that may have exhausted a container's memory: all of them, unless some process stands out.

    Args:
        jobs_mib: The memory of the jobs in child processes, just before the container was killed.
        workers_mib: That of their workers, in which other jobs ran.
    """
    sizes = [*jobs_mib.values(), *workers_mib]
    return [job_id for job_id, mib in jobs_mib.items() if mib + NOISE_MIB >= (min(sizes) + max(sizes)) / 2]


@dataclass(slots=True, eq=False)
class Placement:
    """Where one job runs. `in_child` and `solo` are final once it is no longer `waiting`."""

    job: ClaimedJob
    in_child: bool
    solo: bool
    waiting: bool = True


_Queue = list[tuple[tuple[int, ...], Placement]]


class Suspects:
    """The jobs that one worker runs apart, and those that wait for a place."""

    def __init__(self) -> None:
        self._for_child: _Queue = []
        self._for_solo: _Queue = []
        self._numbers = count()
        self._in_children: set[Placement] = set()
        self._moved_at = -inf
        self._in_turn: set[Placement] = set()
        """The running jobs for which the next solo run waits."""
        self._likely: set[Placement] = set()
        """The likely culprits here. While there are any, the suspects take turns."""
        self._next_solo_at = -inf
        self._present: Counter[str] = Counter()
        """The jobs here that have lost a lease, by kind."""
        self._suspected_until: dict[str, float] = {}
        self._quarantined_until: dict[str, float] = {}

    def includes(self, job: ClaimedJob, *, movable: bool, now: float) -> bool:
        """Returns whether a job must run apart."""
        if is_suspect(job) or (job.crashes and self._present):
            return True
        if movable and (until := self._quarantined_until.get(job.kind)) is not None and (now < until or self._present):
            return True
        return job.kind in self._present and now < self._suspected_until[job.kind]

    def add(self, job: ClaimedJob, *, movable: bool, now: float) -> Placement:
        """Queues a job for a place. Suspects go before new jobs, and the least suspect of them first."""
        placement = Placement(job, in_child=movable, solo=not movable or must_run_solo(job))
        if job.crashes:
            self._present[job.kind] += 1
            self._suspected_until[job.kind] = now + PATIENCE_S
        if job.solo_crashes or (job.crashes or 0) >= TAKE_TURNS_AFTER:
            self._likely.add(placement)
        if placement.solo and not self._for_solo:
            self._next_solo_at = max(self._next_solo_at, now + SETTLE_S)
        order = (not job.crashes, job.solo_crashes or 0, -job.priority, next(self._numbers))
        heappush(self._for_solo if placement.solo else self._for_child, (order, placement))
        return placement

    def admit(self, *, now: float) -> list[Placement]:
        """Returns the waiting jobs that may start now."""
        admitted = []
        while len(self._in_children) < CHILDREN_MAX and (moved := _take(self._for_child)):
            self._in_children.add(moved)
            self._moved_at = now
            admitted.append(moved)
        while not self._likely and (together := self._take_unmoved(now)):
            together.solo = False
            self._in_turn.add(together)
            self._next_solo_at = now + PATIENCE_S
            admitted.append(together)
        if now >= self._next_solo_at and (solo := self._take_unmoved(now)):
            # The closer a job is to being blamed, the longer the others stay away from it.
            self._in_turn, self._next_solo_at = {solo}, now + PATIENCE_S * 10 ** min(solo.job.solo_crashes or 0, 2)
            if solo.job.crashes:
                self._suspected_until[solo.job.kind] = self._next_solo_at
            admitted.append(solo)
        return admitted

    def _take_unmoved(self, now: float) -> Placement | None:
        """Returns the next job for which a child process is impossible, not enough, or not free in time."""
        placement = _take(self._for_solo)
        if placement is None and now >= self._moved_at + PATIENCE_S and (placement := _take(self._for_child)):
            placement.in_child, placement.solo = False, True
        return placement

    def has_waited(self, placement: Placement, waited_s: float) -> None:
        """Lets a job that has never lost a lease run as usual, once it has waited too long."""
        if placement.waiting and not placement.job.crashes and waited_s >= PATIENCE_S:
            placement.waiting = placement.in_child = placement.solo = False

    def remove(self, placement: Placement, *, now: float) -> None:
        """Frees the place of a job that has ended or stopped waiting."""
        placement.waiting = False
        self._in_children.discard(placement)
        self._likely.discard(placement)
        if self._in_turn == {placement}:
            self._next_solo_at = now + SETTLE_S
        self._in_turn.discard(placement)
        if placement.job.crashes:
            self._present -= Counter([placement.job.kind])

    def quarantine(self, kind: str, *, now: float) -> None:
        """Records that a job of this kind has killed its child process."""
        self._quarantined_until[kind] = now + QUARANTINE_S


def _take(queue: _Queue) -> Placement | None:
    while queue:
        _, placement = heappop(queue)
        if placement.waiting:
            placement.waiting = False
            return placement
    return None
