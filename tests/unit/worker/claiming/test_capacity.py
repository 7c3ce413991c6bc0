"""The room within a worker's limits: CPU slots and their reserve, dynamic limits, and the budget."""

from math import inf

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, ClaimRequest, FullKind
from rota.queue.limits import Limits, Rate
from rota.queue.pause import Paused
from rota.worker.claiming.capacity import ALL_LIMITS, CLAIM_BYTES, CLAIM_MAX, Slots, at_least, may_be_cut_short
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.plain import PlainClaims, divide
from rota.worker.claiming.prefetch import Prefetcher
from tests.unit.worker.claiming import parts
from tests.unit.worker.claiming.held_jobs import job
from tests.unit.worker.claiming.parts import run, slots_of


def cpu_bound_kind(name: str, *, cpus: int, urgent: int | None = None) -> KindSettings:
    return KindSettings(name, limit=cpus, cpu_bound=True, urgent_priority=urgent)


def claim_requests(slots, among=None):
    return divide(slots.requests(name for name in slots.line if name in (among or slots.kinds)), slots)


def end(slots, kind):
    slots.held.remove([job for job in slots.held.jobs("task") if job.kind == kind][:1])


def by_kind(claim_requests: list[ClaimRequest]) -> dict[str, tuple[int, int | None]]:
    return {request.kind: (request.free, request.lowest) for request in claim_requests}


