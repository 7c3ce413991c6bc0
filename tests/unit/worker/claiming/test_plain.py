"""The plain claim: how many jobs of which kinds it asks for, and what follows from its reply."""

from math import inf

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimRequest, FullKind
from rota.queue.limits import Limits
from rota.queue.pause import Paused
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.capacity import CLAIM_BYTES, CLAIM_MAX, Slots
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Claim
from rota.worker.claiming.plain import PlainClaims, divide
from rota.worker.claiming.prefetch import Prefetcher
from tests.unit.worker.claiming.held_jobs import by_kind, job, jobs_of
from tests.unit.worker.claiming.parts import TARGET, measure, request, run, slots_of


def kinds(**limits):
    return {name: KindSettings(name, limit=limit, max_tries=2, lease_s=60.0) for name, limit in limits.items()}


def plain(slots, due=None):
    return PlainClaims(slots, due or DueJobs(slots.kinds), Prefetcher(slots))


def free(slots):
    claim = plain(slots).claim(list(slots.kinds), now=0)
    return {request.kind: request.free for request in claim.requests} if claim else {}


def test_claim_requests_match_the_free_slots():
    slots = Slots(kinds(a=2, b=5, off=0))
    claim = plain(slots).claim(list(slots.kinds), now=0)
    assert claim.requests == [ClaimRequest("a", 2, 60.0, 2), ClaimRequest("b", 5, 60.0, 2)]
    assert slots.free_kinds() == ["a", "b"]
    first, *_ = slots.held.add_running([job("a", 3), job("a", 2), job("b")])
    assert (free(slots), slots.free_kinds(), slots.full_kinds(["b"])) == ({"b": 4}, ["b"], [FullKind("a", 2, 2)])
    slots.held.remove([first])
    assert (free(slots), slots.running) == ({"a": 1, "b": 4}, {"a": 1, "b": 1})


def test_paused_kinds_are_not_claimed_and_no_job_yields_to_them():
    slots = Slots(kinds(a=2, b=5), paused=Paused(kinds=frozenset({"a", "z"})))
    slots.held.add_running([job("a")])
    assert (free(slots), slots.free_kinds(), slots.full_kinds(["b"])) == ({"b": 5}, ["b"], [])
    assert not plain(slots).has_batch(["a"], now=0)
    assert plain(slots).has_batch(["b"], now=0)
    slots.paused = Paused(all=True)
    assert free(slots) == {}
    slots.paused = Paused(tenants=frozenset({"a"}))
    assert free(slots) == {"a": 1, "b": 5}


def test_nothing_is_claimed_while_pauses_are_unknown():
    slots = Slots(kinds(a=2), paused=None)
    assert (free(slots), slots.free_kinds()) == ({}, [])


def test_a_stopping_worker_claims_nothing():
    slots = Slots(kinds(a=2), open=False)
    assert (free(slots), slots.free_kinds()) == ({}, [])


def test_kinds_with_fleet_wide_limits_and_webhooks_have_statements_of_their_own():
    limited = {"limited": KindSettings("limited", limits=Limits(fleet=1))}
    slots = Slots(kinds(a=1, b=1, competing=1, **{WEBHOOK_KIND: 1}) | limited)
    slots.had_turn("a", now=0)
    assert plain(slots).groups(without=["competing"]) == [["b", "a"], ["limited"], [WEBHOOK_KIND]]


def test_only_a_kind_that_got_all_its_jobs_may_have_more():
    slots, due = Slots(kinds(a=1, b=2, c=1)), DueJobs("abc")
    claims, a, b = plain(slots, due), job("a"), job("b")
    full = claims.record(claims.claim("abc", now=0), [a, b], {"a": [a], "b": [b]}, now=0)
    assert (full, due.highest) == ({"a"}, {"a": inf})


