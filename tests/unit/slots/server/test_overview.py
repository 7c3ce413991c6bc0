"""The exact answers to QUERY: a call's position, and the overview of a server."""

from rota.slots.messages import OVERVIEW_ROWS_MAX, JobView, Overview, Position, ServiceView, WaitgroupView
from rota.slots.runtimes import RunTimes
from rota.slots.server.events import Drain
from rota.slots.server.overview import overview, position
from tests.unit.slots.server.test_broker import Harness

# A run takes from the mean less one spread to the mean plus two: `cut` 8 to 14 seconds, and `mix` exactly 2.
TIMES = {"cut": {"runs": 5, "mean_s": 10.0, "spread_s": 2.0}, "mix": {"runs": 3, "mean_s": 2.0, "spread_s": 0.0}}


def server(processes=1, **rules):
    return Harness(processes, load=RunTimes(TIMES), services={"cut": "cpu", "mix": "cpu", "new": "cpu"}, **rules)


def position_of(harness, job_id):
    return position(harness.broker, harness.broker.clients[1].calls[job_id], harness.now)


def test_the_estimate_adds_the_rest_of_the_running_command_and_the_mean_of_the_waiting_ones():
    harness = server()
    harness.run(1, "a")
    harness.wants(1, "b")
    harness.wants(1, "c", "d", service="mix")
    harness.now += 3
    rest_low_s, rest_high_s = 8 - 3, 14 - 3
    mean_low_s, mean_high_s = (8 + 2 + 2) / 3, (14 + 2 + 2) / 3
    assert position_of(harness, "b") == Position("b", 0, 1, 1, rest_low_s, rest_high_s)
    assert position_of(harness, "c") == Position("c", 1, 1, 1, rest_low_s + mean_low_s, rest_high_s + mean_high_s)


def test_a_call_with_an_offer_has_no_wait():
    harness = server(3)
    harness.wants(1, "a", "b", service="new")
    assert position_of(harness, "b") == Position("b", 0, 2, 3, 0.0, 0.0)


def test_one_running_or_waiting_service_that_has_never_run_prevents_all_estimates():
    for running, waiting in (("new", "cut"), ("cut", "new")):
        harness = server()
        harness.run(1, "a", service=running)
        harness.wants(1, "b")
        harness.wants(1, "c", service=waiting)
        assert position_of(harness, "b") == Position("b", 0, 1, 1)
        assert {(row.eta_low_s, row.eta_high_s) for row in overview(harness.broker, harness.now).jobs} == {(None, None)}


def test_the_overview_lists_the_calls_with_a_slot_and_then_the_wants_in_grant_order():
    harness = server(2)
    harness.run(1, "a", tenant="ann")
    harness.now += 1
    harness.wants(2, "b", "c")
    harness.wants(1, "d", priority=5)
    found = overview(harness.broker, harness.now + 2)
    assert found.jobs == [
        JobView("a", "c1", "cut", "running", tenant="ann", for_s=3),
        JobView("b", "c2", "cut", "offered", for_s=2),
        JobView("d", "c1", "cut", "waiting", priority=5, ahead=0, for_s=2, eta_low_s=8 - 3, eta_high_s=14 - 3),
        JobView("c", "c2", "cut", "waiting", ahead=1, for_s=2, eta_low_s=8 - 2, eta_high_s=14 - 2),
    ]
    assert found.waitgroups == {"cpu": WaitgroupView(2, running=1, offered=1, waiting=2)}


def test_the_overview_describes_the_server_and_its_services():
    harness = server(8, missing={"new": "newtool"})
    harness.broker.name = "box"
    harness.apply(Drain())
    assert overview(harness.broker, harness.now) == Overview(
        instance_id="box:1",
        clients=2,
        waitgroups={"cpu": WaitgroupView(8, reserve=2)},
        services={
            "cut": ServiceView("cpu", runs=5, mean_s=10.0),
            "mix": ServiceView("cpu", runs=3, mean_s=2.0, quick=True),
            "new": ServiceView("cpu"),
        },
        draining=True,
        name="box",
        missing={"new": "newtool"},
    )


def test_the_overview_is_truncated_only_if_a_call_is_left_out():
    harness = server()
    job_ids = [f"job{number}" for number in range(OVERVIEW_ROWS_MAX)]
    harness.wants(1, *job_ids)
    assert not overview(harness.broker, harness.now).truncated
    harness.wants(1, "more")
    found = overview(harness.broker, harness.now)
    assert found.truncated
    assert [row.job_id for row in found.jobs] == job_ids
