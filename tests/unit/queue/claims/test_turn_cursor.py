"""Which cursors a worker keeps and sends for a kind whose tenants take turns."""

from datetime import UTC, datetime
from random import Random

import pytest

from rota.model.ids import Holder
from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.claims.turn_cursor import KEPT_MAX, SENT_MAX, TurnCursors
from rota.queue.job import ClaimRequest, NewJob
from rota.queue.limits import Limits
from tests.reference.store import ReferenceStore
from tests.unit.worker.claiming.held_jobs import job


def request(after=None):
    return ClaimRequest("work", 5000, 30.0, 3, limits=Limits(fair=True), after=after)


def after_claim(tenants, *, after=None):
    store = ReferenceStore(clock=lambda: datetime(2030, 1, 1, tzinfo=UTC), random=Random(1))
    store.enqueue_many([NewJob("work", tenant=tenant) for tenant in tenants])
    jobs, cursors = store.claim_turns([request()], holder=Holder("here:1:aa")), TurnCursors()
    cursors.claimed(request(after), jobs, full_scan=True, sent_at=100.0, took_s=0.1)
    return cursors, jobs


def test_each_tenant_continues_after_its_last_job_until_a_full_scan_is_due():
    cursors, jobs = after_claim(["a", "b", "a"])
    assert {one.tenant: (one.job_id, one.age_s) for one in cursors.of(request(), now=101.0)} == {
        "a": (jobs[2].id, None),
        "b": (jobs[1].id, None),
        "": (None, 1.0),
    }
    assert cursors.of(request(), now=102.1) == []


def test_the_jobs_without_a_tenant_get_no_cursor_before_their_turn():
    cursors, _ = after_claim(["b", "c"], after="a")
    assert [one.tenant for one in cursors.of(request(), now=101.0)] == ["b", "c"]


def test_a_claim_that_got_nothing_is_no_full_scan():
    cursors, _ = after_claim([])
    assert cursors.full_scans.due(100.1)


def test_only_the_latest_cursors_are_kept_and_only_the_next_are_sent():
    names = [f"t{number:04}" for number in range(KEPT_MAX + 10)]
    cursors, _ = after_claim(names)
    sent = [one.tenant for one in cursors.of(request(names[-3]), now=101.0)]
    assert sent == [*names[-2:], *names[10 : 8 + SENT_MAX]]


def claimed(*replies, after=None):
    cursors = TurnCursors()
    for number, jobs in enumerate(replies):
        cursors.claimed(request(after), jobs, full_scan=number == 0, sent_at=100.0 + number, took_s=1.0)
    return cursors


def test_a_job_without_a_tenant_sets_the_cursor_of_its_priority():
    jobs = [job("work", 5), job("work", 5)]
    assert claimed(jobs).of(request(), now=101.0) == [ClaimCursor("work", 5, jobs[1].run_after, jobs[1].id)]


@pytest.mark.parametrize(
    ("tenants", "after", "went_around"), [("A", None, False), ("b", "b", True), ("ca", "b", True), ("cc", "b", True)]
)
def test_a_claim_that_went_around_all_tenants_has_found_no_job_without_one(tenants, after, went_around):
    cursors = claimed([job("work", 5, tenant=tenant) for tenant in tenants], after=after)
    assert (ClaimCursor("work", 5, age_s=1.0) in cursors.of(request(), now=101.0)) is went_around


def test_the_jobs_without_a_tenant_have_their_turn_after_the_last_name():
    cursors = claimed([job("work", tenant=tenant) for tenant in ("z", None, "A")])
    assert [one.tenant for one in cursors.of(request(), now=101.0)] == ["A", "z", ""]


def test_a_cursor_that_moves_is_kept_longer_and_postpones_no_full_scan():
    jobs = [job("work", tenant=f"t{number:04}") for number in range(KEPT_MAX + 1)]
    cursors = claimed(jobs[:-1], jobs[:1], jobs[-1:])
    assert [one.tenant for one in cursors.of(request(), now=109.0)[:2]] == ["t0000", "t0002"]
    assert cursors.of(request(), now=110.0) == []