@given(
    st.integers(1, 3000),
    st.integers(-2, 2) | st.integers(-3000, 3000),
    st.integers(0, 3000) | st.none(),
    st.sampled_from(["open", "closed", "paused"]),
    st.booleans(),
)
def test_a_kind_has_room_for_a_batch_while_half_of_a_full_claim_is_free(
    limit: int, beyond: int, allowance: int | None, how: str, by_cpu: bool
) -> None:
    kind = KindSettings("a", limit=limit, cpu_bound=by_cpu, urgent_priority=5 if by_cpu else None)
    running = min(max(0, limit - min(limit, CLAIM_MAX) // 2 + beyond), limit)
    slots = Slots({"a": kind}, cpus=5000, open=how != "closed")
    slots.held.add_running(job("a") for _ in range(running))
    slots.paused = Paused(kinds=frozenset({"a"} if how == "paused" else ()))
    if allowance is not None:
        slots.allowances["a"] = lambda: allowance
    free = sum(request.free for request in claim_requests(slots))
    # A request is capped at a full claim, so it still shows whether half of one is free.
    plain = PlainClaims(slots, DueJobs("a"), Prefetcher(slots))
    assert plain.has_batch("a", now=0) == (2 * free >= min(limit, CLAIM_MAX))


def test_cpu_bound_kinds_share_the_cpu_slots() -> None:
    slots = Slots(
        {name: cpu_bound_kind(name, cpus=4) for name in "ab"} | {"mail": KindSettings("mail", limit=10)}, cpus=4
    )
    assert by_kind(claim_requests(slots)) == {"a": (2, None), "b": (2, None), "mail": (10, None)}
    slots.held.add_running([job("a"), job("a"), job("b")])
    assert sum(free for name, (free, _) in by_kind(claim_requests(slots)).items() if name != "mail") == 1
    slots.held.add_running([job("b")])
    assert by_kind(claim_requests(slots)) == {"mail": (10, None)}
    end(slots, "a")
    assert sum(free for name, (free, _) in by_kind(claim_requests(slots)).items() if name != "mail") == 1


def test_the_last_cpu_slot_rotates_between_kinds() -> None:
    slots = Slots({name: cpu_bound_kind(name, cpus=1) for name in "abc"}, cpus=1)
    for now, name in enumerate("abca"):
        assert by_kind(claim_requests(slots)) == {name: (1, None)}
        slots.had_turn(name, now=now)


def test_a_cpu_bound_kind_that_is_not_requested_takes_no_share() -> None:
    slots = Slots({name: cpu_bound_kind(name, cpus=4) for name in "ab"}, cpus=4)
    assert by_kind(claim_requests(slots, {"b"})) == {"b": (4, None)}


def test_a_quarter_of_the_cpu_slots_is_reserved_for_urgent_jobs() -> None:
    slots = Slots({"a": cpu_bound_kind("a", cpus=8, urgent=50), "b": cpu_bound_kind("b", cpus=8)}, cpus=8)
    assert by_kind(claim_requests(slots, {"a"})) == {"a": (6, None)}
    slots.held.add_running([job("b") for _ in range(6)])
    assert by_kind(claim_requests(slots)) == {"a": (2, 50)}
    slots.held.add_running([job("a", 50)])
    assert by_kind(claim_requests(slots)) == {"a": (1, 50)}
    slots.held.add_running([job("a", 50)])
    assert claim_requests(slots) == []
    end(slots, "b")
    # Seven jobs run, and six slots are for any job. The free slot stays reserved.
    assert by_kind(claim_requests(slots)) == {"a": (1, 50)}


@pytest.mark.parametrize(("cpus", "kept"), [(1, 0), (2, 1), (3, 1), (4, 1), (8, 2), (64, 16)])
def test_the_reserve_grows_with_the_cpu_count(cpus: int, kept: int) -> None:
    slots = Slots({"a": cpu_bound_kind("a", cpus=cpus, urgent=50)}, cpus=cpus)
    assert by_kind(claim_requests(slots)) == {"a": (cpus - kept, None)}


@given(
    cpus=st.integers(1, 9),
    steps=st.lists(st.tuples(st.sampled_from("abc"), st.booleans(), st.sampled_from([0, 60])), max_size=60),
)
def test_cpu_slots_are_never_exceeded_and_the_reserve_is_only_for_urgent_jobs(
    cpus: int, steps: list[tuple[str, bool, int]]
) -> None:
    kinds = {
        "a": cpu_bound_kind("a", cpus=cpus, urgent=50),
        "b": cpu_bound_kind("b", cpus=cpus),
        "c": cpu_bound_kind("c", cpus=cpus, urgent=50),
    }
    slots = Slots(kinds, cpus=cpus)
    kept = max(1, cpus // 4) if cpus > 1 else 0
    running: list[ClaimedJob] = []
    for kind, claims, priority in steps:
        if claims:
            for request in claim_requests(slots):
                jobs = [job(request.kind, priority) for _ in range(request.free)]
                jobs = [one for one in jobs if request.lowest is None or one.priority >= request.lowest]
                slots.held.add_running(jobs)
                running += jobs
        elif ended := [one for one in running if one.kind == kind]:
            running.remove(ended[0])
            end(slots, kind)
        assert len(running) == sum(slots.running.values()) <= cpus
        assert sum(one.priority < 50 for one in running) <= cpus - kept


def test_an_allowance_bounds_a_kind_and_may_change() -> None:
    slots = Slots({"cut": KindSettings("cut", limit=10), "mail": KindSettings("mail", limit=10)})
    allowed = 0
    slots.allowances["cut"] = lambda: allowed
    assert by_kind(claim_requests(slots)) == {"mail": (10, None)}
    assert slots.free_kinds() == ["mail"]
    allowed = 3
    slots.held.add_running([job("cut")])
    assert by_kind(claim_requests(slots, {"cut"})) == {"cut": (2, None)}
    allowed = 50
    assert by_kind(claim_requests(slots, {"cut"})) == {"cut": (9, None)}
    allowed = 1
    assert claim_requests(slots, {"cut"}) == []


def test_requests_carry_the_fleet_wide_limits() -> None:
    limits = Limits(fleet=3, fair=True)
    (request,) = Slots({"a": KindSettings("a", limits=limits)}).requests("a")
    assert request.limits == limits


def test_a_request_carries_the_settings_of_its_kind_and_the_number_of_its_running_jobs():
    slots = slots_of(KindSettings("a", limit=5, lease_s=7.0, max_tries=4))
    assert slots.request("a") == ClaimRequest("a", 5, 7.0, 4)
    run(slots, "aa")
    assert slots.request("a") == ClaimRequest("a", 3, 7.0, 4, running=2)


@pytest.mark.parametrize(("lowest", "expected"), [(None, 5), (4, 5), (6, 6)])
def test_a_lowest_priority_is_only_ever_raised(lowest, expected):
    assert at_least(parts.request("a", 1, lowest=lowest), 5) == parts.request("a", 1, lowest=expected)


@pytest.mark.parametrize(("size", "expected"), [(CLAIM_BYTES // 4 - 1, False), (CLAIM_BYTES // 4, True)])
def test_a_claim_may_have_been_cut_short_from_half_of_its_size_limit(size, expected):
    assert may_be_cut_short([job("a", payload="x" * size)] * 2) is expected


def test_the_last_payload_of_a_kind_is_remembered_only_if_a_full_claim_of_them_would_be_too_large():
    slots, fits = slots_of("a"), CLAIM_BYTES // CLAIM_MAX
    small, large = job("a", payload="x" * fits), job("a", payload="x" * (fits + 1))
    slots.record_payloads({"a": [small, small, large]})
    assert slots.payload_bytes == {"a": fits + 1}
    slots.record_payloads({"a": [large, large, small]})
    assert slots.payload_bytes == {}


def test_only_urgent_requests_divide_the_reserved_cpu_slots():
    slots = slots_of(*(cpu_bound_kind(name, cpus=8, urgent=50) for name in "ab"), cpus=8)
    urgent = [parts.request(name, 8, lowest=50) for name in "ab"]
    assert slots.cpu_shares(urgent) == {"a": 4, "b": 4}
    assert slots.cpu_shares([parts.request("a", 1), urgent[1]]) == {"a": 1, "b": 5}


def test_no_cpu_slot_is_reserved_without_an_urgent_priority():
    assert slots_of(cpu_bound_kind("a", cpus=8), cpus=8).cpus_reserved == 0


# The budget


def test_kinds_share_the_budget_from_when_their_limits_could_exceed_it():
    slots = slots_of(KindSettings("a", limit=2), KindSettings("b", limit=2), "x", places=4, outside="x")
    run(slots, "abx")
    assert slots.sharing == set()
    for limit in (3, 1):
        slots.put_kind(KindSettings("b", limit=limit))
        assert (slots.sharing, slots.free_places()) == ({"a", "b"}, 2)


def test_a_further_kind_has_the_next_turn_and_the_others_keep_their_order():
    slots = slots_of("c", "b", "a")
    slots.had_turn("a", now=5)
    slots.put_kind(KindSettings("d"))
    assert list(slots.line.items()) == [("d", -inf), ("b", -inf), ("c", -inf), ("a", 5)]


@pytest.mark.parametrize(
    ("running", "state", "free", "is_full"),
    [
        ("aaa", {}, 1, False),
        ("aaaa", {}, 0, True),
        ("aaaaa", {}, 0, True),
        ("aaaa", {"in_reserve": {"a"}}, 1, False),
        ("aaaa", {"unknown_waits": 2}, 2, False),
        ("a", {"unknown_waits": 2}, 4, False),
        ("aaaa", {"spare_places": 3}, 3, True),
        ("a", {"claiming_places": 3}, 0, False),
        ("", {"open": False}, 4, True),
    ],
)
def test_spare_and_claimed_places_change_the_room_but_not_what_other_workers_are_told(running, state, free, is_full):
    slots = slots_of(*"abx", places=4, outside="x", **state)
    run(slots, running)
    assert (slots.free_places(), slots.room("b", ALL_LIMITS), slots.is_full("b")) == (free, free, is_full)
    assert (slots.room("x", ALL_LIMITS), slots.is_full("x")) == (10, not slots.open)


def test_a_kind_without_a_slot_of_its_own_is_full():
    slots = slots_of(KindSettings("a", limit=1))
    assert not slots.is_full("a")
    run(slots, "a")
    assert slots.is_full("a")


def test_a_poll_learns_which_kinds_lack_only_a_place_and_the_lowest_priority_in_one():
    limited = [KindSettings("fleet", limits=Limits(fleet=9)), KindSettings("rate", limits=Limits(rate=Rate(9)))]
    urgent = cpu_bound_kind("urgent", cpus=2, urgent=50)
    slots = slots_of(KindSettings("a", limit=1), "b", "x", urgent, *limited, places=3, outside=["x"], cpus=2)
    slots.held.add_running([job("x", -9), job("urgent", 7), job("b", 4)])
    assert slots.short_of_places() == []
    run(slots, "b", 5)
    assert slots.short_of_places() == [FullKind("a", 1, 4), FullKind("b", 3, 4)]


def test_places_that_only_a_claim_has_taken_cannot_be_yielded():
    assert slots_of("a", places=2, claiming_places=2).short_of_places() == []
