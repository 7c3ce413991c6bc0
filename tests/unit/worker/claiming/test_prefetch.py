"""How many jobs a worker prefetches, when they start, and when they are given back. Time is virtual."""

from math import inf
from uuid import UUID

import pytest

from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, Finish, Outcome, Release
from rota.queue.limits import Limits, Rate
from rota.queue.pause import paused_of
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Start
from rota.worker.claiming.prefetch import (
    RETURN_MAX_S,
    SAMPLE_RUNS,
    SPREAD,
    WAIT_MAX_S,
    Prefetcher,
    give_back,
    is_given_back,
)
from tests.unit.worker.claiming.held_jobs import by_kind, jobs_of
from tests.unit.worker.claiming.parts import TARGET, measure, request, run, slots_of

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


def test_a_job_that_is_given_back_is_told_apart_from_other_completions():
    (one,) = jobs(1)
    assert give_back(one) == Release(one.lease, unstart_s=0.0)
    writes = [give_back(one), Release(one.lease), Release(one.lease, unstart_s=1.0), Finish(one.lease, Outcome.DONE)]
    assert list(map(is_given_back, writes)) == [True, False, False, False]


# The pace


def prefetcher_of(*kinds, short="", held_back="", **options):
    """Returns a prefetcher whose kinds had their turns at time 0, and whose `short` kinds were measured until then."""
    prefetcher = Prefetcher(slots_of(*kinds, **options), held_back=frozenset(held_back))
    for kind in list(prefetcher.slots.line):
        prefetcher.slots.had_turn(kind, now=0)
    measure(prefetcher, short)
    return prefetcher


def to_prefetch(prefetcher, *, now=0):
    return prefetcher.extend([request("a", 1)], among="a", now=now)[0].prefetch


@pytest.mark.parametrize(
    ("kind", "places"),
    [(KindSettings("a", at_most_once=True), 0), (KindSettings(WEBHOOK_KIND), 0), (KindSettings("a"), 1)],
)
def test_at_most_once_jobs_webhooks_and_a_concurrency_of_one_are_not_prefetched(kind, places):
    assert not prefetcher_of(kind, short=[kind.name], places=places).is_short(kind.name, now=0)


@pytest.mark.parametrize(("limit", "runs", "expected"), [(64, 100, 40), (65, 100, 0), (400, 999, 100), (401, 999, 0)])
def test_jobs_of_over_40_ms_and_limits_of_over_400_are_not_prefetched(limit, runs, expected):
    prefetcher = prefetcher_of(KindSettings("a", limit=limit))
    prefetcher.record_ends("a", 1, now=-1 / 16)
    prefetcher.record_ends("a", runs, now=0)
    assert to_prefetch(prefetcher) == expected


def test_each_sample_of_runs_gives_a_new_rate_and_takes_some_time():
    prefetcher = prefetcher_of("a", short="a")
    prefetcher.record_ends("a", SAMPLE_RUNS - 1, now=1 / 64)
    assert to_prefetch(prefetcher) == TARGET
    prefetcher.record_ends("a", 1, now=1 / 32)
    prefetcher.record_ends("a", SAMPLE_RUNS, now=1 / 32)
    assert to_prefetch(prefetcher) == 2 * TARGET


@pytest.mark.parametrize(("now", "is_fresh"), [(WAIT_MAX_S, True), (WAIT_MAX_S + 0.001, False)])
def test_a_measurement_ends_with_the_first_long_pause(now, is_fresh):
    prefetcher = prefetcher_of("a", short="a")
    assert (prefetcher.is_short("a", now=now), to_prefetch(prefetcher, now=now)) == (is_fresh, TARGET * is_fresh)
    prefetcher.record_ends("a", 1, now=now)
    assert (prefetcher.is_short("a", now=now), prefetcher.is_active("a")) == (is_fresh, is_fresh)


@pytest.mark.parametrize(("held", "missing", "is_low"), [(20, 20, True), (21, 19, False), (41, 0, False)])
def test_a_kind_runs_low_when_half_of_its_jobs_are_missing(held, missing, is_low):
    prefetcher = prefetcher_of("a", short="a")
    prefetcher.slots.held.add_prefetched("a", jobs_of("a" * held), sent_at=0, now=0)
    assert (to_prefetch(prefetcher), prefetcher.runs_low("a", now=0)) == (missing, is_low)
    assert prefetcher.extend([], among="a", now=0) == [request("a", 0, prefetch=missing)] * is_low


def receive(prefetcher, requests, reply, *, sent_at=0, now=0):
    return prefetcher.receive(requests, reply, by_kind(reply), sent_at=sent_at, now=now)


@pytest.mark.parametrize(
    ("free", "got", "is_active", "prefetch"),
    [
        (2, 5, True, TARGET - 3),
        (2, 4, False, TARGET - 2),
        (2, 2, False, 0),
        (2, 1, False, TARGET),
        (0, 0, False, TARGET),
    ],
)
def test_a_short_reply_makes_a_kind_inactive_and_one_that_fills_only_the_slots_ends_its_prefetching(
    free, got, is_active, prefetch
):
    prefetcher = prefetcher_of("a", "b", short="a")
    own, other = jobs_of("a" * got), jobs_of("b")
    assert receive(prefetcher, [request("b", 1), request("a", free, prefetch=3)], other + own) == other + own[:free]
    assert prefetcher.jobs() == own[free:]
    assert (prefetcher.is_active("a"), prefetcher.is_short("a", now=0)) == (is_active, is_active)
    assert (to_prefetch(prefetcher), prefetcher.is_active("b")) == (prefetch, False)


