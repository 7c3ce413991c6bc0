"""Composes recipes to a program."""

from dataclasses import dataclass
from enum import Enum
from random import Random
from typing import Final, Literal

import rota
from tests.conformance.reruns.parts import Input, Part
from tests.conformance.reruns.recipes import DAY, RECIPES, Import

MAX_TRIES: Final = 2
NOTIFY: Final = "9:notify"
KEYS: Final = {
    "replace": rota.replace_key("import"),
    "debounce": rota.debounce_key("import", wait_s=5),
    "merge": rota.merge_key("import"),
    "open": rota.open_key("import"),
}


class OnFailure(Enum):
    """What a program does when it has failed."""

    NOTHING = "nothing"
    UNDO_STEPS = "undoes its bookings in steps"
    UNDO_TASK = "undoes its bookings in an on_failure task"
    UNDO_ENQUEUE = "enqueues an undo in `except`"
    NOTIFY_STEP = "sends a notification in a step"
    ALERT_TASK = "sends an alert in an on_failure task"


@dataclass(frozen=True)
class Dependent:
    """A job that runs after the program, from the minute `start`, and at most `within` minutes later.

    With `as_durations`, its options are durations, so `within` counts from the time when it could first run.
    """

    start: int = 0
    within: int | None = None
    as_durations: bool = False


@dataclass(frozen=True)
class Program:
    """A task that runs its parts in order, and how it is enqueued.

    Attributes:
        is_plain: Whether it is a plain function. That has no timeout, which would need a child process.
        compensates: Whether it undoes its bookings after a cancel.
    """

    parts: tuple[Part, ...]
    on_failure: OnFailure = OnFailure.NOTHING
    key: Literal["replace", "debounce", "merge", "open"] | None = None
    dependent: Dependent | None = None
    is_plain: bool = False
    compensates: bool = False

    @property
    def has_steps_after_failure(self) -> bool:
        return self.on_failure in (OnFailure.UNDO_STEPS, OnFailure.NOTIFY_STEP)

    def effects(self) -> list[str]:
        return [part.name(effect) for part in self.parts for effect in part.effects()]

    def steps(self) -> list[str]:
        return [part.name(step) for part in self.parts for step in part.steps()]

    def transactions(self) -> list[str]:
        return [part.name(step) for part in self.parts for step in part.transactions()]

    def inputs(self) -> list[Input]:
        return sorted((one for part in self.parts for one in part.inputs()), key=lambda one: one.minute)

    def describe(self) -> list[str]:
        return [
            *map(repr, self.parts),
            f"on failure: {self.on_failure.value}",
            f"key: {self.key}",
            f"dependent: {self.dependent}",
            f"plain: {self.is_plain}",
            f"compensates: {self.compensates}",
        ]


def draw_program(random: Random) -> Program:
    key = random.choice([None, None, *KEYS])
    dependent = None
    if random.random() < 0.4:
        start, within = random.choice([0, 3 * DAY]), random.choice([None, 55, 20 * DAY])
        dependent = Dependent(start, within, as_durations=random.random() < 0.3)
    return Program(
        _draw_parts(random, key),
        random.choice(list(OnFailure)),
        key,
        dependent,
        is_plain=random.random() < 0.35,
        compensates=random.random() < 0.3,
    )


def _draw_parts(random: Random, key: str | None) -> tuple[Part, ...]:
    recipes = random.sample(RECIPES, random.randint(1, 3))
    if key is None or random.random() < 0.5:
        return tuple(recipe.draw(number, random) for number, recipe in enumerate(recipes))
    # Before its first step, a duplicate changes the job itself.
    others = [recipe for recipe in recipes[1:] if recipe is not Import]
    return Import(0, "without steps"), *(recipe.draw(number, random) for number, recipe in enumerate(others, 1))
