"""Assigning jobs: claims, claim coalescing and offers."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.claim_coalescer import EMPTY_CACHE_S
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


def ready(gateway: Harness, *runners: int) -> list[int]:
    """Sends `ready` from these connections, and returns those for which a claim starts."""
    commands = [command for at in runners for command in gateway.receive(messages.Ready(free_slots=1), at=at)]
    return [claim.connection for claim in of(events.Claim, commands)]


def with_equivalent_runners(count: int) -> Harness:
    """Returns a gateway with this many equivalent runners connected."""
    gateway = Harness()
    for at in range(1, count + 1):
        gateway.connect(at, Identity(f"worker-{at}", "CloudPool", None))
    return gateway


def test_one_empty_claim_answers_for_all_equivalent_runners() -> None:
    gateway = with_equivalent_runners(4)
    gateway.connect(5, Identity("worker-5", "CloudPool", None), fontset_version="2")
    gateway.connect(6, DESKTOP)
    assert ready(gateway, 1, 2, 3, 5, 6) == [1, 5, 6], "another version or another organisation may find something"
    assert of(events.Claim, gateway(events.Claimed(1, ()))) == []
    assert ready(gateway, 4) == [], "the empty result is cached"
    gateway.now += EMPTY_CACHE_S
    assert ready(gateway, 4, 3) == [4]


def test_after_a_successful_claim_the_next_waiting_runner_claims() -> None:
    gateway = with_equivalent_runners(4)
    assert ready(gateway, 1, 2, 3, 4) == [1]
    gateway(events.Lost(2))
    assert [c.connection for c in of(events.Claim, gateway(events.Claimed(1, (job_of(),))))][-1] == 3
    assert [c.connection for c in of(events.Claim, gateway(events.Claimed(3, (job_of(OTHER),))))][-1] == 4


def test_the_next_runner_claims_if_the_leader_disconnects() -> None:
    gateway = with_equivalent_runners(3)
    assert ready(gateway, 1, 2, 3) == [1]
    gateway(events.Lost(1))
    assert [c.connection for c in of(events.Claim, gateway(events.Claimed(1, ())))] == [2]


def test_an_empty_result_is_not_cached_if_a_job_was_queued_meanwhile() -> None:
    needs = Needs("CloudPool", "org-9", "video.compile", Requires(), 10)
    gateway = with_equivalent_runners(3)
    assert ready(gateway, 1) == [1]
    gateway(events.Demand(needs))  # the notification arrives before the claim's result
    assert [c.connection for c in of(events.Claim, gateway(events.Claimed(1, ())))] == [1], "it asks again"
    gateway(events.Claimed(1, ()))
    assert ready(gateway, 2) == [2], "no empty result was cached"
    gateway(events.Claimed(2, ()))
    assert ready(gateway, 3) == []
    assert of(events.Claim, gateway(events.Demand(needs))) != [], "a job was queued"


def test_the_end_of_a_job_clears_the_cached_empty_result() -> None:
    gateway = with_equivalent_runners(2)
    proof = gateway.run()
    assert ready(gateway, 2) == [2]
    gateway(events.Claimed(2, ()))
    gateway.receive(messages.Complete(outcome="succeeded", **proof), job_id=JOB)
    assert ready(gateway, 1) == [1]


def test_the_empty_claim_of_a_runner_that_declined_a_job_is_not_cached() -> None:
    gateway = with_equivalent_runners(2)
    token = gateway.offer()
    gateway.receive(messages.Reject(lease_epoch=1, job_token=token, reason="busy"), job_id=JOB)
    assert ready(gateway, 1) == [1]
    gateway(events.Claimed(1, ()))
    assert ready(gateway, 2) == [2]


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
