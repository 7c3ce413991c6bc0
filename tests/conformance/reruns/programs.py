"""Composes recipes to a program, and declares the tasks that run it."""

from dataclasses import dataclass
from enum import Enum
from random import Random
from typing import Any, Final, Literal, Protocol

import rota
from tests.conformance.reruns.recipes import DAY, RECIPES, Import, Input, Part, Run
from tests.conformance.reruns.world import World

MAX_TRIES: Final = 2
TIMEOUT_S: Final = 3600
TASK_OPTIONS: Final = {"max_tries": MAX_TRIES, "retry": rota.Fixed(13 * 60), "timeout_s": TIMEOUT_S, "lease_s": 3600}
"""Only a fault ends a timeout or a lease. The backoff is long enough for a duplicate to arrive."""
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
    """A task that runs its parts in order, and how it is enqueued."""

    parts: tuple[Part, ...]
    on_failure: OnFailure = OnFailure.NOTHING
    key: Literal["replace", "debounce", "merge", "open"] | None = None
    dependent: Dependent | None = None

    @property
    def has_steps_after_failure(self) -> bool:
        return self.on_failure in (OnFailure.UNDO_STEPS, OnFailure.NOTIFY_STEP)

    def effects(self) -> list[str]:
        return [part.name(effect) for part in self.parts for effect in part.effects()]

    def steps(self) -> list[str]:
        return [part.name(step) for part in self.parts for step in part.steps()]

    def inputs(self) -> list[Input]:
        return sorted((one for part in self.parts for one in part.inputs()), key=lambda one: one.minute)

    def describe(self) -> list[str]:
        return [
            *map(repr, self.parts),
            f"on failure: {self.on_failure.value}",
            f"key: {self.key}",
            f"dependent: {self.dependent}",
        ]


def draw_program(random: Random) -> Program:
    key = random.choice([None, None, *KEYS])
    dependent = None
    if random.random() < 0.4:
        start, within = random.choice([0, 3 * DAY]), random.choice([None, 55, 20 * DAY])
        dependent = Dependent(start, within, as_durations=random.random() < 0.3)
    return Program(_draw_parts(random, key), random.choice(list(OnFailure)), key, dependent)


def _draw_parts(random: Random, key: str | None) -> tuple[Part, ...]:
    if random.random() < 0.05:
        return (Import(0, "with Again"),)  # It clears the steps, so it stands alone.
    recipes = random.sample(RECIPES, random.randint(1, 3))
    if key is None or random.random() < 0.5:
        return tuple(recipe.draw(number, random) for number, recipe in enumerate(recipes))
    # A duplicate changes a job only before its first step.
    others = [recipe for recipe in recipes[1:] if recipe is not Import]
    return Import(0, "without steps"), *(recipe.draw(number, random) for number, recipe in enumerate(others, 1))


class Stage(Protocol):
    """Where the tasks find the program to run, so that one worker can serve many programs."""

    program: Program
    world: World

    def minute(self) -> float: ...

    def time_of(self, minute: float) -> Any: ...


class Tasks:
    """The tasks of an app."""

    def __init__(self, app: rota.App, stage: Stage) -> None:
        self._stage = stage

        @app.task(name="child", **TASK_OPTIONS)
        async def child(name: str) -> str:
            stage.world.starts.setdefault(name, stage.minute())
            return await stage.world.put(name, f"result of {name}", repeatable=True)

        @app.task(name="dependent")
        async def dependent() -> None:
            stage.world.note("the dependent starts")
            stage.world.starts.setdefault("dependent", stage.minute())

        @app.task(name="undo")
        async def undo(bookings: list[str]) -> None:
            for booking in bookings:
                stage.world.remove(booking)

        @app.task(name="after_failure")
        async def after_failure(failure: rota.JobFailure) -> None:
            if stage.program.on_failure is OnFailure.UNDO_TASK:
                await undo([name for name, fact in stage.world.facts.items() if str(fact).startswith("booked")])

        @app.task(name="workflow", **TASK_OPTIONS)
        async def workflow(version: int, pages: list[int]) -> list[Any]:
            return await self._run(version, pages)

        @app.task(name="watched_workflow", on_failure=after_failure, **TASK_OPTIONS)
        async def watched_workflow(version: int, pages: list[int]) -> list[Any]:
            return await self._run(version, pages)

        self.dependent = dependent
        self._child = child
        self._undo = undo
        self._workflow = workflow
        self._watched_workflow = watched_workflow

    def task_of(self, program: Program) -> Any:
        is_watched = program.on_failure in (OnFailure.UNDO_TASK, OnFailure.ALERT_TASK)
        task = self._watched_workflow if is_watched else self._workflow
        return task.using(dedupe=KEYS.get(program.key))

    async def _run(self, version: int, pages: list[int]) -> list[Any]:
        stage = self._stage
        run = Run(rota.current(), stage.world, stage.time_of, stage.minute, self._child, version, pages)
        try:
            return [await part.run(run) for part in stage.program.parts]
        except rota.StepFailed, rota.JobFailed:
            match stage.program.on_failure:
                case OnFailure.UNDO_STEPS:
                    for booking in reversed(run.bookings):
                        await run.step(f"{booking}-undo", run.world.undo, booking)
                case OnFailure.UNDO_ENQUEUE:
                    await self._undo.aenqueue(run.bookings)
                case OnFailure.NOTIFY_STEP:
                    await run.step(NOTIFY, run.world.notify, NOTIFY)
            raise
