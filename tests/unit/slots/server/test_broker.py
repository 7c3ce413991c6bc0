"""The broker, event by event: which want is offered a slot, and what misbehaving clients cannot break."""

from collections import Counter
from typing import Any

import pytest

from rota.slots import messages
from rota.slots.messages import (
    Cancel,
    Decline,
    Done,
    Error,
    Hello,
    Job,
    Offer,
    Position,
    Progress,
    Query,
    Queued,
    Receipt,
    Unwant,
    Want,
    Work,
)
from rota.slots.runtimes import RunTimes
from rota.slots.server.broker import BAD_FRAMES_MAX, HELLO_EVERY_S, Broker
from rota.slots.server.events import (
    Begin,
    Close,
    CommandEnded,
    CommandProgressed,
    Connected,
    Drain,
    Dropped,
    Garbled,
    Grant,
    Kill,
    MessageReceived,
    Send,
    Stop,
    Tick,
)
from rota.slots.server.policy import Rules
from tests.unit.slots.run_times import NoRunTimes


class Harness:
    """Drives a broker with a manual clock, and records the messages sent to each client."""

    def __init__(self, processes: int = 1, *, load: RunTimes | None = None, clients: int = 2, **rules: Any) -> None:
        services = rules.pop("services", {"cut": "cpu", "mix": "cpu"})
        self.broker = Broker(Rules("box:1", services, {"cpu": processes}, **rules), load or NoRunTimes())
        self.now = 100.0
        self.received: dict[int, list[Any]] = {}
        self.offers: list[tuple[int, str]] = []  # All offers, in order.
        self.started: list[str] = []
        self.killed: list[str] = []
        self.closed: list[tuple[int, int]] = []
        for client in range(1, clients + 1):
            self.apply(Connected(client))

    def apply(self, event: Any) -> None:
        for command in self.broker.handle(event, self.now):
            match command:
                case Send(client, message) | Grant(client, message):
                    self.received.setdefault(client, []).append(message)
                    if isinstance(message, Offer):
                        self.offers.append((client, message.job_id))
                case Begin(job_id):
                    self.started.append(job_id)
                case Kill(job_id):
                    self.killed.append(job_id)
                case Close(client, code):
                    self.closed.append((client, code))

    def send(self, client: int, *incoming: Any) -> None:
        for message in incoming:
            self.apply(MessageReceived(client, message))

    def wants(self, client: int, *job_ids: str, service: str = "cut", **more: Any) -> None:
        self.send(client, *(Want(job_id, service, **more) for job_id in job_ids))

    def ends(self, job_id: str, **receipt: Any) -> None:
        self.apply(CommandEnded(job_id, Receipt(**{"ended_by": "exit", "exit": 0, **receipt})))

    def advance(self, seconds: float) -> None:
        until = self.now + seconds
        while (at := self.broker.next_at()) is not None and at <= until:
            self.now = max(self.now, at)
            self.apply(Tick())
        self.now = until

    def last(self, client: int) -> Any:
        return self.received[client][-1]

    def all(self, kind: type[Any]) -> list[tuple[int, Any]]:
        return [(client, one) for client, log in self.received.items() for one in log if isinstance(one, kind)]

    @property
    def offered(self) -> list[str]:
        return [job_id for _, job_id in self.offers]

    def run_next(self) -> str:
        """Ends the newest command and accepts the resulting offer. Returns the id of the call that got the slot."""
        before = len(self.offers)
        self.ends(self.started[-1])
        ((client, job_id),) = self.offers[before:]
        self.send(client, Job(job_id, Work()))
        return job_id

    def run(self, client: int, job_id: str, **more: Any) -> None:
        self.wants(client, job_id, **more)
        self.send(client, Job(job_id, Work()))


