"""The guide's recipes, as parts from which programs are composed.

To add one, subclass `Part` and list it in `RECIPES`. All times are minutes since the job was enqueued. Input must come
by `LAST_INPUT`. A fixed deadline must be before that minute, and a timeout must be longer.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any, Final, Literal

import rota
from tests.conformance.reruns.bank import Library
from tests.conformance.reruns.parts import Input, Part, Run
from tests.conformance.reruns.plain import first, is_plain, resolved, step
from tests.conformance.reruns.world import Moment

DAY: Final = 24 * 60
LAST_INPUT: Final = 120
CLOSE: Final = 45
"""The deadline of the races. Input comes at multiples of ten, so it never ties."""
PAGES: Final = (0, 1, 2, 3, 4, 5)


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
        return await side_by_side(lambda: run.book(flight), lambda: run.book(hotel))


@dataclass(frozen=True)
class Checkout(Part):
    """steps.md, "Races and concurrent steps": one branch packs and labels, while another waits and then charges."""

    def effects(self):
        return ["pack", "label", "charge"]

    async def run(self, run):
        async def prepare():
            return [await run.put(self.name("pack"), "a box"), await run.put(self.name("label"), "by air")]

        async def pay():
            await resolved(run.ctx.sleep(self.name("grace"), timedelta(minutes=2)))
            return await run.book(self.name("charge"))

        return await side_by_side(prepare, pay)


@dataclass(frozen=True)
class Render(Part):
    """A step that may find no slot. The job then waits, although the task catches the exception."""

    def effects(self):
        return ["render"]

    async def run(self, run):
        try:
            return await run.put(self.name("render"), "a film")
        except rota.NoSlot:
            return "no film"


@dataclass(frozen=True)
class Import(Part):
    """timeouts-and-cancellation.md, "Resuming after an interruption": empties a table, and loads the payload's pages.

    A job has one progress, so a program has at most one of these.
    """

    checkpoint: Literal["inside a step", "between steps", "without steps", "with Again"] = "inside a step"

    @classmethod
    def draw(cls, number, random):
        checkpoints = ["inside a step", "between steps", "without steps"]
        # `Again` would clear the steps of earlier parts.
        return cls(number, random.choice([*checkpoints, "with Again"] if number == 0 else checkpoints))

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
        winner, payment = await first(
            paid=lambda: ctx.wait(self.name("paid")),
            late=lambda: ctx.sleep(self.name("deadline"), timedelta(hours=5)),
        )
        if winner == "late":
            raise rota.Cancelled("The order was not paid in time")
        await run.book(self.name("charge"))
        await resolved(ctx.sleep(self.name("cooling-off"), timedelta(minutes=7)))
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
        approval = await resolved(run.ctx.wait(self.name("approval"), timeout_s=timedelta(hours=5)))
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
        return [Input(self.accepted_at, "signal", self.name("accepted"), True, deadline=CLOSE)]

    async def run(self, run):
        accepted = partial(run.ctx.wait, self.name("accepted"))
        closed = partial(run.ctx.sleep, self.name("closed"), run.stage.time_of(CLOSE))
        if self.sleep_first:
            winner, _ = await first(closed=closed, accepted=accepted)
        else:
            winner, _ = await first(accepted=accepted, closed=closed)
        if winner == "closed":
            run.world.lost.add(self.name("accepted"))
        return await run.put(self.name("answer"), winner)


@dataclass(frozen=True)
class Review(Part):
    """Two signals race. The expense is rejected, and a second reviewer approves it too late."""

    def effects(self):
        return ["settle"]

    def steps(self):
        return ["approve", "reject", "settle"]

    def inputs(self):
        reject, approve = self.name("reject"), self.name("approve")
        return [Input(10, "signal", reject, True), Input(20, "signal", approve, True, behind=reject)]

    async def run(self, run):
        winner, _ = await first(
            approve=lambda: run.ctx.wait(self.name("approve")),
            reject=lambda: run.ctx.wait(self.name("reject")),
        )
        if winner == "approve":
            run.world.violations.append("the rejected expense is paid")
        run.world.lost.add(self.name("approve"))
        return await run.put(self.name("settle"), winner)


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
            bid = partial(run.ctx.receive, self.name(f"bid-{len(bids)}"), self.name("bids"))
            closed = partial(run.ctx.sleep, self.name(f"closed-{len(bids)}"), run.stage.time_of(CLOSE))
            if self.sleep_first:
                winner, value = await first(closed=closed, bid=bid)
            else:
                winner, value = await first(bid=bid, closed=closed)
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
        receive = partial(run.ctx.receive, topic=self.name("add"), timeout_s=timedelta(hours=5), type=str)
        while item := await resolved(receive(self.name(f"item-{len(items)}"))):
            items.append(item)
        return await run.put(self.name("checkout"), items)


@dataclass(frozen=True)
class Children(Part):
    """batches.md, "Children": spawns two jobs with a start time and a distant deadline, and joins them."""

    start: int = 3
    checks_itself: bool = False

    @classmethod
    def draw(cls, number, random):
        return cls(number, start=random.choice([0, 3, 33]), checks_itself=random.random() < 0.3)

    def effects(self):
        return ["child-0", "child-1"]

    async def run(self, run):
        children = []
        for name in map(self.name, self.steps()):
            job = run.child.using(run_after=run.stage.time_of(self.start), expires=timedelta(days=9)).new(name)
            children.append(await resolved(run.ctx.spawn(name, job)))
            await run.world.reached(name, Moment.AFTER_RECORD)
        if not self.checks_itself:
            return list(map(str, await resolved(run.ctx.join(self.name("join"), children))))
        results = await resolved(run.ctx.join(self.name("join"), children, check=False))
        return raise_first_error(results)


@dataclass(frozen=True)
class Reminders(Part):
    """Enqueues two mails between steps, and then sleeps twice."""

    def effects(self):
        return ["open", "close"]

    def steps(self):
        return ["open", "wait-1", "close"]

    async def run(self, run):
        await run.put(self.name("open"), "a ticket")
        await run.send_mail(self.name("mail-0"))
        await run.send_mail(self.name("mail-1"))
        await resolved(run.ctx.sleep(self.name("wait-0"), timedelta(minutes=4)))
        await resolved(run.ctx.sleep(self.name("wait-1"), timedelta(minutes=4)))
        return await run.put(self.name("close"), "solved")


@dataclass(frozen=True)
class Newsletter(Part):
    """batches.md, "Children": a step enqueues jobs with `parent=`. It does not check whether it must stop."""

    def effects(self):
        return ["lookup-0", "lookup-1"]

    def steps(self):
        return ["send"]

    async def run(self, run):
        await run.step(self.name("send"), self._send, run)

    async def _send(self, run: Run) -> None:
        for lookup in map(self.name, self.effects()):
            await run.world.notify(lookup)
            run.world.repeatable.add(f"{lookup}-mail")  # Each try of the step enqueues it.
            await run.send_mail(f"{lookup}-mail", parent=run.ctx.id, delay_s=60)


@dataclass(frozen=True)
class Transfer(Part):
    """steps.md, "A step in your transaction": a read opens a transaction, a step debits, and the task commits."""

    library: Library = "psycopg"
    passes_conn: bool = True

    @classmethod
    def draw(cls, number, random):
        library = random.choice(["psycopg", "SQLAlchemy", "SQLAlchemy"])
        return cls(number, library, passes_conn=library == "psycopg" or random.random() < 0.5)

    def effects(self):
        return ["debit", "receipt"]

    def transactions(self):
        return ["debit"]

    async def run(self, run):
        name, bank, world = self.name("debit"), run.stage.bank, run.world
        has_debited = False

        async def debit(conn):
            nonlocal has_debited
            await world.reached(name, Moment.BEFORE_EFFECT)
            await bank.debit(conn, name, run.version)
            await world.reached(name, Moment.AFTER_EFFECT)
            has_debited = True

        with suppress(Rollback):
            async with bank.reading(self.library) as conn:
                if self.passes_conn:
                    await step(name, debit, conn, conn=conn)
                else:
                    await step(name, debit, None)
                if has_debited:
                    await world.reached(name, Moment.BEFORE_COMMIT)
                await resolved(conn.commit())
            if has_debited:
                world.take_effect(name)
                world.finish(name)
            await world.reached(name, Moment.AFTER_RECORD)
        return await run.put(self.name("receipt"), "sent")


class Rollback(Exception):
    """Makes `Transfer` close its connection without a commit, and continue."""


async def side_by_side(*branches: Callable[[], Awaitable[Any]]) -> list[Any]:
    """Runs branches at the same time, or in a plain task one after the other."""
    if is_plain():
        return [await branch() for branch in branches]
    # An undo must not begin while another booking is under way.
    return raise_first_error(await asyncio.gather(*(branch() for branch in branches), return_exceptions=True))


def raise_first_error(results: list[Any]) -> list[Any]:
    for result in results:
        if isinstance(result, BaseException):
            raise result
    return results


RECIPES: Final = (
    Trip, Checkout, Render, Import, Order, Approval, Offer, Review, Auction, Cart, Children, Reminders, Newsletter,
    Transfer,
)  # fmt: skip
