"""A holder's view of its leases: which are valid, which are due for renewal, and which jobs must stop.

Two rules are implemented here (see docs/guide/delivery-guarantees.md):

- A holder stops a job before its lease can expire in the database. The holder's deadline counts from just before the
  claim or renewal was sent, while the database counts from when it executed the statement.
- A lease follows progress. It is renewed only if the job has made progress since the last renewal. Otherwise the job is
  stopped one heartbeat interval before the lease expires. A thread cannot be stopped, so its lease is kept until it or
  its process has ended. A task counts as making progress for its `quiet_s`.

A changed progress value does not wait for the heartbeat: it is written by an extra renewal, which all jobs share. That
renewal leaves the heartbeats as they are, so a job never stalls sooner because of it.

This module is pure: the caller passes `now`, in seconds of a monotonic clock that keeps counting while the machine
sleeps. It is not thread-safe; `rota.worker.io.leases.table` adds a lock.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from functools import lru_cache
from math import inf
from typing import Any, Final

from msgspec import Struct

from rota.model.ids import JobId

GIVE_BACK_S: Final = 2.0
"""The time allowed for killing a worker from outside and giving back its other jobs."""
KEEP_EVERY_S: Final = 1.0
"""How often a kept lease is renewed. A sweep ends a cancelled job that goes without it for a few seconds."""
PROGRESS_EVERY_S: Final = 1.0
"""How often a process writes the changed progress values of its jobs between their heartbeats."""
START_REPORT_S: Final = 0.1
"""A prefetched job that is still running after this long gets a renewal, so that its try counts if the worker dies."""


class Lease(Struct, frozen=True, order=True, gc=False):
    """The right to run one job. Every write after the claim carries it, and a write with an old epoch is ignored."""

    job_id: JobId
    epoch: int


class Loss(StrEnum):
    """Why a holder must stop a running job."""

    STALLED = "stalled"
    """The job made no progress, and its lease is about to expire."""

    UNWRITTEN = "unwritten"
    """The job made progress, but no renewal could be written within the lease time."""

    TAKEN = "taken"
    """The database refused the renewal: the job has ended, or another holder may be running it."""

    CANCELLED = "cancelled"
    """The job was cancelled and did not stop within the grace period."""


@dataclass(frozen=True, slots=True)
class Renewal:
    """A request to extend one lease. `progress` is stored with it; None keeps the stored progress."""

    lease: Lease
    lease_s: float
    progress: Any | None


class HeldLease(Struct, gc=False):
    """The holder's state for one lease, maintained by `LeaseTable`."""

    lease: Lease
    lease_s: float
    heartbeat_s: float
    deadline: float
    """Until when the holder may rely on the lease; 0 once it is lost."""
    next_renewal_at: float
    stop_margin_s: float
    """The run gets no further step this long before the deadline. A later step might not finish in time, and exiting
    the process because of it takes a while.
    """
    watchdog_margin_s: float
    """An unresponsive process is killed this long before the deadline, which leaves time to give back its other
    jobs.
    """
    stall_notice_s: float
    """A job without progress is asked to stop this long before the deadline."""
    progress_notice_s: float
    """The same for a job with progress. It is shorter, because the renewal may still succeed."""
    progressed: bool = False
    """Whether the job has made progress since its last heartbeat was sent."""
    progress: Any | None = None
    """The latest value, until the database has confirmed it. The completion stores it if no renewal has."""
    stored_progress: Any | None = None
    """The last value that the database has confirmed."""
    sent_at: float | None = None
    """When the renewal in flight was sent."""
    closing: bool = False
    """Whether renewals have stopped, because the job was cancelled or its handler is writing the completion."""
    ends_at: float = inf
    """When a cancelled job must have stopped, regardless of the lease."""
    ended_at: float | None = None
    """When the run ended."""
    lost_deadline: float = 0.0
    """The deadline at the time the lease was lost."""
    in_thread: bool = False
    """Whether the run is in a thread, which only exiting the process can stop."""
    guarded: bool = False
    """Whether the run was cut off at its deadline, so that all its work happened before then."""
    unstarted: bool = False
    """Whether the job returns to the queue without its handler having been called."""
    prefetched: bool = False
    """Whether the job was claimed before it had a slot."""
    uncancelled_deadline: float = 0.0
    """The deadline before a cancellation brought it forward."""
    stuck_at: float = inf
    """For a kept lease, when its thread should have stopped."""
    quiet_s: float = 0.0
    """How long the lease is renewed without progress. Set it when the run starts."""
    quiet_until: float | None = None
    """When those renewals end. None if the job has started or made progress since the last check."""

    @property
    def is_active(self) -> bool:
        """Whether a handler is running or about to run under this lease. If not, there is nothing to stop."""
        return self.ended_at is None and not self.unstarted

    def report_start(self, *, now: float) -> None:
        """Schedules the renewal from which the database learns that a prefetched job has started."""
        # In this order, no lock is needed against the heartbeat thread.
        self.next_renewal_at = min(self.next_renewal_at, now + START_REPORT_S)
        self.progressed = True

    def mark_ended(self, *, now: float) -> float:
        """Records that the run has ended. Returns the latest time at which it can have done any work."""
        self.ended_at = min(now, self.deadline or self.lost_deadline) if self.guarded else now
        return self.ended_at

    @property
    def latest_progress(self) -> Any | None:
        """The latest progress value, even if a renewal has sent it."""
        return self.stored_progress if self.progress is None else self.progress

    @property
    def has_progress(self) -> bool:
        """Whether there is progress that the database has not confirmed yet."""
        return self.progressed or self.sent_at is not None

    @property
    def is_finishing(self) -> bool:
        """Whether renewals have stopped only because the handler is writing the completion."""
        return self.closing and self.ends_at == self.stuck_at == inf


