"""The commands, statements and timers that follow each event of the planner. The tests give each reply themselves."""

from math import inf
from typing import get_args

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import SharedClaim
from rota.queue.limits import Limits, Rate
from rota.queue.pause import NOTHING_PAUSED, Paused
from rota.queue.prospects import Prospects
from rota.worker.claiming import events
from rota.worker.claiming.by_queue import ByQueue
from rota.worker.claiming.events import (
    Admit,
    BecameDue,
    CheckPrefetch,
    Claim,
    Disown,
    Ended,
    Failed,
    GiveBack,
    Notified,
    Polled,
    Relay,
    Start,
    Subscribe,
    TimerFired,
    Written,
)
from rota.worker.claiming.held import Wait
from rota.worker.claiming.offers import RELAY_S, STANDBY_S
from rota.worker.claiming.overtaking import ExecShare
from rota.worker.claiming.planner import BATCH_WAIT_S, COALESCE_S, NEXT_ROUND, RESERVE_AFTER_S, Cause, Planner
from rota.worker.claiming.prefetch import WAIT_MAX_S
from rota.worker.claiming.wake_ups import FIRST_POLL_S, LOAD_AFTER_S, SUBSCRIPTION_S
from rota.worker.claiming.window import CHECK_AFTER_S
from tests.unit.worker.claiming.held_jobs import job, jobs_of
from tests.unit.worker.claiming.parts import TARGET, measure, request, run, slots_of


def planner_of(*kinds, listens=False, **options):
    return Planner(slots_of(*kinds, **options), listens=listens)


def reply(planner, result=None, now=0):
    return planner.handle(events.Replied(result), now)


def drain(planner, *happened, now=0):
    """Returns the statements that follow these events, if no claim finds a job."""
    for event in happened:
        planner.handle(event, now)
    sent = []
    while statement := planner.next(now):
        sent.append(statement)
        assert len(sent) < 20
        result = None
        if isinstance(statement, Claim):
            result = [] if statement.places is None else SharedClaim([], {}, {})
        reply(planner, result, now)
    return sent


def idle(*kinds, **options):
    """Returns a planner that has found no job at time 0."""
    planner = planner_of(*kinds, **options)
    drain(planner)
    return planner


def claim(planner, result, now=0):
    """Sends the next statement, which must be a claim, and returns the commands that follow its reply."""
    assert isinstance(planner.next(now), Claim)
    return reply(planner, result, now)


def wake_at(planner, now):
    """Fires the timer, and returns its next time."""
    drain(planner, TimerFired(), now=now)
    return planner.wake_at


def row(kinds, no_slot="", *, has_jobs=False):
    return Subscribe(frozenset(kinds), frozenset(no_slot), has_jobs)


# Rounds


def test_each_cause_of_a_round_has_a_row():
    assert tuple(NEXT_ROUND) == get_args(Cause)


def test_claimed_jobs_start_with_the_time_at_which_their_claim_was_sent():
    planner, jobs = planner_of("a", "b"), jobs_of("aba")
    assert planner.next(1) == Claim([request("a", 10), request("b", 10)])
    assert reply(planner, jobs, now=2) == [Start(jobs, 1, prefetched=False)]
    assert (planner.next(2), planner.wake_at) == (None, inf)
    assert (planner.slots.line, planner.muting.claimed) == ({"a": 2, "b": 2}, {"a": 2, "b": 1})


def test_only_one_statement_is_in_flight():
    planner = planner_of("a")
    planner.next(0)
    with pytest.raises(AssertionError, match=r"^the previous statement has no reply yet$"):
        planner.next(0)


def test_a_few_freed_slots_wait_briefly_for_more_and_half_of_them_are_claimed_at_once():
    planner, jobs = planner_of("a"), jobs_of("a" * 10)
    claim(planner, jobs)
    assert wake_at(planner, 0) == inf
    assert drain(planner, Ended(jobs[:4]), now=1) == []
    assert planner.wake_at == 1 + COALESCE_S
    assert drain(planner, Ended(jobs[4:5]), now=1) == [Claim([request("a", 5, running=5)])]


