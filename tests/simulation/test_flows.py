"""Simulations of passes, batches, child jobs, limits and pauses: fixed seeds, random seeds and mutations.

Replay one with `./dev sim flow SEED`.
"""

import pytest

from tests.levels import sized
from tests.simulation.flow_mutations import FLOW_MUTATIONS
from tests.simulation.mutations import Mutation
from tests.simulation.plays import FLOW, name_of

CATCHES_WITHIN = 40
"""The number of histories within which a mutation must be caught."""


@sized("count", 10, soak=60)
def test_flow_invariants_hold(count: int, seed: int) -> None:
    FLOW.holds(range(seed, seed + count))


@pytest.mark.soak
@pytest.mark.parametrize("mutation", FLOW_MUTATIONS, ids=name_of)
def test_each_flow_mutation_is_caught(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    FLOW.catches_mutation(mutation, monkeypatch, within=CATCHES_WITHIN)


def test_flow_simulation_is_deterministic() -> None:
    FLOW.repeats()
