"""How long the heartbeat thread pauses between two checks."""

from random import Random
from uuid import uuid4

import pytest

from rota.io.postgres.database import Target
from rota.model.lease import Lease
from rota.worker.io.leases import heartbeat, table

CALLBACKS = ("through_pool", "stop", "cancelled", "loop_late", "stuck", "must_exit", "final_writes", "on_final_writes")


@pytest.mark.parametrize("has_other_job", [False, True])
def test_the_thread_checks_in_time_for_the_watchdog_if_a_job_ends_just_after_a_check(monkeypatch, has_other_job):
    now = 1.74
    for module in (heartbeat, table):
        monkeypatch.setattr(module, "lease_clock", lambda: now)
    leases, ending = table.LockedLeaseTable(), Lease(uuid4(), 1)
    thread = heartbeat.HeartbeatThread(
        leases,
        target=Target("postgresql://"),
        holder="test",
        lock_file=None,
        random=Random(0),
        **dict.fromkeys(CALLBACKS),
    )
    leases.table.grant(ending, leases.table.terms(lease_s=2, heartbeat_s=0.5, sent_at=0))
    if has_other_job:
        leases.table.grant(Lease(uuid4(), 1), leases.table.terms(lease_s=60, heartbeat_s=10, sent_at=0))
    leases.checked()
    leases.drop([ending])
    assert now + thread._pause_s() < leases.check_by == 1.875
    # The next check tells the watchdog that the job has ended, and the usual pace returns.
    leases.checked()
    assert thread._pause_s() >= heartbeat.PAUSE_MAX_S / 2