@pytest.mark.parametrize(("held_back", "is_short"), [("", False), ("a", True)])
def test_a_kind_that_is_held_back_forgets_its_short_reply_with_the_next_sample(held_back, is_short):
    prefetcher = prefetcher_of("a", short="a", places=2, held_back=held_back)
    receive(prefetcher, [request("a", 0, prefetch=3)], [])
    prefetcher.record_ends("a", SAMPLE_RUNS, now=1 / 16)
    assert prefetcher.is_short("a", now=1 / 16) is is_short


def test_jobs_of_different_claims_start_with_the_time_of_their_own_claim():
    prefetcher, early, late = prefetcher_of(KindSettings("a", limit=3)), jobs_of("aa"), jobs_of("aa")
    receive(prefetcher, [request("a", 0, prefetch=2)], early, sent_at=1, now=2)
    receive(prefetcher, [request("a", 0, prefetch=2)], late, sent_at=3, now=4)
    assert prefetcher.next_expiry() == 2 + WAIT_MAX_S
    assert prefetcher.take("a") == [Start(early, 1, prefetched=True), Start(late[:1], 3, prefetched=True)]
    assert prefetcher.next_expiry() == 4 + WAIT_MAX_S


def test_all_jobs_of_a_kind_expire_with_its_oldest_and_the_kind_is_measured_anew():
    prefetcher, old, new = prefetcher_of(*"abc", short="abc"), jobs_of("ab"), jobs_of("ac")
    for reply, now in ((old, -WAIT_MAX_S), (new, 0)):
        receive(prefetcher, [request(one.kind, 0, prefetch=1) for one in reply], reply, now=now)
    assert prefetcher.expire(now=0) == [old[0], new[0], old[1]]
    assert [prefetcher.is_short(kind, now=0) for kind in "abc"] == [False, False, True]
    for now, expected in ((0.5, 0), (RETURN_MAX_S, TARGET)):
        measure(prefetcher, "a", now=now)
        assert to_prefetch(prefetcher, now=now) == expected
    prefetcher.returned("ac")
    assert prefetcher.returning(now=0) == ["b"]


# Kinds that are held back


def held_back(*, quick):
    """Returns a prefetcher whose competing kinds may prefetch `TARGET` jobs together."""
    prefetcher = prefetcher_of(*"abcdefx", short=quick[0], held_back="abcdef", places=2, outside="x")
    for kind in quick[1:]:
        prefetcher.record_ends(kind, 1, now=0)
    return prefetcher


def spread(prefetcher, highest, *, now=0):
    requests = prefetcher.spread([request(kind, 10) for kind in "abcdef"], highest, now=now)
    assert {one.prefetch for one in requests} <= {0, SPREAD}
    return "".join(one.kind for one in requests if one.prefetch), {one.lowest for one in requests}


@pytest.mark.parametrize(
    ("highest", "quick", "running", "expected"),
    [
        (dict.fromkeys("abcdef", 3), "abcdef", "", ("abcd", {3})),
        (dict.fromkeys("abcdef", 3), "abcdef", "b", ("acde", {3})),
        ({"a": 1, "b": 2, "c": 2, "x": 9}, "bc", "", ("bc", {2})),
        ({"a": 2, "b": 2}, "b", "", ("", {None})),
        ({"a": inf}, "a", "", ("", {None})),
        ({"a": 2}, "a", "a", ("", {None})),
        ({}, "a", "", ("", {None})),
    ],
)
def test_a_few_jobs_of_each_idle_kind_are_prefetched_if_all_of_the_highest_priority_are_quick(
    highest, quick, running, expected
):
    prefetcher = held_back(quick=quick)
    run(prefetcher.slots, running)
    assert spread(prefetcher, highest) == expected
    assert to_prefetch(prefetcher) == 0


@pytest.mark.parametrize(
    ("places", "due", "now", "expected"),
    [(64, "ab", 0, True), (65, "ab", 0, False), (2, "ac", 0, False), (2, "a", 1, False)],
)
def test_nothing_is_spread_unless_the_budgets_places_change_hands_quickly(places, due, now, expected):
    kinds = [KindSettings(name, limit=30) for name in "abcdef"]
    prefetcher = prefetcher_of(*kinds, short="a", held_back="abcdef", places=places)
    prefetcher.record_ends("b", 1, now=0)
    assert prefetcher.may_spread(due, now=now) is expected
    assert bool(spread(prefetcher, dict.fromkeys(due, 0), now=now)[0]) is expected


@pytest.mark.parametrize(
    ("was_quick", "running", "ends_at", "is_quick"),
    [
        (False, "", WAIT_MAX_S, True),
        (False, "b", 0, False),
        (True, "b", 0, True),
        (True, "", WAIT_MAX_S + 0.001, False),
    ],
)
def test_a_kind_is_quick_if_all_its_jobs_have_ended_soon_after_its_turn(was_quick, running, ends_at, is_quick):
    prefetcher = held_back(quick="ab" if was_quick else "a")
    run(prefetcher.slots, running)
    prefetcher.record_ends("b", 1, now=ends_at)
    assert not prefetcher.is_active("b"), "no job is prefetched"
    prefetcher.slots.held.add_prefetched("a", jobs_of("a"), sent_at=0, now=0)
    assert prefetcher.is_active("b") is is_quick
    prefetcher.measure_anew("b")
    assert not prefetcher.is_active("b")
