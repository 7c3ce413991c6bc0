"""The gateway's state machine as a whole: connections, shutdown and cleanup."""

from random import Random
from typing import Any

import pytest

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.admission import Rules
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.machine import Gateway
from tests.unit.runners.gateway.core.harness import JOB, KEYS, POOL, WALL, Harness, closes, messages_of, of


@pytest.mark.parametrize(
    "message",
    [messages.Ready(free_slots=1), messages.RunnerHeartbeat(free_slots=1, running=()), messages.Bye(reason="x")],
)
def test_nothing_is_accepted_before_the_welcome(message: Any) -> None:
    gateway = Harness()
    gateway(events.Opened(1, "h"))
    assert closes(gateway.receive(message)) == [4400]
    gateway = Harness()
    gateway.hello()
    assert closes(gateway.receive(message)) == [4400], "during authentication"
    assert gateway(events.Verified(1, POOL)) == []


@pytest.mark.parametrize(
    ("code", "in_bye"), [("bad_message", None), ("unknown_type", None), ("unsupported_version", "1.0")]
)
def test_an_invalid_frame_closes_the_connection_only_before_the_welcome(code: str, in_bye: str | None) -> None:
    gateway = Harness()
    gateway(events.Opened(1, "h"))
    commands = gateway(events.Garbled(1, code, "no good"))
    assert closes(commands) == [4400]
    assert [in_bye in bye.reason for bye in messages_of(commands)] == ([True] if in_bye else [])
    gateway = Harness()
    gateway.connect()
    assert gateway(events.Garbled(1, code, "no good")) == []


def test_a_draining_runner_gets_no_jobs_and_its_bye_expires_the_rest() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway.receive(messages.Drain(reason="sigterm"))
    assert of(events.Claim, gateway.receive(messages.Ready(free_slots=2))) == []
    commands = gateway.receive(messages.Bye(reason="drained"))
    assert of(events.Expire, commands) == [events.Expire(Lease(JOB, 1), "the runner ended", stopped=True)]
    assert closes(commands) == [1000]


def test_a_stopping_replica_closes_connections_and_keeps_the_leases() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway.request_op()
    commands = gateway(events.Stop("deploy"))
    assert closes(commands) == [1001]
    assert of(events.Expire, commands) == []
    assert [(c.status, c.code) for c in of(events.RefuseOp, commands)] == [(504, "op_timeout")]
    (refused,) = gateway.request_op(2)
    assert (refused.status, refused.code) == (504, "op_timeout"), "and not 410: the session is not lost"


def test_no_state_is_left_after_all_jobs_and_connections_end() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway.request_op()
    gateway(events.OpRequestAbandoned(1))
    gateway.answer(proof)
    gateway.receive(messages.Complete(**proof, outcome="succeeded"), job_id=JOB)
    gateway.hello(2)
    for connection in (1, 2):
        gateway(events.Lost(connection))
    assert gateway.wait(1000) == []
    core, registry = gateway.core, gateway.core.registry
    assert not (core.jobs or core._jobs._sessions or core._ops._requests)
    assert not (registry.connections or registry.of_runner or registry.checking)


@pytest.mark.parametrize(
    "event",
    [
        events.Garbled(1, "bad_message", "no good"),
        events.Renewed(1, ()),
        events.LeaseLost(Lease(JOB, 1)),
        events.CancelJob(JOB, "user"),
        events.Unsendable(JOB, "too large"),
        events.OpRequestAbandoned(1),
    ],
    ids=lambda event: type(event).__name__,
)
def test_a_late_event_about_an_unknown_connection_or_job_is_ignored(event):
    gateway = Gateway(Rules("gateway-0"), KEYS, Random(1))
    assert gateway.handle(event, 0.0, WALL) == []
    assert gateway.next_at() is None
