"""Draws the code of a handler, in all of its versions. It follows from the job's id, so every replay agrees.

The name of a stage gives its place: `2.b.0` is the first stage of the second branch of the third stage. Numbered parts
run one after another, and lettered ones concurrently.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache
from random import Random
from typing import Final

from rota.model.ids import JobId

PARENT, CHILD, CHANGING, AGENT, CHAT = "order", "part", "billing", "agent", "chat"
SIMPLE: Final = ("step", "step", "step", "sleep", "wait")
CONCURRENT: Final = ("gather", "group")
HIDING: Final = ("future", "ticker")
VERSIONS: Final = 5


@dataclass(frozen=True, slots=True)
class Stage:
    """A part of a handler.

    Attributes:
        type: `step`, `slow step`, `sleep`, `wait`, `children`, `patch`, `sequence`, or one of `CONCURRENT` or `HIDING`.
        seconds: The length of a sleep, the timeout of a wait, or the sleep between spawning and joining children.
        tolerant: Whether the handler continues if the step or a child fails.
        parts: The stages inside it. A patch has the new code, and then the code that it replaces, if any.
        versions: The versions of the code that have it.
        marker: The name that a patch passes to `ctx.patched`.
    """

    type: str
    name: str
    seconds: float | None = None
    tolerant: bool = True
    parts: tuple["Stage", ...] = ()
    versions: range = range(VERSIONS)
    marker: str = ""


@lru_cache(maxsize=256)
def plan_of(job_id: JobId, kind: str) -> list[Stage]:
    """Returns the stages of a job."""
    random = Random(str(job_id))
    if kind == CHILD:
        return [_stage(random, str(number), SIMPLE) for number in range(random.randint(0, 2))]
    if kind == CHANGING:
        return [_changing(random, str(number), may_nest=True) for number in range(6)]
    if kind == AGENT:
        return [_stage(random, str(number), ("step", *CONCURRENT, *HIDING * 2)) for number in range(2)]
    if kind == PARENT:
        return [_stage(random, str(number), (*SIMPLE, "children", "children", *CONCURRENT)) for number in range(4)]
    return []


def _stage(random: Random, name: str, types: tuple[str, ...]) -> Stage:
    chosen, parts = random.choice(types), []
    if chosen in CONCURRENT:
        parts = [_stage(random, f"{name}.{letter}", (*SIMPLE, "children")) for letter in "abc"[: random.randint(2, 3)]]
    elif chosen in HIDING:
        parts = [_stage(random, f"{name}.0", ("sleep", "wait", "wait", "children", "gather"))]
        parts.append(_stage(random, f"{name}.1", ("step", "step", "slow step")))
    elif chosen == "children":
        parts = [Stage("step", f"{name}.{number}") for number in range(random.randint(2, 3))]
    seconds = random.uniform(0, 12) if chosen == "sleep" or random.random() < 0.5 else None
    return Stage(chosen, name, seconds, random.random() < 0.7, tuple(parts))


def _changing(random: Random, name: str, *, may_nest: bool = False) -> Stage:
    def sequence(name: str) -> Stage:
        return Stage("sequence", name, parts=tuple(_changing(random, f"{name}.{number}") for number in range(3)))

    version = random.randrange(1, VERSIONS)
    changes = ("none", "none", "none", "patch", "patch", "patch", "add", "remove")
    match random.choice((*changes, "branches", "loop", "hidden") if may_nest else changes):
        case "patch":
            parts = [_stage(random, f"{name}.{side}", SIMPLE) for side in ("new", "old")[: random.randint(1, 2)]]
            return Stage("patch", name, parts=tuple(parts), versions=range(version, VERSIONS), marker=name)
        case "add":
            return replace(_stage(random, name, SIMPLE), versions=range(version, VERSIONS))
        case "remove":
            return replace(_stage(random, name, SIMPLE), versions=range(version))
        case "branches":
            return Stage(random.choice(CONCURRENT), name, None, False, (sequence(f"{name}.a"), sequence(f"{name}.b")))
        case "hidden":
            return replace(sequence(name), type=random.choice(HIDING))
        case "loop":
            body = sequence(f"{name}.0")
            return Stage("sequence", name, parts=tuple(_moved(body, f"{name}.{number}") for number in range(3)))
    return _stage(random, name, ("step", "sleep", "sleep"))


def _moved(stage: Stage, name: str) -> Stage:
    """Returns the same code for another iteration of its loop. The steps get new names, and the markers keep theirs."""
    parts = (_moved(part, name + part.name.removeprefix(stage.name)) for part in stage.parts)
    return replace(stage, name=name, parts=tuple(parts))


def follows(name: str, other: str) -> bool:
    """Returns whether a handler reaches the stage `name` only after it has reached `other`."""
    for own, others in zip(name.split("."), other.split("."), strict=False):
        if own != others:
            return own.isdigit() and others.isdigit() and int(own) > int(others)
    return len(name) > len(other)


def signals_of(stages: Iterable[Stage]) -> Iterator[str]:
    """Yields the names of the waits among these stages."""
    for stage in stages:
        yield from [stage.name] if stage.type == "wait" else signals_of(stage.parts)
