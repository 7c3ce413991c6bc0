"""The jobs that a worker holds, and the limits that each of them counts against. Pure.

A held job is prefetched or running, and a running job may be waiting for one or more reasons. `COUNTS_AGAINST` is the
only place that says what a waiting job gives up. `capacity.py` compares the resulting counts with the limits.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cache
from typing import Final, Literal, get_args

from msgspec import Struct

from rota.model.lease import Lease
from rota.queue.job import ClaimedJob

Reason = Literal["awaits_exec_slot", "awaits_runner", "awaits_job", "idle_coroutine", "idle_thread"]
"""Why a running job waits. An idle one waits at a durable step, and `eviction.py` limits the number of these."""
State = Literal["prefetched", "running", Reason]
Limit = Literal["task", "allowance", "budget", "overtaking", "look_ahead"]
"""
- `task`: the task's `limit`, and the CPU slots if it is CPU-bound.
- `allowance`: the task's dynamic limit, such as its share of the exec slots.
- `budget`: the worker's concurrency.
- `overtaking`: the budget, as it applies to a more urgent job that needs an exec slot. See `overtaking.py`.
- `look_ahead`: the task's `limit`, as it applies to a job for which a runner may be free. See `look_ahead.py`.
"""

COUNTS_AGAINST: Final[dict[State, tuple[Limit, ...]]] = {
    "prefetched":       (),
    "running":          ("task", "allowance", "budget", "overtaking", "look_ahead"),
    "awaits_exec_slot": ("task", "allowance", "budget",               "look_ahead"),
    "awaits_runner":    ("task", "allowance", "budget", "overtaking"              ),
    "awaits_job":       ("task", "allowance",                         "look_ahead"),
    "idle_coroutine":   (),
    "idle_thread":      (),
}  # fmt: skip

_PREFETCHED: Final = frozenset[State](["prefetched"])
_RUNNING: Final = frozenset[State](["running"])


@cache
def limits_of(states: frozenset[State]) -> frozenset[Limit]:
    """Returns the limits that a job in all of these states counts against: those that none of them gives up."""
    return frozenset(get_args(Limit)).intersection(*[COUNTS_AGAINST[state] for state in states])


class Held(Struct, gc=False):
    """The record of one held job. A prefetched one has the times of its claim and of the reply."""

    job: ClaimedJob
    states: frozenset[State]
    sent_at: float = 0.0
    received_at: float = 0.0


@dataclass(frozen=True, slots=True, eq=False)
class Wait:
    """One wait of a running job. Only a wait for a runner has the attributes below.

    Attributes:
        may_requeue: Whether the job may return to the queue and start again.
        runner_only: Whether the policy of its tenant sends all of the tenant's jobs to the same runners.
    """

    job: ClaimedJob
    reason: Reason
    may_requeue: bool = False
    runner_only: bool = False


class HeldJobs:
    """The table of one worker. Only its methods change the attributes, which all follow from the records.

    Attributes:
        counts: For each limit, how many jobs of each kind count against it.
        places_used: How many jobs of the budget's kinds count against the budget.
        prefetched: The prefetched jobs of each kind that has any, in queue order. The kind served last comes last.
        waits: The waits for each reason, oldest first.
        resuming: The waits that are over, in that order. Their jobs continue when their limits have room.
    """

    def __init__(self) -> None:
        self.counts: dict[Limit, dict[str, int]] = {limit: defaultdict(int) for limit in get_args(Limit)}
        self.places_used = 0
        self.prefetched: dict[str, list[Held]] = {}
        self.waits: dict[Reason, dict[Lease, Wait]] = {reason: {} for reason in get_args(Reason)}
        self.resuming: dict[tuple[Lease, Reason], Wait] = {}
        self._records: dict[Lease, Held] = {}
        self._budget_kinds: Collection[str] = ()

    def jobs(self, limit: Limit) -> list[ClaimedJob]:
        """Returns the jobs that count against a limit."""
        return [record.job for record in self._records.values() if limit in limits_of(record.states)]

    def counts_against(self, lease: Lease, limit: Limit) -> bool:
        """Returns whether a job is held, and counts against a limit."""
        record = self._records.get(lease)
        return record is not None and limit in limits_of(record.states)

    def set_budget_kinds(self, kinds: Collection[str]) -> None:
        """Sets the kinds whose jobs use the places of the budget."""
        self._budget_kinds = kinds
        self.places_used = sum([self.counts["budget"][kind] for kind in kinds])

    def add_running(self, jobs: Iterable[ClaimedJob]) -> list[ClaimedJob]:
        """Adds jobs that were claimed for free slots, and returns the new ones.

        After a failover, a claim can return a job under a lease that the worker still holds.
        """
        added = []
        by_kind: dict[str, int] = defaultdict(int)
        for job in jobs:
            if job.lease not in self._records:
                self._records[job.lease] = Held(job, _RUNNING)
                added.append(job)
                by_kind[job.kind] += 1
        for kind, count in by_kind.items():
            self._count(kind, _RUNNING, count)
        return added

    def add_prefetched(self, kind: str, jobs: Iterable[ClaimedJob], *, sent_at: float, now: float) -> None:
        """Adds jobs of one kind that were claimed without slots."""
        added = {job.lease: Held(job, _PREFETCHED, sent_at, now) for job in jobs if job.lease not in self._records}
        if added:
            self._records.update(added)
            self.prefetched.setdefault(kind, []).extend(added.values())
            self._count(kind, _PREFETCHED, len(added))

    def start_prefetched(self, kind: str, count: int) -> list[Held]:
        """Makes the first prefetched jobs of a kind running, and returns their records."""
        line = self.prefetched.pop(kind)
        started, left = line[:count], line[count:]
        if left:
            self.prefetched[kind] = left
        for record in started:
            record.states = _RUNNING
        self._count(kind, _PREFETCHED, -len(started))
        self._count(kind, _RUNNING, len(started))
        return started

    def remove(self, jobs: Iterable[ClaimedJob]) -> dict[str, int]:
        """Removes jobs that have ended or were given back. Returns how many slots of each kind that frees.

        A wait that is over stays in `resuming` and needs no limit, so that code which outlives its job can continue.
        """
        freed: dict[str, int] = defaultdict(int)
        others = []
        for job in jobs:
            record = self._records.pop(job.lease)
            if record.states is _RUNNING:
                freed[job.kind] += 1
            else:
                others.append(record)
        # Nearly all jobs are simply running, so they are counted by kind.
        for kind, count in freed.items():
            self._count(kind, _RUNNING, -count)
        for record in others:
            self._unlist(record)
            self._count(record.job.kind, record.states, -1)
            if "task" in limits_of(record.states):
                freed[record.job.kind] += 1
        return freed

    def begin_wait(self, wait: Wait) -> frozenset[Limit]:
        """Records that a job waits, or waits again before it has continued. Returns the limits that it gives up."""
        lease = wait.job.lease
        self.resuming.pop((lease, wait.reason), None)
        if (record := self._records.get(lease)) is None:
            return frozenset()
        self.waits[wait.reason][lease] = wait
        before = limits_of(record.states)
        self._set_states(record, record.states | {wait.reason})
        return before - limits_of(record.states)

    def want_slot(self, wait: Wait) -> None:
        """Records that a wait is over. It lasts until `end_wait`."""
        self.resuming[wait.job.lease, wait.reason] = wait

    def needed_by(self, wait: Wait) -> frozenset[Limit]:
        """Returns the limits that a job would count against again if this wait ended."""
        if (record := self._records.get(wait.job.lease)) is None:
            return frozenset()
        return limits_of(record.states - {wait.reason}) - limits_of(record.states)

    def end_wait(self, wait: Wait) -> None:
        """Ends a wait, even if the job then exceeds a limit."""
        lease = wait.job.lease
        self.resuming.pop((lease, wait.reason), None)
        if self.waits[wait.reason].pop(lease, None) is not None:
            record = self._records[lease]
            self._set_states(record, record.states - {wait.reason})

    def _set_states(self, record: Held, states: frozenset[State]) -> None:
        self._count(record.job.kind, record.states, -1)
        record.states = states
        self._count(record.job.kind, states, 1)

    def _count(self, kind: str, states: frozenset[State], change: int) -> None:
        limits = limits_of(states)
        for limit in limits:
            self.counts[limit][kind] += change
        if "budget" in limits and kind in self._budget_kinds:
            self.places_used += change

    def _unlist(self, record: Held) -> None:
        job = record.job
        for waits in self.waits.values():
            waits.pop(job.lease, None)
        if "prefetched" in record.states:
            self.prefetched[job.kind].remove(record)
            if not self.prefetched[job.kind]:
                del self.prefetched[job.kind]
