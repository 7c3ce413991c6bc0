"""Decides how a worker uses the slots of jobs that wait for a runner. Pure.

Such a job still counts against its task's limit for ordinary claims, whose jobs would only wait too. It lends its slot
to a job further back in the queue for which a runner may be free. See docs/adr/0032-waiting-for-runners.md.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ClaimedJob, ClaimRequest
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Claim

HELD_FACTOR: Final = 2
"""A worker holds at most this many times a task's limit in jobs, because each may have a database connection."""


@dataclass(slots=True, eq=False)
class Wait:
    """A job that has lent its slot.

    Attributes:
        may_requeue: Whether the job may return to the queue and start again.
        runner_only: Whether the policy of its tenant sends all of the tenant's jobs to the same runners.
        is_over: Whether it needs its slot back.
    """

    job: ClaimedJob
    may_requeue: bool
    runner_only: bool = False
    is_over: bool = False


class LookAhead:
    """The lent slots of one worker. `running_jobs` returns the jobs that count in `slots`.

    Attributes:
        waits: The waiting jobs, oldest wait first.
    """

    def __init__(self, slots: Slots, running_jobs: Callable[[], Iterable[ClaimedJob]]) -> None:
        self.waits: dict[Lease, Wait] = {}
        self._slots = slots
        self._running_jobs = running_jobs
        self._chosen: dict[str, Sequence[JobId]] = {}

    def applies_to(self, kind: str) -> bool:
        """Returns whether a kind's jobs lend their slots. A stated limit or concurrency counts waiting jobs too."""
        return self._slots.kinds[kind].has_default_limit and kind not in self._slots.budget.kinds

    def wanted(self, kind: str) -> int:
        """Returns how many jobs of a kind could start in lent slots, once ordinary claims have no room."""
        slots, waits = self._slots, self._waits_of(kind)
        if slots.request(kind) or not slots.accepts(kind) or not self.applies_to(kind):
            return 0
        return max(0, self._free(kind) - sum(wait.is_over for wait in waits))

    def runner_only_tenants(self, kind: str) -> list[str]:
        """Returns the tenants whose further jobs would wait like the ones here."""
        return sorted({wait.job.tenant for wait in self._waits_of(kind) if wait.runner_only and wait.job.tenant})

    def choose(self, kind: str, job_ids: Sequence[JobId], *, unassigned: Container[JobId]) -> list[ClaimedJob]:
        """Notes the jobs to claim next. Returns the waiting jobs that must return to the queue to make room for them.

        These are never among the first that have filled the limit, which keep their turn at the gateway. They are
        among the `unassigned`, because a job can learn seconds late that it has a runner.
        """
        self._chosen[kind] = job_ids
        lacking = max(0, min(len(job_ids), self.wanted(kind)) - self._room(kind))
        later = self._waits_of(kind)[self._slots.kinds[kind].limit :]
        jobs = [wait.job for wait in reversed(later) if wait.may_requeue and not wait.is_over]
        return [job for job in jobs if job.id in unassigned][:lacking]

    def claim(self) -> Claim | None:
        """Returns a claim for the chosen jobs of one kind, if there is room for any."""
        while self._chosen:
            name, job_ids = self._chosen.popitem()
            if (free := min(len(job_ids), self.wanted(name), self._room(name))) > 0:
                kind = self._slots.kinds[name]
                request = ClaimRequest(name, free, kind.lease_s, kind.max_tries, None, kind.limits)
                return Claim([request], chosen=job_ids)
        return None

    def take_resumed(self) -> list[ClaimedJob]:
        """Ends the waits that can have their slots back. No claim of chosen jobs may be in flight."""
        resumed = []
        for lease, wait in list(self.waits.items()):
            if wait.is_over and (self._free(wait.job.kind) > 0 or wait not in self._waits_of(wait.job.kind)):
                resumed.append(self.waits.pop(lease).job)
        return resumed

    def _waits_of(self, kind: str) -> list[Wait]:
        # A run that also waits at a step has given up its slot already.
        in_slots = {job.lease for job in self._running_jobs() if job.kind == kind}
        return [wait for lease, wait in self.waits.items() if lease in in_slots]

    def _free(self, kind: str) -> int:
        return self._slots.kinds[kind].limit - self._slots.running.get(kind, 0) + len(self._waits_of(kind))

    def _room(self, kind: str) -> int:
        return HELD_FACTOR * self._slots.kinds[kind].limit - self._slots.running.get(kind, 0)
