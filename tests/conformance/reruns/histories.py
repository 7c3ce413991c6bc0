"""What happens to a job: faults, duplicates, a late worker, and an operator's retries.

To add a fault, write its function and list it in `DISTURBANCES`.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random
from typing import Final, Literal

from tests.conformance.reruns.programs import MAX_TRIES, NOTIFY, OnFailure, Program
from tests.conformance.reruns.queues import Queue
from tests.conformance.reruns.world import Moment, part_of


async def fail(queue: Queue, name: str) -> None:
    raise ConnectionError(f"No answer from {name}")


async def time_out(queue: Queue, name: str) -> None:
    await queue.time_out()


async def lose_lease(queue: Queue, name: str) -> None:
    # The latest progress may be lost, and so may the record of a concurrent step.
    queue.world.allow_repeats(lambda other: "page" in other or part_of(other) == part_of(name))
    await queue.lose_lease()


async def fail_over(queue: Queue, name: str) -> None:
    if await queue.lose_record(name):
        queue.world.note(f"the record of {name} is lost")
        queue.world.allow_repeats()
        # If the step runs again, it is stored behind later calls, so a retry from one of those repeats it too.
        queue.world.repeatable.add(name)


DISTURBANCES: Final[dict[str, tuple[Moment, Callable[[Queue, str], Awaitable[None]]]]] = {
    "fails": (Moment.BEFORE_EFFECT, fail),
    "loses its reply": (Moment.AFTER_EFFECT, fail),
    "times out": (Moment.AFTER_EFFECT, time_out),
    "loses its lease": (Moment.AFTER_EFFECT, lose_lease),
    "meets a failover": (Moment.AFTER_RECORD, fail_over),
}
AT_EFFECT: Final = (Moment.BEFORE_EFFECT, Moment.AFTER_EFFECT)
STOPPING: Final = ("times out", "loses its lease")


@dataclass(frozen=True)
class Fault:
    """A disturbance that strikes the first `times` tries of an action. By default, those are all of its tries."""

    action: str
    disturbance: str = "fails"
    times: int = MAX_TRIES


@dataclass(frozen=True)
class Retry:
    """What the operator would like to do, `delay` minutes after a failure. `Operator` checks it against the plan."""

    way: Literal["plain", "restart", "from step", "keep steps"] = "plain"
    step: str | None = None
    keep_signals: bool = False
    delay: int = 0


@dataclass(frozen=True)
class History:
    """The disturbances of one job. The default is an undisturbed run.

    Attributes:
        retries: One for each failure. After the last one, the operator restarts the job.
        impatient_at: The minute at which the operator uses the next retry on the job, if it is queued.
        no_worker: The minutes in which no worker runs.
        duplicate: Whether the job's key is enqueued again during a backoff.
        newer_job: Whether a newer job with its key is enqueued once the job has failed.
    """

    faults: tuple[Fault, ...] = ()
    retries: tuple[Retry, ...] = ()
    impatient_at: int | None = None
    no_worker: range = range(0)
    duplicate: bool = False
    newer_job: bool = False

    def describe(self) -> list[str]:
        return [
            *map(repr, self.faults),
            *map(repr, self.retries),
            f"retry of the queued job at minute: {self.impatient_at}",
            f"no worker in the minutes {self.no_worker}",
            f"duplicate: {self.duplicate}",
            f"newer job: {self.newer_job}",
        ]


def draw_history(random: Random, program: Program) -> History:
    effects, steps = program.effects(), program.steps()
    faults = [_draw_fault(random, random.choice(effects)) for _ in range(random.choice([0, 1, 1, 2, 2, 3]))]
    if program.on_failure is OnFailure.UNDO_STEPS:
        faults += [_draw_fault(random, f"{effect}-undo") for effect in effects if random.random() < 0.5]
    if program.on_failure is OnFailure.NOTIFY_STEP and random.random() < 0.3:
        faults.append(_draw_fault(random, NOTIFY))
    # A run that is stopped cannot restore the records that a failover has lost.
    if random.random() < 0.5 and not any(fault.disturbance in STOPPING for fault in faults):
        faults.append(Fault(random.choice(steps), "meets a failover", times=1))
    leaves = random.choice([0, 0, 10, 20, 40])
    return History(
        faults=tuple(faults),
        retries=tuple(_draw_retry(random, steps) for _ in range(3)),
        impatient_at=random.choice([None, None, None, 10, 40]),
        no_worker=range(leaves, leaves + random.choice([0, 0, 20, 60, 80])),
        duplicate=program.key is not None and random.random() < 0.6,
        newer_job=program.key in ("replace", "debounce") and random.random() < 0.4,
    )


def _draw_fault(random: Random, action: str) -> Fault:
    disturbance = random.choice([name for name, (moment, _) in DISTURBANCES.items() if moment in AT_EFFECT])
    return Fault(action, disturbance, times=random.choice([1, MAX_TRIES, MAX_TRIES, MAX_TRIES + 1]))


def _draw_retry(random: Random, steps: list[str]) -> Retry:
    way = random.choice(["plain", "plain", "restart", "from step", "from step", "keep steps"])
    step = random.choice(steps) if way == "from step" else None
    return Retry(way, step, keep_signals=random.random() < 0.5, delay=random.choice([0, 0, 20, 60]))
