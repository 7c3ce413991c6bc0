"""Gives a fork the random generators of a fresh interpreter: a seeded one keeps its state, any other gets a new seed.

That is impossible if the import has already drawn from an unseeded generator, or if its seed may differ each time.
"""

import os
import pickle
import random
import sys
from collections.abc import Callable, Container, Iterable
from functools import partial
from typing import Any, Final

GLOBAL: Final[random.Random] = random.random.__self__  # type: ignore[attr-defined]
SMALL_SEED: Final = 100
"""A seed up to this is taken for a constant, even if the program's own code does not contain it."""
ENTROPY_BYTES: Final = 16
"""What NumPy takes from the system for an unseeded generator."""
_NO_INTEGER_SEED: Final = 1 << 31
"""The first word of an unused Mersenne Twister's state, unless it is the integer seed."""
DREW: Final = "drew from an unseeded random generator"
COMPUTED: Final = "seeded a random generator with a value that may differ in each process"


class Generators:
    """What the import has done with random generators.

    Attributes:
        entropy: Each value that may have seeded a NumPy generator, with the doubt that applies if it has not.
        seeded: Python's generators with a seed, and that seed.
    """

    def __init__(self) -> None:
        self.entropy: dict[int, str | None] = {}
        self.seeded: dict[random.Random, object] = {}
        self._unseeded = {GLOBAL: _state(GLOBAL)}
        self._drew = False
        if isinstance(entropy := getattr(_sequence_of(_numpy_global()), "entropy", None), int):
            self.entropy[entropy] = None

    def seed(self, generator: random.Random, seed: object, apply: Callable[[], None]) -> None:
        """Records a call of `Random.seed`, which `apply` carries out."""
        self._drew |= self._unseeded.pop(generator, None) not in (None, _state(generator))
        self.seeded.pop(generator, None)
        apply()
        if seed is None:
            self._unseeded[generator] = _state(generator)
        else:
            self.seeded[generator] = seed

    def excuse_draws(self) -> None:
        """Disregards the use of Python's unseeded global generator so far, because the caller has judged it."""
        self._unseeded[GLOBAL] = _state(GLOBAL)

    def doubt(self, objects: Iterable[Any], constants: Callable[[], Container[object]]) -> str | None:
        """Describes why `repairs` would not be enough.

        Args:
            objects: All instances of `classes()`.
            constants: Returns the values that are written in the program or its environment.
        """
        if self._drew or any(_state(generator) != state for generator, state in self._unseeded.items()):
            return DREW
        sequences, generators = _of_numpy(objects)
        used = {sequence.entropy for sequence in sequences if self._is_unseeded(sequence)}
        seeds = [*self.seeded.values(), *(one.entropy for one in sequences if not self._is_unseeded(one))]
        discarded = 0
        for generator in generators:
            if (sequence := _sequence_of(generator)) is None:
                seeds.append(_legacy_seed(generator))
                # `RandomState(42)` first seeds itself from the system.
                discarded += generator is not _numpy_global()
            elif self._is_unseeded(sequence):
                matters = self.entropy[sequence.entropy] or generator is _numpy_global()
                if matters and _dump(generator) != _dump(type(generator)(sequence)):
                    return DREW
        if seeds and not _is_constant(seeds, constants()):
            return COMPUTED
        unused = [doubt for value, doubt in self.entropy.items() if doubt and value not in used]
        return unused[-1] if len(unused) > discarded else None

    def repairs(self, objects: list[Any]) -> list[Callable[[], object]]:
        """Returns what each fork must call."""
        repairs: list[Callable[[], object]] = [
            one.seed for one in objects if isinstance(one, random.Random) and one not in self.seeded
        ]
        if GLOBAL in self.seeded:  # Python reseeds it in a fork.
            repairs.append(partial(GLOBAL.setstate, GLOBAL.getstate()))
        sequences, generators = _of_numpy(objects)
        repairs.append(partial(_renew, [one for one in sequences if self._is_unseeded(one)]))
        for generator in generators:
            if self._is_unseeded(_sequence_of(generator)):
                repairs.append(partial(_restart, generator))
        return repairs

    def _is_unseeded(self, sequence: Any) -> bool:
        entropy = getattr(sequence, "entropy", None)
        return isinstance(entropy, int) and entropy in self.entropy


def classes() -> tuple[type, ...]:
    """Returns the classes of the generators and of their seeds."""
    numpy = sys.modules.get("numpy.random")
    return (random.Random,) if numpy is None else (random.Random, numpy.SeedSequence, numpy.BitGenerator)


def _state(generator: random.Random) -> int:
    return hash(super(random.Random, generator).getstate())


def _is_constant(seed: Any, constants: Container[object]) -> bool:
    if isinstance(seed, list | tuple):
        return all(_is_constant(part, constants) for part in seed)
    if isinstance(seed, int):
        return abs(seed) <= SMALL_SEED or seed in constants
    return isinstance(seed, str | bytes | float) and seed in constants


def _of_numpy(objects: Iterable[Any]) -> tuple[list[Any], list[Any]]:
    if (numpy := sys.modules.get("numpy.random")) is None:
        return [], []
    sequences = [one for one in objects if isinstance(one, numpy.SeedSequence)]
    return sequences, [one for one in objects if isinstance(one, numpy.BitGenerator)]


def _numpy_global() -> Any:
    return getattr(sys.modules.get("numpy.random"), "get_bit_generator", lambda: None)()


def _sequence_of(generator: Any) -> Any:
    # Before NumPy 1.25, the attribute is private.
    return getattr(generator, "seed_seq", None) or getattr(generator, "_seed_seq", None)


def _legacy_seed(generator: Any) -> int | None:
    """Returns the argument of `numpy.random.seed`. Once the generator has been used, the number is arbitrary."""
    key = generator.state["state"].get("key")
    return None if key is None or key[0] == _NO_INTEGER_SEED else int(key[0])


def _dump(generator: Any) -> bytes:
    return pickle.dumps(generator.state)


def _renew(sequences: list[Any]) -> None:
    """Replaces the entropy in place, because `spawn` derives new generators from it and not from the state."""
    fresh = {one.entropy: int.from_bytes(os.urandom(ENTROPY_BYTES)) for one in sequences}
    for one in sequences:
        one.__init__(**{**one.state, "entropy": fresh[one.entropy]})


def _restart(generator: Any) -> None:
    generator.state = type(generator)(_sequence_of(generator)).state