@pytest.mark.parametrize("scarce", ["cpu", "allowance"])
def test_one_freed_cpu_or_exec_slot_is_claimed_at_once(scarce):
    planner, jobs = planner_of(KindSettings("a", cpu_bound=scarce == "cpu"), cpus=10), jobs_of("a" * 10)
    if scarce == "allowance":
        planner.slots.allowances["a"] = lambda: 10
    claim(planner, jobs)
    assert drain(planner, Ended(jobs[:1])) == [Claim([request("a", 1, running=9)])]


def test_each_group_of_kinds_has_its_turn_before_the_first_has_another():
    fleet = Limits(fleet=5)
    planner = planner_of("a", KindSettings("b", limits=fleet))
    claim(planner, [])
    assert drain(planner, BecameDue("a")) == [Claim([request("b", 10, limits=fleet)]), Claim([request("a", 10)])]


def test_competing_kinds_are_claimed_first_and_apart_from_the_others():
    survey, plain = drain(planner_of(*"abx", places=2, outside="x"))
    assert survey == Claim([request("a", 10), request("b", 10)], 2, is_survey=True, completes=True)
    assert plain == Claim([request("x", 10)])


def test_a_plain_claim_reserves_the_places_that_it_may_fill_until_it_ends():
    planner = planner_of(KindSettings("a", limit=3), "b", "x", places=5, outside="x")
    drain(planner)
    planner.handle(BecameDue("ax"), 0)
    assert planner.next(0) == Claim([request("a", 3), request("x", 10)])
    assert planner.slots.free_places() == 2
    planner.handle(Failed(), 0)
    assert planner.slots.free_places() == 5


def test_a_refill_reserves_its_places_although_it_has_no_requests():
    slots = slots_of("a", "b", places=2)
    planner = Planner(slots, policy=ByQueue(slots, frozenset("ab"), uses_refills=True), listens=False)
    drain(planner)
    planner.handle(BecameDue("a"), 0)
    assert (planner.next(0).requests, slots.free_places()) == ([], 0)


def test_the_only_kind_of_a_budget_needs_no_competition():
    assert drain(planner_of("a", places=3)) == [Claim([request("a", 3)])]


def backlogged(*, places=4, **options):
    """Returns a planner whose places are taken by `a` since time 1, while `b` has jobs too."""
    planner, jobs = planner_of("a", "b", places=places, **options), jobs_of("a" * places)
    claim(planner, SharedClaim(jobs, {"a": places}, {"a": 0, "b": 0}), now=1)
    return planner, jobs


def test_competing_kinds_wait_for_as_many_places_as_the_last_claim_has_filled():
    planner, jobs = backlogged()
    assert drain(planner, Ended(jobs[:3]), now=2) == []
    assert [one.places for one in drain(planner, Ended(jobs[3:]), now=2)] == [4]


def test_a_claim_that_leaves_places_empty_is_followed_by_another_at_once():
    planner = planner_of("a", "b", places=4)
    claim(planner, SharedClaim(jobs_of("aaa"), {"a": 4}, {"a": 0, "b": 0}))
    assert planner.next(0).places == 1
    assert not planner.completes_soon("a")


@pytest.mark.parametrize(("limit", "places", "lowest"), [(1, 2, 1), (2, 2, 0), (1, 3, 0)])
def test_a_kind_that_was_full_during_a_series_of_full_claims_may_have_more_urgent_jobs(limit, places, lowest):
    planner, jobs = planner_of("a", KindSettings("b", limit=limit), places=places), jobs_of("ab")
    claim(planner, SharedClaim(jobs, {"a": 1, "b": 1}, {"a": 0, "b": 0}))
    refill, *_ = drain(planner, Ended(jobs[1:]), TimerFired())
    assert {one.kind: one.lowest for one in refill.requests} == {"a": 0, "b": lowest}


