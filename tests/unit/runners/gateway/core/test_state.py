"""A connection's free slots, and the registry's indexes and counts."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Identity
from rota.runners.records import RestingRunner
from tests.unit.runners.gateway.core.harness import DESKTOP, Harness


def test_stats_count_the_runners_that_can_take_jobs() -> None:
    gateway = Harness()
    gateway.connect(1, Identity("a", "CloudPool", None))
    gateway.connect(2, Identity("b", "CloudPool", None), job_types=())
    gateway.connect(3, Identity("c", "CloudPool", None))
    gateway.connect(4, DESKTOP)
    for number in (1, 2, 3, 4):
        gateway.receive(messages.Ready(free_slots=2), at=number)
        gateway(events.Claimed(number, ()))
    gateway.receive(messages.Drain(reason="x"), at=3)
    stats = gateway.core.registry.stats()
    assert (stats.connected_cloud_pool, stats.connected_org_runner) == (3, 1)
    assert (stats.available_cloud_pool, stats.free_slots_cloud_pool, stats.free_slots_org_runner) == (1, 2, 2)
    assert (stats.runners_without_job_types, stats.draining_runners) == (1, 1)
    resting = [RestingRunner(gateway.core.registry.connections[1].identity.runner_id, "CloudPool", 2)]
    stats = gateway.core.registry.stats(resting)
    assert (stats.connected_cloud_pool, stats.available_cloud_pool, stats.free_slots_cloud_pool) == (3, 0, 0)
