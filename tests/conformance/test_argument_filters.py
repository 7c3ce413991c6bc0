"""A filter reads arguments by name and compares values, in the same way on PostgreSQL and in the in-memory queue."""

import enum
from collections.abc import AsyncIterator
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
import pytest_asyncio
from celery import Celery

import rota
from rota.queue.monitor.search import HIGHEST_ID, PayloadMatch, SearchFilter
from rota.queue.payloads.codec import SEALED
from rota.tasks.io.foreign_tasks import celery_signature
from rota.testing import in_memory
from tests.conformance.queues import empty

AT = datetime(2027, 1, 5, 9, tzinfo=UTC)
IN_TOKYO = AT.astimezone(ZoneInfo("Asia/Tokyo"))
ID = UUID(int=0xABCDEF)


class Channel(enum.Enum):
    EMAIL = "e"
    SMS = "s"


class Order(msgspec.Struct, rename="camel", omit_defaults=True):
    order_id: int
    currency: str = "EUR"


@dataclass(frozen=True)
class Options:
    level: int = 3


USUAL = Options(level=5)
GENERATED = pydantic.Field(default_factory=uuid4)


class Program:
    def __init__(self, dsn: str | None) -> None:
        self.app = app = rota.App(settings=rota.Settings(dsn=dsn))

        @app.task
        async def remind(
            user: int,
            at: datetime = AT,
            price: Decimal = Decimal("9.90"),
            channel: Channel = Channel.EMAIL,
            *,
            version: str = "",
            extra=None,
        ) -> None: ...

        @app.task
        async def ship(order: Order) -> None: ...

        @app.task
        async def render(user: int, options: Options = USUAL, token: UUID = GENERATED): ...

        self.remind, self.ship, self.render = remind, ship, render

    async def ids(self, **conditions) -> list[UUID]:
        return [job.id for job in await self.app.jobs.list(**conditions)][::-1]

    async def typed(self, *texts: str, **signatures) -> list[UUID]:
        """Searches as the command does."""
        signatures = self.app._registry.signatures() | signatures
        wanted = SearchFilter(payload=tuple(map(PayloadMatch.parse, texts)), signatures=signatures)
        async with self.app.jobs._source(self.app.jobs._checked({}), None) as source:
            return [job.id for job, _ in await source.page(wanted, limit=50, below=HIGHEST_ID)][::-1]


@pytest_asyncio.fixture(loop_scope="module")
async def program(target) -> AsyncIterator[Program]:
    program = Program(target and target.dsn)
    with in_memory(program.app) if target is None else nullcontext():
        async with program.app:
            if target is not None:
                await empty(await program.app._database())
            yield program


async def test_a_default_and_another_spelling_of_it_match(program: Program) -> None:
    remind = program.remind
    left_out = (await remind.aenqueue(1)).id
    spelled = (await remind.aenqueue(2, IN_TOKYO, Decimal("9.900"), Channel.EMAIL)).id
    other = (await remind.aenqueue(3, AT.replace(hour=18), Decimal("99"), Channel.SMS, extra=ID)).id
    for payload in ({"at": AT}, {"at": IN_TOKYO}, {"price": 9.9}, {"price": "9.9"}, {"channel": Channel.EMAIL}):
        assert await program.ids(task=remind, payload=payload) == await program.ids(payload=payload)
        assert await program.ids(payload=payload) == [left_out, spelled], payload
    for text in ("at=2027-01-05T04:00-05:00", "price=9.9", "channel=e", "channel=EMAIL", "extra=null"):
        assert await program.typed(text) == [left_out, spelled], text
    assert await program.typed("price=99.0", f"extra={ID.hex.upper()}", "channel=SMS") == [other]


async def test_text_is_not_a_number_and_an_unknown_type_is_not_guessed(program: Program) -> None:
    tenth = (await program.remind.aenqueue(1, version="1.10", extra="1.10")).id
    first = (await program.remind.aenqueue(2, version="1.1", extra="1.1")).id
    assert await program.typed("version=1.1") == await program.typed('extra="1.1"') == [first]
    assert await program.ids(payload={"extra": "1.1"}) == await program.typed("extra=1.1", "user=2") == [first]
    with pytest.raises(rota.SettingsError, match=f'job {tenth} has a string .* write "1.1"'):
        await program.typed("extra=1.1")


