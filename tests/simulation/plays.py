"""The simulations, and the checks that the tests run on each.

A history is one run of a simulation, determined by its seed. `./dev sim` and the tests in this folder both use these.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

import pytest

from tests.simulation import claims, fleet_checks, flow, history, runner_checks, runner_pool, runner_waits, steps
from tests.simulation.checks import InvariantViolation
from tests.simulation.mutations import Mutation


@dataclass(frozen=True, slots=True)
class Play:
    """One simulation.

    Attributes:
        run: Simulates the history of a seed. Raises an `AssertionError` if an invariant is violated.
        word: The simulation's name for `./dev sim`, or an empty string for the default one.
        also_caught: Exceptions other than an invariant violation that count as catching a mutation.
    """

    run: Callable[[int], Any]
    word: str = ""
    also_caught: tuple[type[Exception], ...] = (AssertionError,)

    def failure_message(self, seed: int, error: InvariantViolation) -> str:
        """Returns a message that names the failed seed and the command that replays it."""
        return f"seed {seed}: {error}\nReplay it with ./dev sim {f'{self.word} {seed}'.strip()}"

    def holds(self, seeds: Iterable[int]) -> None:
        """Fails the test at the first of these seeds that violates an invariant."""
        for seed in seeds:
            try:
                self.run(seed)
            except InvariantViolation as error:
                pytest.fail(self.failure_message(seed, error), pytrace=False)

    def catches_mutation(
        self, mutation: Mutation, monkeypatch: pytest.MonkeyPatch, *, within: int, first: int | None = None
    ) -> None:
        """Applies the mutation, and fails unless the seed `first` or one of the first `within` histories catches it."""
        mutation.patch(monkeypatch)
        with pytest.raises((InvariantViolation, *self.also_caught)):
            for seed in sorted(range(within), key=lambda seed: seed != first):
                self.run(seed)

    def repeats(self) -> None:
        """Fails unless the same seed gives the same history twice."""
        assert self.run(7) == self.run(7)


def name_of(mutation: Mutation) -> str:
    """Returns the test id of a mutation."""
    return f"{mutation.invariant} {mutation.name}".replace(" ", "-")


SERVERS: Final = Play(history.run)
CLAIMS: Final = Play(claims.run, "claims")
FLOW: Final = Play(flow.run, "flow")
STEPS: Final = Play(steps.run, "steps")
WAITS: Final = Play(runner_waits.run, "waits")
FLEETS: Final = Play(fleet_checks.run, "slots", also_caught=(AssertionError, KeyError))
RUNNERS: Final = Play(runner_checks.run, "runners", also_caught=(AssertionError, KeyError))
RUNNER_POOL: Final = Play(runner_pool.run, "runner-pool", also_caught=())
