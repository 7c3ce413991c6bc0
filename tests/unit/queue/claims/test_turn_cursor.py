"""Which cursors a worker keeps and sends for a kind whose tenants take turns."""

from datetime import UTC, datetime
from random import Random

from rota.model.ids import Holder
from rota.queue.claims.turn_cursor import KEPT_MAX, SENT_MAX, TurnCursors
from rota.queue.job import ClaimRequest, NewJob
from rota.queue.limits import Limits
from tests.reference.store import ReferenceStore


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
