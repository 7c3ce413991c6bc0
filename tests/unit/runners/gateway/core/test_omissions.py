"""The jobs that a runner held before it connected, and that its hello does not list."""

import pytest

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.connections import ALIVE_S
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.omissions import OMITTED
from tests.unit.runners.gateway.core.harness import (
    DESKTOP,
    HEARTBEAT,
    JOB,
    MINE,
    OTHER,
    Harness,
    job_of,
    of,
    with_session,
)


@pytest.mark.parametrize("sign_of_life", ["message", "time"])
def test_a_job_that_the_hello_omits_ends_and_its_op_fails(sign_of_life):
    gateway, _ = with_session()
    gateway.request_op()
    gateway.connect(2)
    if sign_of_life == "message":
        commands = gateway.receive(messages.Ready(free_slots=0), at=2)
    else:
        commands = gateway.wait(ALIVE_S)
    assert of(events.Expire, commands) == [events.Expire(Lease(JOB, 1), OMITTED)]
    assert of(events.RefuseOp, commands) == [events.RefuseOp(1, 410, "session_lost", OMITTED)]


def test_an_abandoned_hello_ends_no_job():
    gateway, _ = with_session()
    commands = gateway.connect(2) + gateway(events.Lost(2)) + gateway.wait(5)
    commands += gateway(events.LeasesFound(2, (Lease(JOB, 1),)))
    assert of(events.Expire, commands) == [] and JOB in gateway.core.jobs


def test_an_offer_that_the_hello_omits_is_queued_again():
    gateway = Harness()
    gateway.connect()
    gateway.offer()
    commands = gateway.connect(2) + gateway.wait(ALIVE_S)
    assert [release.lease for release in of(events.Release, commands)] == [Lease(JOB, 1)]
    assert of(events.Expire, commands) == []


def test_omitted_jobs_of_other_replicas_end_and_resumed_ones_do_not():
    gateway = Harness()
    gateway.connect(running=MINE)
    gateway(events.Kept(1, (job_of(accepted=True),)))
    assert gateway.wait(ALIVE_S) == [events.FindLeases(1, "worker-1", before=0.0)]
    found = events.LeasesFound(1, (Lease(JOB, 1), Lease(OTHER, 3)))
    assert gateway(found) == [events.Expire(Lease(OTHER, 3), OMITTED)]
    assert of(events.FindLeases, gateway.receive(HEARTBEAT)) == [], "once per connection"


def test_a_job_that_a_device_omits_is_the_runners_fault():
    gateway = Harness()
    gateway.connect(identity=DESKTOP)
    assert gateway(events.LeasesFound(1, (Lease(JOB, 1),))) == [events.Expire(Lease(JOB, 1), OMITTED, "runner")]


def test_a_job_that_its_runner_completed_during_the_query_is_not_omitted():
    gateway, proof = with_session()
    gateway.receive(messages.Complete(**proof, outcome="succeeded"), job_id=JOB)
    assert gateway(events.LeasesFound(1, (Lease(JOB, 1),))) == []
