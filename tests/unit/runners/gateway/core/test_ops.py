"""Relaying ops: which requests wait, and how each is answered."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.ops import RECONNECT_WAIT_S
from rota.runners.messages import Held, OpError
from tests.unit.runners.gateway.core.harness import (
    JOB,
    SESSION,
    Harness,
    job_of,
    messages_of,
    of,
    with_session,
)


def test_an_op_goes_to_the_runner_and_its_answer_back() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    (request,) = messages_of(gateway.request_op(timeout_s=None))
    assert (request.op_id, request.op, request.timeout_sec) == ("op-1", "stat", 600)
    assert gateway.answer(proof) == [events.AnswerOp(1, "op-1", {"x": 1}, None)]
    gateway.request_op(2, "op-2")
    error = OpError(code="invalid_path", message="m", retryable=False)
    assert gateway.answer(proof, "op-2", ok=False, result=None, error=error) == [
        events.AnswerOp(2, "op-2", None, error)
    ]
    assert gateway.answer(proof, "op-2") == [], "twice"


def test_one_op_is_in_flight_and_a_repeat_waits_for_it() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway.request_op(1)
    (refused,) = gateway.request_op(2, "op-2")
    assert (refused.status, refused.code) == (409, "op_in_flight")
    assert gateway.request_op(3) == [], "the same op id"
    assert {command.request_id for command in gateway.answer(proof)} == {1, 3}


def test_an_unanswered_op_times_out_and_can_be_requested_again() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway.request_op(1, timeout_s=20)
    (refused,) = of(events.RefuseOp, gateway.wait(26))
    assert (refused.request_id, refused.status, refused.code) == (1, 504, "op_timeout")
    assert [command.status for command in gateway.request_op(2, "op-2")] == [409]
    assert gateway.request_op(3) == []
    assert [command.request_id for command in gateway.answer(proof)] == [3]


def test_an_op_before_the_accept_waits_for_it() -> None:
    gateway = Harness()
    gateway.connect()
    token = gateway.offer()
    assert gateway.request_op() == []
    commands = gateway.receive(messages.Accept(lease_epoch=1, job_token=token), job_id=JOB)
    assert [type(message) for message in messages_of(commands)] == [messages.OpRequest]


def test_close_ends_the_job() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway.request_op(op="close")
    commands = gateway.answer(proof)
    assert commands == [events.AnswerOp(1, "op-1", {"x": 1}, None), events.Succeed(Lease(JOB, 1))]
    assert gateway.receive(messages.Complete(**proof, outcome="succeeded"), job_id=JOB) == [], (
        "a late message is ignored"
    )
    assert gateway.request_op(2) == [events.SeekOp(2, "op-1")]


def test_an_op_for_a_session_that_is_not_here_is_redirected() -> None:
    gateway = Harness()
    assert gateway.request_op() == [events.SeekOp(1, "op-1")]
    gateway.connect()
    gateway.run()
    gateway(events.Lost(1))
    gateway.now += RECONNECT_WAIT_S
    assert gateway.request_op(2) == [events.SeekOp(2, "op-1")], "its runner may be elsewhere"


def test_an_op_waits_briefly_for_a_disconnected_runner() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway(events.Lost(1))
    gateway.now += 1
    assert gateway.request_op() == [], "the runner may reconnect"
    assert gateway.wait(RECONNECT_WAIT_S - 1.1) == []
    assert gateway.wait(0.2) == [events.SeekOp(1, "op-1")], "it did not come back here"
    assert gateway.request_op(2, "op-2") == [events.SeekOp(2, "op-2")]


def test_a_waiting_op_is_sent_when_the_runner_reconnects() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway(events.Lost(1))
    assert gateway.request_op() == []
    gateway.connect(2, running=(Held(job_id=JOB, lease_epoch=1),))
    commands = messages_of(gateway(events.Kept(2, (job_of(accepted=True),))))
    assert [type(message).__name__ for message in commands] == ["Welcome", "OpRequest"]
    assert of(events.SeekOp, gateway.wait(RECONNECT_WAIT_S)) == [], "the op is not redirected"
    commands = gateway.receive(
        messages.OpResponse(op_id="op-1", ok=True, result={}, **proof), job_id=JOB, session_id=SESSION[:-2] + "a1", at=2
    )
    assert commands == [events.AnswerOp(1, "op-1", {}, None)]


def test_waiting_requests_are_redirected_when_the_session_moves() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway.request_op()
    assert gateway(events.RunnerReconnectedElsewhere(Lease(JOB, 1))) == [], "its runner is here"
    gateway(events.Lost(1))
    assert gateway(events.RunnerReconnectedElsewhere(Lease(JOB, 1))) == [events.SeekOp(1, "op-1")]


def test_a_retry_of_a_sent_op_waits_for_a_disconnected_runner():
    """A load balancer may cut the engine's request while the runner is asleep."""
    gateway, _ = with_session()
    gateway.request_op(1, timeout_s=600)
    gateway(events.Lost(1))
    gateway(events.OpRequestAbandoned(1))
    assert gateway.wait(20) + gateway.request_op(2, timeout_s=600) + gateway.wait(20) == []
    assert gateway.wait(6) == [events.SeekOp(2, "op-1")], "the lease has run out"


def test_the_database_decides_about_an_op_whose_lease_ran_out_on_this_replica():
    """The runner may have moved to another replica, whose notification was lost."""
    gateway, _ = with_session()
    gateway.request_op(timeout_s=600)
    gateway(events.Lost(1))
    assert gateway.wait(46) == [events.SeekOp(1, "op-1")]
