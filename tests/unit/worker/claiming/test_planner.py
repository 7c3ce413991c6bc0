"""The planner's statements in given situations. `tests/simulation/claims.py` checks its invariants in random ones."""

from datetime import UTC, datetime
from random import Random

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import NewJob
from rota.worker.claiming import events
from rota.worker.claiming.budget import Budget
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import BecameDue, Claim, Disown, Ended, Failed, Replied, Subscribe, TimerFired
from rota.worker.claiming.offers import STANDBY_S
from rota.worker.claiming.planner import Planner
from rota.worker.claiming.wake_ups import SUBSCRIPTION_S, UNNAMED_PAUSE_S
from tests.reference.store import ReferenceStore


class Worker:
    """A planner whose statements take no time."""

    def __init__(self, kinds, *, places=0, cpus=1, listens=True):
        kinds = {kind.name: kind for kind in kinds}
        self.store = ReferenceStore(clock=lambda: datetime(2030, 1, 1, tzinfo=UTC), random=Random(0))
        self.slots = Slots(kinds, cpus=cpus, budget=Budget(places, frozenset(kinds if places else ())))
        self.planner = Planner(self.slots, listens=listens)
        self.started = []

    def add(self, kinds, priorities):
        self.store.enqueue_many([NewJob(kind, priority=priority) for kind in kinds for priority in priorities])

    def ended(self, kind):
        """Returns the end of one running job of a kind."""
        return Ended([job for job in self.slots.held.jobs("task") if job.kind == kind][:1])

    def after(self, *events, now=0.0):
        """Returns the statements that follow these events."""
        for event in (*events, TimerFired()):
            self.started += [job for start in self.planner.handle(event, now) for job in start.jobs]
        sent = []
        while statement := self.planner.next(now):
            sent.append(statement)
            assert len(sent) < 100, "the planner does not come to rest"
            result = None
            if isinstance(statement, Claim) and statement.places is None:
                result = self.store.claim(statement.requests, holder="here")
            elif isinstance(statement, Claim):
                result = self.store.claim_shared(statement.requests, places=statement.places, holder="here")
            self.started += [job for start in self.planner.handle(Replied(result), now) for job in start.jobs]
        return sent


def types(statements):
    return list(map(type, statements))


def test_an_idle_worker_claims_again_only_after_a_gap_in_its_subscription():
    worker = Worker([KindSettings("a")])
    assert types(worker.after()) == [Claim, Subscribe, Claim]
    assert worker.planner.wake_at == SUBSCRIPTION_S / 2
    assert types(worker.after(now=SUBSCRIPTION_S / 2)) == [Subscribe]
    assert types(worker.after(now=2 * SUBSCRIPTION_S)) == [Subscribe, Claim]


@pytest.mark.parametrize(
    ("part", "claims", "steps_in"),
    [("named", 1, False), ("standby", 0, True), ("bystander", 0, False), ("full", 1, False)],
)
def test_an_idle_worker_claims_unless_another_one_is_named(part, claims, steps_in):
    worker = Worker([KindSettings("a")])
    worker.after()
    worker.add("a", [0])
    assert types(worker.after(events.Notified("a", part))) == [Claim] * claims
    assert worker.planner.handle(TimerFired(), STANDBY_S) == [events.Relay(["a"])] * steps_in


def test_a_stream_of_jobs_for_full_workers_of_another_queue_causes_few_claims():
    worker, claims = Worker([KindSettings("a")]), 0
    worker.after()
    for step in range(100):
        claims += len(worker.after(events.Notified("a", "full"), now=(step + 0.5) * UNNAMED_PAUSE_S / 10))
    assert 10 <= claims <= 11
    worker.add("a", [0])
    worker.after(events.Notified("a", "full"), now=10 * UNNAMED_PAUSE_S)
    assert worker.planner.wake_at <= 11.1 * UNNAMED_PAUSE_S
    worker.after(now=11.1 * UNNAMED_PAUSE_S)
    assert len(worker.started) == 1


