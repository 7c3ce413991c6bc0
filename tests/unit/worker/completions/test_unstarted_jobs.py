"""A job whose handler is never called costs no try, and its lease sets no deadline for the process."""

from math import inf
from random import Random
from uuid import UUID

import pytest

from rota.model.lease import Lease, LeaseTable, Loss
from rota.queue.job import Release
from rota.worker.completions.transitions import Stop, stopped
from tests.unit.worker.completions.test_transitions import KIND, LEASE, claimed


@pytest.mark.parametrize("why", [Stop(over=True, started=False), Stop(loss=Loss.STALLED, started=False)])
def test_a_job_whose_lease_expires_before_it_starts_is_requeued_without_a_try(why):
    assert stopped(claimed(), kind=KIND, why=why, random=Random(1)) == Release(LEASE)


@pytest.mark.parametrize("how", ["unstarted", "ended"])
def test_a_lease_without_a_running_handler_sets_no_deadline_for_the_process(how):
    table, lease = LeaseTable(), Lease(UUID(int=1), 1)
    held = table.grant(lease, table.terms(lease_s=3, heartbeat_s=1, sent_at=0))
    assert table.check_by(now=2.8) < 3 and table.ending(now=2.8) == [lease] and table.overdue(now=2.8)
    if how == "unstarted":
        held.unstarted = True
    else:
        held.mark_ended(now=2.8)
    assert (table.check_by(now=2.8), table.ending(now=2.8), table.overdue(now=2.8)) == (inf, [], [])
    assert not table.has_expired(now=2.8) and table.has_expired(now=3)
