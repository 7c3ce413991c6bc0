"""Which waiting jobs a full worker requeues, and which jobs it claims in their place."""

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimRequest
from rota.queue.limits import Limits
from rota.queue.prospects import Prospects
from rota.worker.claiming import events
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import Wait
from rota.worker.claiming.look_ahead import LookAhead
from rota.worker.claiming.planner import Planner
from tests.unit.worker.claiming.held_jobs import job
from tests.unit.worker.claiming.parts import run, slots_of


def worker_with(waiting, *, only_once=()):
    """Returns the look-ahead of a worker with a limit of 2, and its jobs, which all wait for a runner."""
    planner = Planner(Slots({"a": KindSettings("a", limit=2, has_default_limit=True)}), listens=False)
    jobs = planner.slots.held.add_running([job("a") for _ in range(waiting)])
    for number, one in enumerate(jobs):
        planner.handle(events.WaitBegan(Wait(one, "awaits_runner", may_requeue=number not in only_once)), 0)
    return planner.look_ahead, jobs


@pytest.mark.parametrize(
    ("waiting", "absent", "only_once", "can_start", "requeued"),
    [
        (4, [0, 1, 2, 3], [], "xy", [3, 2]),
        (4, [0, 1, 2, 3], [], "y", [3]),
        (4, [0, 1, 2, 3], [], "", []),
        (4, [], [], "xy", []),
        (4, [0, 1, 2], [], "xy", [2]),
        (4, [0, 1, 2, 3], [3], "xy", [2]),
        (3, [0, 1, 2], [], "y", []),
    ],
)
def test_only_a_job_without_a_runner_makes_room_and_only_for_one_that_can_start(
    waiting, absent, only_once, can_start, requeued
):
    look_ahead, jobs = worker_with(waiting, only_once=only_once)
    found = Prospects(["x", "y"], set(can_start), (), {jobs[number].id for number in absent})
    assert look_ahead.choose("a", found) == [jobs[number] for number in requeued]


def test_the_room_goes_to_a_job_that_can_start():
    look_ahead, _ = worker_with(3)
    look_ahead.choose("a", Prospects(["x", "y"], {"y"}, (), ()))
    claim = look_ahead.claim()
    assert (claim.chosen, claim.requests[0].free) == (["y", "x"], 1)


@pytest.mark.parametrize(
    ("waiting", "is_absent", "backlog", "chosen"),
    [(2, False, "xy", "x"), (2, False, "y", "x"), (3, False, "xy", ""), (3, False, "y", "x"), (2, True, "xy", "xy")],
)
def test_a_backlog_behind_a_busy_runner_leaves_room_for_samples(waiting, is_absent, backlog, chosen):
    look_ahead, jobs = worker_with(waiting)
    absent = {one.id for one in jobs if is_absent}
    assert look_ahead.choose("a", Prospects(["x", "y"], {"x", "y"}, set(backlog), absent)) == []
    claim = look_ahead.claim()
    assert list(claim.chosen if claim else ()) == list(chosen)


def lending(*, waiting, running=0, limit=4, has_default_limit=True, **options):
    """Returns the slots of a worker and its waits for runners."""
    kind = KindSettings("a", limit, 7.0, max_tries=4, limits=Limits(fleet=99), has_default_limit=has_default_limit)
    slots = slots_of(kind, "b", **options)
    run(slots, "a" * running)
    waits = [Wait(one, "awaits_runner", may_requeue=True) for one in run(slots, "a" * waiting)]
    for wait in waits:
        slots.held.begin_wait(wait)
    return slots, waits


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"waiting": 3, "running": 1}, 3),
        ({"waiting": 0, "running": 4}, 0),
        ({"waiting": 3}, 0),
        ({"waiting": 4, "open": False}, 0),
        ({"waiting": 4, "has_default_limit": False}, 0),
        ({"waiting": 4, "places": 99}, 0),
    ],
)
def test_waiting_jobs_lend_their_slots_only_in_a_full_task_without_a_stated_limit(options, expected):
    slots, _ = lending(**options)
    assert LookAhead(slots).wanted("a") == expected


def test_a_job_that_has_got_its_runner_neither_lends_its_slot_nor_is_requeued():
    slots, waits = lending(waiting=8)
    slots.held.want_slot(waits[7])
    look_ahead = LookAhead(slots)
    assert look_ahead.wanted("a") == 3
    found = Prospects("vwxyz", "vwxyz", (), {wait.job.id for wait in waits})
    assert look_ahead.choose("a", found) == [wait.job for wait in waits[6:3:-1]]


def test_a_tenant_is_passed_over_if_its_job_waits_for_the_only_runners_that_it_may_use():
    slots, _ = lending(waiting=0)
    for kind, tenant, runner_only in [("a", "z", True), ("a", "y", True), ("a", "any", False), ("a", None, True)]:
        slots.held.begin_wait(Wait(*run(slots, kind, tenant=tenant), "awaits_runner", runner_only=runner_only))
    (other,), (idle,) = run(slots, "b", tenant="other"), run(slots, "a", tenant="idle")
    for one in (other, idle):
        slots.held.begin_wait(Wait(one, "awaits_runner", runner_only=True))
    slots.held.begin_wait(Wait(idle, "idle_coroutine"))
    assert LookAhead(slots).runner_only_tenants("a") == ["y", "z"]


@pytest.mark.parametrize(("waiting", "running", "ids", "free"), [(4, 0, "xy", 2), (1, 3, "xy", 1), (5, 0, "vwxyz", 3)])
def test_chosen_jobs_are_claimed_once_within_the_lent_slots_and_twice_the_limit(waiting, running, ids, free):
    slots, _ = lending(waiting=waiting, running=running)
    look_ahead = LookAhead(slots)
    for kind in "ab":
        look_ahead.choose(kind, Prospects(ids, (), (), ()))
    request = ClaimRequest("a", free, 7.0, 4, limits=Limits(fleet=99))
    assert [look_ahead.claim(), look_ahead.claim()] == [events.Claim([request], chosen=list(ids)), None]


def test_a_backlog_gets_the_lent_slots_that_other_jobs_leave_up_to_half_the_limit():
    slots, _ = lending(waiting=7, limit=7)
    look_ahead = LookAhead(slots)
    look_ahead.choose("a", Prospects("stuvwxyz", (), "tuvwxyz", ()))
    assert look_ahead.claim().chosen == list("stuv")
