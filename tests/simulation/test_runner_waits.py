"""Runs the simulation of jobs that wait for runners. `./dev sim waits SEED` replays one run."""

import pytest

from rota.worker.claiming.look_ahead import LookAhead
from rota.worker.claiming.planner import Planner
from tests.levels import sized
from tests.simulation.checks import InvariantViolation
from tests.simulation.plays import WAITS


@sized("count", 15, soak=500)
def test_invariants_hold(count, seed):
    WAITS.holds(range(seed, seed + count))


@pytest.mark.parametrize(
    ("owner", "method", "value", "invariant"),
    [
        (LookAhead, "applies_to", False, "idle"),
        (Planner, "_has_room_to_resume", True, "limits"),
        (LookAhead, "wanted", 4, "limits"),
        (LookAhead, "_may_hold", 4, "limits"),
    ],
)
def test_a_deliberate_bug_is_caught(owner, method, value, invariant, monkeypatch):
    monkeypatch.setattr(owner, method, lambda *_: value)
    with pytest.raises(InvariantViolation, match=invariant):
        list(map(WAITS.run, range(30)))
