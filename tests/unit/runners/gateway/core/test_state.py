"""A connection's free slots, and the registry's indexes and counts."""

import pytest
from msgspec import structs

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Identity
from rota.runners.gateway.core.state import Phase, Registry, RunnerConnection
from rota.runners.records import RestingRunner
from tests.unit.runners.gateway.core.harness import CAPABILITIES, DESKTOP, POOL, Harness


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


def connection(number=1, identity=POOL, *, slots=4, running=0, **fields):
    return RunnerConnection(
        number,
        "host",
        0.0,
        identity=identity,
        accepted=structs.replace(CAPABILITIES, slots=slots),
        jobs=dict.fromkeys(range(running)),
        **{"phase": Phase.OPEN, "reported_free": 4, **fields},
    )


@pytest.mark.parametrize(
    ("fields", "free"),
    [
        ({}, 4),
        ({"reported_free": 1}, 1),
        ({"reported_free": -1}, 0),
        ({"running": 3}, 1),
        ({"running": 1, "claiming": 2}, 1),
        ({"claiming": 5}, 0),
        ({"slots": 1000, "reported_free": 1000}, 256),
        ({"phase": Phase.HOLDING}, 0),
        ({"draining": True}, 0),
        ({"required_version": "2"}, 0),
    ],
)
def test_free_slots_are_the_reported_ones_within_the_runners_capacity(fields, free):
    assert connection(**fields).free == free


@pytest.mark.parametrize(
    ("fields", "takes_work"),
    [
        ({"reported_free": 0, "slotless_heartbeats": 1}, True),
        ({"reported_free": 0, "slotless_heartbeats": 2}, False),
        ({"reported_free": -1, "slotless_heartbeats": 2, "running": 1}, True),
        ({"reported_free": 1, "slotless_heartbeats": 2}, True),
        ({"draining": True}, False),
    ],
)
def test_a_job_may_wait_for_a_runner_unless_it_keeps_offering_no_slot(fields, takes_work):
    assert connection(**fields).takes_work is takes_work


def test_the_pool_is_idle_for_every_organisation_and_a_device_for_its_own():
    registry, pooled, device = Registry(), connection(1), connection(2, DESKTOP)
    registry.update_idle(pooled)
    registry.update_idle(device)
    assert registry.idle("CloudPool", "org-2") == [pooled]
    assert (registry.idle("OrgRunner", "org-1"), registry.idle("OrgRunner", "org-2")) == ([device], [])


def test_an_idle_runner_keeps_its_position_until_it_has_been_full():
    registry, first, second = Registry(), connection(1), connection(2)
    for conn in (first, second, first):
        registry.update_idle(conn)
    assert registry.idle("CloudPool", "org-1") == [first, second]
    for first.reported_free in (0, 1):
        registry.update_idle(first)
    assert registry.idle("CloudPool", "org-1") == [second, first]


@pytest.mark.parametrize(("reported_free", "claiming", "any_free"), [(1, 0, True), (1, 1, True), (0, 0, False)])
def test_a_slot_counts_as_free_while_a_claim_for_it_is_in_flight(reported_free, claiming, any_free):
    conn = connection()
    registry = Registry({1: conn})
    registry.update_idle(conn)
    conn.reported_free, conn.claiming = reported_free, claiming
    registry.update_idle(conn)
    assert registry.any_free() is any_free


def test_forgetting_a_replaced_connection_keeps_the_newer_one():
    old, new = connection(1), connection(2)
    registry = Registry({1: old, 2: new}, {"worker-1": new})
    registry.update_idle(old)
    registry.forget(old)
    assert (registry.of_runner, registry.idle("CloudPool", "org-1")) == ({"worker-1": new}, [])
    assert len(registry.runners()) == 1
    registry.forget(new)
    assert registry.of_runner == {}