def test_completions_wait_for_the_next_claim_only_while_the_budgets_kinds_have_a_backlog():
    assert not planner_of("a", "b", places=4).completes_soon("a")
    planner, _ = backlogged()
    assert (planner.completes_soon("ab"), planner.completes_soon("ax")) == (True, False)


def test_the_reserve_opens_when_no_job_has_started_for_a_while():
    planner, _ = backlogged(reserve=2)
    assert wake_at(planner, 1.2) == 1 + RESERVE_AFTER_S
    planner.handle(TimerFired(), 1 + RESERVE_AFTER_S)
    assert planner.next(1 + RESERVE_AFTER_S) == Claim([request("b", 10)], 1)
    reply(planner, SharedClaim(extra := jobs_of("b"), {"b": 1}, {"b": 0}), now=1.3)
    assert planner.slots.in_reserve == {"b"}
    assert drain(planner, now=1.3) == []
    planner.handle(Ended(extra), 1.4)
    assert (planner.slots.in_reserve, planner.slots.free_places()) == (set(), 0)
    assert drain(planner, TimerFired(), now=1.4) == [Claim([request("b", 10)], 1)], "it was no ordinary start"


def test_a_used_up_reserve_takes_no_job():
    planner, _ = backlogged(reserve=1)
    planner.slots.in_reserve.add("a")
    run(planner.slots, "a")
    assert drain(planner, BecameDue("b"), now=9) == []


def test_a_kind_that_waits_for_the_reserve_is_notified_of_its_jobs():
    planner, jobs = backlogged(reserve=2, listens=True)
    drain(planner, now=1)
    planner.handle(Ended(jobs), 2)
    claim(planner, SharedClaim(jobs_of("aaaa"), {"a": 4}, {"a": 0}), now=2)
    assert drain(planner, now=2) == [row("", has_jobs=True)]
    sent = drain(planner, TimerFired(), now=3)
    assert sent == [row("b", "b", has_jobs=True), Claim([request("b", 10)], 1)]


def test_a_poll_leads_to_a_claim_for_jobs_that_may_overtake():
    planner = idle(KindSettings("film", exec=("ffmpeg",)))
    slots = planner.slots
    slots.allowances["film"] = ExecShare("film", slots.running, lambda held: max(0, 2 - sum(held.values())), set)
    run(slots, ["film", "film"])
    planner.handle(Polled(NOTHING_PAUSED), 0)
    assert planner.next(0) == Claim([request("film", 2, lowest=1)])
    reply(planner, jobs_of(["film", "film"], 1))
    assert drain(planner) == [Claim([request("film", 2, lowest=2)])]


def test_chosen_jobs_are_claimed_at_once_and_show_nothing_about_the_queue():
    planner = planner_of(KindSettings("a", limit=1, has_default_limit=True))
    claim(planner, [first := job("a")])
    wait = Wait(first, "awaits_runner")
    drain(planner, events.WaitBegan(wait))
    planner.look_ahead.choose("a", Prospects(["id"], (), (), ()))
    assert drain(planner) == []
    planner.handle(events.JobsChosen(), 0)
    assert planner.next(0) == Claim([request("a", 1)], chosen=["id"])
    assert planner.handle(events.SlotWanted(wait), 0) == [], "the claim may fill its slot"
    assert reply(planner, []) == [events.Continue(wait)]
    assert drain(planner, Ended([first])) == [Claim([request("a", 1)])]


def test_an_idle_run_frees_its_slot_for_a_claim():
    planner, first = planner_of(KindSettings("a", cpu_bound=True)), job("a")
    claim(planner, [first])
    assert drain(planner, events.WaitBegan(Wait(first, "idle_thread"))) == [Claim([request("a", 1)])]


def test_only_a_further_unknown_wait_leads_to_a_claim():
    planner = idle("a", places=2)
    assert [len(drain(planner, events.UnknownWaitsChanged(count))) for count in (2, 2, 1)] == [1, 0, 0]


