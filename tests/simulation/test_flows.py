"""Simulations of passes, batches, child jobs, limits and pauses: fixed seeds, random seeds and mutations.

Replay one with `./dev sim flow SEED`.
"""

import pytest

from tests.simulation.flow_mutations import FLOW_MUTATIONS
from tests.simulation.mutations import Mutation
from tests.simulation.plays import FLOW, name_of

FIXED = 40
FRESH = 20
BATCH = 20
CATCHES_WITHIN = 40
"""The number of histories within which a mutation must be caught."""


@pytest.mark.parametrize("first", range(0, FIXED, BATCH))
def test_flow_invariants_hold_for_fixed_seeds(first: int) -> None:
    FLOW.holds(range(first, first + BATCH))


@pytest.mark.parametrize("number", range(FRESH // BATCH))
def test_flow_invariants_hold_for_random_seeds(number: int) -> None:
    FLOW.holds_for_random_seeds(BATCH)


@pytest.mark.parametrize("mutation", FLOW_MUTATIONS, ids=name_of)
def test_each_flow_mutation_is_caught(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    FLOW.catches_mutation(mutation, monkeypatch, within=CATCHES_WITHIN)


def test_flow_simulation_is_deterministic() -> None:
    FLOW.repeats()
