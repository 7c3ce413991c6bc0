"""A session's op in flight: when an unanswered op ends the session, and which answer closes it."""

import pytest

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.op_gate import InFlight, OpGate
from rota.runners.messages import Limits
from tests.unit.runners.gateway.core.harness import (
    HEARTBEAT,
    JOB,
    MINE,
    Harness,
    job_of,
    messages_of,
    of,
    with_session,
)


def until_expired(gateway, each_second=lambda: None):
    """Renews the lease until the job ends, and returns the commands of its last second."""
    while not of(events.Expire, commands := gateway.wait(1)):
        gateway.receive(HEARTBEAT)
        gateway(events.Renewed(1, ()))
        each_second()
    return commands


@pytest.mark.parametrize(
    ("op", "args", "timeout_s", "idle_s", "ends_at"),
    [
        ("stat", {}, 20, 1800, 20 + 5 + 60),
        ("stat", {}, 20, 10, 20 + 5 + 10),
        ("stat", {}, 300, 10, 300 + 5 + 10),
        ("stat", {}, None, 100, 100 + 5 + 60),
        ("close", {}, None, 10, 10 + 5 + 10),
        ("ffmpeg", {"timeoutSec": 200}, None, 10, 200 + 5 + 10),
        ("stat", {}, 14_400, 10, 10 + 5 + 10),
        ("stage", {}, 300, 10, 300 + 5 + 10),
        ("stage", {}, None, 10, 10 + 60),
        ("publish", {}, 14_400, 100, 100 + 60),
        ("ffmpeg", {"timeoutSec": 14_400}, 14_400, 10, 10 + 60),
    ],
)
def test_an_unanswered_op_ends_its_session(op, args, timeout_s, idle_s, ends_at):
    gateway, _ = with_session(idle_s)
    gateway(events.OpRequested(1, job_of().session_id, "op-1", op, args, timeout_s))
    commands = until_expired(gateway)
    assert gateway.now == ends_at
    assert f"did not answer the {op} op op-1" in of(events.Expire, commands)[0].reason
    assert [type(message) for message in messages_of(commands)] == [messages.Cancel]


@pytest.mark.parametrize("args", [{}, {"timeoutSec": "soon"}, {"timeoutSec": 0}])
def test_a_render_without_a_timeout_may_use_the_sessions_lifetime(args):
    gateway = Harness()
    gateway.connect()
    gateway.run(job_of(timeout_s=600, limits=Limits(max_output_bytes=1, idle_timeout_sec=10)))
    gateway(events.OpRequested(1, job_of().session_id, "op-1", "render", args, None))
    assert of(events.Expire, until_expired(gateway))[0].reason == "session_timeout"


def test_retries_do_not_keep_an_unanswered_op_alive_and_are_told_why():
    gateway, _ = with_session()
    gateway.request_op(0, timeout_s=5)
    commands = until_expired(gateway, lambda: gateway.request_op(int(gateway.now), timeout_s=5))
    assert gateway.now == 5 + 5 + 60
    assert {(refused.status, "did not answer" in refused.reason) for refused in of(events.RefuseOp, commands)} == {
        (410, True)
    }


@pytest.mark.parametrize("progress_until", [0, 300])
def test_an_abandoned_op_ends_its_session_once_it_reports_no_progress(progress_until):
    gateway, proof = with_session(idle_s=10)
    gateway.request_op(op="render", timeout_s=None)
    gateway(events.OpRequestAbandoned(1))

    def report():
        if gateway.now <= progress_until:
            gateway.receive(messages.Progress(**proof, stage="render"), job_id=JOB)

    assert "no request waited" in of(events.Expire, until_expired(gateway, report))[0].reason
    assert gateway.now == progress_until + 10 + 10


