"""Which waiting jobs a full worker requeues, and which jobs it claims in their place."""

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.prospects import Prospects
from rota.worker.claiming import events
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import Wait
from rota.worker.claiming.planner import Planner
from tests.unit.worker.claiming.held_jobs import job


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
