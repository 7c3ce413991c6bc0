"""Reloading the configuration of a busy broker: wants keep their order, and commands keep running."""

from typing import Any

from rota.slots.messages import Decline, Error, ErrorCode, Hello, Job, Offer, Position, Query, Queued, Work
from rota.slots.runtimes import RunTimes
from rota.slots.server.events import ConfigReloaded, Connected
from rota.slots.server.policy import Rules
from tests.unit.slots.server.test_broker import Harness

SERVICES = {"cut": "cpu", "mix": "cpu"}


def reload(harness: Harness, services: dict[str, str], waitgroups: dict[str, int], **rules: Any) -> None:
    harness.apply(ConfigReloaded(Rules("box:1", services, waitgroups, **rules)))


def test_a_shrunk_waitgroup_keeps_its_commands_and_grants_again_when_there_is_room() -> None:
    harness = Harness(3)
    for job_id in ("a1", "a2", "a3"):
        harness.run(1, job_id)
    harness.wants(1, "a4")
    reload(harness, SERVICES, {"cpu": 1})
    assert harness.killed == []
    harness.ends("a1")
    harness.ends("a2")
    assert "a4" not in harness.offered, "one runs, and there is one slot"
    harness.ends("a3")
    assert harness.offered[-1] == "a4"


def test_a_grown_waitgroup_grants_its_new_slots_immediately() -> None:
    harness = Harness(1)
    harness.wants(1, "a1", "a2", "a3")
    reload(harness, SERVICES, {"cpu": 2})
    assert harness.offered == ["a1", "a2"]


def test_clients_get_one_hello_and_only_if_it_changed() -> None:
    harness = Harness(clients=2)
    harness.received.clear()
    reload(harness, SERVICES, {"cpu": 1}, offer_timeout_s=1.0)
    assert harness.received == {}
    reload(harness, {**SERVICES, "new": "cpu"}, {"cpu": 1})
    for client in (1, 2):
        assert [type(message) for message in harness.received[client]] == [Hello]
        assert harness.last(client).services == {**SERVICES, "new": "cpu"}
    harness.wants(1, "a1", service="new")
    assert harness.last(1) == Offer("a1")


def test_a_removed_service_refuses_its_wants_but_keeps_its_commands() -> None:
    harness = Harness(1)
    harness.run(1, "a1", service="mix")
    harness.wants(1, "a2", service="mix")
    harness.wants(1, "a3", service="cut")
    harness.received.clear()
    reload(harness, {"cut": "cpu"}, {"cpu": 1})
    hello, error = harness.received[1]
    assert isinstance(hello, Hello), "first, so that the want is not parked here again"
    assert isinstance(error, Error)
    assert (error.code, error.job_id) == (ErrorCode.UNKNOWN_SERVICE, "a2")
    assert harness.killed == []
    harness.ends("a1")
    assert harness.offered[-1] == "a3"


def test_a_removed_waitgroup_stays_until_its_last_command_has_ended() -> None:
    harness = Harness(1)
    harness.run(1, "a1")
    harness.wants(1, "a2")
    reload(harness, {"cut": "gpu"}, {"gpu": 1})
    assert harness.offered == ["a1", "a2"], "its service has moved to another waitgroup"
    assert harness.broker.in_use == 2
    harness.send(1, Decline("a2"))
    harness.ends("a1")
    assert (harness.broker.in_use, list(harness.broker.groups)) == (0, ["gpu"])


def test_an_offer_of_a_removed_waitgroup_can_still_be_accepted() -> None:
    harness = Harness(1)
    harness.wants(1, "a1")
    reload(harness, {"cut": "gpu"}, {"gpu": 1})
    harness.send(1, Job("a1", Work()))
    assert harness.started == ["a1"]
    harness.ends("a1")
    assert list(harness.broker.groups) == ["gpu"]


def test_wants_keep_their_grant_order() -> None:
    harness = Harness(1)
    harness.run(1, "first")
    harness.wants(1, "a1", "a2", "a3")
    harness.wants(2, "b1")
    harness.wants(2, "urgent", priority=5)
    reload(harness, SERVICES, {"cpu": 1})
    granted = [harness.run_next() for _ in range(5)]
    same = Harness(1)
    same.run(1, "first")
    same.wants(1, "a1", "a2", "a3")
    same.wants(2, "b1")
    same.wants(2, "urgent", priority=5)
    assert granted == [same.run_next() for _ in range(5)]


def test_fair_by_and_weights_can_change() -> None:
    harness = Harness(1)
    harness.run(1, "first")
    harness.wants(1, "a1", "a2", tenant="t1")
    harness.wants(1, "a3", tenant="t2")
    reload(harness, SERVICES, {"cpu": 1}, fair_by="tenant", weights={"t1": 2})
    assert [harness.run_next() for _ in range(3)] == ["a1", "a2", "a3"]
    reload(harness, SERVICES, {"cpu": 1}, fair_by="tenant")
    harness.wants(1, "a4", "a5", tenant="t1")
    harness.wants(1, "a6", tenant="t2")
    assert [harness.run_next() for _ in range(3)] == ["a4", "a6", "a5"]


def test_a_connection_keeps_its_requested_weight() -> None:
    harness = Harness(1, clients=0)
    harness.apply(Connected(1, weight=3))
    harness.apply(Connected(2))
    harness.run(1, "first")
    reload(harness, SERVICES, {"cpu": 1}, weight_max=2)
    harness.wants(1, "a1", "a2", "a3")
    harness.wants(2, "b1")
    assert [harness.run_next() for _ in range(4)] == ["a1", "a2", "b1", "a3"]


def test_the_estimate_allows_for_commands_that_free_no_slot_after_a_shrink() -> None:
    load = RunTimes()
    for _ in range(3):
        load.observe("cut", "exit", 10.0)
    harness = Harness(2, load=load, fast_reserve=False)
    harness.run(1, "a1")
    harness.now += 4.0
    harness.run(1, "a2")
    harness.wants(1, "a3")
    assert harness.last(1) == Queued("a3")
    reload(harness, SERVICES, {"cpu": 1}, fast_reserve=False)
    harness.send(1, Query("a3"))
    position = harness.last(1)
    assert isinstance(position, Position)
    assert (position.ahead, position.running, position.capacity, position.eta_low_s) == (0, 2, 1, 10.0)
