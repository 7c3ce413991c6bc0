"""The policy in which tasks take turns: surveys, the claims between them, and what a refill's jobs imply."""

from math import inf

import pytest

from rota.queue.arguments.validation import PRIORITY_MIN
from rota.queue.claims.claim_cursor import FULL_SCAN_COST_FACTOR, SLOW_SCANS
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import SharedClaim
from rota.queue.limits import Limits
from rota.worker.claiming.by_task import ARRIVAL_S, FRESH_S_MAX, FRESH_S_PER_KIND, ByTask
from rota.worker.claiming.capacity import CLAIM_BYTES
from rota.worker.claiming.events import Claim
from tests.unit.worker.claiming.held_jobs import job, jobs_of
from tests.unit.worker.claiming.parts import TARGET, competition_of, measure, record, request, run, set_due, slots_of

NOTHING = SharedClaim([], {}, {})


def surveyed(*kinds, places, due, running="", now=0, **options):
    """Returns a competition whose survey has found these priorities, and which has so many free places."""
    slots = slots_of(*kinds, places=places + len(running), **options)
    run(slots, running)
    competition = competition_of(slots)
    record(competition, competition.claim(now=now), NOTHING, sent_at=now)
    set_due(competition, due)
    competition.prefetcher.held_back = slots.sharing
    return competition


def asked(claim):
    return [(one.kind, one.free, one.lowest) for one in claim.requests]


def test_the_first_claim_is_a_survey_of_all_kinds_even_those_without_known_jobs():
    slots = slots_of(*"abx", places=3, outside="x")
    claim = competition_of(slots, due={"a": 0}).claim(now=0)
    assert claim == Claim([request("a", 10), request("b", 10)], 3, is_survey=True, completes=True)
    assert ByTask(slots).watched_kinds() == {"a", "b"}


@pytest.mark.parametrize(("kinds", "fresh_s"), [(4, 4 * FRESH_S_PER_KIND), (501, FRESH_S_MAX)])
def test_a_survey_stays_fresh_for_a_time_that_grows_with_its_kinds(kinds, fresh_s):
    competition = surveyed(*map(str, range(kinds)), places=1, due={"0": 0}, now=8)
    assert not competition.claim(now=8 + fresh_s - 0.0001).is_survey
    assert competition.claim(now=8 + fresh_s).is_survey