def test_a_job_without_room_does_not_hold_up_the_wait_of_another_kind():
    planner = idle(KindSettings("a", limit=1), "b")
    blocked, free = (Wait(one, "idle_thread") for one in run(planner.slots, "ab"))
    drain(planner, events.WaitBegan(blocked), events.WaitBegan(free))
    run(planner.slots, "a")
    assert planner.handle(events.SlotWanted(blocked), 0) == []
    assert planner.handle(events.SlotWanted(free), 0) == [events.Continue(free)]


# Failures


def test_a_failed_claim_is_disowned_until_that_has_succeeded():
    planner = planner_of("a")
    planner.next(0)
    planner.handle(Failed(), 0)
    assert planner.next(0) == Disown([])
    assert drain(planner, Failed()) == [Disown([]), Claim([request("a", 10)])]
    assert drain(planner, BecameDue("a")) == [Claim([request("a", 10)])]


def test_a_failed_subscription_is_repeated_and_followed_by_a_claim():
    planner = idle("a", listens=True)
    planner.handle(events.IntakeChanged(True), 1)
    claim(planner, [], now=1)
    assert planner.next(1) == row("a")
    assert drain(planner, Failed(), now=1) == [row("a"), Claim([request("a", 10)])]


# Hints


def test_nothing_is_sent_before_the_first_poll_and_only_changed_pauses_lead_to_a_claim():
    planner = planner_of("a", "b", paused=None, listens=True)
    assert drain(planner) == []
    assert drain(planner, Polled(Paused(kinds=frozenset("b"))))[0] == Claim([request("a", 10)])
    assert drain(planner, Polled(Paused(kinds=frozenset("b")))) == []
    assert drain(planner, Polled(NOTHING_PAUSED), now=0) == [Claim([request("a", 10), request("b", 10)])]
    assert drain(planner, TimerFired(), now=LOAD_AFTER_S) == [row("ab")]


def test_a_worker_that_stops_taking_work_shows_that_it_is_full_and_claims_when_it_resumes():
    planner = idle("a", listens=True)
    assert drain(planner, events.IntakeChanged(False)) == [row("a", "a")]
    assert drain(planner, events.IntakeChanged(True)) == [Claim([request("a", 10)]), row("a")]


def test_a_further_kind_is_claimed_and_subscribed():
    planner, for_b = idle("a", listens=True), Claim([request("b", 3)])
    assert drain(planner, events.KindChanged(KindSettings("b", limit=3))) == [for_b, row("ab"), for_b]


def test_a_kind_with_new_limits_is_not_prefetched_at_its_old_pace():
    planner = idle("a")
    measure(planner.prefetcher, "a")
    assert drain(planner, events.KindChanged(KindSettings("a", limit=3))) == [Claim([request("a", 3)])]


def test_a_new_job_removes_the_ceiling_of_its_kind():
    planner = planner_of(KindSettings("a", limits=Limits(fair=True)), "b", places=2)
    claim(planner, SharedClaim([job("a", 1)], {"a": 2}, {"a": 5, "b": 0}))
    planner.handle(BecameDue("a"), 1)
    assert [one.ceiling for one in planner.next(1).requests] == [None, None]


@pytest.mark.parametrize(("limits", "claims"), [(Limits(fleet=1), 1), (Limits(fair=True), 0), (Limits(), 0)])
def test_a_stored_completion_leads_to_a_claim_only_if_it_frees_a_fleet_wide_slot(limits, claims):
    planner = idle(KindSettings("a", limits=limits), listens=True)
    assert planner.handle(Written("a"), 1) == []
    assert (len(drain(planner, now=1)), planner.wake_at) == (claims, SUBSCRIPTION_S / 2)


def test_the_timer_is_set_for_a_poll_and_for_the_end_of_a_rate_window():
    planner = planner_of(KindSettings("a", limits=Limits(rate=Rate(5, per_s=60))))
    claim(planner, jobs_of("a"), now=100)
    assert planner.wake_at == 101
    planner.handle(Written("a"), 100)
    assert planner.wake_at == 100 + FIRST_POLL_S


