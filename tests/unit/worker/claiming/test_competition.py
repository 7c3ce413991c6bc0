"""When kinds compete for the budget's places, what such a claim asks for, and what follows from its reply."""

from math import inf

import pytest

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.claims.claim_cursor import FULL_SCAN_COST_FACTOR, SLOW_SCANS
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import SharedClaim
from rota.queue.limits import Limits, Rate
from rota.queue.pause import Paused
from rota.worker.claiming.capacity import CLAIM_BYTES, CLAIM_MAX
from rota.worker.claiming.competition import SLOW_REFILL_S, Refills, ran_as_refill
from rota.worker.claiming.events import Claim
from rota.worker.claiming.prefetch import RETURN_MAX_S, SPREAD
from tests.unit.worker.claiming.held_jobs import job, jobs_of
from tests.unit.worker.claiming.parts import TARGET, competition_of, measure, record, request, run, set_due, slots_of

FLEET = Limits(fleet=1)
REFILL = KindGroups(())


def limited(**limits):
    return [KindSettings(name, limit=limit) for name, limit in limits.items()]


def give_back(competition, kind):
    """Gives back a prefetched job at time 0."""
    competition.slots.held.add_prefetched(kind, [job(kind)], sent_at=-1, now=-1)
    assert competition.prefetcher.expire(now=0)


def claim_all(competition, reply, *, places=2, now=0, **fields):
    claim = Claim(competition.slots.requests(sorted(competition.slots.sharing)), places, **fields)
    return record(competition, claim, reply, now=now)


# Rounds


@pytest.mark.parametrize(
    ("enough", "without", "expected"), [(0, "", 0), (3, "", 3), (4, "", 7), (99, "", 7), (99, "a", 4)]
)
def test_the_demand_is_the_free_slots_of_the_budgets_due_kinds(enough, without, expected):
    slots = slots_of("x", *limited(full=1, a=3, b=5), "idle", places=2, outside=["x"])
    run(slots, ["b", "full"])
    competition = competition_of(slots, due=dict.fromkeys(["x", "full", "a", "b"], 0))
    assert competition.wanted(enough=enough, without=set(without)) == expected


@pytest.mark.parametrize(("highest", "expected"), [(49, 0), (50, 1)])
def test_a_reserved_cpu_slot_is_wanted_only_for_urgent_jobs(highest, expected):
    slots = slots_of(KindSettings("a", cpu_bound=True, urgent_priority=50), places=2, cpus=2)
    run(slots, "a")
    assert competition_of(slots, due={"a": highest}).wanted(enough=9) == expected


@pytest.mark.parametrize(
    ("places", "due", "short", "competes", "held_back"),
    [
        (7, {"a": 0, "b": 0}, "", False, False),
        (6, {"a": 0, "b": 0}, "", True, False),
        (5, {"a": 0, "b": 0}, "", True, True),
        (3, {"a": 0, "b": 0}, "", True, True),
        (2, {"a": 0, "x": 0}, "", True, False),
        (2, {"a": 0, "b": 0}, "a", True, True),
        (2, {"a": 0, "b": 0}, "ab", True, False),
        (2, {"a": 0, "b": inf}, "ab", True, False),
        (2, {"a": 0, "b": 1}, "ab", True, True),
    ],
)
def test_kinds_compete_if_they_could_use_up_the_places_and_prefetch_if_no_job_waits_for_that(
    places, due, short, competes, held_back
):
    slots = slots_of(*limited(a=3, b=3), "c", "x", places=places, outside="x")
    competition = competition_of(slots, due=due)
    measure(competition.prefetcher, short)
    competition.prefetcher.held_back = frozenset("stale")
    assert competition.begin_round(now=0) == (set("abc") if competes else set())
    assert competition.prefetcher.held_back == (set("abc") if held_back else set())
    assert competition.prefetching_kinds() == ([] if held_back else [kind for kind in due if kind != "x"])


@pytest.mark.parametrize(
    ("running", "due", "short", "claims"),
    [("a", "a", "", True), ("a", "", "a", False), ("aa", "a", "", False), ("aa", "a", "a", True)],
)
def test_a_claim_needs_a_due_job_for_a_free_place_or_to_prefetch(running, due, short, claims):
    competition = competition_of(slots_of("a", "b", places=2), due=dict.fromkeys(due, 0))
    run(competition.slots, running)
    measure(competition.prefetcher, short)
    assert (competition.claim(now=0) is not None) is claims


