"""The claim policy of a Celery app: when a refill is enough, and how the prefetch window opens and closes."""

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import SharedClaim
from rota.queue.limits import Limits
from rota.worker.claiming import events
from rota.worker.claiming.budget import Budget
from rota.worker.claiming.by_queue import SURVEY_EVERY_S, SURVEY_PAUSE_S, ByQueue, suits_refills
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import Wait
from rota.worker.claiming.planner import BATCH_WAIT_S, Planner
from rota.worker.claiming.window import CHECK_AFTER_S
from tests.unit.worker.claiming.held_jobs import job


class Worker:
    """A worker with two slots for the Celery tasks `a` and `b`, after its first survey. Only `a` has jobs."""

    def __init__(self, *others, uses_refills=True, spare=0, queue="default", limit=100):
        kinds = {kind.name: kind for kind in (KindSettings("a", limit=limit), KindSettings("b", limit=100), *others)}
        self.slots = Slots(kinds, budget=Budget(2, frozenset(kinds)))
        self.policy = ByQueue(self.slots, frozenset("ab"), uses_refills=uses_refills)
        self.policy.resize(concurrency=2, spare=spare, start_once=frozenset("a"))
        self.planner = Planner(self.slots, policy=self.policy, prefetch=False)
        self.backlog, self.queue, self.may_prefetch = 100, queue, True
        self.after()

    def after(self, *happened, now=0.0):
        """Returns the claims that follow these events."""
        for event in (*happened, events.TimerFired()):
            self.planner.handle(event, now)
        claims = []
        while statement := self.planner.next(now):
            result = self.may_prefetch
            if isinstance(statement, events.Claim):
                claims.append(statement)
                result = self._reply(statement)
            self.planner.handle(events.Replied(result), now)
        return claims

    def _reply(self, claim):
        jobs = [job("a", queue=self.queue) for _ in range(min(claim.places, self.backlog))]
        self.backlog -= len(jobs)
        if claim.refill or not jobs:
            return SharedClaim(jobs, {}, {})
        return SharedClaim(jobs, {"a": len(jobs)}, {"a": 0})

    def next_claim(self, *happened, now=0.0):
        """Ends all running jobs, and returns the first claim after that."""
        return self.after(events.Ended(self.slots.held.jobs("task")), *happened, now=now)[0]


def test_a_backlog_gets_refills_and_a_survey_now_and_then():
    worker = Worker()
    refill = worker.next_claim()
    assert (refill.requests, refill.places, refill.refill.names, refill.completes) == ([], 2, {"a", "b"}, True)
    assert worker.next_claim(now=SURVEY_EVERY_S - 0.1).refill
    survey = worker.next_claim(now=SURVEY_EVERY_S)
    assert (survey.is_survey, survey.in_order, survey.refill) == (True, True, None)
    assert worker.next_claim(now=SURVEY_EVERY_S).refill


@pytest.mark.parametrize("options", [{"uses_refills": False}, {"queue": None}, {"limit": 3, "spare": 2}])
def test_only_surveys_claim_the_jobs_that_a_refill_would_miss_or_take_too_many_of(options):
    assert Worker(**options).next_claim().is_survey


@pytest.mark.parametrize("other", [KindSettings("c"), KindSettings("c", limit=100, limits=Limits(fleet=1))])
def test_a_due_job_of_another_task_needs_a_survey(other):
    worker = Worker(other)
    worker.next_claim()
    assert worker.next_claim().refill.names == worker.policy.watched_kinds() == {"a", "b"}
    assert worker.next_claim(events.BecameDue("c")).is_survey


def test_a_lent_place_needs_a_survey():
    worker = Worker()
    (claim,) = worker.after(events.WaitBegan(Wait(worker.slots.held.jobs("task")[0], "awaits_job")))
    assert (claim.is_survey, claim.places) == (True, 1)


def test_a_survey_follows_an_empty_refill_because_the_job_may_name_no_queue():
    worker = Worker()
    worker.backlog = 0
    assert worker.next_claim().refill
    assert worker.planner.wake_at <= SURVEY_PAUSE_S
    assert [claim.is_survey for claim in worker.after(now=SURVEY_PAUSE_S)] == [True]
    assert worker.after(now=2 * SURVEY_PAUSE_S) == []


def test_the_window_opens_for_a_backlog_unless_another_worker_is_idle():
    worker = Worker(spare=6)
    worker.may_prefetch = False
    assert worker.after(now=CHECK_AFTER_S) == []
    worker.may_prefetch = True
    assert worker.after(events.BecameDue("a"), now=1) == []
    assert [claim.places for claim in worker.after(now=1 + CHECK_AFTER_S)] == [6]
    assert worker.slots.running["a"] == 8


def test_a_refill_records_starts_only_while_the_window_is_closed():
    worker = Worker(spare=6)
    closed = worker.next_claim()
    (opened,) = worker.after(now=CHECK_AFTER_S)
    at_most_once = [[claim.refill.by_name[name].at_most_once for name in "ab"] for claim in (closed, opened)]
    assert at_most_once == [[True, False], [False, False]]


def test_an_open_window_claims_in_batches_and_closes_when_the_queue_is_empty():
    worker = Worker(spare=6)
    worker.after(now=CHECK_AFTER_S)
    assert worker.after(events.Ended(worker.slots.held.jobs("task")[:3]), now=CHECK_AFTER_S) == []
    assert worker.slots.is_full("a")
    worker.backlog = 1
    assert [claim.places for claim in worker.after(now=CHECK_AFTER_S + BATCH_WAIT_S)] == [3]
    assert worker.slots.free_places() == worker.slots.spare_places == 0


def test_a_resized_window_applies_at_once():
    worker = Worker(spare=6)
    worker.after(now=CHECK_AFTER_S)
    worker.policy.resize(concurrency=3, spare=1, start_once=frozenset())
    assert worker.next_claim(now=1).places == 4
    worker.policy.resize(concurrency=3, spare=0, start_once=frozenset())
    assert (worker.next_claim(now=1).places, worker.policy.window) == (3, None)


@pytest.mark.parametrize(("queues", "kinds", "expected"), [(20, 1, True), (21, 1, False), (21, 21, True)])
def test_refills_are_for_workers_with_few_queues(queues, kinds, expected):
    assert suits_refills([f"queue{number}" for number in range(queues)], kinds=kinds) is expected
    assert not suits_refills(None, kinds=kinds)