def test_hello_is_sent_first_and_again_on_changes() -> None:
    harness = Harness(clients=1)
    assert harness.received[1] == [Hello("box:1", {"cut": "cpu", "mix": "cpu"}, {"cpu": 1}, 1)]
    harness.advance(HELLO_EVERY_S)
    harness.received.clear()
    for client in range(2, 12):
        harness.apply(Connected(client))
    harness.advance(HELLO_EVERY_S)
    assert [hello.clients for hello in harness.received[1]] == [11], "one HELLO covers the whole batch"
    assert len(harness.received[11]) == 1, "the last client already has the final count"
    harness.apply(Dropped(11))
    harness.advance(HELLO_EVERY_S)
    assert harness.last(1).clients == 10


def test_a_brief_connection_causes_no_hello_to_other_clients() -> None:
    harness = Harness()
    harness.advance(HELLO_EVERY_S)
    harness.received.clear()
    harness.apply(Connected(3))
    harness.apply(Dropped(3))
    harness.advance(HELLO_EVERY_S)
    assert list(harness.received) == [3]


def test_a_broker_does_not_grow_with_use() -> None:
    harness = Harness(3, clients=1)
    for number in range(3000):
        client = number + 2
        harness.apply(Connected(client))
        harness.wants(client, "a", "b", "c", "d")
        for job_id in [job_id for of, job_id in harness.offers[-4:] if of == client]:
            harness.send(client, Job(job_id, Work()) if number % 3 else Decline(job_id))
        harness.apply(Dropped(client))
        for job_id in harness.killed:
            harness.ends(job_id, ended_by="cancelled")
        harness.killed.clear()
        harness.offers.clear()
        harness.advance(0.01)
    broker = harness.broker
    assert (broker.in_use, broker.waiting, len(broker.clients), len(broker._running)) == (0, 0, 1, 0)
    assert len(broker._offers) < 10
    assert broker.groups["cpu"].book.levels == []


def test_answered_offers_are_not_kept_until_they_would_have_timed_out() -> None:
    harness = Harness(4, clients=1)
    for number in range(1000):
        harness.wants(1, f"j{number}")
        harness.send(1, Job(f"j{number}", Work()))
        harness.ends(f"j{number}")
    assert len(harness.broker._offers) <= 1


def test_an_idle_broker_sends_nothing() -> None:
    harness = Harness()
    harness.wants(1, "a", "b", "c")
    harness.send(1, Job("a", Work()))
    harness.advance(HELLO_EVERY_S)
    harness.received.clear()
    harness.advance(36_000)
    assert (harness.received, harness.broker.next_at()) == ({}, None)


def test_a_legacy_connection_is_not_counted_as_a_client() -> None:
    harness = Harness(clients=1)
    harness.advance(1)
    harness.apply(Connected(2, counts=False))
    harness.advance(1)
    assert (harness.last(2).clients, harness.last(1).clients) == (1, 1)
    assert len(harness.received[1]) == 1, "it triggers no HELLO"


def test_a_free_slot_is_offered_at_once_and_the_rest_is_queued() -> None:
    harness = Harness()
    harness.wants(1, "a", "b")
    assert harness.received[1][-2:] == [Offer("a"), Queued("b")]
    harness.send(1, Job("a", Work(args=["x"])))
    harness.ends("a", exit=3)
    assert harness.received[1][-2:] == [Done("a", Receipt(ended_by="exit", exit=3)), Offer("b")]
    harness.wants(1, "a")
    assert harness.last(1) == Queued("a"), "its id is free again"


def test_a_client_with_a_thousand_wants_does_not_starve_another() -> None:
    harness = Harness()
    harness.run(1, "running")
    harness.wants(1, *(f"a{number}" for number in range(1000)))
    harness.wants(2, "b")
    harness.ends("running")
    harness.send(1, Job("a0", Work()))
    harness.ends("a0")
    assert harness.offered == ["running", "a0", "b"]


