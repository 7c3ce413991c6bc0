"""The claims for urgent jobs beyond a share of three jobs."""

from math import inf
from types import SimpleNamespace

import pytest

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimRequest
from rota.queue.limits import Limits
from rota.queue.pause import Paused
from rota.worker.claiming.budget import NO_BUDGET, Budget
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Claim
from rota.worker.claiming.overtaking import ExecShare, claim, full_shares
from tests.unit.worker.claiming.parts import request, run


def holding(priorities, *, limit=100, places=None, waiting=""):
    kinds = {"film": KindSettings("film", limit=limit, exec=("ffmpeg",)), "mail": KindSettings("mail")}
    slots = Slots(kinds, budget=Budget(places, frozenset(kinds)) if places else NO_BUDGET)
    jobs = [SimpleNamespace(id=n, lease=n, kind="film", priority=priority) for n, priority in enumerate(priorities)]
    slots.held.add_running(jobs)
    slots.allowances["film"] = ExecShare(
        "film", slots.running, lambda held: max(0, 3 - sum(held.values())), waiting.split
    )
    return slots


def claims(slots, *, of="film", **due):
    made = [claim(one, slots=slots, due={"film": inf, **due}) for one in full_shares(slots)]
    return [(request.free, request.lowest) for one in made if one for request in one.requests if request.kind == of]


@pytest.mark.parametrize(
    ("priorities", "options", "expected"),
    [
        ([0, 0], {}, []),
        ([0, 0, 0], {}, [(3, 1)]),
        ([-1, -1, -1, 50], {}, [(2, 0)]),
        ([0, 0, 50, 50, 50], {}, [(3, 51)]),
        (range(12), {}, []),
        ([PRIORITY_MAX] * 3, {}, []),
        ([0, 0, 0], {"limit": 4}, [(1, 1)]),
        ([0, 0], {"places": 2}, []),
        ([0, 0], {"places": 2, "waiting": "1"}, [(1, 1)]),
        ([0, 0, 50], {"places": 2, "waiting": "1 2"}, [(1, 51)]),
        ([0, 1], {"places": 2, "waiting": "1"}, [(1, 2)]),
    ],
)
def test_only_more_urgent_jobs_are_claimed(priorities, options, expected):
    assert claims(holding(priorities, **options)) == expected


def test_a_claim_is_made_only_if_urgent_jobs_may_be_due():
    assert claims(holding([0, 0, 0]), film=1) == [(3, 1)]
    assert claims(holding([0, 0, 0]), film=0) == []


def test_other_kinds_compete_only_under_a_budget():
    assert claims(holding([0, 0, 0]), of="mail") == []
    held = holding([0, 0], places=2, waiting="1")
    assert claims(held, of="mail") == [(0, None)]
    assert claims(held, film=5, mail=5) == [(1, 1)]
    assert claims(held, film=5, mail=6) == []


def test_a_share_allows_the_kinds_own_jobs_and_the_room_beside_all_jobs():
    def room(held):
        return 9 - sum(held.values())

    assert ExecShare("film", {"film": 2, "sound": 3}, room, set)() == 6
    assert ExecShare("film", {"sound": 3}, room, set)() == 6


def test_only_a_kind_that_lacks_nothing_but_room_in_its_share_may_overtake():
    slots = holding([0, 0, 0])
    share = slots.allowances["film"]
    slots.allowances = {"mail": lambda: 0, "elsewhere": share, "film": share}
    assert full_shares(slots) == [share]
    slots.paused = Paused(kinds=frozenset({"film"}))
    assert full_shares(slots) == full_shares(holding([0, 0, 0], limit=3)) == []


def test_no_job_overtakes_without_an_exec_server():
    slots = holding([0])
    slots.allowances["film"] = ExecShare("film", slots.running, lambda held: 0, set)
    assert full_shares(slots) == []


def test_overtaking_ends_at_four_shares_and_needs_a_due_job():
    assert claims(holding([0] * 11)) == [(3, 1)]
    slots = holding([0, 0, 0])
    assert claim(slots.allowances["film"], slots=slots, due={}) is None


def test_the_claim_has_the_settings_of_its_kind_and_under_a_budget_competes_for_the_lent_places():
    kind = KindSettings("film", lease_s=7.0, max_tries=4, limits=Limits(fleet=9), exec=("ffmpeg",))
    for places, expected in (
        (None, Claim([ClaimRequest("film", 3, 7.0, 4, 1, kind.limits)])),
        (3, Claim([ClaimRequest("film", 2, 7.0, 4, 1, kind.limits), request("mail", 0)], 2)),
    ):
        slots = holding([0, 0, 0], places=places, waiting="1 2")
        slots.put_kind(kind)
        assert claim(slots.allowances["film"], slots=slots, due={"film": inf}) == expected


def test_a_job_that_has_got_its_exec_slot_lends_its_place_no_more():
    slots, waiting = holding([0, 0], places=2), {"1"}
    slots.allowances["film"] = ExecShare("film", slots.running, slots.allowances["film"].room, lambda: waiting)
    assert claims(slots) == [(1, 1)]
    waiting.clear()
    assert claims(slots) == []


def test_jobs_that_need_no_exec_slot_are_not_overtaken():
    slots = holding([5, 5])
    run(slots, ["mail"], 0)
    assert claims(slots) == [(2, 6)]


def test_a_rival_of_unknown_priority_is_left_to_the_claim():
    held = holding([0, 0], places=2, waiting="1")
    assert claims(held, film=5) == claims(held, film=5, mail=inf) == [(1, 1)]