def test_the_row_shows_a_job_that_has_run_for_a_while_and_then_its_end():
    planner, first = idle("a", listens=True), job("a")
    planner.handle(BecameDue("a"), 1)
    claim(planner, [first], now=1)
    assert (drain(planner, now=1), planner.wake_at) == ([], 1 + LOAD_AFTER_S)
    assert drain(planner, TimerFired(), now=1 + LOAD_AFTER_S) == [row("a", has_jobs=True)]
    assert wake_at(planner, 2) == SUBSCRIPTION_S / 2 + (1 + LOAD_AFTER_S)
    assert (drain(planner, Ended([first]), now=3), planner.wake_at) == ([], 3 + LOAD_AFTER_S)
    assert drain(planner, TimerFired(), now=3 + LOAD_AFTER_S) == [row("a")]


def test_the_timer_for_a_review_is_never_set_closer_than_the_duration_of_a_claim():
    planner = Planner(slots_of("a"))
    drain(planner)
    drain(planner, Polled(NOTHING_PAUSED), now=1)
    assert planner.wake_at == 1 + LOAD_AFTER_S
    assert wake_at(planner, 1.049) == 1.049 + COALESCE_S


def test_a_kind_whose_plain_claims_stay_full_leaves_the_row_until_it_runs_out():
    planner, first, second = planner_of(KindSettings("a", limit=1), listens=True), job("a"), job("a")
    claim(planner, [first])
    drain(planner)
    planner.handle(Ended([first]), 1)
    claim(planner, [second], now=1)
    assert drain(planner, now=1) == [row("", has_jobs=True)]
    assert drain(planner, Ended([second]), now=2) == [Claim([request("a", 1)]), row("a"), Claim([request("a", 1)])]


# Offers


def during_claim(part, *, offered_before=False, **options):
    """Returns a planner that was notified of a job between an empty claim at time 1 and its reply."""
    planner = idle("a", "b", listens=True, **options)
    planner.handle(Notified("a", "named" if offered_before else "anyone"), 1)
    sent = planner.next(1)
    planner.handle(Notified("a", part), 1.001)
    reply(planner, [] if sent.places is None else SharedClaim([], {}, {}), now=1.002)
    return planner


@pytest.mark.parametrize("places", [0, 2])
@pytest.mark.parametrize("part", ["anyone", "named", "standby", "bystander", "full", "muting"])
def test_a_job_that_is_announced_during_a_claim_gets_another_claim(part, places):
    planner = during_claim(part, places=places)
    (again,) = drain(planner, now=1.002)
    assert request("a", 10) in again.requests
    assert planner.handle(TimerFired(), 2) == [], "that claim has settled the offer"


def test_such_a_claim_does_not_wait_for_a_batch_of_free_slots():
    planner = planner_of("a")
    planner.next(0)
    planner.handle(Notified("a", "named"), 0.001)
    reply(planner, jobs_of("a" * 9), now=0.002)
    assert planner.next(0.002) == Claim([request("a", 1, running=9)])


@pytest.mark.parametrize("places", [0, 2])
@pytest.mark.parametrize(
    ("part", "offered_before", "relay_at"),
    [
        ("named", False, 1.001 + RELAY_S),
        ("muting", False, 1.001 + RELAY_S),
        ("standby", False, 1.001 + STANDBY_S),
        ("named", True, 1 + RELAY_S),
    ],
)
def test_an_offer_that_arrives_during_a_claim_is_passed_on_unless_another_claim_follows(
    part, offered_before, relay_at, places
):
    planner = during_claim(part, offered_before=offered_before, places=places)
    assert planner.wake_at == relay_at
    assert planner.handle(TimerFired(), relay_at) == [Relay(["a"])]


