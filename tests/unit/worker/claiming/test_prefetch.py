"""How many jobs a worker prefetches, when they start, and when they are given back. Time is virtual."""

from math import inf
from uuid import UUID

import pytest

from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob
from rota.queue.limits import Limits, Rate
from rota.queue.pause import paused_of
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.prefetch import RETURN_MAX_S, SAMPLE_RUNS, WAIT_MAX_S, Prefetcher

NOW = 1000.0


def jobs(count, *, first=0):
    return [
        ClaimedJob(Lease(UUID(int=number), 1), "work", None, "null", 0, 1, 3, 0.0, 0.0, None, None, None)
        for number in range(first, first + count)
    ]


def measured(*, per_s=1610, runs=SAMPLE_RUNS, allowances=None, **options):
    """Returns a prefetcher whose kind has ended runs at this rate until NOW."""
    kind = KindSettings("work", **{"limit": 10, **options})
    prefetcher = Prefetcher(Slots({"work": kind}, cpus=8, allowances=allowances or {}))
    for left in range(runs, -1, -1):
        prefetcher.record_ends("work", 1, now=NOW - left / per_s)
    return prefetcher


def requests(prefetcher, *, now=NOW):
    return prefetcher.extend(prefetcher.slots.requests(["work"]), among=["work"], now=now)


def asked(prefetcher, *, now=NOW):
    return [(request.free, request.prefetch) for request in requests(prefetcher, now=now)]


def claim(prefetcher, reply):
    for_slots = prefetcher.receive(requests(prefetcher), reply, {"work": reply}, sent_at=NOW, now=NOW)
    prefetcher.slots.held.add_running(for_slots)


def end(prefetcher, count):
    held = prefetcher.slots.held
    held.remove(held.jobs("task")[:count])


def end_and_start(prefetcher, count):
    end(prefetcher, count)
    return [job for start in prefetcher.take("work") for job in start.jobs]


@pytest.mark.parametrize(
    ("limit", "per_s", "prefetch"),
    [(10, 1610, 40), (10, 260, 6), (10, 240, 0), (10, 2, 0), (2, 100_000, 100), (100, 100_000, 100), (900, 1e5, 0)],
)
def test_the_number_to_prefetch_follows_the_rate(limit, per_s, prefetch):
    assert asked(measured(limit=limit, per_s=per_s)) == [(limit, prefetch)]


def test_nothing_is_prefetched_without_a_recent_measurement():
    assert asked(measured(runs=SAMPLE_RUNS - 1)) == [(10, 0)]
    prefetcher, later = measured(), NOW + 2 * WAIT_MAX_S
    assert asked(prefetcher, now=later) == [(10, 0)]
    prefetcher.record_ends("work", 1, now=later)
    assert asked(prefetcher, now=later) == [(10, 0)]


@pytest.mark.parametrize(
    "options",
    [
        {"limit": 1},
        {"max_tries": 1},
        {"limits": Limits(fleet=99)},
        {"limits": Limits(tenant=99)},
        {"limits": Limits(rate=Rate(1000, 1))},
        {"cpu_bound": True},
        {"exec": ("ffmpeg",)},
        {"allowances": {"work": lambda: 99}},
    ],
)
def test_kinds_with_exact_limits_are_not_prefetched(options):
    assert [prefetch for _, prefetch in asked(measured(**options))] == [0]


def test_prefetched_jobs_start_in_order_and_within_the_limit():
    prefetcher = measured()
    claim(prefetcher, jobs(50))
    assert (sum(prefetcher.slots.running.values()), prefetcher.take("work"), asked(prefetcher)) == (10, [], [])
    assert end_and_start(prefetcher, 10) + end_and_start(prefetcher, 9) == jobs(19, first=10)
    assert asked(prefetcher) == []
    assert end_and_start(prefetcher, 8) == jobs(8, first=29)
    assert asked(prefetcher) == [(0, 27)]
    claim(prefetcher, jobs(27, first=50))
    assert end_and_start(prefetcher, 10) + end_and_start(prefetcher, 10) == jobs(20, first=37)
    assert sum(prefetcher.slots.running.values()) == 10


def test_after_a_short_reply_the_next_claim_waits_for_a_free_slot():
    prefetcher = measured()
    claim(prefetcher, jobs(11))
    assert asked(prefetcher) == []
    end_and_start(prefetcher, 3)
    assert asked(prefetcher) == [(2, 40)]
    claim(prefetcher, jobs(2, first=11))
    end(prefetcher, 1)
    assert asked(prefetcher) == [(1, 0)]


def test_jobs_that_get_no_slot_in_time_are_given_back():
    prefetcher = measured()
    claim(prefetcher, jobs(50))
    assert prefetcher.next_expiry() == NOW + WAIT_MAX_S
    assert prefetcher.expire(now=NOW + WAIT_MAX_S / 2) == []
    assert prefetcher.expire(now=NOW + WAIT_MAX_S) == jobs(40, first=10)
    assert (prefetcher.next_expiry(), asked(prefetcher)) == (inf, [])


def test_no_later_job_overtakes_those_that_are_given_back():
    prefetcher, later = measured(), NOW + WAIT_MAX_S
    claim(prefetcher, jobs(50))
    for _ in range(2):
        end_and_start(prefetcher, 10)
    in_flight = requests(prefetcher)
    prefetcher.expire(now=later)
    reply = jobs(20, first=50)
    prefetcher.receive(in_flight, reply, {"work": reply}, sent_at=NOW, now=later)
    assert prefetcher.expire(now=later) == jobs(20, first=50)
    assert prefetcher.returning(now=later) == ["work"]
    assert prefetcher.returning(now=later + RETURN_MAX_S) == []
    prefetcher.returned(["work"])
    assert prefetcher.returning(now=later) == []


@pytest.mark.parametrize(("name", "value"), [("open", False), ("paused", paused_of(["kind:work"]))])
def test_a_shutdown_or_a_pause_gives_back_everything(name, value):
    prefetcher = measured()
    claim(prefetcher, jobs(50))
    setattr(prefetcher.slots, name, value)
    assert asked(prefetcher) == []
    assert prefetcher.expire(now=NOW) == jobs(40, first=10)


def test_a_removed_job_does_not_start():
    prefetcher = measured()
    claim(prefetcher, jobs(12))
    assert prefetcher.remove([UUID(int=3), UUID(int=10)]) == jobs(1, first=10)
    assert prefetcher.jobs() == jobs(1, first=11)
    prefetcher.remove([UUID(int=11)])
    assert prefetcher.next_expiry() == inf
