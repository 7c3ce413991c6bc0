"""One claim stands in for all equivalent runners, and an empty result is cached briefly."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.claim_coalescer import EMPTY_CACHE_MAX, EMPTY_CACHE_S, ClaimCoalescer
from rota.runners.gateway.core.events import Identity
from rota.runners.matching import Needs
from rota.runners.messages import Requires
from tests.unit.runners.gateway.core.harness import (
    CAPABILITIES,
    DESKTOP,
    JOB,
    OTHER,
    Harness,
    job_of,
    of,
)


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


def test_the_cache_of_empty_results_starts_over_when_it_is_full():
    coalescer = ClaimCoalescer()
    *groups, extra = (("Desktop", f"org-{number}", CAPABILITIES) for number in range(EMPTY_CACHE_MAX + 1))
    for group in groups:
        coalescer.note_empty(group, 0)
    assert coalescer.is_empty(groups[0], 0)
    coalescer.note_empty(extra, 0)
    assert not coalescer.is_empty(groups[0], 0)
    assert coalescer.is_empty(extra, 0)


def test_followers_wait_in_order_and_only_while_their_leader_claims():
    coalescer, group = ClaimCoalescer(), ("CloudPool", None, CAPABILITIES)
    coalescer.lead(group, 1)
    assert coalescer.join(group, [3, 2]) and coalescer.join(group, [3])
    assert coalescer.finish(2) is None
    finished, followers = coalescer.finish(1)
    assert (finished, list(followers)) == (group, [3, 2])
    assert not coalescer.join(group, [4])