def test_a_kind_whose_jobs_are_on_their_way_back_enters_no_claim():
    competition = competition_of(slots_of("a", "b", places=2), due={"a": 0})
    give_back(competition, "a")
    assert (competition.claim(now=0), competition.contenders(now=0)) == (None, ["b"])
    assert competition.reserve_candidates(now=0) == [request("b", 10)]
    assert competition.contenders(now=RETURN_MAX_S) == ["a", "b"]


# Claims


@pytest.mark.parametrize(
    ("budget", "payload_bytes", "expected"),
    [
        (8, {}, 8),
        (CLAIM_MAX + 1, {}, CLAIM_MAX),
        (8, {"a": CLAIM_BYTES // 4, "b": CLAIM_BYTES // 3}, 3),
        (8, {"a": 2 * CLAIM_BYTES}, 1),
        (8, {"idle": CLAIM_BYTES, "x": CLAIM_BYTES}, 8),
    ],
)
def test_a_claim_fills_no_more_places_than_the_largest_due_payloads_allow(budget, payload_bytes, expected):
    slots = slots_of(*limited(a=5000), "b", "idle", "x", places=budget, outside=["x"], payload_bytes=payload_bytes)
    places = competition_of(slots, due=dict.fromkeys("abx", 0)).places()
    assert (places, type(places)) == (expected, int)


def test_the_kind_that_was_served_longest_ago_comes_first():
    competition = competition_of(slots_of(*"abcx", places=2, outside="x"))
    competition.slots.had_turn("a", now=0)
    assert competition.contenders(now=0) == ["b", "c", "a"]


@pytest.mark.parametrize(("limits", "completes"), [(Limits(), True), (FLEET, False)])
def test_a_claim_that_may_wait_for_a_lock_writes_no_completions(limits, completes):
    competition = competition_of(slots_of("a", KindSettings("b", limits=limits), places=2))
    requests = competition.slots.requests("ab")
    assert competition.claim_for(requests, 2, now=0) == Claim(requests, 2, completes=completes)


def test_a_claim_that_prefetches_writes_no_completions():
    competition = competition_of(slots_of("a", "b", places=2))
    measure(competition.prefetcher, "a")
    claim = competition.claim_for(competition.slots.requests("ab"), 2, now=0)
    assert claim == Claim([request("a", 10, prefetch=TARGET), request("b", 10)], 2)


def test_kinds_that_are_held_back_prefetch_a_few_jobs_each():
    competition = competition_of(slots_of("a", "b", places=2), due={"a": 3, "b": 0})
    competition.begin_round(now=0)
    competition.slots.had_turn("a", now=0)
    measure(competition.prefetcher, "a")
    claim = competition.claim_for(competition.slots.requests("ab"), 2, now=0)
    assert claim == Claim([request("a", 10, prefetch=SPREAD, lowest=3), request("b", 10, lowest=3)], 2)


@pytest.mark.parametrize(
    ("places", "due", "running", "free"),
    [
        (3, {"a": 0, "b": 0}, "", [3, 3, 10]),
        (4, {"a": 0, "b": 0}, "", [2, 1, 10]),
        (4, {"a": 0, "b": 1}, "", [1, 2, 10]),
        (4, {"a": 0, "b": 0}, "aa", [0, 1, 10]),
        (4, {"b": 0}, "", [0, 3, 10]),
        (4, {"b": 0}, "aab", [10]),
    ],
)
def test_cpu_slots_are_divided_in_advance_if_the_places_could_exceed_them(places, due, running, free):
    slots = slots_of(*(KindSettings(name, cpu_bound=True) for name in "ab"), "c", places=9, cpus=3)
    run(slots, running)
    claim = competition_of(slots, due=due | {"c": 0}).claim_for(slots.requests("abc"), places, now=0)
    assert [one.free for one in claim.requests] == free


# The reserve


def test_the_reserve_is_for_due_kinds_of_the_budget_that_run_nothing():
    slots = slots_of(*"abcx", places=2, outside="x", reserve=2)
    run(slots, "aa")
    competition = competition_of(slots, due={"a": 0, "c": 0})
    candidates = competition.reserve_candidates(now=0)
    assert candidates == [request("b", 10), request("c", 10)]
    assert competition.reserve_claim(candidates) == Claim([request("c", 10)], 1)
    assert competition.reserve_claim(candidates[:1]) is None


@pytest.mark.parametrize(
    ("priorities", "highest", "lowest"),
    [([5, 3], 4, 4), ([5, 3], 3, None), ([PRIORITY_MAX], inf, None), ([], inf, None)],
)
def test_the_last_place_of_the_reserve_needs_a_job_more_urgent_than_a_running_one(priorities, highest, lowest):
    slots = slots_of(*"abcx", places=1, outside="x", reserve=2, in_reserve={"c"})
    slots.held.add_running([job("x", -9), *(job("a", priority) for priority in priorities)])
    claim = competition_of(slots, due={"b": highest}).reserve_claim([request("b", 10)])
    assert claim == (Claim([request("b", 10, lowest=lowest)], 1) if lowest else None)


# Replies


def test_a_reply_shows_what_each_kind_has_left_and_who_had_a_turn():
    competition = competition_of(slots_of(*"abcd", places=3), due=dict.fromkeys("abc", inf))
    reply = SharedClaim([job("a", 9), job("a", 8), job("a", 7)], {"a": 3}, {"a": 9, "b": 2})
    assert claim_all(competition, reply, places=3, now=5) == [request("a", 3), request("c", 0)]
    assert (competition.due.highest, competition.batch) == ({"a": 7, "b": 2}, 3)
    assert list(competition.slots.line.items()) == [("b", -inf), ("c", -inf), ("d", -inf), ("a", 5)]


@pytest.mark.parametrize(("places", "batch"), [(0, 0), (1, 1), (5, 3)])
def test_prefetched_jobs_fill_no_place_but_count_as_a_turn(places, batch):
    competition = competition_of(slots_of("a", "b", places=5))
    claim = Claim([request("a", 10, prefetch=3)], places)
    reply = SharedClaim(jobs_of("aaa"), {}, {"a": 0})
    assert record(competition, claim, reply, now=5) == [request("a", 0, prefetch=3)]
    assert (competition.batch, competition.slots.line["a"]) == (batch, 5)


def test_the_starts_of_a_rate_limited_kind_plan_its_next_claim():
    competition = competition_of(slots_of(KindSettings("a", limits=Limits(rate=Rate(5, per_s=60))), "b", places=2))
    claim_all(competition, SharedClaim(jobs_of("aa"), {"a": 2}, {"a": 0}), now=100)
    assert competition.due.next_recheck_at == 161


def test_new_jobs_raise_the_bounds_of_the_budgets_kinds():
    competition = competition_of(slots_of(*"abcx", places=2, outside="x"), due={"a": 5, "b": 1})
    record(competition, Claim([], 2), SharedClaim([], {}, {}, dict.fromkeys("abcx", 3)))
    assert competition.due.highest == {"a": 5, "b": 3, "c": 3}


@pytest.mark.parametrize(
    ("limits", "got", "ceiling"), [(Limits(fair=True), 2, 2), (Limits(fair=True), 5, None), (FLEET, 2, None)]
)
def test_a_kind_that_passed_over_a_tenants_job_competes_with_what_it_got_until_it_has_new_jobs(limits, got, ceiling):
    competition = competition_of(slots_of(KindSettings("a", limits=limits), "b", places=3))
    claim_all(competition, SharedClaim([job("a", 5), job("a", 5), job("a", got)], {"a": 3}, {"a": 5}), places=3)

    def ceilings():
        return [one.ceiling for one in competition.claim_for(competition.slots.requests("ab"), 1, now=0).requests]

    competition.reconsider("b")
    assert ceilings() == [ceiling, None]
    competition.reconsider("a")
    assert ceilings() == [None, None]


def after_skip(limits=FLEET):
    """Returns a competition in which `a` has won the places, and could not use them."""
    slots = slots_of(KindSettings("a", limits=limits), "b", KindSettings("c", limit=1), places=2, reserve=5)
    competition = competition_of(slots)
    claim_all(competition, SharedClaim([], {"a": 2}, {"a": 5, "b": 0, "c": 0}))
    return competition


def test_a_kind_that_could_not_use_its_place_loses_its_turn_and_its_new_jobs_are_ignored():
    competition = after_skip()
    assert (competition.due.highest, competition.slots.line["a"]) == ({"b": 0, "c": 0}, 0)
    record(competition, Claim([], 2), SharedClaim([], {}, {}, {"a": 5}))
    assert "a" not in competition.due.highest


@pytest.mark.parametrize(("others", "contenders"), [({"c": 0}, "bc"), ({}, "bca")])
def test_a_skipped_kind_waits_until_the_others_have_had_a_chance(others, contenders):
    competition = after_skip()
    set_due(competition, {"a": inf} | others)
    assert competition.contenders(now=0) == list(contenders)


@pytest.mark.parametrize(
    ("reply", "is_over"),
    [
        (SharedClaim(jobs_of("b"), {"b": 1}, {"b": 0}), True),
        (SharedClaim([], {}, {}), True),
        (SharedClaim([], {}, {"b": 0}), False),
        (SharedClaim(jobs_of("b"), {"b": 1, "c": 1}, {"b": 0, "c": 0}), False),
    ],
)
def test_the_search_for_another_job_ends_when_the_place_is_filled_or_no_job_is_left(reply, is_over):
    competition = after_skip()
    record(competition, Claim(competition.slots.requests("bc"), 2), reply)
    competition.due.mark("ab")
    candidates = competition.slots.requests("ab")
    assert competition.reserve_claim(candidates).requests == (candidates if is_over else candidates[1:])
    assert competition.reserve_claim(candidates[:1]).requests == candidates[:1]
    assert ("a" in competition.contenders(now=0)) is is_over


@pytest.mark.parametrize(("limits", "returns"), [(FLEET, False), (Limits(), True)])
def test_after_the_search_a_kind_at_its_fleet_wide_limit_stays_out_until_it_is_due(limits, returns):
    competition = after_skip(limits)
    set_due(competition, {})
    assert ("a" in competition.contenders(now=0)) is returns
    competition.due.mark("a")
    assert "a" in competition.contenders(now=0)


def test_a_skipped_kind_that_gets_a_job_competes_again():
    competition = after_skip()
    claim_all(competition, SharedClaim(jobs_of("a"), {"a": 1, "b": 1}, {"a": 0, "b": 0, "c": 0}))
    assert competition.contenders(now=0) == ["c", "a"]


def test_a_kind_that_got_nothing_from_a_claim_that_was_cut_short_stays_due():
    competition = competition_of(slots_of("a", "b", places=2))
    large = job("a", payload="x" * (CLAIM_BYTES // 2))
    claim_all(competition, SharedClaim([large], {"a": 1, "b": 1}, {"a": 0, "b": 0}))
    assert competition.due.highest == {"a": 0, "b": 0}


# Refills


@pytest.mark.parametrize(
    ("refill", "priorities", "expected"), [(REFILL, {}, True), (REFILL, {"a": 0}, False), (None, {}, False)]
)
def test_a_reply_with_priorities_is_not_that_of_a_refill(refill, priorities, expected):
    assert ran_as_refill(Claim([], 1, refill=refill), SharedClaim([], {}, priorities)) is expected


def test_a_refill_covers_the_budgets_kinds_without_limits_and_follows_every_change():
    others = [KindSettings("fleet", limits=FLEET), KindSettings("cpu", cpu_bound=True)]
    slots = slots_of(*"abcdx", *others, places=2, outside=["x"])
    refills = Refills(slots)
    assert refills.kinds().names == set("abcd")
    assert refills.kinds() is refills.kinds()
    slots.put_kind(KindSettings("d", limits=FLEET))
    assert refills.kinds().names == set("abc")
    slots.paused = Paused(kinds=frozenset("c"))
    assert refills.kinds().names == set("ab")
    slots.allowances["b"] = lambda: 1
    assert refills.kinds().names == {"a"}
    slots.open = False
    assert refills.kinds().names == set()


@pytest.mark.parametrize(
    ("survey_s", "refills_s", "are_avoided"),
    [
        (None, [0.25] * SLOW_SCANS, True),
        (None, [0.25] * (SLOW_SCANS - 1), False),
        (None, [SLOW_REFILL_S] * SLOW_SCANS, False),
        (None, [0.25, 0.25, 0.001, 0.25, 0.25], False),
        (0.125, [0.25] * SLOW_SCANS, False),
        (0.12, [0.25] * SLOW_SCANS, True),
    ],
)
def test_refills_are_avoided_after_several_in_a_row_were_slow_beside_a_survey(survey_s, refills_s, are_avoided):
    refills = Refills(slots_of("a"))
    if survey_s:
        refills.record(Claim([], 1, is_survey=True), sent_at=-8, now=-8 + survey_s)
    for took_s in refills_s:
        refills.record(Claim([], 1, refill=REFILL), sent_at=0, now=took_s)
        refills.record(Claim([], 1), sent_at=0, now=9)
    assert refills.next_at == (FULL_SCAN_COST_FACTOR * 0.25 if are_avoided else -inf)
