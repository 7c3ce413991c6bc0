"""Assigning jobs: claims and offers."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.assignment import CLAIM_MAX
from rota.runners.gateway.core.events import Identity, Lease
from rota.runners.matching import Needs
from rota.runners.messages import Requires
from rota.runners.token import Claims
from tests.unit.runners.gateway.core.harness import (
    DESKTOP,
    JOB,
    KEYS,
    OTHER,
    SESSION,
    WALL,
    Harness,
    job_of,
    messages_of,
    of,
)


def test_a_job_queued_during_a_claim_is_claimed_afterwards() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.receive(messages.Ready(free_slots=2))
    needs = Needs("CloudPool", "org-1", "video.compile", Requires(), 1000)
    assert gateway(events.Demand(needs)) == []  # the claim's snapshot may predate the job
    assert [claim.slots for claim in of(events.Claim, gateway(events.Claimed(1, ())))] == [2]
    assert of(events.Claim, gateway(events.Claimed(1, ()))) == [], "once is enough"


def test_jobs_are_claimed_for_free_slots_only() -> None:
    gateway = Harness()
    gateway.connect()
    (claim,) = of(events.Claim, gateway.receive(messages.Ready(free_slots=99)))
    assert (claim.slots, claim.target, claim.org_id) == (2, "CloudPool", None), "its capabilities have two"
    assert gateway.receive(messages.Ready(free_slots=2)) == [], "a claim is under way"
    commands = gateway(events.Claimed(1, (job_of(), job_of(OTHER))))
    assert [type(message) for message in messages_of(commands)] == [messages.Assign] * 2
    assert of(events.Claim, commands) == []
    commands = gateway.receive(messages.RunnerHeartbeat(free_slots=2, running=()))
    assert gateway.core.registry.connections[1].free == 0, "a heartbeat that crossed the assigns"


def test_a_queued_job_finds_a_runner_that_can_do_it() -> None:
    gateway = Harness()
    gateway.connect(1, Identity("a", "CloudPool", None), job_types=())
    gateway.connect(2, Identity("b", "CloudPool", None))
    gateway.connect(3, DESKTOP)
    for number in (1, 2, 3):
        gateway.receive(messages.Ready(free_slots=1), at=number)
        gateway(events.Claimed(number, ()))
    needs = Needs("CloudPool", "org-9", "video.compile", Requires(), 10)
    assert [c.connection for c in of(events.Claim, gateway(events.Demand(needs)))] == [2]
    needs = Needs("OrgRunner", "org-1", "video.compile", Requires(), 10)
    assert [c.connection for c in of(events.Claim, gateway(events.Demand(needs)))] == [3]
    assert gateway(events.Demand(Needs("OrgRunner", "org-2", "video.compile", Requires(), 10))) == []


def test_a_claimed_job_that_does_not_suit_the_runner_is_released() -> None:
    """The claim statement should prevent this; the gateway double-checks."""
    for job in (job_of(target="OrgRunner"), job_of(job_type="video.analyze.extract")):
        gateway = Harness()
        gateway.connect()
        gateway.receive(messages.Ready(free_slots=1))
        commands = gateway(events.Claimed(1, (job,)))
        assert messages_of(commands) == []
        assert len(of(events.Release, commands)) == 1


def test_a_job_claimed_for_a_disconnected_runner_is_released() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.receive(messages.Ready(free_slots=1))
    gateway(events.Lost(1))
    assert [c.lease for c in of(events.Release, gateway(events.Claimed(1, (job_of(),))))] == [Lease(JOB, 1)]


def test_the_token_of_an_assign_covers_the_job_at_its_epoch() -> None:
    gateway = Harness()
    gateway.connect()
    claims = KEYS.read(gateway.offer(), wall=WALL)
    assert claims == Claims(JOB, 1, "org-1", int(WALL) + 900, SESSION[:-2] + "a1")


def test_an_unanswered_offer_is_withdrawn_after_ten_seconds() -> None:
    gateway = Harness()
    gateway.connect()
    token = gateway.offer()
    assert of(events.Release, gateway.wait(9.9)) == []
    (release,) = of(events.Release, gateway.wait(0.2))
    assert (release.lease, release.runner_id) == (Lease(JOB, 1), "worker-1")
    late = gateway.receive(messages.Accept(lease_epoch=1, job_token=token), job_id=JOB)
    assert [message.reason for message in messages_of(late)] == ["lease_lost"]
    (claim,) = of(events.Claim, gateway.receive(messages.Ready(free_slots=1)))
    assert claim.without == (JOB,)


def test_a_rejected_job_is_released_and_withheld_from_that_runner() -> None:
    gateway = Harness()
    gateway.connect()
    token = gateway.offer()
    commands = gateway.receive(messages.Reject(lease_epoch=1, job_token=token, reason="busy"), job_id=JOB)
    assert [c.reason for c in of(events.Release, commands)] == ["busy"]
    (claim,) = of(events.Claim, gateway.receive(messages.Ready(free_slots=1)))
    assert claim.without == (JOB,)
    gateway(events.Claimed(1, ()))
    gateway.now += 61
    (claim,) = of(events.Claim, gateway.receive(messages.Ready(free_slots=1)))
    assert claim.without == ()


def test_a_runner_with_many_free_slots_claims_in_batches():
    gateway = Harness()
    gateway.connect(slots=CLAIM_MAX + 3)
    (claim,) = of(events.Claim, gateway.receive(messages.Ready(free_slots=CLAIM_MAX + 3)))
    assert claim.slots == CLAIM_MAX
    claimed = tuple(job_of(f"{JOB[:-2]}{number:02}") for number in range(CLAIM_MAX))
    assert [claim.slots for claim in of(events.Claim, gateway(events.Claimed(1, claimed)))] == [3]