def test_large_payloads_make_the_next_claim_smaller():
    slots, due = Slots(kinds(a=100)), DueJobs("a")
    claims, jobs = plain(slots, due), [job("a", payload="x" * (CLAIM_BYTES // 2))]
    slots.record_payloads({"a": jobs})
    assert claims.record(claims.claim("a", now=0), jobs, {"a": jobs}, now=0) == {"a"}, "it may have been cut short"
    assert free(slots) == {"a": 2}


def test_a_kind_with_many_slots_does_not_crowd_out_others() -> None:
    asked = free(Slots(kinds(huge=100_000, big=5000, small=10, one=1)))
    assert (asked["one"], asked["small"]) == (1, 10)
    assert asked["huge"] >= 400
    assert asked["big"] >= 400
    assert sum(asked.values()) <= CLAIM_MAX


@given(st.lists(st.integers(0, 3000), max_size=40))
def test_every_kind_with_free_slots_gets_a_fair_share(limits: list[int]) -> None:
    slots = Slots(kinds(**{f"k{number}": limit for number, limit in enumerate(limits)}))
    asked = free(slots)
    assert set(asked) == set(slots.free_kinds()) == {f"k{number}" for number, limit in enumerate(limits) if limit}
    assert all(0 < count <= slots.kinds[name].limit for name, count in asked.items())
    assert sum(asked.values()) == min(CLAIM_MAX, sum(limits))
    shares = sorted(asked.values())
    cut = [count for name, count in asked.items() if count < slots.kinds[name].limit]
    assert all(count >= shares[-1] - 1 for count in cut), "one that wants more has less than another"


def test_each_kind_gets_one_job_if_there_are_more_kinds_than_a_claim_holds() -> None:
    assert set(free(Slots(kinds(**{f"k{number}": 5 for number in range(1500)}))).values()) == {1}


@pytest.mark.parametrize(("running", "expected"), [("bb", True), ("bbb", False)])
def test_half_of_the_budget_is_a_batch(running, expected):
    slots = slots_of("a", "b", places=4)
    run(slots, running)
    assert plain(slots).has_batch("a", now=0) is expected


def test_a_reserved_cpu_slot_counts_towards_a_batch_and_a_kind_that_is_off_has_none():
    slots = slots_of(KindSettings("a", limit=2, cpu_bound=True, urgent_priority=5), KindSettings("b", limit=0), cpus=2)
    run(slots, "a")
    assert (plain(slots).has_batch("b", now=0), plain(slots).has_batch("ba", now=0)) == (False, True)


def test_a_full_kind_is_claimed_for_jobs_to_prefetch():
    slots = slots_of(KindSettings("a", limit=2))
    claims = PlainClaims(slots, DueJobs("a"), prefetcher := Prefetcher(slots))
    run(slots, "aa")
    measure(prefetcher, "a")
    assert claims.has_batch("a", now=0)
    assert claims.claim("a", now=0) == Claim([request("a", 0, prefetch=TARGET)])


def test_a_short_urgent_claim_leaves_only_less_urgent_jobs():
    slots, due = slots_of("a"), DueJobs("a")
    assert plain(slots, due).record(Claim([request("a", 2, lowest=50)]), [], {}, now=0) == set()
    assert due.highest == {"a": 49}


def test_a_kind_has_had_its_turn_if_it_had_a_free_slot_or_got_a_job():
    slots, jobs = slots_of(*"abc"), jobs_of("b")
    claim = Claim([request("a", 1), request("b", 0, prefetch=5), request("c", 0, prefetch=5)])
    plain(slots).record(claim, jobs, by_kind(jobs), now=7)
    assert slots.line == {"a": 7, "b": 7, "c": -inf}


def test_the_kinds_of_the_budget_share_its_free_places():
    requests = [request("c", 4), request("b", 3), request("a", 2), request("x", 9)]
    divided = divide(requests, slots_of(*"abcx", places=4, outside="x"))
    assert divided == [request("a", 2), request("b", 2), request("x", 9)]


@pytest.mark.parametrize(("size", "expected"), [(CLAIM_BYTES // 7, 3), (2 * CLAIM_BYTES, 1)])
def test_each_kind_gets_an_equal_share_of_a_claims_bytes_and_at_least_one_job(size, expected):
    assert free(Slots(kinds(a=100, b=100), payload_bytes={"a": size})) == {"a": expected, "b": 100}
