"""The jobs that both pools run, and how each of them ended."""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

EXEC, RUNNER = "exec", "runner"
TIMEOUT_S = 15
"""Every timeout. A job's own work takes a fraction of a second."""
MAX_TRIES = 3
LIMITS = ("none", "call", "job", "step", "lease")
"""What has the timeout: nothing, the command or op, the job, a step around the call, or the lease."""


@dataclass(frozen=True)
class Style:
    """How a task is written.

    Attributes:
        limit: One of `LIMITS`.
        step: Whether the call is inside a step.
        check: The call's `check`. With `False`, the task raises an error of its own if the command has failed.
        isolation: `loop` for an async task, and `thread` or `process` for a plain function, which has no sessions.
        declared: Whether the task has `exec=[…]`, so that it is claimed only for the worker's share of the slots.
    """

    limit: str
    step: bool = False
    check: bool = True
    isolation: str = "loop"
    declared: bool = False


@dataclass(frozen=True)
class Job:
    """One job. Its result depends on its `number`.

    Attributes:
        number: Unique in its group.
        style: How its task is written.
        input: `good`; `recent` needs a recent ffmpeg, and `text` none; `corrupt` fails the command, and `invalid` is
            refused before it.
    """

    number: int
    style: Style
    input: str = "good"

    @property
    def is_bad(self) -> bool:
        return self.input in ("corrupt", "invalid")


@dataclass(frozen=True)
class Outcome:
    """How a job ended. `starts` counts the runs of the code around its call, and `tries` those that counted."""

    state: str
    result: object
    starts: int
    tries: int
    credits: int
    errors: list[str]


def draw_jobs(random: Random, pool: str, limits: Sequence[str]) -> list[Job]:
    """Returns six good jobs, which have each of the limits, and a job for each kind of bad input."""
    inputs = ["good"] * 6
    if pool == RUNNER:
        inputs = random.sample(["good", "recent"], 6, counts=[2, 4])
    inputs += ["corrupt", "invalid"]
    limits = [*limits, *random.choices(limits, k=len(inputs) - len(limits))]
    jobs = [Job(number, _draw_style(random, pool, limit), inputs[number]) for number, limit in enumerate(limits)]
    return random.sample(jobs, len(jobs))


def _draw_style(random: Random, pool: str, limit: str) -> Style:
    step = limit == "step" or random.random() < 0.3
    check = random.random() < 0.7
    if pool == RUNNER:
        return Style(limit, step, check)
    isolation = random.choice(["loop", "loop", "thread", "process"])
    return Style(limit, step, check, isolation, declared=random.random() < 0.3)
