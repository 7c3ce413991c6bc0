"""A job whose handler is never called costs no try, and its lease needs no watching."""

from math import inf
from random import Random
from uuid import UUID

import pytest

from rota.lease import Lease, LeaseTable, Loss
from rota.queue.job import Release
from rota.worker.transitions import Stop, stopped
from tests.unit.worker.test_transitions import KIND, LEASE, claimed


@pytest.mark.parametrize("why", [Stop(over=True, started=False), Stop(loss=Loss.STALLED, started=False)])
def test_a_job_whose_lease_ends_before_it_begins_goes_back_without_a_try(why):
    assert stopped(claimed(), kind=KIND, why=why, random=Random(1)) == Release(LEASE)


@pytest.mark.parametrize("how", ["unbegun", "ended"])
def test_a_lease_without_a_running_handler_sets_no_deadline_for_the_process(how):
    book, lease = LeaseTable(), Lease(UUID(int=1), 1)
    held = book.grant(lease, lease_s=3, heartbeat_s=1, sent_at=0)
    assert book.look_by(now=2.8) < 3 and book.ending(now=2.8) == [lease] and book.overdue(now=2.8)
    if how == "unbegun":
        held.unbegun = True
    else:
        held.ends(now=2.8)
    assert (book.look_by(now=2.8), book.ending(now=2.8), book.overdue(now=2.8)) == (inf, [], [])
    assert not book.has_expired(now=2.8) and book.has_expired(now=3)
