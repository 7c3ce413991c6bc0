"""Runs the simulation of jobs that wait for runners. `./dev sim waits SEED` replays one run."""

import pytest

from rota.worker.claiming.look_ahead import LookAhead
from tests.levels import sized
from tests.simulation.checks import InvariantViolation
from tests.simulation.plays import WAITS


@sized("count", 15, soak=500)
def test_invariants_hold(count, seed):
    WAITS.holds(range(seed, seed + count))


@pytest.mark.parametrize(
    ("method", "value", "invariant"), [("applies_to", False, "idle"), ("_free", 4, "limits"), ("_room", 4, "limits")]
)
def test_a_deliberate_bug_is_caught(method, value, invariant, monkeypatch):
    monkeypatch.setattr(LookAhead, method, lambda *_: value)
    with pytest.raises(InvariantViolation, match=invariant):
        list(map(WAITS.run, range(30)))
