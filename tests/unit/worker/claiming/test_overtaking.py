"""The claims for urgent jobs beyond a share of three jobs."""

from math import inf
from types import SimpleNamespace

import pytest

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.declarations.kind_settings import KindSettings
from rota.worker.claiming.budget import NO_BUDGET, Budget
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.overtaking import ExecShare, claim, full_shares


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