def test_an_offer_that_arrives_during_a_claim_which_fills_the_worker_is_passed_on_at_once():
    planner, jobs = planner_of("a", "b", places=2), jobs_of("bb")
    planner.next(0)
    assert planner.handle(Notified("a", "named"), 0.001) == []
    assert reply(planner, SharedClaim(jobs, {"b": 2}, {"b": 0}), now=0.002) == [Start(jobs, 0, False), Relay(["a"])]


# Keys


@pytest.mark.parametrize(("got", "admits"), [("", True), ("a", False)])
def test_an_offered_job_that_no_claim_finds_may_wait_for_its_key(got, admits):
    planner = idle("a")
    planner.handle(Notified("a", "named"), 0)
    assert (Admit(urgent=True) in claim(planner, jobs_of(got))) is admits


def test_a_kind_with_keys_needs_an_admission_after_each_completion_and_urgently_once_it_has_run_out():
    planner, jobs = planner_of(KindSettings("a", limit=1), "b"), [job("a", _key_stage="admitted"), job("b")]
    assert claim(planner, jobs) == [Start(jobs, 0, False)]
    assert planner.handle(Written("b"), 0) == []
    assert planner.handle(Written("ab"), 0) == [Admit(urgent=False)]
    assert planner.handle(Notified("a", "named"), 0) == [Relay(["a"]), Admit(urgent=False)]
    planner.handle(Ended(jobs), 0)
    assert claim(planner, []) == [Admit(urgent=True)]
    assert planner.handle(Written("a"), 0) == [Admit(urgent=True)]


# Prefetching


def prefetching():
    """Returns a planner that runs two jobs and has prefetched three, with a claim from -0.01 to 0."""
    planner, jobs = planner_of(KindSettings("a", limit=2), listens=False), jobs_of("aaaaa")
    measure(planner.prefetcher, "a")
    assert planner.next(-0.01) == Claim([request("a", 2, prefetch=TARGET)])
    assert reply(planner, jobs) == [Start(jobs[:2], -0.01, prefetched=False)]
    return planner, jobs


def test_a_prefetched_job_starts_when_a_slot_is_free():
    planner, jobs = prefetching()
    assert planner.handle(Ended(jobs[:1]), 0.01) == [Start(jobs[2:3], -0.01, prefetched=True)]
    assert (planner.slots.in_reserve, planner.prefetcher.jobs()) == (set(), jobs[3:])


def test_the_start_of_a_prefetched_job_keeps_the_reserve_closed():
    planner = idle("a", "b", places=2, reserve=2)
    planner.slots.held.add_prefetched("a", jobs := jobs_of("aa"), sent_at=5, now=5)
    assert planner.handle(BecameDue("b"), 5) == [Start(jobs, 5, prefetched=True)]
    assert wake_at(planner, 5.2) == 5 + RESERVE_AFTER_S


def test_prefetched_jobs_without_a_slot_go_back_and_their_kind_waits_until_they_are_stored():
    planner, jobs = prefetching()
    assert planner.wake_at == WAIT_MAX_S
    assert planner.handle(TimerFired(), WAIT_MAX_S) == [GiveBack(jobs[2:])]
    assert drain(planner, Ended(jobs[:1]), now=0.2) == []
    assert drain(planner, Written((), requeued="a"), now=0.2) == [Claim([request("a", 1, running=1)])]


def test_a_cancelled_job_that_is_prefetched_goes_back():
    planner, jobs = prefetching()
    assert planner.handle(Polled(NOTHING_PAUSED, {jobs[0].id}), 0) == []
    assert planner.handle(Polled(NOTHING_PAUSED, {jobs[3].id}), 0) == [GiveBack([jobs[3]])]


def test_prefetched_jobs_are_not_disowned():
    planner, jobs = prefetching()
    planner.slots.put_kind(KindSettings("b"))
    planner.handle(BecameDue("b"), 0)
    planner.next(0)
    assert drain(planner, Failed())[0] == Disown([one.id for one in jobs[2:]])


def test_the_setting_turns_prefetching_off():
    planner = Planner(slots_of("a"), prefetch=False)
    measure(planner.prefetcher, "a")
    assert planner.next(0) == Claim([request("a", 10)])


