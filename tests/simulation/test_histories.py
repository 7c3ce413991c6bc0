"""Simulations of several workers on one database: fixed seeds, random seeds and mutations.

Replay one with `./dev sim SEED`.
"""

import pytest

from tests.levels import sized
from tests.simulation.mutations import MUTATIONS, Mutation
from tests.simulation.plays import SERVERS, name_of

CATCHES_WITHIN = 300
"""The number of histories within which a mutation must be caught."""
RARE = {
    "a lease counts from the response": 26,
    "a late disown ends new leases": 81,
    "jobs continue during the exit": 7,
}
"""The seeds that catch the mutations which few histories catch. An outdated seed only costs time."""


@sized("count", 15, soak=150)
def test_invariants_hold(count: int, seed: int) -> None:
    SERVERS.holds([*range(seed, seed + count), *RARE.values()])


@pytest.mark.soak
@pytest.mark.parametrize("mutation", MUTATIONS, ids=name_of)
def test_each_mutation_is_caught(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    SERVERS.catches_mutation(mutation, monkeypatch, within=CATCHES_WITHIN, first=RARE.get(mutation.name))


def test_simulation_is_deterministic() -> None:
    SERVERS.repeats()
