"""Simulations of jobs with steps, signals, children, deployments, messages and timeouts: fixed seeds and mutations.

Replay one with `./dev sim steps SEED`.
"""

from itertools import count, islice

import pytest

from tests.levels import sized
from tests.simulation.checks import InvariantViolation
from tests.simulation.plays import STEPS, name_of
from tests.simulation.step_mutations import STEP_MUTATIONS
from tests.simulation.steps import WORKLOADS, workload_of

CATCHES_WITHIN = 100
"""The number of histories within which a mutation must be caught."""
RARE = {
    "failed steps run again": 8,
    "a started job keeps its key": 4,
    "a signal follows a timeout": 24,
    "clearing drops early signals": 8,
    "a suspension misses a signal": 12,
    "a suspension misses a child": 12,
    "a repeated spawn adds a job": 8,
    "a retried child is ended": 60,
    "failures are ignored": 12,
    "no successor starts": 38,
    "the first topic wins": 6,
    "the clock stays paused": 47,
    "an idle run keeps its slot": 7,
    "a run resumes without a slot": 7,
}
"""The seeds that catch the mutations which few histories catch. An outdated seed only costs time."""


@sized("histories", 8, soak=80)
def test_step_invariants_hold(histories: int, seed: int) -> None:
    STEPS.holds({*range(seed, seed + histories), *RARE.values()})


@pytest.mark.soak
@pytest.mark.parametrize(
    ("workload", "mutation"),
    [pytest.param(workload, one, id=name_of(one)) for workload, own in STEP_MUTATIONS.items() for one in own],
)
def test_each_step_mutation_is_caught_by_its_invariant(workload, mutation, monkeypatch):
    mutation.patch(monkeypatch)
    others = []
    seeds = islice((seed for seed in count() if workload_of(seed) == workload), CATCHES_WITHIN)
    for seed in sorted(seeds, key=lambda seed: seed != RARE.get(mutation.name)):
        try:
            STEPS.run(seed)
        except InvariantViolation as error:
            if str(error).startswith(f"{mutation.invariant}: "):
                return
            others.append(str(error))
    pytest.fail(f"No history violated the invariant. Other violations: {others[:3]}")


@pytest.mark.parametrize("seed", range(len(WORKLOADS)), ids=workload_of)
def test_step_simulation_is_deterministic(seed):
    assert STEPS.run(seed) == STEPS.run(seed)


def test_a_message_that_came_in_time_beats_a_deadline_after_a_lost_run():
    STEPS.holds([86, 414, 522, 526, 850, 1066, 1358])


def test_a_message_that_came_in_time_beats_a_timeout_after_a_lost_answer():
    STEPS.holds([801897094])


def test_the_signal_of_a_removed_wait_stays_for_the_next_round():
    STEPS.holds([545873365])