# Celery's prefetch window


def celery_planner(*, spare=6):
    """Returns a planner with two places and no notifications, which has found no job at time 0."""
    slots = slots_of(KindSettings("a", limit=99), KindSettings("b", limit=99), places=2)
    policy = ByQueue(slots, frozenset("ab"), uses_refills=False)
    policy.resize(concurrency=2, spare=spare, start_once=frozenset())
    planner = Planner(slots, policy=policy, listens=False, prefetch=False)
    assert row("ab") in drain(planner), "the windows of other workers depend on the row"
    return planner


@pytest.mark.parametrize(
    ("hint", "checks"),
    [
        (BecameDue("a"), True),
        (Notified("a", "anyone"), True),
        (Notified("a", "named"), True),
        (Notified("a", "full"), True),
        (Notified("a", "standby"), False),
        (Notified("a", "bystander"), False),
        (Notified("a", "muting"), False),
    ],
)
def test_a_full_worker_checks_for_idle_ones_unless_another_may_take_the_job(hint, checks):
    planner = celery_planner()
    run(planner.slots, "aa")
    drain(planner, hint, now=1)
    assert not checks or planner.wake_at == 1 + CHECK_AFTER_S
    assert (CheckPrefetch() in drain(planner, TimerFired(), now=1 + CHECK_AFTER_S)) is checks


def test_a_worker_whose_tasks_cannot_fill_its_pool_does_not_check():
    slots = slots_of(KindSettings("a", limit=1), places=2)
    policy = ByQueue(slots, frozenset("a"), uses_refills=False)
    policy.resize(concurrency=2, spare=6, start_once=frozenset())
    planner = Planner(slots, policy=policy, listens=False, prefetch=False)
    drain(planner, BecameDue("a"))
    assert drain(planner, TimerFired(), now=1) == []
    assert planner.wake_at == SUBSCRIPTION_S / 2


def checking(**options):
    """Returns a full planner with a backlog, whose check for idle workers is in flight at time 2."""
    planner = celery_planner(**options)
    run(planner.slots, "aa")
    drain(planner, BecameDue("a"), now=1)
    planner.handle(TimerFired(), 2)
    assert planner.next(2) == CheckPrefetch()
    return planner


def test_a_failed_check_is_repeated_and_disowns_nothing():
    assert drain(checking(), Failed(), now=2) == [CheckPrefetch()]


def test_a_window_opens_with_a_claim_at_once_and_closes_when_no_job_is_left():
    planner = checking(spare=1)
    assert not planner.completes_soon("a")
    reply(planner, True, now=2)
    assert planner.completes_soon("a")
    assert [one.places for one in drain(planner, now=2)] == [1]
    assert planner.slots.spare_places == 0


@pytest.mark.parametrize(("ended", "now", "claims"), [(3, 2, False), (4, 2, True), (1, 2 + BATCH_WAIT_S, True)])
def test_after_a_full_claim_an_open_window_waits_briefly_for_two_thirds_of_its_places(ended, now, claims):
    planner, jobs = checking(spare=7), jobs_of("a" * 7)
    reply(planner, True, now=2)
    claim(planner, SharedClaim(jobs, {"a": 7}, {"a": 0}), now=2)
    assert planner.next(2) is None
    sent = drain(planner, Ended(jobs[:ended]), TimerFired(), now=now)
    assert [one.places for one in sent if isinstance(one, Claim)] == [ended] * claims
    assert claims or planner.wake_at == 2 + BATCH_WAIT_S


def test_a_worker_with_a_window_shows_at_once_that_it_is_idle():
    planner = celery_planner()
    jobs = run(planner.slots, "a")
    assert drain(planner, TimerFired(), now=SUBSCRIPTION_S / 2) == [row("ab", has_jobs=True)]
    assert drain(planner, Ended(jobs), TimerFired(), now=SUBSCRIPTION_S / 2) == [row("ab")]
