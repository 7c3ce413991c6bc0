"""What happens to a job: faults, cancels, duplicates, a late worker, retention, and an operator's retries."""

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import Literal

from tests.conformance.reruns.disturbances import AT_EFFECT, CANCELS
from tests.conformance.reruns.programs import MAX_TRIES, NOTIFY, OnFailure, Program
from tests.conformance.reruns.recipes import DAY


@dataclass(frozen=True)
class Fault:
    """A disturbance that strikes the first `times` tries of an action. By default, those are all of its tries."""

    action: str
    disturbance: str = "fails"
    times: int = MAX_TRIES


@dataclass(frozen=True)
class Retry:
    """What the operator would like to do, `delay` minutes after a failure. `Operator` checks it against the plan."""

    way: Literal["plain", "in bulk", "restart", "from step", "keep steps"] = "plain"
    step: str | None = None
    keep_signals: bool = False
    delay: int = 0


@dataclass(frozen=True)
class History:
    """The disturbances of one job. The default is an undisturbed run.

    Attributes:
        retries: One for each failure. After the last one, the operator restarts the job.
        impatient_at: The minute at which the operator uses the next retry on the job, if it is queued.
        cancel_at: The minute at which the operator cancels the job, if it is queued.
        no_worker: The minutes in which no worker runs.
        duplicate: Whether the job's key is enqueued again once the job has started.
        only_adds: Whether a duplicate that merges into the job leaves its other arguments as they are.
        newer_job: Whether a newer job with its key is enqueued once the job has failed.
        slow_commits: Whether a signal that races a deadline is sent in time, and committed after the deadline.
        retention: Whether ended jobs are deleted.
    """

    faults: tuple[Fault, ...] = ()
    retries: tuple[Retry, ...] = ()
    impatient_at: int | None = None
    cancel_at: int | None = None
    no_worker: range = range(0)
    duplicate: bool = False
    only_adds: bool = False
    newer_job: bool = False
    slow_commits: bool = False
    retention: bool = False

    def describe(self) -> list[str]:
        others = {name: value for name, value in vars(self).items() if value and name not in ("faults", "retries")}
        return [*map(repr, self.faults), *map(repr, self.retries), repr(others)]


def draw_history(random: Random, program: Program) -> History:
    leaves = random.choice([0, 0, 10, 20, 40])
    return History(
        faults=tuple(_draw_faults(random, program)),
        retries=tuple(_draw_retry(random, program.steps()) for _ in range(3)),
        impatient_at=random.choice([None, None, None, 10, 40]),
        cancel_at=random.choice([None, None, None, None, None, 10, 40]),
        no_worker=range(leaves, leaves + random.choice([0, 0, 20, 60, 80])),
        duplicate=program.key is not None and random.random() < 0.6,
        only_adds=random.random() < 0.5,
        newer_job=program.key is not None and random.random() < 0.4,
        slow_commits=random.random() < 0.5,
        retention=random.random() < 0.4,
    )


def _draw_faults(random: Random, program: Program) -> Iterator[Fault]:
    effects = program.effects()
    actions = random.choices(effects, k=random.choice([0, 1, 1, 2, 2, 3]))
    if program.on_failure is OnFailure.UNDO_STEPS or program.compensates:
        actions += [f"{effect}-undo" for effect in effects if random.random() < 0.3]
    if program.on_failure is OnFailure.NOTIFY_STEP and random.random() < 0.3:
        actions.append(NOTIFY)
    disturbances = [name for name in AT_EFFECT if not (program.is_plain and name == "times out")]
    for action in actions:
        yield Fault(action, random.choice(disturbances), times=random.choice([1, MAX_TRIES, MAX_TRIES, MAX_TRIES + 1]))
    for step in program.transactions():
        if random.random() < 0.6:
            yield Fault(step, "is rolled back", times=random.choice([1, MAX_TRIES]))
    if random.random() < 0.25:
        yield Fault(random.choice(effects), random.choice(CANCELS), times=1)
    for step in random.choices(program.steps(), k=random.choice([0, 0, 1, 2])):
        yield Fault(step, "meets a failover", times=1)


def _draw_retry(random: Random, steps: list[str]) -> Retry:
    way = random.choice(["plain", "plain", "in bulk", "restart", "from step", "from step", "keep steps"])
    step = random.choice(steps) if way == "from step" else None
    return Retry(way, step, keep_signals=random.random() < 0.5, delay=random.choice([0, 0, 0, 20, 60, 2 * DAY]))
