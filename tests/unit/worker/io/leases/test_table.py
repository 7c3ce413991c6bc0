"""The deadlines that `LockedLeaseTable` sends to the watchdog and the kill timer."""

from math import inf
from uuid import UUID

import pytest

from rota.io.clock import lease_clock
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.worker.io.leases.table import LockedLeaseTable

LEASE = Lease(JobId(UUID(int=1)), 1)


def observed_table() -> tuple[LockedLeaseTable, list[float], list[float]]:
    leases, check_deadlines, kill_deadlines = LockedLeaseTable(), list[float](), list[float]()
    leases.notify_watchdog, leases.set_kill_timer = check_deadlines.append, kill_deadlines.append
    return leases, check_deadlines, kill_deadlines


def test_a_new_lease_is_announced_only_if_its_deadline_is_earlier() -> None:
    leases, check_deadlines, _ = observed_table()
    leases.granted(check_by=158.0)
    leases.granted(check_by=398.0)
    assert check_deadlines == [158.0]
    leases.granted(check_by=129.0)
    assert check_deadlines == [158.0, 129.0]


def test_a_check_publishes_only_changed_deadlines() -> None:
    leases, check_deadlines, kill_deadlines = observed_table()
    now = lease_clock()
    held = leases.table.grant(LEASE, leases.table.terms(lease_s=300.0, heartbeat_s=30.0, sent_at=now))
    leases.checked()
    leases.checked()
    assert check_deadlines == [pytest.approx(now + 298.0)]
    leases.mark_in_thread(held)
    leases.checked()
    assert kill_deadlines == [held.deadline]
    leases.table.drop(LEASE)
    leases.checked()
    assert (check_deadlines[1:], kill_deadlines[1:]) == ([inf], [inf])


def test_the_exit_deadline_is_published_after_the_leases_are_abandoned() -> None:
    leases, check_deadlines, kill_deadlines = observed_table()
    leases.mark_in_thread(
        leases.table.grant(LEASE, leases.table.terms(lease_s=300.0, heartbeat_s=30.0, sent_at=lease_clock()))
    )
    leases.abandon()
    exit_by = lease_clock() + 1.0
    leases.exit_by(exit_by)
    assert check_deadlines[-1] == kill_deadlines[-1] == exit_by
