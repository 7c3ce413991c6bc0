"""The guide's recipes, as parts from which programs are composed.

To add one, subclass `Part` and list it in `RECIPES`. All times are minutes since the job was enqueued. Input must come
by `LAST_INPUT`. A fixed deadline must be before that minute, and a timeout must be longer.
"""

import asyncio
import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from random import Random
from typing import Any, Final, Literal, Self

import rota
from tests.conformance.reruns.world import Moment, World

DAY: Final = 24 * 60
LAST_INPUT: Final = 120
CLOSE: Final = 45
"""The deadline of the races. Input comes at multiples of ten, so it never ties."""
PAGES: Final = (0, 1, 2, 3, 4, 5)


@dataclass(frozen=True)
class Input:
    """A signal or a message. Its sender repeats it while the job is failed."""

    minute: int
    type: Literal["signal", "message"]
    name: str
    value: Any


@dataclass
class Run:
    """What a part can use in one run of the job.

    Attributes:
        time_of: Converts a minute to a time on the queue's clock.
        minute: Returns the current minute.
        child: The task of the children.
        bookings: The steps to undo after a failure. As in `examples/order_saga.py`, each is added before it runs.
    """

    ctx: rota.Context
    world: World
    time_of: Callable[[float], datetime]
    minute: Callable[[], float]
    child: Any
    version: int
    pages: list[int]
    bookings: list[str] = field(default_factory=list)

    async def step(self, name: str, function: Callable[..., Any], *args: Any) -> Any:
        result = await self.ctx.step(name, function, *args)
        await self.world.reached(name, Moment.AFTER_RECORD)
        return result

    async def put(self, name: str, value: Any) -> Any:
        """Stores a fact in a step of the same name."""
        return await self.step(name, self.world.put, name, value)

    async def book(self, name: str) -> Any:
        """Like `put`, for a fact that a failure undoes."""
        self.bookings.append(name)
        return await self.put(name, f"booked for version {self.version}")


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

    def inputs(self) -> list[Input]:
        return []

    @abstractmethod
    async def run(self, run: Run) -> Any: ...


