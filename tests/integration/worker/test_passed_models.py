"""A valid model reaches a task, even if it would refuse its own JSON."""

import signal

import pytest

pytestmark = pytest.mark.ci

BOOKING = """
    import datetime, pydantic

    class Booking(pydantic.BaseModel):
        starts: pydantic.FutureDatetime
        visits: int = 0

    @app.task
    def confirm(booking: Booking):
        return booking.visits

    @app.task(max_tries=1)
    async def attend(booking: Booking):
        ctx = rota.current()
        if booking.visits:
            return "attended"
        await ctx.spawn("confirm", confirm.new(booking))
        await ctx.sleep("start", booking.starts)
        booking.visits += 1
        await ctx.spawn("review", confirm.new(booking))
        return rota.Again(payload={"booking": booking})

    @app.task(max_tries=1, isolation="process")
    def attend_in_child(booking: Booking):
        ctx = rota.current()
        ctx.spawn_sync("confirm", confirm.new(booking))
        ctx.sleep_sync("start", booking.starts)
        ctx.wait_sync("left")
        return "attended"
"""

RELAY = """
    import datetime, threading, typing, pydantic

    Day = typing.Annotated[
        datetime.date, pydantic.BeforeValidator(lambda text: datetime.datetime.strptime(text, "%d.%m.%Y").date())
    ]

    class Discount(pydantic.BaseModel):
        rate: float = pydantic.Field(ge=1)

        @pydantic.field_validator("rate")
        @classmethod
        def from_percent(cls, rate):
            return rate / 100

    class Ledger(pydantic.BaseModel):
        day: Day
        _lock: typing.Any = pydantic.PrivateAttr(default_factory=threading.Lock)

    class Scan(pydantic.BaseModel):
        day: Day
        data: pydantic.Base64Bytes

    Model = globals()[os.environ["MODEL"]]

    @app.task(max_tries=1)
    async def relay(argument: Model) -> list[Model | None]:
        ctx = rota.current()
        signal = await ctx.wait("signal", type=Model, timeout_s=1)
        message = await ctx.receive("message", "topic", type=Model, timeout_s=1)
        return [argument, signal, message]
"""


def test_a_workflow_passes_on_a_booking_whose_start_has_passed(site):
    site.write(BOOKING)
    job = site.run("""
        booking = Booking(starts=datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=3))
        attend.enqueue(booking)
        print(attend_in_child.enqueue(booking).id)
    """)
    worker = site.worker()
    assert site.outcomes("kind = 'attend'") == [("done", "attended")]
    # Another worker has to replay the job.
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0
    site.run(f"app.sync.signal('{job}', 'left')")
    site.worker()
    assert site.outcomes("kind = 'attend_in_child'") == [("done", "attended")]
    assert sorted(site.outcomes("kind = 'confirm'")) == [("done", 0), ("done", 0), ("done", 1)]


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("model", "given", "shown"),
    [
        ("Discount", "rate=5", "rate=0.05"),
        ("Ledger", "day='31.12.2026'", "day=datetime.date(2026, 12, 31)"),
        ("Scan", "day='31.12.2026', data=b'aGVsbG8='", "day=datetime.date(2026, 12, 31) data=b'hello'"),
    ],
    ids=["a converted rate", "a private lock", "Base64"],
)
def test_a_valid_model_arrives_as_an_argument_a_signal_a_message_and_a_result(site, model, given, shown):
    site.write(RELAY)
    job = site.run(
        f"""
        value = Model({given})
        job = relay.enqueue(value)
        assert app.sync.signal(job, "signal", value) and app.sync.send(job, "topic", value)
        print(job.id)
        """,
        MODEL=model,
    )
    site.worker(MODEL=model)
    arrived = site.run(f"print(*app.sync.result('{job}', timeout_s=30), sep='\\n')", MODEL=model)
    assert arrived.splitlines() == [shown] * 3
