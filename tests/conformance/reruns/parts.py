"""The interface between a recipe and the program that it is part of."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from random import Random
from typing import Any, Literal, Protocol, Self

import rota
from tests.conformance.reruns import plain
from tests.conformance.reruns.bank import Bank
from tests.conformance.reruns.world import Moment, World


@dataclass(frozen=True)
class Input:
    """A signal or a message. Its sender repeats it while the job is failed.

    Attributes:
        deadline: The minute at which it loses its race against the clock, if it has one.
        behind: The signal against which it loses its race, if it has one.
    """

    minute: int
    type: Literal["signal", "message"]
    name: str
    value: Any
    deadline: int | None = None
    behind: str | None = None


class Stage(Protocol):
    """Where the tasks find their surroundings, so that one worker can serve many programs."""

    world: World
    bank: Bank

    def minute(self) -> float: ...

    def time_of(self, minute: float) -> datetime: ...


@dataclass
class Run:
    """What a part can use in one run of the job.

    Attributes:
        child: The task of the children that are joined.
        mail: The task of the jobs that are only enqueued.
        bookings: The steps to undo after a failure. As in `examples/order_saga.py`, each is added before it runs.
    """

    ctx: rota.Context
    stage: Stage
    child: Any
    mail: Any
    version: int
    pages: list[int]
    bookings: list[str] = field(default_factory=list)

    @property
    def world(self) -> World:
        return self.stage.world

    async def step(self, name: str, function: Callable[..., Any], *args: Any) -> Any:
        result = await plain.step(name, function, *args)
        await self.world.reached(name, Moment.AFTER_RECORD)
        return result

    async def put(self, name: str, value: Any) -> Any:
        """Stores a fact in a step of the same name."""
        return await self.step(name, self.world.put, name, value)

    async def book(self, name: str) -> Any:
        """Like `put`, for a fact that a failure undoes."""
        self.bookings.append(name)
        return await self.put(name, f"booked for version {self.version}")

    async def send_mail(self, name: str, **options: Any) -> None:
        """Enqueues a job without `ctx.spawn`."""
        parent = str(options["parent"]) if "parent" in options else None
        job = await plain.enqueue(self.mail.using(**options), name, parent)
        self.world.add_job(name, job.id)


@dataclass(frozen=True)
class Part(ABC):
    """A recipe. `number` is its position in the program, and starts each of its names."""

    number: int

    @classmethod
    def draw(cls, number: int, random: Random) -> Self:
        return cls(number)

    def name(self, text: str) -> str:
        return f"{self.number}:{text}"

    @abstractmethod
    def effects(self) -> Sequence[str]:
        """Returns the actions on the world at which a fault can strike, without the number."""

    def steps(self) -> Sequence[str]:
        """Returns the steps from which a retry can start, without the number."""
        return self.effects()

    def transactions(self) -> Sequence[str]:
        """Returns the steps that the task commits itself, without the number."""
        return []

    def inputs(self) -> list[Input]:
        return []

    @abstractmethod
    async def run(self, run: Run) -> Any: ...
