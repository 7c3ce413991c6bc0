"""Renewing leases by heartbeat."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.heartbeats import PENDING_HEARTBEATS_MAX, PENDING_RENEWALS_MAX
from rota.runners.messages import Held
from tests.unit.runners.gateway.core.harness import (
    HEARTBEAT,
    JOB,
    OTHER,
    Harness,
    messages_of,
    with_session,
)


def test_a_heartbeat_renews_held_leases_and_reports_lost_ones() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    running = (Held(job_id=JOB, lease_epoch=1), Held(job_id=OTHER, lease_epoch=4))
    commands = gateway.receive(messages.RunnerHeartbeat(free_slots=1, running=running))
    assert commands == [events.Renew(1, (Lease(JOB, 1),))]
    (beat,) = messages_of(gateway(events.Renewed(1, ())))
    assert [(lease.job_id, lease.ok) for lease in beat.leases] == [(JOB, True), (OTHER, False)]
    gateway.receive(messages.RunnerHeartbeat(free_slots=1, running=running[:1]))
    (beat,) = messages_of(gateway(events.Renewed(1, None)))
    assert beat.leases == (), "the state is unknown, so the runner's own deadline applies"
    gateway.receive(messages.RunnerHeartbeat(free_slots=1, running=running))
    (beat,) = messages_of(gateway(events.Renewed(1, (), unknown=(Lease(JOB, 1),))))
    assert [(lease.job_id, lease.ok) for lease in beat.leases] == [(OTHER, False)], "the locked lease is omitted"
    assert JOB in gateway.core.jobs
    gateway.receive(messages.RunnerHeartbeat(free_slots=1, running=running[:1]))
    (beat,) = messages_of(gateway(events.Renewed(1, (Lease(JOB, 1),))))
    assert [lease.ok for lease in beat.leases] == [False]
    assert gateway.core.jobs == {}


def test_an_unrenewed_lease_also_expires_at_the_gateway() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.run()
    gateway.now += 30
    gateway(events.BytesReceived(1))
    commands = gateway.wait(16)
    assert [message.reason for message in messages_of(commands)] == ["lease_lost"]
    assert gateway.request_op() == [events.SeekOp(1, "op-1")]


def test_every_heartbeat_is_answered_in_order_while_the_database_is_slow():
    gateway, _ = with_session()
    for _ in range(6):
        gateway.receive(HEARTBEAT)
    answers = [answer for _ in range(4) for answer in messages_of(gateway(events.Renewed(1, ())))]
    assert [len(answer.leases) for answer in answers] == [1, 1, 1, 1, 0, 0]


def test_a_flood_of_heartbeats_is_dropped_while_the_database_is_slow():
    gateway, _ = with_session()
    for _ in range(PENDING_HEARTBEATS_MAX + 1):
        gateway.receive(HEARTBEAT)
    answers = [answer for _ in range(PENDING_RENEWALS_MAX) for answer in messages_of(gateway(events.Renewed(1, ())))]
    assert len(answers) == PENDING_HEARTBEATS_MAX