def test_progress_keeps_an_op_without_a_timeout_alive_and_retries_do_not():
    gateway, proof = with_session(idle_s=10)
    gateway.request_op(0, op="publish", timeout_s=None)

    def retry_and_report():
        second = int(gateway.now)
        gateway(events.OpRequestAbandoned(second - 1))
        gateway.request_op(second, op="publish", timeout_s=None)
        if second <= 300 and second % 60 == 0:
            gateway.receive(messages.Progress(**proof, stage="publish"), job_id=JOB)

    assert "no progress for 70 s" in of(events.Expire, until_expired(gateway, retry_and_report))[0].reason
    assert gateway.now == 300 + 10 + 60


def test_a_late_answer_keeps_the_session():
    gateway, proof = with_session(idle_s=100)
    gateway.request_op(timeout_s=5)
    gateway.wait(40)
    gateway.answer(proof)
    assert of(events.Expire, until_expired(gateway))[0].reason == "session_idle" and gateway.now == 140


@pytest.mark.parametrize("result", [{"exists": True, "bytes": 1}, {}])
def test_a_close_that_repeats_an_op_id_does_not_end_the_job(result):
    gateway, proof = with_session()
    gateway.request_op(1)
    gateway.answer(proof, result=result)
    gateway.request_op(2, op="close")
    assert gateway.answer(proof, result=result) == [events.AnswerOp(2, "op-1", result, None)]
    gateway.request_op(3, "op-2", op="close")
    assert of(events.Succeed, gateway.answer(proof, "op-2", result={}))


@pytest.mark.parametrize(("result", "succeeds"), [({"exists": True, "bytes": 1}, False), ({}, True)])
def test_another_replica_recognises_a_cached_answer_by_its_result(result, succeeds):
    _, proof = with_session()
    other = Harness()
    other.connect(running=MINE)
    other(events.Kept(1, (job_of(accepted=True),)))
    other.request_op(op="close")
    assert bool(of(events.Succeed, other.answer(proof, result=result))) is succeeds


def test_a_replica_that_the_runner_returns_to_recognises_a_cached_answer():
    gateway, proof = with_session()
    gateway.connect(2, running=MINE)
    gateway(events.Kept(2, (job_of(accepted=True),)))
    gateway.request_op(op="close")
    answer = messages.OpResponse(op_id="op-1", ok=True, result={"exists": True}, **proof)
    commands = gateway.receive(answer, at=2, job_id=JOB, session_id=job_of().session_id)
    assert of(events.AnswerOp, commands) and not of(events.Succeed, commands)


def new_gate():
    return OpGate(ends_at=600, idle_s=100, used_at=0)


def in_flight(op_id="op-1", op="stat"):
    return InFlight(op_id, op, {}, timeout_s=20, job_timeout_s=600)


def test_at_most_sixteen_requests_wait_for_one_op():
    gate = new_gate()
    assert [gate.request(waiter, in_flight(), 0) for waiter in range(17)] == [None] * 16 + ["op_in_flight"]
    gate.remove_waiter(0, 0)
    assert gate.request(17, in_flight(), 0) is None


def test_each_request_has_its_own_deadline_and_the_op_outlasts_them():
    gate = new_gate()
    gate.request(1, in_flight(), 0)
    gate.request(2, in_flight(), 10)
    assert [gate.overdue(now) for now in (24.9, 25, 34.9, 35)] == [[], [1], [], [2]]
    assert gate.answered("op-2", 36) is None
    assert gate.answered("op-1", 36).waiters == {}


def test_progress_without_an_op_does_not_keep_a_session_alive():
    gate = new_gate()
    gate.progressed(50)
    assert [gate.expiry_reason(now) for now in (99.9, 100, 600)] == [None, "session_idle", "session_timeout"]


@pytest.mark.parametrize(("later_ops", "closes"), [(255, False), (256, True)])
def test_an_op_id_is_remembered_as_long_as_the_runner_caches_its_result(later_ops, closes):
    gate, close = new_gate(), in_flight("op-0", "close")
    for number in range(later_ops + 1):
        gate.sending(in_flight(f"op-{number}"), 0)
    gate.sending(close, 0)
    assert gate.was_closed_by(close, {}) is closes
    assert not gate.was_closed_by(close, None), "an error closes nothing"
