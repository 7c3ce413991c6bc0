"""Models that refuse their own JSON, and duplicates in long transactions, work as in release 0.5.0."""

import signal

import pytest

from tests.compat.releases import as_on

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


@as_on("0.5.0")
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


@as_on("0.5.0")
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


@as_on("0.5.0")
def test_a_long_transaction_enqueues_a_duplicate_of_a_job_that_reports_progress(site):
    site.write("""
        @app.task
        async def export():
            for rows in range(100_000):
                rota.current().progress(rows=rows)
                await asyncio.sleep(0.05)
    """)
    site.run("export.using(dedupe=rota.open_key('export')).enqueue()")
    site.worker()
    site.wait_until("state = 'leased' FROM rota.jobs")
    created = site.run("""
        import psycopg

        connections = [psycopg.connect(os.environ["ROTA_DSN"]) for _ in range(2)]
        for conn, level in zip(connections, ("REPEATABLE READ", "SERIALIZABLE")):
            conn.execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
            conn.execute("SELECT 1")
        time.sleep(1.5)
        for conn in connections:
            print(export.using(dedupe=rota.open_key("export"), conn=conn).enqueue().created)
            conn.commit()
    """)
    assert created.split() == ["False", "False"]