async def test_the_fields_of_a_record_have_their_names_aliases_and_defaults(program: Program) -> None:
    euros, dollars = [(await program.ship.aenqueue(order)).id for order in (Order(7), Order(8, "USD"))]
    assert await program.ids(task=program.ship, payload={"order_id": 7}) == [euros]
    assert await program.typed("order.orderId=8") == await program.typed("currency=USD") == [dollars]
    assert await program.typed("order.currency=EUR") == [euros]

    usual, empty_dict = [(await program.render.aenqueue(*args)).id for args in ([1], [2, {}])]
    assert (await program.typed("options.level=5"), await program.typed("options.level=3")) == ([usual], [empty_dict])


async def test_a_condition_that_cannot_be_checked_changes_no_job(program: Program, monkeypatch) -> None:
    monkeypatch.setattr("rota.queue.admin.io.matching.CHUNK_MAX", 1)
    generated = (await program.render.aenqueue(1)).id
    await program.render.aenqueue(2, token=ID)
    with pytest.raises(rota.SettingsError, match=f"job {generated} leaves it to a default"):
        await program.app.jobs.cancel(task=program.render, payload={"token": ID})
    with pytest.raises(rota.SettingsError, match=r"render has no argument 'user_id'\. Its arguments: user, options"):
        await program.app.jobs.cancel(task=program.render, payload={"user_id": 1})
    assert await program.app.jobs.count(state="queued") == 2


async def test_a_value_outside_the_declared_type_is_refused_unless_a_job_has_it(program: Program) -> None:
    await program.remind.aenqueue(1)
    faxes = {"task": program.remind, "payload": {"channel": "fax"}}
    with pytest.raises(rota.SettingsError, match='channel is one of "e", "s"'):
        await program.app.jobs.cancel(**faxes)
    with pytest.raises(rota.SettingsError, match="channel is one of EMAIL, SMS"):
        await program.typed("channel=fax")

    without_the_task = rota.App()
    old = await program.app.enqueue(without_the_task.new("remind", {"user": 2, "channel": "fax"}))
    assert await program.ids(**faxes) == await program.typed("channel=fax") == [old.id]
    await program.app.jobs.cancel(**faxes)
    assert await program.app.jobs.count(state="queued", **faxes) == 0


async def test_celerys_arguments_are_found_without_a_task_and_among_large_ones(program: Program) -> None:
    @Celery(set_as_current=False).task(shared=False)
    def mail(body, user, lang="en") -> None: ...

    async def send(*args, **kwargs) -> UUID:
        return (await program.app.enqueue("mail", {SEALED: "", "args": args, "kwargs": kwargs})).id

    by_position, by_name, native = await send("x" * 5000, 7), await send("", user=7), await program.remind.aenqueue(7)
    await send(7, [7] * 5000, "de")
    found = await program.typed("user=7", mail=celery_signature(mail))
    assert found == [by_position, by_name, native.id]
    for text in ("lang=en", "kwargs.user=7", "args.1=7"):
        assert await program.typed(text, mail=celery_signature(mail)) == [by_position, by_name], text


async def test_a_page_is_filled_past_the_jobs_that_only_look_alike(program: Program) -> None:
    wanted = [(await program.remind.aenqueue(1, IN_TOKYO)).id for _ in range(3)]
    for _ in range(12):
        await program.remind.aenqueue(1, AT.replace(hour=10))
    assert await program.ids(payload={"at": AT}, limit=2) == wanted[1:]


async def test_metadata_is_compared_by_value(program: Program) -> None:
    job = await program.remind.using(metadata={"price": Decimal("9.90"), "at": IN_TOKYO, "id": ID}).aenqueue(1)
    await program.remind.using(metadata={"price": Decimal("99"), "at": AT.replace(hour=1), "id": "x"}).aenqueue(1)
    for metadata in ({"price": Decimal("9.9")}, {"at": AT}, {"id": ID.hex.upper()}):
        assert await program.ids(metadata=metadata) == [job.id], metadata
