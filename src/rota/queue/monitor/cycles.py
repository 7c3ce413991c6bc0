"""Finds jobs that wait for each other: in joins, through `after`, for results, and for the keys that they hold."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final

from msgspec import Struct

from rota.formats.hints import ROTA
from rota.model.ids import JobId
from rota.queue.monitor.advice import Advice, Remedy
from rota.queue.monitor.keys import limit_command

SHOWN_MAX: Final = 5
"""The most jobs of a cycle that a message names."""


class Waiter(Struct, frozen=True):
    """An open job and the jobs that it waits for.

    Attributes:
        waits: Groups of jobs. It continues once all jobs of any one group have ended.
        behind: The job that has the turn of its order key. That job is also in `waits`.
        concurrency: If it waits for its limit key: the number of running jobs that keep it from starting.
        may_end: Whether a timeout, a deadline or another event can end its wait.
    """

    id: JobId
    waits: Sequence[Sequence[JobId]] = ()
    order_key: str | None = None
    behind: JobId | None = None
    limit_key: str | None = None
    concurrency: int | None = None
    is_running: bool = False
    is_compensating: bool = False
    may_end: bool = False


@dataclass(frozen=True, slots=True)
class Cycle:
    """Jobs of which each waits for the next, and the last for the first.

    Attributes:
        jobs: The jobs, from the oldest.
        keys: For each key in the cycle, a clause that names the jobs that hold it.
        advice: How to break the cycle.
        may_end: Whether a timeout or another event can break it.
    """

    jobs: Sequence[JobId]
    keys: Sequence[str]
    advice: str
    may_end: bool

    @property
    def outlook(self) -> str:
        """The words that follow "it" or "they"."""
        if self.may_end:
            return "cannot continue until one of them stops waiting"
        return "will never continue"


def cycles_among(waiters: Sequence[Waiter]) -> list[Cycle]:
    """Returns the cycles that no other job can break, first those without an end. A job that is not given can end."""
    endless = _StuckJobs(waiters, may_end=False).cycles()
    reported = set(chain.from_iterable(cycle.jobs for cycle in endless))
    others = _StuckJobs(waiters, may_end=True).cycles()
    return endless + [cycle for cycle in others if reported.isdisjoint(cycle.jobs)]


def cycle_of(job_id: JobId, waiters: Sequence[Waiter]) -> Cycle | None:
    """Returns a cycle that keeps this job waiting, if possible one that it is part of."""
    for may_end in (False, True):
        cycles = _StuckJobs(waiters, may_end=may_end).cycles(start=job_id)
        for cycle in cycles:
            if job_id in cycle.jobs:
                return cycle
        if cycles:
            return cycles[0]
    return None


@dataclass(slots=True)
class _Wait:
    """Keeps `waiters` waiting while at least `least` of `jobs` are stuck."""

    jobs: set[JobId]
    least: int
    waiters: list[JobId]


class _StuckJobs:
    """The waiting jobs that can never continue, and the cycles among them.

    It starts with all waiting jobs, and removes each one that can continue, which may free others in turn. The jobs
    that remain are stuck. Unless `may_end` is true, a job whose wait can time out counts as able to continue.
    """

    def __init__(self, waiters: Sequence[Waiter], *, may_end: bool) -> None:
        self._may_end = may_end
        self._jobs = {waiter.id: waiter for waiter in waiters if self._may_be_stuck(waiter)}
        self._remove_free_jobs()
        self._holders = _holders(self._jobs)

    def _may_be_stuck(self, waiter: Waiter) -> bool:
        if waiter.may_end and not self._may_end:
            return False
        return bool(waiter.waits or waiter.concurrency)

    def _remove_free_jobs(self) -> None:
        waits_for: dict[JobId, list[_Wait]] = defaultdict(list)
        free: list[JobId] = []
        for wait in self._waits():
            for job in wait.jobs:
                waits_for[job].append(wait)
            if len(wait.jobs) < wait.least:
                free += wait.waiters
        while free:
            job = free.pop()
            self._jobs.pop(job, None)
            for wait in waits_for.pop(job, ()):
                wait.jobs.remove(job)
                if len(wait.jobs) == wait.least - 1:
                    free += wait.waiters

    def _waits(self) -> list[_Wait]:
        """Returns a wait for each group of awaited jobs, and one for each limit key and concurrency."""
        waits = []
        parked: dict[tuple[str | None, int], list[JobId]] = defaultdict(list)
        for waiter in self._jobs.values():
            for group in waiter.waits:
                stuck = {job for job in group if job in self._jobs}
                waits.append(_Wait(stuck, least=1, waiters=[waiter.id]))
            if waiter.concurrency:
                parked[waiter.limit_key, waiter.concurrency].append(waiter.id)
        holders = _holders(self._jobs)
        for (key, concurrency), jobs in parked.items():
            waits.append(_Wait(set(holders[key]), least=concurrency, waiters=jobs))
        return waits

    def cycles(self, start: JobId | None = None) -> list[Cycle]:
        """Returns all cycles, or those that the job `start` waits for."""
        edges: list[tuple[JobId, JobId]] = []
        seen = set()
        unseen = list(self._jobs) if start is None else [start]
        while unseen:
            job = unseen.pop()
            if job in self._jobs and job not in seen:
                seen.add(job)
                awaited = self._awaited_by(self._jobs[job])
                edges += [(job, other) for other in awaited]
                unseen += awaited
        return [self._cycle(jobs) for jobs in find_cycles(edges)]

    def _awaited_by(self, waiter: Waiter) -> list[JobId]:
        awaited: list[JobId] = []
        if waiter.concurrency:
            # One holder of the key stands for all, because its end would free a slot.
            awaited += self._holders[waiter.limit_key][:1]
        for group in waiter.waits:
            awaited += group
        return awaited

    def _cycle(self, ids: list[JobId]) -> Cycle:
        """Describes the cycle of these jobs.

        If the cycle leads through a key, the advice cancels the key's holder. If the job behind it were cancelled
        instead, the holder would fail, or enqueue that job again.
        """
        following = dict(zip(ids, ids[1:] + ids[:1], strict=True))
        keys = []
        to_cancel = ids[0]
        full_key = None
        for job in ids:
            waiter = self._jobs[job]
            if waiter.concurrency:
                holders = ", ".join(_named(self._holders[waiter.limit_key]))
                keys.append(f"the limit of the key {waiter.limit_key} is used up by {holders}")
                full_key = waiter.limit_key
                to_cancel = following[job]
            elif waiter.behind == following[job]:
                keys.append(f"the order key {waiter.order_key} is held by {waiter.behind}")
                to_cancel = following[job]
        advice = _cancel_advice(self._jobs[to_cancel], following[to_cancel])
        if full_key:
            advice = _raise_limit_or(advice, full_key, needed=len(self._holders[full_key]) + 1)
        return Cycle(ids, keys[:SHOWN_MAX], advice, self._may_end)


def _holders(jobs: Mapping[JobId, Waiter]) -> dict[str | None, list[JobId]]:
    """Returns the running jobs of each limit key, oldest first."""
    holders = defaultdict(list)
    for job in sorted(one.id for one in jobs.values() if one.is_running):
        holders[jobs[job].limit_key].append(job)
    return holders


def _cancel_advice(job: Waiter, awaited: JobId) -> Advice:
    if job.is_running and awaited != job.id:
        # A thread that blocks in `result` stops only when the awaited job ends.
        words = "Cancel a running job and the one that it waits for"
        ids = [job.id, awaited]
    else:
        words = "Cancel one of them"
        ids = [job.id]
    named = " ".join(map(str, ids))
    command = f"{ROTA} jobs cancel {named}"
    if job.is_compensating:
        command += " --force"
        remedies = [Remedy("force_cancel", ids=[one]) for one in ids]
    else:
        remedies = [Remedy("cancel", ids=ids)]
    return Advice(f"{words}: {command}", *remedies, note=f"{words}: {named}")


def _raise_limit_or(cancel: Advice, key: str, *, needed: int) -> Advice:
    """Adds the alternative to cancelling: a higher limit for the key."""
    command = limit_command(key, f"--concurrency {needed}")
    text = f"Run {command} if that many may run at once. Otherwise, {cancel[0].lower()}{cancel[1:]}"
    note = f"{cancel.note}. Or raise the key's limit to {needed}, if that many may run at once."
    return Advice(text, *cancel.remedies, Remedy("key_limit", key=key), note=note)


def find_cycles(edges: Iterable[tuple[JobId, JobId]]) -> list[list[JobId]]:
    """Returns cycles that share no job, each starting at its oldest job. An edge is a job and one that it waits for.

    The list is empty only if there is no cycle. The time is linear in the number of edges.
    """
    awaited: dict[JobId, list[JobId]] = defaultdict(list)
    for job, other in edges:
        awaited[job].append(other)
    cycles = []
    for start in list(awaited):
        # A depth-first search without recursion, because a chain can have any length. It consumes the edges.
        path = [start]
        positions = {start: 0}
        while path:
            unvisited = awaited.get(path[-1])
            if not unvisited:
                del positions[path.pop()]
                continue
            other = unvisited.pop()
            if other not in positions:
                positions[other] = len(path)
                path.append(other)
            else:
                cycle = path[positions[other] :]
                for job in cycle:
                    awaited[job].clear()
                first = cycle.index(min(cycle))
                cycles.append(cycle[first:] + cycle[:first])
    return sorted(cycles)


def describe_cycle(cycle: Sequence[JobId]) -> str:
    """Formats a cycle as `A → B → A`, in which each job waits for the next."""
    return " → ".join([*_named(cycle), str(cycle[0])])


def _named(jobs: Sequence[JobId]) -> list[str]:
    names = [str(job) for job in jobs[:SHOWN_MAX]]
    if len(jobs) > SHOWN_MAX:
        names.append(f"{len(jobs) - SHOWN_MAX:,} more")
    return names
