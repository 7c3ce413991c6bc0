"""When the watchdog starts the program that gives back jobs."""

from math import inf

import pytest

from rota.model.lease import Lease, LeaseTable
from rota.worker.io.leases.watchdog_process import prepare_time


@pytest.mark.parametrize(("lease_s", "heartbeat_s"), [(10, 3), (20, 20 / 3), (60, 20), (300, 30)])
def test_it_starts_after_a_healthy_worker_has_stopped_a_stalled_job_and_before_the_kill(lease_s, heartbeat_s):
    table = LeaseTable()
    table.grant(Lease("job", 1), table.terms(lease_s=lease_s, heartbeat_s=heartbeat_s, sent_at=0))
    check_by = table.check_by(now=0)
    assert table.next_check() < prepare_time(check_by, updated_at=0) <= check_by - 1


@pytest.mark.parametrize("check_by", [inf, 102.75, 99.0])
def test_it_is_not_started_ahead_for_an_idle_worker_or_a_short_lease(check_by):
    assert prepare_time(check_by, updated_at=100) == inf