@pytest.mark.parametrize(
    ("due", "running", "expected"),
    [
        ({"a": 1, "b": 2, "c": 3, "d": 4}, "", dict.fromkeys("abcd")),
        ({"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6}, "", dict.fromkeys("cdef", 2)),
        (dict.fromkeys("abcdef", 0), "", dict.fromkeys("abcd", 0)),
        (dict.fromkeys("abcdef", 0), "b", dict.fromkeys("acde", 0)),
        (dict.fromkeys("abcde", 0) | {"f": inf}, "", dict.fromkeys("abcdf", 0)),
        (dict.fromkeys("abcde", 0) | {"a": 9}, "a" * 10, dict.fromkeys("bcde")),
    ],
    ids=["few kinds", "by priority", "by turn", "by running jobs", "unknown priority", "full kind"],
)
def test_a_claim_for_one_place_includes_the_four_best_kinds_and_overtakes_no_other(due, running, expected):
    kinds = [KindSettings(name, limits=Limits(fleet=99)) for name in "abcdef"]
    claim = surveyed(*kinds, places=1, due=due, running=running).claim(now=0)
    assert [(one.kind, one.lowest) for one in claim.requests] == list(expected.items())
    assert (claim.places, claim.refill, claim.is_survey) == (1, None, False)


def test_a_kind_that_has_only_a_slot_for_urgent_jobs_and_no_such_job_is_left_out():
    urgent = KindSettings("a", cpu_bound=True, urgent_priority=50)
    competition = surveyed(urgent, "b", places=1, due={"a": 49, "b": 0}, running="a", cpus=2)
    assert asked(competition.claim(now=0)) == [("b", 10, None)]


def test_all_due_kinds_are_included_while_they_prefetch():
    competition = surveyed(*"abcdef", places=1, due=dict.fromkeys("abcde", 0), running="f")
    competition.prefetcher.held_back = frozenset()
    measure(competition.prefetcher, "e")
    requests = [*(request(name, 10) for name in "abcd"), request("e", 10, prefetch=TARGET)]
    assert competition.claim(now=0) == Claim(requests, 1, arrivals_s=ARRIVAL_S)


@pytest.mark.parametrize(
    ("places", "due", "running", "expected"),
    [
        (4, {"b": inf}, "", [("b", 10, None)]),
        (4, {"a": 2, "b": 2}, "", [("a", 2, 2), ("b", 2, 2)]),
        (3, {"a": 2, "b": 2}, "", [("a", 2, 2), ("b", 1, 2)]),
        (4, {"a": 2, "b": 2}, "aa", [("b", 3, 2), ("a", 1, 2)]),
        (2, {"a": 0, "b": 0, "c": 0}, "aaa", [("b", 1, 0), ("c", 1, 0), ("a", 1, 0)]),
        (6, {"a": 0, "small": 0}, "", [("a", 4, 0), ("small", 2, 0)]),
        (4, {"a": 2, "b": 2, "c": 1}, "", [("a", 2, 2), ("b", 2, 2)]),
        (4, {"a": 2, "b": 2, "c": 7}, "", [("c", 10, 3), ("a", 2, 2), ("b", 2, 2)]),
        (4, {"a": 1, "b": 2, "c": inf}, "", [("c", 10, 3), ("b", 4, 2)]),
    ],
)
def test_a_refill_gives_each_place_to_the_kind_with_the_fewest_jobs_at_one_priority(places, due, running, expected):
    claim = surveyed(*"abc", KindSettings("small", limit=2), places=places, due=due, running=running).claim(now=0)
    assert asked(claim) == expected
    assert (claim.places, claim.refill.names, claim.completes) == (places, {"a", "b", "c", "small"}, True)


@pytest.mark.parametrize("due", [{"a": inf, "b": inf}, {"a": 0, "c": 0}])
def test_kinds_in_an_unknown_order_or_with_limits_need_the_general_claim(due):
    competition = surveyed("a", "b", KindSettings("c", cpu_bound=True), places=2, due=due, cpus=10)
    expected = Claim([request(name, 10) for name in due], 2, arrivals_s=ARRIVAL_S, completes=True)
    assert competition.claim(now=0) == expected


def test_slow_refills_give_way_to_the_general_claim_for_a_while():
    competition = surveyed("a", "b", places=1, due={"a": 0}, now=100)
    refill = competition.claim(now=100)
    for _ in range(SLOW_SCANS):
        record(competition, refill, SharedClaim(jobs_of("a"), {}, {}), sent_at=95, now=95.25)
    assert 95 + FULL_SCAN_COST_FACTOR * 0.25 == 100
    assert competition.claim(now=99.9).refill is None
    assert competition.claim(now=100).refill is not None


def test_each_claim_looks_for_the_jobs_that_arrived_since_the_last_one_that_looked():
    competition = surveyed("a", "b", places=1, due={"a": 0}, now=8)
    claim = competition.claim(now=8.001)
    assert claim.arrivals_s == pytest.approx(0.001 + ARRIVAL_S)
    record(competition, claim, SharedClaim(jobs_of("a"), {}, {}), sent_at=8.001, now=8.002)
    assert competition.claim(now=8.003).arrivals_s == pytest.approx(0.002 + ARRIVAL_S)


@pytest.mark.parametrize(("got", "arrivals", "looks"), [("", {"b": 5}, False), ("a", {"b": 5}, True)])
def test_new_jobs_keep_a_place_empty_for_one_claim_only(got, arrivals, looks):
    competition = surveyed("a", "b", places=1, due={"a": 0})
    record(competition, competition.claim(now=0), SharedClaim(jobs_of(got), {}, {}, arrivals))
    claim = competition.claim(now=0.001)
    assert (claim.is_survey, claim.arrivals_s is not None) == (False, looks)
    if not looks:
        record(competition, claim, SharedClaim(jobs_of("b", 5), {}, {}), sent_at=0.001)
        assert competition.claim(now=0.002).arrivals_s == pytest.approx(0.002 + ARRIVAL_S)


@pytest.mark.parametrize(("due", "surveys"), [({"a": 0, "b": 0}, True), ({"a": 0}, False)])
def test_an_empty_refill_leads_to_a_survey_if_its_kinds_may_have_less_urgent_jobs(due, surveys):
    competition = surveyed("a", "b", places=2, due=due)
    record(competition, competition.claim(now=0), NOTHING)
    competition.due.mark("a")
    assert competition.claim(now=0).is_survey is surveys


@pytest.mark.parametrize(
    ("places", "lowest", "jobs", "arrivals", "left"),
    [
        (4, 3, [job("a", 5), job("a", 4), *jobs_of("bb", 3)], {}, {"a": 4, "b": 3}),
        (4, 3, [job("a", 5), *jobs_of("bb", 3)], {}, {"a": 2, "b": 3}),
        (4, 3, jobs_of("aab", 5), {}, {"a": 5, "b": 2}),
        (3, 3, jobs_of("aa", 5), {}, {"a": 5, "b": 2}),
        (3, 3, jobs_of("aab", 5), {}, {"a": 5, "b": 5}),
        (2, 3, jobs_of("aa", 5), {}, {"a": 5, "b": 6}),
        (4, 3, [], {"c": 5, "d": 4}, {"a": 4, "b": 4, "c": 5, "d": 4}),
        (4, 3, [], {"c": 1}, {"a": 2, "b": 2, "c": 1}),
        (4, None, [], {"c": 8}, {"a": 7, "b": 6, "c": 8}),
        (4, None, jobs_of("abb", 5), {}, {"b": 5}),
        (4, PRIORITY_MIN + 1, [], {}, {"a": PRIORITY_MIN, "b": PRIORITY_MIN}),
        (4, PRIORITY_MIN, [], {}, {}),
        (4, 3, [job("a", 5, payload="x" * (CLAIM_BYTES // 2))], {}, {"a": 5, "b": 6}),
    ],
)
def test_a_kind_that_left_places_of_a_refill_empty_has_no_job_at_the_priorities_read(
    places, lowest, jobs, arrivals, left
):
    competition = competition_of(slots_of(*"abcd", places=4), due={"a": 9, "b": 6})
    refill = Claim([request(name, 2, lowest=lowest) for name in "ab"], places, refill=KindGroups(()))
    served = record(competition, refill, SharedClaim(jobs, {}, {}, arrivals))
    assert competition.due.highest == left
    assert [one.kind for one in served for _ in range(one.free)] == [one.kind for one in jobs]
