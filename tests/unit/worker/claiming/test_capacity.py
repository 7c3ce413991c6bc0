"""Shared CPU slots, their reserve for urgent jobs, and dynamic limits."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, ClaimRequest, Release
from rota.queue.limits import Limits, Rate
from rota.queue.pause import Paused
from rota.worker.claiming.capacity import CLAIM_MAX, Slots
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.plain import PlainClaims, divide
from rota.worker.claiming.prefetch import Prefetcher
from rota.worker.completions.transitions import give_back_unstarted, starts_too_late
from tests.unit.worker.claiming.held_jobs import job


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


# Jobs that start late


def test_a_job_does_not_start_with_less_than_half_of_its_lease() -> None:
    assert not starts_too_late(left_s=300.0, lease_s=300.0)
    assert not starts_too_late(left_s=150.0, lease_s=300.0)
    assert starts_too_late(left_s=149.9, lease_s=300.0)
    assert starts_too_late(left_s=-5.0, lease_s=300.0)


def test_an_unstarted_job_is_removed_from_its_rate_limit() -> None:
    claimed = job("a")
    lease = claimed.lease
    assert give_back_unstarted(claimed, kind=KindSettings("a")) == Release(lease)
    limited = KindSettings("a", limits=Limits(rate=Rate(5, per_s=60.0)))
    assert give_back_unstarted(claimed, kind=limited) == Release(lease, unstart_s=60.0)
