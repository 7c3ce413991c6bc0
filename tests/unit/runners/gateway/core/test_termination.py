"""Jobs that end for reasons that do not come from their runner."""

import pytest

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.termination import _class_of_expiry
from rota.runners.messages import Limits
from tests.unit.runners.gateway.core.harness import (
    DESKTOP,
    JOB,
    POOL,
    SESSION,
    Harness,
    closes,
    job_of,
    messages_of,
    of,
)


def test_a_revoked_device_loses_its_jobs_and_its_connection() -> None:
    gateway = Harness()
    gateway.connect(identity=DESKTOP)
    gateway.run(job_of(target="OrgRunner"))
    commands = gateway(events.Revoked("device-1"))
    assert [type(m).__name__ for m in messages_of(commands)] == ["Cancel", "Bye"]
    assert messages_of(commands)[0].reason == "revoked"
    assert of(events.Expire, commands) == [events.Expire(Lease(JOB, 1), "the device was revoked")]
    assert closes(commands) == [4401]


def test_a_disabled_organisation_is_closed_with_4403() -> None:
    gateway = Harness()
    gateway.connect(1, identity=DESKTOP)
    gateway.connect(2, identity=POOL)
    gateway.offer(at=2)
    assert [(c.connection, int(c.code)) for c in of(events.Close, gateway(events.Forbidden("org-1")))] == [(1, 4403)]
    assert JOB in gateway.core.jobs, "a pool job that has started continues"


def test_disabling_an_organisation_expires_the_jobs_of_disconnected_devices() -> None:
    gateway = Harness()
    gateway.connect(identity=DESKTOP)
    gateway.run(job_of(target="OrgRunner"))
    gateway(events.Lost(1))
    commands = gateway(events.Forbidden("org-1"))
    assert commands == [events.Expire(Lease(JOB, 1), "the organisation is disabled")] and not gateway.core.jobs


def test_a_pool_runner_with_a_replaced_secret_gets_that_reason() -> None:
    gateway = Harness()
    gateway.connect()
    commands = gateway(events.Revoked("worker-1", "the pool's secret was replaced"))
    assert closes(commands) == [4401] and messages_of(commands)[0].reason == "the pool's secret was replaced"


def test_a_job_ended_elsewhere_is_stopped_and_its_op_fails() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway(events.OpRequested(7, SESSION[:-2] + "a1", "op-1", "stat", {}, None))
    commands = gateway(events.JobEnded(JOB))
    assert [m.reason for m in messages_of(commands)] == ["execution_ended"]
    assert of(events.SeekOp, commands) == [events.SeekOp(7, "op-1")], "the session's row has the reason"
    assert not gateway.core.jobs and gateway(events.JobEnded(JOB)) == []


def test_a_cancel_fails_the_pending_op_immediately_and_ends_the_job_after_the_grace_period() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway.request_op()
    commands = gateway(events.CancelJob(JOB, "user"))
    assert [(m.reason, m.grace_sec) for m in messages_of(commands)] == [("user", 10)]
    assert [(c.status, c.code) for c in of(events.RefuseOp, commands)] == [(409, "op_cancelled")]
    assert [(c.status, c.code) for c in gateway.request_op(2)] == [(410, "session_lost")]
    assert gateway.answer(proof) == []
    assert of(events.EndCancelled, gateway.wait(9.9)) == []
    assert of(events.EndCancelled, gateway.wait(0.2)) == [events.EndCancelled(Lease(JOB, 1), interrupted_op="stat")]
    late = gateway.receive(messages.Complete(**proof, outcome="succeeded"), job_id=JOB)
    assert [type(command) for command in late] == [events.Send], "the late result is discarded"


def test_a_session_ends_at_its_total_or_idle_timeout() -> None:
    for spec, passes, reason in (
        (job_of(timeout_s=40), 40.1, "session_timeout"),
        (job_of(limits=Limits(max_output_bytes=1, idle_timeout_sec=30)), 30.1, "session_idle"),
    ):
        gateway = Harness()
        gateway.connect()
        gateway.run(spec)
        (expired,) = of(events.Expire, gateway.wait(passes))
        assert expired.reason == reason


def test_a_timeout_counts_against_the_runner_only_during_an_op() -> None:
    for is_answered, fault in ((False, "The session timed out during the stat op."), (True, None)):
        gateway = Harness()
        gateway.connect()
        proof = gateway.run(job_of(timeout_s=40))
        gateway.request_op(timeout_s=600)
        if is_answered:
            gateway.answer(proof)
        (expired,) = of(events.Expire, gateway.wait(40.1))
        assert (expired.reason, expired.op_fault) == ("session_timeout", fault)


def test_a_session_with_an_op_in_flight_is_not_idle() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run(job_of(limits=Limits(max_output_bytes=1, idle_timeout_sec=30)))
    gateway.request_op(timeout_s=600)
    assert of(events.Expire, gateway.wait(40)) == []


def test_an_offer_that_is_too_large_fails_the_job_and_keeps_the_slot_free():
    gateway = Harness()
    gateway.connect()
    gateway.offer()
    (failed,) = gateway(events.Unsendable(JOB, "5 MiB"))
    assert (failed.failure_class, failed.code, failed.retryable) == ("input", "message_too_large", False)
    assert (gateway.core.jobs, gateway.core.registry.connections[1].free) == ({}, 1)


def test_an_op_that_is_too_large_is_refused_and_the_session_continues():
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway.request_op()
    assert gateway(events.Unsendable(JOB, "5 MiB")) == [events.RefuseOp(1, 413, "too_large", "5 MiB")]
    assert [request.op_id for request in messages_of(gateway.request_op(2, "op-2"))] == ["op-2"]


@pytest.mark.parametrize(
    ("has_op", "connected", "now", "expected"),
    [(True, True, 599, "runner"), (True, False, 599, "platform"), (True, True, 600, None), (False, True, 599, None)],
)
def test_a_devices_session_expires_as_a_failure_only_if_an_op_is_unanswered(has_op, connected, now, expected):
    gateway = Harness()
    gateway.connect(identity=DESKTOP)
    gateway.run(job_of(target="OrgRunner", timeout_s=600))
    if has_op:
        gateway.request_op()
    if not connected:
        gateway(events.Lost(1))
    assert _class_of_expiry(gateway.core.jobs[JOB], now) == expected
