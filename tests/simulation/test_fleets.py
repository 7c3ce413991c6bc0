"""Runs simulated fleets from fixed and from random seeds, and checks that every deliberate bug is caught.

`./dev sim slots SEED` replays one.
"""

import pytest

from rota.slots.client import demand
from tests.levels import sized
from tests.simulation import fleet_checks, unequal_fleet
from tests.simulation.checks import InvariantViolation
from tests.simulation.fleet_mutations import MUTATIONS
from tests.simulation.mutations import Mutation
from tests.simulation.plays import FLEETS, name_of

CATCHES_WITHIN = 60
"""The number of histories within which a deliberate bug must be caught."""


@sized("count", 30, soak=180)
def test_invariants_hold(count: int, seed: int) -> None:
    FLEETS.holds(range(seed, seed + count))


@pytest.mark.soak
@pytest.mark.parametrize("mutation", MUTATIONS, ids=name_of)
def test_a_deliberate_bug_is_caught(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    FLEETS.catches_mutation(mutation, monkeypatch, within=CATCHES_WITHIN)


@pytest.mark.parametrize(
    ("owner", "name", "result", "violation"),
    [(demand, "rank", 0, "failed for good"), (demand.Demand, "selective", {}, "beside the idle server")],
)
def test_each_rule_for_unequal_servers_can_fail(monkeypatch, owner, name, result, violation) -> None:
    monkeypatch.setattr(owner, name, lambda *_, **__: result)
    with pytest.raises(InvariantViolation, match=violation):
        for seed in range(CATCHES_WITHIN):
            unequal_fleet.run(seed, fleet_checks.Checks())


def test_the_same_seed_gives_the_same_history() -> None:
    FLEETS.repeats()
