"""The explanation of a job that a tenant's user gets."""

from dataclasses import replace

from rota.queue.admin.tenant_view import for_tenant
from rota.queue.monitor.blockers import Blocker
from rota.queue.monitor.explain import Explanation
from rota.queue.monitor.facts import FleetFacts, PauseFacts
from tests.unit.queue.monitor.test_explain import FULL, at, explained, job


def test_a_busy_queue_looks_the_same_whatever_other_tenants_have_in_it():
    busy = explained(
        takers=[replace(FULL, oldest_id="their-job")],
        ahead=731,
        ended=50,
        ended_s=60.0,
        fleet=FleetFacts(limit=4, running=4, tenants_waiting=12),
    )
    assert "their-job" in repr(busy)
    assert for_tenant(busy) == for_tenant(explained())
    assert [gate.code for gate in for_tenant(busy).gates] == ["waiting"]


def test_reasons_that_concern_the_job_are_kept():
    pause = PauseFacts("kind", "thumbnail", "globex floods it", "root", 5.0, None)
    shown = for_tenant(explained(job(run_after=at(60)), pauses=[pause], takers=[FULL]))
    assert [(gate.code, gate.opens) for gate in shown.gates] == [("not_due", None), ("paused", None)]
    assert "globex" not in repr(shown)


def test_an_unknown_blocker_is_hidden():
    assert "globex" not in repr(for_tenant(Explanation("queued", [Blocker("new", "globex", ["globex"], "globex")])))