@dataclass(frozen=True)
class Trip(Part):
    """steps.md, "Retries": two steps, in sequence or at the same time."""

    concurrent: bool = False

    @classmethod
    def draw(cls, number, random):
        return cls(number, concurrent=random.random() < 0.25)

    def effects(self):
        return ["flight", "hotel"]

    async def run(self, run):
        flight, hotel = self.name("flight"), self.name("hotel")
        if not self.concurrent:
            return [await run.book(flight), await run.book(hotel)]
        # An undo must not begin while the other booking is under way.
        results = await asyncio.gather(run.book(flight), run.book(hotel), return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result
        return results


@dataclass(frozen=True)
class Import(Part):
    """timeouts-and-cancellation.md, "Resuming after an interruption": empties a table, and loads the payload's pages.

    A job has one progress, so a program has at most one of these.
    """

    checkpoint: Literal["inside a step", "between steps", "without steps", "with Again"] = "inside a step"

    @classmethod
    def draw(cls, number, random):
        return cls(number, random.choice(["inside a step", "between steps", "without steps"]))

    def effects(self):
        return ["truncate", "page-1", "page-4", "page-5"]

    def steps(self):
        return ["truncate", "load"]

    async def run(self, run):
        truncate = self.name("truncate")
        if self.checkpoint in ("inside a step", "between steps"):
            await run.step(truncate, run.world.truncate, truncate)
        elif not run.ctx.job.progress:
            await run.world.truncate(truncate, repeatable=True)
        if self.checkpoint == "inside a step":
            return await run.step(self.name("load"), self._load, run)
        return await self._load(run)

    async def _load(self, run: Run) -> int:
        first = json.loads(run.ctx.job.progress or "{}").get("next_page", 0)
        for position in range(first, len(run.pages)):
            if self.checkpoint == "with Again" and position == first + 2:
                raise rota.Again(after_s=60)
            await run.world.put(self.name(f"page-{run.pages[position]}"), f"version {run.version}")
            run.ctx.progress(next_page=position + 1)
        return len(run.pages)


@dataclass(frozen=True)
class Order(Part):
    """examples/order_saga.py, with a customer who pays in time."""

    paid_at: int = 10

    @classmethod
    def draw(cls, number, random):
        return cls(number, paid_at=random.choice([0, 10, 30]))

    def effects(self):
        return ["reserve", "charge", "ship"]

    def steps(self):
        return ["reserve", "paid", "charge", "ship"]

    def inputs(self):
        return [Input(self.paid_at, "signal", self.name("paid"), "by card")]

    async def run(self, run):
        ctx = run.ctx
        await run.book(self.name("reserve"))
        winner, payment = await ctx.first(
            paid=ctx.wait(self.name("paid")),
            late=ctx.sleep(self.name("deadline"), timedelta(hours=5)),
        )
        if winner == "late":
            raise rota.Cancelled("The order was not paid in time")
        await run.book(self.name("charge"))
        await ctx.sleep(self.name("cooling-off"), timedelta(minutes=7))
        return await run.put(self.name("ship"), f"paid {payment}")


@dataclass(frozen=True)
class Approval(Part):
    """steps.md, "Signals": a wait with a timeout, whose signal comes in time or never."""

    approved_at: int | None = 10

    @classmethod
    def draw(cls, number, random):
        return cls(number, approved_at=random.choice([0, 20, 60, None]))

    def effects(self):
        return ["decide"]

    def steps(self):
        return ["approval", "decide"]

    def inputs(self):
        if self.approved_at is None:
            return []
        return [Input(self.approved_at, "signal", self.name("approval"), {"by": "finance"})]

    async def run(self, run):
        approval = await run.ctx.wait(self.name("approval"), timeout_s=timedelta(hours=5))
        return await run.put(self.name("decide"), approval)


@dataclass(frozen=True)
class Offer(Part):
    """steps.md, "Races and concurrent steps": a signal races a fixed time."""

    accepted_at: int = 10
    sleep_first: bool = False

    @classmethod
    def draw(cls, number, random):
        return cls(number, accepted_at=random.choice([10, 40, 50, 70]), sleep_first=random.random() < 0.5)

    def effects(self):
        return ["answer"]

    def steps(self):
        return ["accepted", "closed", "answer"]

    def inputs(self):
        return [Input(self.accepted_at, "signal", self.name("accepted"), True)]

    async def run(self, run):
        accepted = run.ctx.wait(self.name("accepted"))
        closed = run.ctx.sleep(self.name("closed"), run.time_of(CLOSE))
        if self.sleep_first:
            winner, _ = await run.ctx.first(closed=closed, accepted=accepted)
        else:
            winner, _ = await run.ctx.first(accepted=accepted, closed=closed)
        return await run.put(self.name("answer"), winner)


@dataclass(frozen=True)
class Auction(Part):
    """messages.md with a race: a loop receives bids until a fixed time. The last bid is late."""

    sleep_first: bool = False

    @classmethod
    def draw(cls, number, random):
        return cls(number, sleep_first=random.random() < 0.5)

    def effects(self):
        return ["award"]

    def steps(self):
        return ["bid-0", "bid-1", "closed-1", "award"]

    def inputs(self):
        bids = {10: 10, 20: 20, 30: 30, 50: 99}
        return [Input(minute, "message", self.name("bids"), bid) for minute, bid in bids.items()]

    async def run(self, run):
        bids = []
        while True:
            bid = run.ctx.receive(self.name(f"bid-{len(bids)}"), self.name("bids"))
            closed = run.ctx.sleep(self.name(f"closed-{len(bids)}"), run.time_of(CLOSE))
            if self.sleep_first:
                winner, value = await run.ctx.first(closed=closed, bid=bid)
            else:
                winner, value = await run.ctx.first(bid=bid, closed=closed)
            if winner == "closed":
                return await run.put(self.name("award"), bids)
            bids.append(value)


@dataclass(frozen=True)
class Cart(Part):
    """messages.md: a loop receives items until none comes for some hours."""

    def effects(self):
        return ["checkout"]

    def steps(self):
        return ["item-0", "item-1", "checkout"]

    def inputs(self):
        return [Input(0, "message", self.name("add"), "tea"), Input(30, "message", self.name("add"), "milk")]

    async def run(self, run):
        items = []
        topic, timeout = self.name("add"), timedelta(hours=5)
        while item := await run.ctx.receive(self.name(f"item-{len(items)}"), topic, timeout_s=timeout, type=str):
            items.append(item)
        return await run.put(self.name("checkout"), items)


@dataclass(frozen=True)
class Children(Part):
    """batches.md, "Children": spawns two jobs with a start time and a distant deadline, and joins them."""

    start: int = 3

    @classmethod
    def draw(cls, number, random):
        return cls(number, start=random.choice([3, 33]))

    def effects(self):
        return ["child-0", "child-1"]

    async def run(self, run):
        children = []
        for name in map(self.name, self.steps()):
            # The delay of a minute keeps a child from running during a failover that loses it.
            start = max(run.time_of(self.start), run.time_of(run.minute()) + timedelta(minutes=1))
            job = run.child.using(run_after=start, expires=timedelta(days=5)).new(name)
            children.append(await run.ctx.spawn(name, job))
            await run.world.reached(name, Moment.AFTER_RECORD)
        return await run.ctx.join(self.name("join"), children, check=True)


RECIPES: Final = (Trip, Import, Order, Approval, Offer, Auction, Cart, Children)
