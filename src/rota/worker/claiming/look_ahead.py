"""Decides how a worker uses the slots of jobs that wait for a runner. Pure.

Such a job still counts against its task's limit for ordinary claims, whose jobs would only wait too. It lends its slot
to a job further back in the queue for which a runner may be free. See docs/adr/0032-waiting-for-runners.md.
"""

from collections.abc import Sequence
from typing import Final

from rota.model.ids import JobId
from rota.queue.job import ClaimedJob, ClaimRequest
from rota.queue.prospects import Prospects
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Claim
from rota.worker.claiming.held import Wait

HELD_FACTOR: Final = 2
"""A worker holds at most this many times a task's limit in jobs, because each may have a database connection."""


class LookAhead:
    """The look-ahead of one worker."""

    def __init__(self, slots: Slots) -> None:
        self._slots = slots
        self._held = slots.held
        self._chosen: dict[str, Sequence[JobId]] = {}

    def applies_to(self, kind: str) -> bool:
        """Returns whether a kind's jobs lend their slots. A stated limit or concurrency counts waiting jobs too."""
        settings = self._slots.kinds[kind]
        return settings.has_default_limit and not settings.chunking and kind not in self._slots.budget.kinds

    def wanted(self, kind: str) -> int:
        """Returns how many jobs of a kind could start in lent slots, once ordinary claims have no room."""
        slots = self._slots
        if slots.request(kind) or not slots.accepts(kind) or not self.applies_to(kind):
            return 0
        resuming = sum(map(self._is_over, self._waits_of(kind)))
        return max(0, slots.room(kind, ["look_ahead"]) - resuming)

    def runner_only_tenants(self, kind: str) -> list[str]:
        """Returns the tenants whose further jobs would wait like the ones here."""
        return sorted({wait.job.tenant for wait in self._waits_of(kind) if wait.runner_only and wait.job.tenant})

    def choose(self, kind: str, found: Prospects) -> list[ClaimedJob]:
        """Notes the jobs to claim next. Returns the waiting jobs that must return to the queue to make room for them.

        Such a job repeats its code, so it makes room only if its runner is absent, and only for a job that can start.
        It is never among the first that have filled the limit, which keep their turn at the gateway.
        """
        job_ids = self._affordable(kind, found)
        can_start = [job_id for job_id in job_ids if job_id in found.can_start]
        others = [job_id for job_id in job_ids if job_id not in found.can_start]
        self._chosen[kind] = can_start + others
        lacking = max(0, min(len(can_start), self.wanted(kind)) - self._may_hold(kind))
        later = self._waits_of(kind)[self._slots.kinds[kind].limit :]
        jobs = [wait.job for wait in reversed(later) if wait.may_requeue and not self._is_over(wait)]
        return [job for job in jobs if job.id in found.without_runner][:lacking]

    def claim(self) -> Claim | None:
        """Returns a claim for the chosen jobs of one kind, if there is room for any."""
        while self._chosen:
            name, job_ids = self._chosen.popitem()
            if (free := min(len(job_ids), self.wanted(name), self._may_hold(name))) > 0:
                kind = self._slots.kinds[name]
                request = ClaimRequest(name, free, kind.lease_s, kind.max_tries, None, kind.limits)
                return Claim([request], chosen=job_ids)
        return None

    def _affordable(self, kind: str, found: Prospects) -> Sequence[JobId]:
        """Leaves half the lent slots to samples, if a backlog would fill them with jobs that cannot be requeued."""
        if all(wait.job.id in found.without_runner for wait in self._waits_of(kind)):
            return found.job_ids
        backlog = [job_id for job_id in found.job_ids if job_id in found.backlog]
        others = [job_id for job_id in found.job_ids if job_id not in found.backlog]
        room = self._may_hold(kind) - len(others) - self._slots.kinds[kind].limit // 2
        return others + backlog[: max(0, room)]

    def _waits_of(self, kind: str) -> list[Wait]:
        # A run that is also idle at a step has no slot to lend.
        waits = [wait for wait in self._held.waits["awaits_runner"].values() if wait.job.kind == kind]
        return [wait for wait in waits if self._held.counts_against(wait.job.lease, "task")]

    def _is_over(self, wait: Wait) -> bool:
        return (wait.job.lease, wait.reason) in self._held.resuming

    def _may_hold(self, kind: str) -> int:
        return HELD_FACTOR * self._slots.kinds[kind].limit - self._slots.running.get(kind, 0)