def test_a_full_worker_relays_an_offer_at_once_and_stores_its_load():
    worker = Worker([KindSettings("a", limit=1)])
    worker.after()
    worker.add("a", [0, 0])
    worker.after(BecameDue("a"))
    assert worker.planner.handle(events.Notified("a", "named"), 0) == [events.Relay(["a"])]
    assert worker.after() == [Subscribe(frozenset("a"), frozenset("a"), has_jobs=True)]


def test_a_worker_without_notifications_claims_for_a_while_after_its_last_job():
    worker, times = Worker([KindSettings("a")], listens=False), []
    worker.after()
    worker.after(events.Written("a"))
    while (now := worker.planner.wake_at) < 60:
        times += [now] * len(worker.after(now=now))
    assert times == pytest.approx([0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64])


def test_a_failed_claim_is_disowned_and_repeated():
    worker = Worker([KindSettings("a")])
    claim = worker.planner.next(0.0)
    assert worker.after(Failed())[:2] == [Disown([]), claim]


def test_an_empty_urgent_claim_is_not_repeated_until_jobs_may_be_due():
    worker = Worker([KindSettings("a", limit=2, cpu_bound=True, urgent_priority=50)], cpus=2)
    worker.add("a", [0, 0])
    urgent_claim = worker.after()[-1]
    assert (urgent_claim.requests[0].lowest, len(worker.started)) == (50, 1)
    assert worker.after() == []
    assert worker.after(BecameDue("a")) == [urgent_claim]


def test_a_short_claim_includes_a_kind_that_was_full_during_the_survey():
    worker = Worker([KindSettings("a"), KindSettings("b", limit=1)], places=2)
    worker.add("a", [0] * 9)
    worker.add("b", [0])
    worker.after()
    assert worker.after(worker.ended("a"), now=1)[-1] == Subscribe(frozenset(), has_jobs=True)
    worker.add("b", [0, 0])
    worker.after(worker.ended("b"), now=2)
    worker.add("a", [1, 1])
    worker.add("b", [2])
    worker.after(worker.ended("a"), now=3)
    worker.after(worker.ended("b"), now=3)
    assert [(job.kind, job.priority) for job in worker.started[-2:]] == [("a", 1), ("b", 2)]


@pytest.mark.parametrize("short_kinds", [5, 9])
def test_a_slow_kind_gets_no_second_place_while_other_kinds_wait(short_kinds):
    names = ["slow", *map(str, range(short_kinds))]
    worker = Worker(map(KindSettings, names), places=6)
    worker.add(names, [0] * 20)
    worker.after()
    for second in range(1, 15):
        worker.after(Ended([job for job in worker.slots.held.jobs("task") if job.kind != "slow"]), now=second)
    assert worker.slots.running["slow"] == 1


@pytest.mark.parametrize(("run_s", "tries", "prefetches"), [(0.001, 3, True), (0.05, 3, False), (0.001, 1, False)])
def test_many_kinds_are_prefetched_only_if_all_are_short_and_may_be(run_s, tries, prefetches):
    kinds = [KindSettings("first", max_tries=tries), *(KindSettings(f"kind{number}") for number in range(11))]
    worker, prefetched = Worker(kinds, places=6), False
    worker.add([kind.name for kind in kinds], [1] * 15 + [0] * 15)
    for step in range(45):
        worker.after(Ended(worker.slots.held.jobs("task")), now=step * run_s)
        assert sum(worker.slots.running.values()) == 6
        prefetched |= bool(worker.planner.prefetcher.jobs())
    assert prefetched == prefetches
    assert [job.priority for job in worker.started] == [1] * 180 + [0] * 90


def test_the_places_go_to_the_highest_priorities():
    for seed in range(200):
        random = Random(seed)
        kinds, places = [KindSettings(name, limit=random.randint(2, 6)) for name in "abcde"], random.randint(1, 9)
        worker, eligible = Worker(kinds, places=places), []
        for kind in kinds:
            priorities = sorted(random.choices(range(6), k=random.randint(0, 8)), reverse=True)
            worker.add(kind.name, priorities)
            eligible += priorities[: kind.limit]
        worker.after()
        worker.after()
        assert sorted(job.priority for job in worker.started) == sorted(eligible)[-places:], seed
