"""The claim policy of a Celery app: when a refill is enough, and how the prefetch window opens and closes."""

from math import inf

import pytest

from rota.queue.claims.claim_cursor import SLOW_SCANS
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import SharedClaim
from rota.queue.limits import Limits
from rota.worker.claiming import events
from rota.worker.claiming.budget import Budget
from rota.worker.claiming.by_queue import SURVEY_EVERY_S, SURVEY_PAUSE_S, ByQueue, suits_refills
from rota.worker.claiming.capacity import CLAIM_BYTES, Slots
from rota.worker.claiming.held import Wait
from rota.worker.claiming.planner import BATCH_WAIT_S, Planner
from rota.worker.claiming.window import CHECK_AFTER_S
from tests.unit.worker.claiming.held_jobs import job, jobs_of
from tests.unit.worker.claiming.parts import competition_of, measure, record, request, run, set_due, slots_of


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
                assert len(claims) < 100, "the planner does not come to rest"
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
    assert (worker.next_claim(now=1).places, worker.policy.shares_load) == (3, False)


@pytest.mark.parametrize(("queues", "kinds", "expected"), [(20, 1, True), (21, 1, False), (21, 21, True)])
def test_refills_are_for_workers_with_few_queues(queues, kinds, expected):
    assert suits_refills([f"queue{number}" for number in range(queues)], kinds=kinds) is expected
    assert not suits_refills(None, kinds=kinds)


# The policy alone


def surveyed(*, due, uses_refills=True, limit=100, **options):
    """Returns a policy for the Celery tasks `a` and `b` and the task `c`, after a survey that ended at time 0."""
    slots = slots_of(*(KindSettings(name, limit=limit) for name in "abc"), places=2)
    policy = ByQueue(slots, frozenset("ab"), uses_refills=uses_refills, **options)
    competition = competition_of(slots, policy)
    record(competition, policy.claim(competition, now=-1), SharedClaim([], {}, {}), sent_at=-1, now=0)
    set_due(competition, due)
    return policy, competition


def refill(policy, competition, jobs, *, now=0, took_s=0):
    claim = policy.claim(competition, now=now)
    assert claim.refill is not None
    return record(competition, claim, SharedClaim(jobs, {}, {}), sent_at=now, now=now + took_s)


def test_a_survey_includes_every_kind_and_serves_the_oldest_jobs():
    policy, competition = surveyed(due={"a": 0}, uses_refills=False)
    requests = [request(name, 100) for name in "abc"]
    assert policy.claim(competition, now=0) == events.Claim(requests, 2, is_survey=True, in_order=True, completes=True)
    assert policy.watched_kinds() == {"a", "b", "c"}


@pytest.mark.parametrize(("limit", "spare", "names"), [(2, 0, "ab"), (1, 0, ""), (5, 3, "ab"), (4, 3, "")])
def test_a_refill_covers_only_tasks_whose_limits_it_cannot_exceed(limit, spare, names):
    policy, _ = surveyed(due={}, limit=limit)
    policy.watched_kinds()
    policy.resize(concurrency=2, spare=spare, start_once=frozenset())
    assert policy.watched_kinds() == set(names)


def test_a_window_survives_a_resize_that_keeps_its_size():
    policy, competition = surveyed(due={})
    policy.resize(concurrency=2, spare=3, start_once=frozenset())
    policy.behind(0)
    policy.resize(concurrency=4, spare=3, start_once=frozenset())
    assert (policy.query_at, competition.slots.free_places()) == (CHECK_AFTER_S, 4)


@pytest.mark.parametrize(("listens", "is_survey"), [(True, False), (False, True)])
def test_without_notifications_another_task_may_always_be_due(listens, is_survey):
    policy, competition = surveyed(due={"a": 0}, listens=listens)
    assert policy.claim(competition, now=0).is_survey is is_survey


@pytest.mark.parametrize("state", ["full", "prefetched", "returning", "short", "quick"])
def test_prefetching_needs_a_survey(state):
    policy, competition = surveyed(due={"a": 0}, limit=10)
    slots, prefetcher = competition.slots, competition.prefetcher
    assert not policy.claim(competition, now=0).is_survey
    if state == "full":
        run(slots, "aa")
    if state in ("prefetched", "returning"):
        slots.held.add_prefetched("b", jobs_of("b"), sent_at=-1, now=-1)
    if state == "returning":
        prefetcher.expire(now=0)
    if state == "quick":
        prefetcher.held_back = slots.sharing
        slots.had_turn("a", now=0)
    if state in ("short", "quick"):
        measure(prefetcher, "a")
    assert policy.claim(competition, now=0).is_survey


def test_slow_refills_give_way_to_surveys_for_a_while():
    policy, competition = surveyed(due={"a": 0})
    for _ in range(SLOW_SCANS):
        refill(policy, competition, jobs_of("a"), now=100, took_s=3)
    assert [policy.claim(competition, now=now).is_survey for now in (109.9, 110)] == [True, False]


@pytest.mark.parametrize(
    ("jobs", "served", "left"),
    [
        ([job("b", 7), job("b", 6)], {"b": 2}, {"a": inf, "b": 6, "c": 0}),
        ([job("b", 7)], {"a": 0, "b": 1}, {"c": 0}),
        ([job("b", 7, payload="x" * (CLAIM_BYTES // 2))], {"b": 1}, {"a": inf, "b": 7, "c": 0}),
    ],
    ids=["full", "short", "cut short"],
)
def test_only_a_short_refill_shows_that_no_celery_task_has_a_job_left(jobs, served, left):
    policy, competition = surveyed(due={"a": inf, "b": inf})
    claim = policy.claim(competition, now=0)
    competition.due.record_priorities({"c": 0})
    requests = record(competition, claim, SharedClaim(jobs, {}, {}))
    assert ({one.kind: one.free for one in requests}, competition.due.highest) == (served, left)


def test_a_short_refill_cancels_the_survey_that_a_full_one_has_planned():
    policy, competition = surveyed(due={"a": 0})
    refill(policy, competition, jobs_of("aa"))
    refill(policy, competition, jobs_of("a"))
    assert not policy.claim(competition, now=99).is_survey


@pytest.mark.parametrize(("due", "now", "survey_at"), [("a", 0.1, SURVEY_PAUSE_S), ("ab", 5, 5), ("", 5, inf)])
def test_an_empty_refill_plans_a_survey_a_pause_after_the_last(due, now, survey_at):
    policy, competition = surveyed(due=dict.fromkeys(due, inf))
    refill(policy, competition, [], now=now)
    assert (competition.due.highest, competition.due.next_recheck_at) == ({}, survey_at)
    competition.due.recheck(9)
    assert list(competition.due.highest) == list(due[:1])
