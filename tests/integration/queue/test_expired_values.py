"""A workflow passes on values that the clock or a validator would refuse by now, on a worker and in the test queue."""

import asyncio
import dataclasses
from datetime import UTC, datetime, timedelta

import pytest
from pydantic import BaseModel, ConfigDict, Field, FutureDatetime, model_validator

import rota


async def test_a_received_value_is_not_judged_again(program):
    (app, start), free_seats, confirmed, refused = program, {"A1"}, [], []

    def check(seat):
        if seat not in free_seats:
            raise ValueError("The seat is taken")

    class Booking(BaseModel):
        model_config = ConfigDict(serialize_by_alias=True, populate_by_name=True)
        seat: str = Field(alias="Seat")
        guests: int = Field(gt=0)

        @model_validator(mode="after")
        def check_seat(self):
            check(self.seat)
            return self

    @dataclasses.dataclass
    class Ticket:
        seat: str

        def __post_init__(self):
            check(self.seat)

    @app.task
    async def confirm(booking: Booking, ticket: Ticket) -> None:
        confirmed.append(booking.guests)

    @app.task
    async def look_up() -> Booking:
        return Booking(seat="A1", guests=5)

    @app.task(max_tries=1)
    async def attend(argument: Booking, ticket: Ticket, is_last: bool = False):
        ctx = rota.current()
        if is_last:
            return argument.guests
        bookings = [
            argument,
            await ctx.step("step", lambda: Booking(seat="A1", guests=2), type=Booking),
            await ctx.wait("signal", type=Booking),
            await ctx.receive("message", "topic", type=Booking),
            *await ctx.join("join", [await ctx.spawn("look up", look_up.new())]),
        ]
        for booking in bookings:
            await ctx.spawn(f"before-{booking.guests}", confirm.new(booking, ticket))
        await ctx.sleep("confirmed", 60)
        await ctx.step("book", free_seats.clear)
        await ctx.spawn("same run", confirm.new(argument, ticket))
        await ctx.sleep("start", 60)
        for booking in bookings:
            await ctx.spawn(f"after-{booking.guests}", confirm.new(booking, ticket))
        await app.send(ctx.id, "unread", argument)
        for change in ({"seat": "B2"}, {"guests": 0}):
            with pytest.raises(rota.PayloadError):
                confirm.new(argument.model_copy(update=change), ticket)
            refused.append(change)
        return rota.Again(payload={"argument": bookings[1], "ticket": ticket, "is_last": True})

    drain, first = start(), Booking(seat="A1", guests=1)
    job = await attend.aenqueue(first, Ticket("A1"))
    await app.signal(job, "signal", Booking(seat="A1", guests=3))
    await app.send(job, "topic", {"seat": "A1", "guests": 4})
    await drain(for_s=200)
    assert await app.result(job, timeout_s=5) == 2
    assert sorted(confirmed) == [1, 1, 1, 2, 2, 3, 3, 4, 4, 5, 5]
    assert refused
    with pytest.raises(rota.PayloadError, match="The seat is taken"):
        await confirm.aenqueue(first, {"seat": "A1"})


@pytest.mark.parametrize("store_dsn", ["memory", pytest.param("postgres", marks=pytest.mark.ci)], indirect=True)
async def test_a_time_that_has_passed_is_refused_only_for_a_new_job(program):
    (app, start), skipped = program, set()

    class Booking(BaseModel):
        starts: FutureDatetime

    @app.task
    async def confirm(booking: Booking | None = None, at: FutureDatetime | None = None) -> None: ...

    @app.task(max_tries=1)
    async def attend(starts: datetime):
        ctx = rota.current()
        jobs = []
        for name, at in {"last year": starts - timedelta(days=365), "soon": starts}.items():
            try:
                jobs.append(confirm.new(at=at))
            except rota.PayloadError:
                skipped.add(name)
            else:
                await ctx.spawn(name, jobs[-1])
        await ctx.spawn("dict", confirm.new({"starts": starts.isoformat()}))
        await ctx.wait("started")
        with pytest.raises(rota.PayloadError, match="in the future"):
            confirm.new(at=starts)
        for add in (app.enqueue_many(jobs), app.enqueue(jobs[0]), app.enqueue_batch([confirm.new()], then=jobs[0])):
            with pytest.raises(rota.PayloadError, match="in the future"):
                await add
        with pytest.raises(rota.StepError, match="in the future"):
            await ctx.spawn("late", jobs[0])
        return "attended"

    drain, starts = start(), datetime.now(UTC) + timedelta(seconds=2)
    job = await attend.aenqueue(starts)
    await drain()
    await asyncio.sleep((starts - datetime.now(UTC)).total_seconds())
    await app.signal(job, "started")
    await drain()
    assert (await app.result(job, timeout_s=5), skipped) == ("attended", {"last year"})
