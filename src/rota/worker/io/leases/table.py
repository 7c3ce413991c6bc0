"""Shares a `LeaseTable` between the event loop and the heartbeat thread, and publishes its deadlines."""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Any

from rota.io.clock import lease_clock
from rota.model.ids import JobId
from rota.model.lease import HeldLease, Lease, LeaseTable
from rota.worker.io.leases.watchdog_state import WatchdogState


@dataclass(slots=True)
class LockedLeaseTable:
    """A lease table with a lock, and the callbacks that enforce its deadlines."""

    table: LeaseTable = field(default_factory=LeaseTable)
    lock: threading.Lock = field(default_factory=threading.Lock)
    watchdog_state: WatchdogState = field(default_factory=WatchdogState)
    """Records which jobs are executing, for the watchdog."""
    notify_watchdog: Callable[[float], None] = lambda _check_by: None
    """Sends the watchdog the time by which the table must be checked again."""
    check_by: float = inf
    """The time that was last sent to the watchdog."""
    wake_heartbeat: Callable[[float], None] = lambda _check_by: None
    """Called when a new lease brings that time forward, because the heartbeat thread may be asleep."""
    set_kill_timer: Callable[[float], None] = lambda _kill_by: None
    """Sets the kernel timer that kills this process, even while it is suspended."""
    kill_by: float = inf
    """The time to which that timer was last set."""

    def granted(self, *, check_by: float) -> None:
        """Publishes the first check time of newly granted leases. Call it with the lock held.

        This must happen before any of their jobs starts, because a job that holds the GIL prevents every check.
        """
        if check_by < self.check_by:
            self.announce(check_by)
            self.wake_heartbeat(check_by)

    def mark_in_thread(self, held: HeldLease) -> None:
        """Records that a run starts in a thread, and sets the kill timer for its deadline."""
        with self.lock:
            held.in_thread = True
            if held.deadline < self.kill_by:
                self._set_timer(held.deadline)

    def checked(self) -> None:
        """Publishes the new deadlines after the table was checked. Call it with the lock held."""
        now = lease_clock()
        check_by, kill_by = self.table.check_by(now=now), self.table.kill_by(now=now)
        if check_by != self.check_by:
            self.announce(check_by)
        if kill_by != self.kill_by:
            self._set_timer(kill_by)

    def exit_by(self, at: float) -> None:
        """Sets when this process must have exited, because it is giving back jobs that are still running in it."""
        with self.lock:
            self.table.exit_by = at
            self.checked()

    def _set_timer(self, kill_by: float) -> None:
        self.kill_by = kill_by
        self.set_kill_timer(kill_by)

    def announce(self, check_by: float) -> None:
        """Sends the time of the next check to the watchdog. Call it with the lock held."""
        self.check_by = check_by
        self.notify_watchdog(check_by)

    def progressed(self, lease: Lease, progress: Any | None) -> bool:
        """See `LeaseTable.progressed`."""
        with self.lock:
            return self.table.progressed(lease, progress=progress)

    def has_expired(self) -> bool:
        """See `LeaseTable.has_expired`."""
        with self.lock:
            return self.table.has_expired(now=lease_clock())

    def ended_at(self, lease: Lease) -> float | None:
        """See `LeaseTable.ended_at`."""
        with self.lock:
            return self.table.ended_at(lease)

    def close(self, lease: Lease) -> bool:
        """See `LeaseTable.close`."""
        with self.lock:
            return self.table.close(lease)

    def cancelled(self, job_id: JobId, *, ends_at: float) -> None:
        """See `LeaseTable.cancelled`."""
        with self.lock:
            self.table.cancelled(job_id, ends_at=ends_at)

    def abandon(self) -> None:
        """See `LeaseTable.abandon`."""
        with self.lock:
            self.table.abandon(now=lease_clock())

    def drop(self, leases: Iterable[Lease]) -> None:
        """See `LeaseTable.drop`."""
        with self.lock:
            self.table.drop(*leases)
