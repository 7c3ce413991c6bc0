"""A task that writes items, and the requests that enqueue it with one key."""

from dataclasses import dataclass
from random import Random
from typing import Final, Literal, get_args

import rota

KEYS: Final = {
    "replace": rota.replace_key("sync"),
    "debounce": rota.debounce_key("sync", wait_s=5),
    "merge": rota.merge_key("sync"),
    "queued": rota.queued_key("sync"),
    "open": rota.open_key("sync"),
    "forever": rota.forever_key("sync"),
}
LATER: Final = 3 * 24 * 60
"""A minute at which retention has deleted the earlier jobs."""

type Shape = Literal["has a checkpoint", "continues with Again", "sleeps after a step", "joins its key's next job"]
type Way = Literal["enqueue", "transaction", "batch", "join", "cancel and enqueue"]


@dataclass(frozen=True)
class Program:
    """A task that writes a version to some items.

    With a key that changes the payload, the version is an argument. With the others, the task reads the newest one.
    """

    key: str
    shape: Shape = "has a checkpoint"
    is_plain: bool = False

    @property
    def reads_payload(self) -> bool:
        return self.key in ("replace", "debounce", "merge")


@dataclass(frozen=True)
class Request:
    """Asks for the next version to be written.

    Attributes:
        minute: When it comes.
        in_a_run: Whether it comes earlier if a job writes an item before then.
    """

    minute: int
    way: Way = "enqueue"
    priority: int = 0
    in_a_run: bool = False


@dataclass(frozen=True)
class History:
    """What happens to a key.

    Attributes:
        requests: In the order of their versions, from 1.
        failing_writes: Which attempts to write an item fail, counted from 0.
        no_worker: The minutes in which no worker runs.
    """

    requests: tuple[Request, ...]
    failing_writes: tuple[int, ...] = ()
    no_worker: range = range(0)

    def describe(self) -> list[str]:
        return [*map(repr, self.requests), f"failing writes: {self.failing_writes}", f"no worker: {self.no_worker}"]


def draw_program(random: Random) -> Program:
    (shape,) = random.choices(get_args(Shape.__value__), weights=[5, 2, 5, 1])
    return Program(random.choice(list(KEYS)), shape, is_plain=random.random() < 0.35)


def draw_history(random: Random) -> History:
    minutes = [0, *sorted(random.choices([0, 10, 10, 20, 30, 60, LATER], k=random.randint(1, 3)))]
    ways = ["enqueue", *get_args(Way.__value__)]
    requests = [
        Request(minute, random.choice(ways), random.choice([0, 30, 50]), in_a_run=random.random() < 0.35)
        for minute in minutes
    ]
    leaves = random.choice([0, 10, 20])
    return History(
        tuple(requests),
        failing_writes=tuple(sorted(random.sample(range(7), random.choice([0, 1, 1, 2, 3])))),
        no_worker=range(leaves, leaves + random.choice([0, 0, 20])),
    )
