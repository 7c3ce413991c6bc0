"""Runs the runner simulation with fixed and random seeds, and checks that it catches deliberate bugs.

`./dev sim runners SEED` replays one run.
"""

import pytest

from tests.simulation.mutations import Mutation
from tests.simulation.plays import RUNNERS, name_of
from tests.simulation.runner_mutations import MUTATIONS

FIXED = 150
FRESH = 60
CATCHES_WITHIN = 150
"""The number of runs within which a deliberate bug must be caught."""


def test_invariants_hold_for_fixed_seeds() -> None:
    RUNNERS.holds(range(FIXED))


def test_invariants_hold_for_random_seeds() -> None:
    RUNNERS.holds_for_random_seeds(FRESH)


@pytest.mark.parametrize("mutation", MUTATIONS, ids=name_of)
def test_a_deliberate_bug_is_caught(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    RUNNERS.catches_mutation(mutation, monkeypatch, within=CATCHES_WITHIN)


def test_a_seed_gives_the_same_run_twice() -> None:
    RUNNERS.repeats()