def test_an_urgent_want_takes_the_next_slot_and_round_robin_continues() -> None:
    harness = Harness(clients=3)
    harness.run(1, "running")
    harness.wants(1, *(f"a{number}" for number in range(100)))
    harness.wants(2, *(f"b{number}" for number in range(100)))
    harness.ends("running")
    assert harness.last(1) == Offer("a0")
    harness.send(1, Job("a0", Work()))
    harness.wants(3, "urgent", priority=10)
    assert (harness.killed, harness.last(3)) == ([], Queued("urgent")), "commands keep running"
    assert [harness.run_next() for _ in range(4)] == ["urgent", "b0", "a1", "b1"]


def test_each_freed_slot_makes_one_offer() -> None:
    """Fifty clients are waiting, and slots are freed in bursts."""
    harness = Harness(8, clients=50)
    for number in range(8):
        harness.run(1, f"run{number}")
    for client in range(1, 51):
        harness.wants(client, *(f"w{client}.{number}" for number in range(4)))
    ended = 0
    for burst in (3, 5, 8):
        before = len(harness.offers)
        for job_id in harness.started[ended : ended + burst]:
            harness.ends(job_id)
        ended += burst
        fresh = harness.offers[before:]
        assert len(fresh) == burst
        for client, job_id in fresh:
            harness.send(client, Job(job_id, Work()))
    assert max(Counter(harness.offered).values()) == 1
    assert harness.broker.in_use == 8


def test_the_offer_of_a_dropped_connection_goes_to_the_next_want() -> None:
    harness = Harness()
    harness.run(1, "running")
    harness.wants(1, "first")
    harness.wants(2, "second")
    harness.ends("running")
    assert harness.last(1) == Offer("first")
    harness.apply(Dropped(1))
    assert harness.last(2) == Offer("second")
    assert harness.broker.in_use == 1


def test_an_unanswered_offer_goes_to_the_next_want_and_the_late_job_is_refused() -> None:
    harness = Harness(offer_timeout_s=5)
    harness.wants(1, "a")
    harness.wants(2, "b")
    harness.advance(4.9)
    assert harness.offered == ["a"]
    harness.advance(0.1)
    assert harness.offered == ["a", "b"]
    assert (harness.last(1).code, harness.last(1).job_id) == ("offer_expired", "a")
    harness.send(1, Job("a", Work()))
    assert harness.last(1).code == "no_offer"
    assert (harness.started, harness.broker.in_use) == ([], 1)
    harness.send(2, Job("b", Work()))
    harness.advance(60)
    assert (harness.started, harness.broker.in_use) == (["b"], 1)


def test_a_declined_slot_goes_to_the_next_want_immediately() -> None:
    harness = Harness()
    harness.wants(1, "a", "c")
    harness.wants(2, "b")
    harness.send(1, Decline("a"))
    assert harness.offered == ["a", "c"]  # Client 1 joined the queue before 2 and has not had a turn in it yet.
    harness.send(1, Unwant("c"))
    assert harness.offered == ["a", "c", "b"]
    harness.send(2, Cancel("b"))
    assert harness.broker.in_use == 0


def test_a_withdrawn_want_is_never_offered() -> None:
    harness = Harness()
    harness.run(1, "a")
    harness.wants(1, "b", "c", "d")
    harness.send(1, Unwant("b"), Cancel("c"))
    harness.ends("a")
    assert harness.offered == ["a", "d"]


def test_a_slot_is_freed_only_after_its_command_has_exited() -> None:
    harness = Harness()
    harness.run(1, "a")
    harness.wants(2, "b")
    harness.apply(Dropped(1))
    assert (harness.killed, harness.offered, harness.broker.in_use) == (["a"], ["a"], 1)
    count = len(harness.received[1])
    harness.apply(CommandProgressed(Progress("a", 1, 1)))
    harness.ends("a", ended_by="cancelled", exit=None)
    assert harness.offered == ["a", "b"]
    assert len(harness.received[1]) == count, "nothing is sent to a disconnected client"