Terms = tuple[float, float, float, float, float, float, float, float]
"""The fields of a new `HeldLease`, from `lease_s` to `progress_notice_s`."""


@lru_cache(maxsize=64)
def _margins(lease_s: float, heartbeat_s: float, margin_s: float) -> tuple[float, float, float, float]:
    """Returns the four margins of a `HeldLease`. They are cached, because all jobs of a kind share them."""
    margin_s, interval_s = min(margin_s, lease_s / 4), min(heartbeat_s, lease_s / 2)
    stop_margin_s = margin_s / 2
    # This falls well after a job with progress is asked to stop. From then on, a healthy heartbeat thread checks the
    # table continuously.
    watchdog_margin_s = max(stop_margin_s / 8, min(GIVE_BACK_S, interval_s / 4))
    return stop_margin_s, watchdog_margin_s, max(interval_s, margin_s), max(interval_s / 2, margin_s)


def _reason_to_stop(held: HeldLease) -> Loss:
    if held.ends_at < inf:
        return Loss.CANCELLED
    if held.has_progress:
        return Loss.UNWRITTEN
    return Loss.STALLED


@dataclass(slots=True)
class LeaseTable:
    """The leases that one process holds.

    `margin_s` is the least time that a job gets to stop: the minimum interval between the request to stop and the end
    of the lease. It is capped at a quarter of the lease.
    """

    margin_s: float = 1.0
    abandoned: bool = False
    """Whether the process is about to exit and give back its jobs, so that none of its leases is valid."""
    exit_by: float = inf
    """When the process must have exited, because it is giving back jobs that are still running in it."""
    _held: dict[JobId, HeldLease] = field(default_factory=dict)
    _next_progress_at: float = -inf
    """When changed progress values may next be written without a heartbeat."""

    def terms(self, *, lease_s: float, heartbeat_s: float, sent_at: float) -> Terms:
        """Computes what the leases of one kind and one claim have in common.

        Args:
            lease_s: Their duration, greater than 0.
            heartbeat_s: How often they are renewed; greater than 0 and less than `lease_s`.
            sent_at: The clock just before the claim was sent.
        """
        margins = _margins(lease_s, heartbeat_s, self.margin_s)
        return lease_s, heartbeat_s, sent_at + lease_s, sent_at + heartbeat_s, *margins

    def grant(self, lease: Lease, terms: Terms) -> HeldLease | None:
        """Records a claimed lease.

        Returns:
            The new entry, for callers that check its deadline often. None if the same lease is already held, by a run
            that is active or has an unwritten completion. A database issues an epoch twice if it lost its last commits,
            for example in a failover to a lagging standby.
        """
        lease_s, heartbeat_s, deadline, renewal_at, stop_s, watchdog_s, stall_s, progress_s = terms
        deadline = 0.0 if self.abandoned else deadline
        held = HeldLease(lease, lease_s, heartbeat_s, deadline, renewal_at, stop_s, watchdog_s, stall_s, progress_s)
        known = self._held.setdefault(lease.job_id, held)
        if known is not held:
            if known.lease == lease:
                return None
            self._held[lease.job_id] = held
        return held

    def drop(self, *leases: Lease) -> None:
        """Removes the leases of jobs that have ended or were given back. An unknown lease is ignored."""
        for lease in leases:
            held = self._held.get(lease.job_id)
            if held is not None and held.lease == lease:
                del self._held[lease.job_id]

    def progressed(self, lease: Lease, *, progress: Any | None = None) -> bool:
        """Records that the job made progress. `progress` is stored with the next renewal.

        Returns:
            False if the lease is not held. The caller must then stop.
        """
        held = self._held.get(lease.job_id)
        if held is None or held.lease != lease:
            return False
        held.progressed, held.quiet_until = True, None
        if progress is not None:
            held.progress = progress
        return True

    def keep_alive(self, *, now: float) -> None:
        """Reports progress for the runs that are within their `quiet_s`. Call it before each check."""
        for held in self._held.values():
            if held.quiet_s and held.is_active:
                held.quiet_until = held.quiet_until or now + held.quiet_s
                held.progressed |= now < held.quiet_until

    def close(self, lease: Lease) -> bool:
        """Stops renewing a lease, because its completion is being written. Returns False if it is not held."""
        held = self._held.get(lease.job_id)
        if held is None or held.lease != lease:
            return False
        held.closing = True
        return True

    def cancelled(self, job_id: JobId, *, ends_at: float) -> None:
        """Stops renewing the lease of a cancelled job, which must end by `ends_at`. Only the first call counts."""
        held = self._held.get(job_id)
        if held is not None and held.ends_at == held.stuck_at == inf:
            held.uncancelled_deadline = held.deadline
            held.closing = True
            held.ends_at = ends_at
            held.deadline = min(held.deadline, ends_at)

    def keep(self, overdue: Iterable[tuple[Lease, Loss]], *, now: float) -> None:
        """Keeps the leases of the stalled and cancelled threads among these jobs: they are renewed without progress."""
        for lease, loss in overdue:
            held = self._held[lease.job_id]
            if held.in_thread and held.stuck_at == inf and loss is not Loss.UNWRITTEN and now < held.deadline:
                held.stuck_at = held.deadline - held.stop_margin_s
                held.deadline, held.ends_at = max(held.deadline, held.uncancelled_deadline), inf
                held.heartbeat_s = min(KEEP_EVERY_S, held.lease_s / 4)
                held.closing, held.next_renewal_at = True, now

    def kept_due(self, *, now: float) -> list[Renewal]:
        """Like `due`, for the kept leases."""
        due = [held for held in self._kept() if held.sent_at is None and held.next_renewal_at <= now < held.deadline]
        for held in due:
            held.sent_at = now
        return [Renewal(held.lease, held.lease_s, None) for held in due]

    def stuck(self, *, now: float) -> list[Lease]:
        """Returns the kept leases whose threads should have stopped by now."""
        return [held.lease for held in self._kept() if now >= held.stuck_at]

    def _kept(self) -> list[HeldLease]:
        return [held for held in self._held.values() if held.stuck_at < inf and held.in_thread and held.is_active]

    def abandon(self, *, now: float) -> None:
        """Invalidates all leases before the process gives back its jobs and exits. No job takes a step after this.

        Another holder may soon run these jobs, and this process could still be suspended and resumed before it exits.
        """
        self.abandoned = True
        for held in self._held.values():
            held.lost_deadline, held.deadline = min(now, held.deadline or held.lost_deadline), 0.0
            held.closing = True

    def due(self, *, now: float) -> list[Renewal]:
        """Returns the renewals to send now, ordered by job ID, and marks them as in flight.

        Report each batch's outcome with `renewed` or `unanswered`. Jobs without progress since their last heartbeat
        are left out, and so are jobs with a renewal in flight.
        """
        renewals, writes_progress = [], now >= self._next_progress_at
        for held in self._held.values():
            # Without progress the renewal stays due, so that the next progress is written immediately.
            if held.closing or held.sent_at is not None or now >= held.deadline:
                continue
            if held.progressed and held.next_renewal_at <= now:
                held.progressed = False
            elif writes_progress and held.progress not in (None, held.stored_progress) and held.is_active:
                self._next_progress_at = now + PROGRESS_EVERY_S
            else:
                continue
            renewals.append(Renewal(held.lease, held.lease_s, held.progress))
            held.sent_at = now
        return sorted(renewals, key=lambda renewal: renewal.lease)

    def renewed(self, renewals: Iterable[Renewal], *, kept: Iterable[JobId], now: float) -> list[Lease]:
        """Records the database's reply to a batch of renewals.

        Args:
            renewals: The batch that `due` returned.
            kept: The IDs of the jobs whose leases were extended.
            now: The clock.

        Returns:
            The lost leases. They are removed from the table, and their jobs must be stopped.
        """
        extended, lost = set(kept), []
        for renewal in renewals:
            held = self._held.get(renewal.lease.job_id)
            if held is None or held.lease != renewal.lease or held.sent_at is None:
                continue
            if renewal.lease.job_id in extended:
                held.deadline = 0.0 if self.abandoned else min(held.sent_at + held.lease_s, held.ends_at)
                if held.next_renewal_at <= held.sent_at:
                    held.next_renewal_at = max(held.sent_at + held.heartbeat_s, now)
                held.sent_at = None
                if renewal.progress is not None:
                    held.stored_progress = renewal.progress
                if held.progress is renewal.progress:
                    held.progress = None
            elif held.is_finishing:
                # The handler's own completion may have overtaken the renewal. If not, that write is refused too.
                held.sent_at = None
            else:
                held.lost_deadline, held.deadline = held.deadline, 0.0
                del self._held[renewal.lease.job_id]
                lost.append(renewal.lease)
        return lost

    def unanswered(self, renewals: Iterable[Renewal], *, now: float) -> None:
        """Records that a batch of renewals failed. Each is retried after a short delay."""
        for renewal in renewals:
            held = self._held.get(renewal.lease.job_id)
            if held is None or held.lease != renewal.lease:
                continue
            held.sent_at = None
            held.progressed = True
            held.next_renewal_at = max(held.next_renewal_at, now + min(1.0, held.heartbeat_s / 4))
            self._next_progress_at = now + PROGRESS_EVERY_S

    def overdue(self, *, now: float) -> list[tuple[Lease, Loss]]:
        """Returns the leases whose jobs must be stopped now, with the reason for each.

        A job without progress is stopped one heartbeat interval before its deadline. A job with progress gets another
        half interval, in which its renewal may still succeed. A lease is returned by every call until its run ends. It
        stays in the table until `drop`, so that the completion can still be written in time.
        """
        return [
            (held.lease, _reason_to_stop(held))
            for held in self._held.values()
            if now >= self._stop_at(held) and held.is_active
        ]

    def ending(self, *, now: float) -> list[Lease]:
        """Returns the leases that are about to expire while their jobs still run. This is the last moment to act."""
        return [
            held.lease for held in self._held.values() if now >= held.deadline - held.stop_margin_s and held.is_active
        ]

    def check_by(self, *, now: float) -> float:
        """Returns when the table must next be checked for every run to end before its lease does; inf if none runs.

        If the heartbeat thread has not checked by then, it is stuck and the watchdog kills the process. Expired leases
        are ignored, because the check that calls this has dealt with them.
        """
        times = (
            # A check inside the watchdog's margin earns half of that margin for the next check, but not beyond the last
            # moments of the lease. A check in those last moments always earns a little more time, because no step
            # starts then.
            max(
                held.deadline - held.watchdog_margin_s,
                min(now + held.watchdog_margin_s / 2, held.deadline - held.stop_margin_s / 8),
                now + held.stop_margin_s / 2,
            )
            for held in self._held.values()
            if held.deadline > now and held.is_active
        )
        return min(self.exit_by, min(times, default=inf))

    def kill_by(self, *, now: float) -> float:
        """Returns when the kernel must kill the process, even if it is suspended; inf if no thread needs that.

        When a suspended process resumes, its threads continue at once, before any lease can be checked.
        """
        times = (
            held.deadline for held in self._held.values() if held.in_thread and held.deadline > now and held.is_active
        )
        return min(self.exit_by, min(times, default=inf))

    def has_expired(self, *, now: float) -> bool:
        """Returns whether a lease has expired while its job's completion is still unwritten."""
        return any(held.deadline <= now for held in self._held.values())

    def first_check_s(self, lease_s: float, heartbeat_s: float) -> float:
        """Returns what `check_by` would be for a new lease, in seconds after its claim was sent."""
        return lease_s - _margins(lease_s, heartbeat_s, self.margin_s)[1]

    def deadline(self, lease: Lease) -> float:
        """Returns when this lease expires by the holder's clock, or 0.0 if it is not held."""
        held = self._held.get(lease.job_id)
        return held.deadline if held is not None and held.lease == lease else 0.0

    def ended_at(self, lease: Lease) -> float | None:
        """Returns when the run under this lease ended, or None if it is still running or the lease is not held."""
        held = self._held.get(lease.job_id)
        return held.ended_at if held is not None and held.lease == lease else None

    def next_check(self) -> float | None:
        """Returns the earliest time at which `due`, `overdue` or `ending` may find work; None for an empty table."""
        return min(map(self._check_at, self._held.values()), default=None)

    def pace_s(self) -> float | None:
        """Returns the longest allowed pause between checks, or None for an empty table.

        A job may report progress at any time, so the scheduled time of the next check is not enough.
        """
        return min((held.heartbeat_s / 2 for held in self._held.values()), default=None)

    def _check_at(self, held: HeldLease) -> float:
        if not held.is_active:
            return inf
        if held.progressed and held.sent_at is None and not held.closing:
            return min(held.next_renewal_at, self._stop_at(held))
        return self._stop_at(held)

    def _stop_at(self, held: HeldLease) -> float:
        if held.ends_at < inf:
            # The job was asked to stop when it was cancelled. This is the end of its grace period.
            return held.deadline - 2 * held.stop_margin_s
        return held.deadline - (held.progress_notice_s if held.has_progress else held.stall_notice_s)

    def __iter__(self) -> Iterator[Lease]:
        return (held.lease for held in self._held.values())

    def __len__(self) -> int:
        return len(self._held)
