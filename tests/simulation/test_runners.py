"""Runs the runner simulation with fixed and random seeds, and checks that it catches deliberate bugs.

`./dev sim runners SEED` replays one run.
"""

import pytest

from tests.levels import sized
from tests.simulation.checks import InvariantViolation
from tests.simulation.mutations import Mutation
from tests.simulation.plays import RUNNER_POOL, RUNNERS, name_of
from tests.simulation.runner_mutations import MUTATIONS, POOL_MUTATIONS

CATCHES_WITHIN = 150
"""The number of runs within which a deliberate bug must be caught."""
RARE = {"ops trust an unconfirmed lease": 132, "a delete keeps the files beneath it": 43}
"""The seeds that catch the mutations which few histories catch. An outdated seed only costs time."""


@sized("count", 20, soak=90)
def test_invariants_hold(count: int, seed: int) -> None:
    RUNNERS.holds([*range(seed, seed + count), *RARE.values()])


@pytest.mark.soak
@pytest.mark.parametrize("mutation", MUTATIONS, ids=name_of)
def test_a_deliberate_bug_is_caught(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    RUNNERS.catches_mutation(mutation, monkeypatch, within=CATCHES_WITHIN, first=RARE.get(mutation.name))


def test_a_seed_gives_the_same_run_twice() -> None:
    RUNNERS.repeats()


@pytest.mark.ci
@sized("count", 15, soak=300)
def test_a_pool_of_unequal_runners_fails_no_job_and_leaves_none_waiting(count: int, seed: int) -> None:
    RUNNER_POOL.holds(range(seed, seed + count))


@pytest.mark.soak
@pytest.mark.parametrize("mutation", POOL_MUTATIONS, ids=name_of)
def test_a_deliberate_bug_breaks_a_rule_of_the_pool(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation.patch(monkeypatch)
    with pytest.raises(InvariantViolation, match=mutation.invariant):
        for seed in range(CATCHES_WITHIN):
            RUNNER_POOL.run(seed)