def test_a_job_that_still_runs_for_a_lost_connection_is_not_run_twice_at_once() -> None:
    harness = Harness(2)
    harness.run(1, "a")
    harness.apply(Dropped(1))
    harness.run(2, "a")
    assert harness.started == ["a"]
    done = harness.last(2)
    assert (done.receipt.ended_by, done.receipt.retryable) == ("refused", True)
    assert harness.broker.in_use == 1
    harness.ends("a", ended_by="cancelled")
    harness.run(2, "a")
    assert harness.started == ["a", "a"]


@pytest.mark.parametrize(
    ("incoming", "code"),
    [
        (Job("run", Work()), "running"),
        (Decline("run"), "running"),
        (Unwant("run"), "running"),
        (Want("run", "cut"), "duplicate_want"),
        (Want("waits", "cut"), "duplicate_want"),
        (Job("waits", Work()), "no_offer"),
        (Job("never", Work()), "no_offer"),
        (Want("x", "mp3"), "unknown_service"),
        (Query("never"), "unknown_job"),
        (Decline("never"), None),
        (Unwant("never"), None),
        (Cancel("never"), None),
    ],
)
def test_out_of_order_logchange_nothing(incoming: Any, code: str | None) -> None:
    harness = Harness()
    harness.run(1, "run")
    harness.wants(1, "waits")
    count = len(harness.received[1])
    harness.send(1, incoming)
    answers = harness.received[1][count:]
    assert [answer.code for answer in answers] == ([] if code is None else [code])
    assert (harness.broker.in_use, harness.broker.waiting, harness.started, harness.killed) == (1, 1, ["run"], [])
    harness.ends("run")
    assert harness.last(1) == Offer("waits")


def test_a_client_that_keeps_sending_garbage_is_disconnected() -> None:
    harness = Harness()
    for _ in range(BAD_FRAMES_MAX + 3):
        harness.apply(Garbled(1, Error("bad_frame", "no")))
    assert harness.closed == [(1, 1008)]
    assert len(harness.all(Error)) == BAD_FRAMES_MAX + 3


def test_an_invalid_job_frame_releases_its_slot_immediately() -> None:
    harness = Harness(1)
    harness.wants(1, "a1")
    harness.wants(2, "b1")
    harness.apply(Garbled(2, Error("bad_frame", "no", "a1")))
    assert harness.offered == ["a1"], "the offer belongs to another client"
    harness.apply(Garbled(1, Error("bad_frame", "no", "a1")))
    assert harness.offered == ["a1", "b1"]
    harness.send(1, Job("a1", Work()))
    assert harness.last(1).code == "no_offer"
    harness.send(2, Job("b1", Work()))
    harness.apply(Garbled(2, Error("bad_frame", "no", "b1")))
    assert (harness.killed, harness.broker.in_use) == ([], 1), "commands keep running"


def test_wants_are_limited_per_connection() -> None:
    harness = Harness(wants_max=3)
    harness.wants(1, "a", "b", "c", "d")
    assert harness.last(1).code == "too_many_wants"
    harness.wants(2, "d")
    assert harness.last(2) == Queued("d")


def test_a_draining_broker_grants_nothing_and_accepts_no_wants() -> None:
    harness = Harness(2)
    harness.run(1, "a")
    harness.wants(1, "b", "c")
    harness.apply(Drain())
    harness.apply(Drain())
    assert harness.last(1).draining
    assert len(harness.all(Hello)) == 4, "one more for each"
    harness.ends("a")
    assert harness.offered == ["a", "b"]
    harness.send(1, Job("b", Work()))
    assert harness.started == ["a", "b"], "an offer that was made is kept"
    harness.wants(2, "d")
    assert harness.last(2).code == "draining"


def test_a_stop_withdraws_only_the_open_offers() -> None:
    harness = Harness(3)
    harness.wants(1, "open")
    harness.run(1, "running")
    harness.wants(2, "other", "waiting")
    harness.apply(Drain())
    harness.apply(Stop())
    harness.apply(Stop())
    errors = [(client, error.job_id, error.code) for client, error in harness.all(Error)]
    assert errors == [(1, "open", "offer_expired"), (2, "other", "offer_expired")]
    assert harness.broker.in_use == 1


def test_a_query_reports_position_and_estimate() -> None:
    load = RunTimes()
    for duration_s in (8, 12, 8, 12, 8, 12):
        load.observe("cut", "exit", duration_s)
    harness = Harness(load=load, services={"cut": "cpu"})
    harness.run(1, "a")
    harness.wants(1, "b", "c")
    harness.wants(2, "d")
    harness.send(1, Query("c"), Query("a"))
    third, running = harness.received[1][-2:]
    assert (third.ahead, third.running, third.capacity) == (2, 1, 1)
    assert 20 < third.eta_low_s < 30 < third.eta_high_s < 50
    assert running == Position("a", 0, 1, 1, 0.0, 0.0)
    harness.wants(1, "e")
    harness.send(1, Query())
    overview = harness.last(1)
    assert [(row.job_id, row.state, row.ahead) for row in overview.jobs] == [
        ("a", "running", None),
        ("b", "waiting", 0),
        ("d", "waiting", 1),
        ("c", "waiting", 2),
        ("e", "waiting", 3),
    ]
    assert overview.waitgroups["cpu"] == messages.WaitgroupView(1, 1, 0, 4)


def test_there_is_no_estimate_for_an_unmeasured_service() -> None:
    harness = Harness(load=RunTimes())
    harness.run(1, "a")
    harness.wants(1, "b")
    harness.send(1, Query("b"))
    assert harness.last(1) == Position("b", 0, 1, 1)


def test_tenants_take_weighted_turns_when_configured() -> None:
    harness = Harness(fair_by="tenant", weights={"gold": 2})
    harness.run(1, "running")
    for client in (1, 2):
        harness.wants(client, *(f"g{client}{number}" for number in range(3)), tenant="gold")
    harness.wants(1, "t1", "t2", tenant="tin")
    harness.wants(2, "none")
    order = [harness.run_next() for _ in range(9)]
    assert order == ["g10", "g11", "t1", "none", "g12", "g20", "t2", "g21", "g22"]


def test_a_connection_gets_its_requested_weight_up_to_the_maximum() -> None:
    harness = Harness(clients=0, weight_max=3)
    harness.apply(Connected(1, weight=9))
    harness.apply(Connected(2))
    harness.run(2, "running")
    harness.wants(1, *(f"a{number}" for number in range(8)))
    harness.wants(2, *(f"b{number}" for number in range(8)))
    assert "".join(harness.run_next()[0] for _ in range(8)) == "aaabaaab"


def test_slow_services_cannot_use_the_fast_reserve() -> None:
    load = RunTimes()
    for _ in range(3):
        load.observe("cut", "exit", 600)
        load.observe("mix", "exit", 0.5)
    harness = Harness(8, load=load)
    harness.wants(1, *(f"long{number}" for number in range(10)))
    assert len(harness.offered) == 6
    harness.wants(2, "quick1", "quick2", "quick3", service="mix")
    assert harness.offered[6:] == ["quick1", "quick2"]
    harness.send(2, Decline("quick1"))
    assert harness.offered[8:] == ["quick3"]
    harness.send(2, Decline("quick2"), Decline("quick3"))
    assert len(harness.offered) == 9, "no long one"
    harness.send(1, Decline("long0"))
    assert harness.offered[9:] == ["long6"]


def test_a_service_measured_as_quick_may_use_the_reserve() -> None:
    harness = Harness(4, load=RunTimes())
    harness.wants(1, *(f"a{number}" for number in range(9)))
    assert len(harness.offered) == 3, "an unknown service may be long"
    for number in range(3):
        harness.send(1, Job(f"a{number}", Work()))
        harness.ends(f"a{number}", duration_s=0.1)
    assert harness.broker.in_use == 4
