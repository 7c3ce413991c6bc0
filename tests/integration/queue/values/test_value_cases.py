"""Everyday values that are easy to change on their way. test_value_property.py draws combinations of them."""

import dataclasses
import itertools
import time
from collections import OrderedDict
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Annotated, Any, ReadOnly, TypedDict
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, mapped_column

import rota
from rota.testing import in_memory
from tests.integration import loaded
from tests.integration.queue.values.comparison import differences
from tests.integration.sites import Site

if TYPE_CHECKING:
    from fractions import Fraction

type ById[T] = dict[int, T]
type Json = int | str | list[Json] | dict[str, Json] | None

IN_BERLIN = datetime(2026, 3, 28, 12, tzinfo=ZoneInfo("Europe/Berlin"))


class Response(TypedDict):
    id: int


class Frozen(TypedDict):
    at: ReadOnly[date]


@dataclasses.dataclass
class Order:
    id: int


class Price(pydantic.BaseModel):
    cents: Annotated[int, pydantic.AfterValidator(lambda euros: euros * 100)]


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class Pet(pydantic.BaseModel):
    name: str


class Dog(Pet):
    breed: str


class Home(pydantic.BaseModel):
    pet: Pet


class Offer(pydantic.BaseModel):
    until: pydantic.FutureDatetime


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def assert_same(sent, got):
    assert not list(differences(sent, got))


def received(app, annotation, value):
    """Returns what a parameter with this annotation receives."""
    seen = []

    def take(value):
        seen.append(value)

    take.__annotations__ = {"value": annotation}
    task = app.task(take)
    with in_memory(app) as queue:
        task.enqueue(value)
        queue.sync.drain(reraise=True)
    (got,) = seen
    return got


@pytest.mark.parametrize("value", [{101: 5}, [(1, "tea"), (2, "milk")]], ids=["int keys", "rows"])
def test_the_result_of_a_lambda_step_is_restored(app, value):
    seen = []

    @app.task
    def report():
        seen.append(rota.current().step("query", lambda: value))
        rota.current().step("next", lambda: None)

    with in_memory(app, replay_steps=True) as queue:
        report.enqueue()
        queue.sync.drain(reraise=True)
    assert len(seen) > 1
    assert_same([value] * len(seen), seen)


@pytest.mark.parametrize("value", [Decimal("19.99"), date(2026, 1, 2), UUID(int=7), {1, 2}, b"\xff"], ids=repr)
def test_a_value_without_a_declared_type_is_restored(app, value):
    seen = []

    @app.task
    def relay(argument):
        ctx = rota.current()
        step = ctx.step("step", lambda: value)
        seen[:] = [argument, ctx.metadata["value"], step, ctx.wait("signal"), ctx.receive("message", "topic")]
        return value

    with in_memory(app, replay_steps=True) as queue:
        job = relay.using(metadata={"value": value}).enqueue(value)
        app.sync.signal(job, "signal", value)
        app.sync.send(job, "topic", value)
        queue.sync.drain(reraise=True)
        assert_same([value] * 6, [*seen, app.sync.result(job, timeout_s=0)])


def test_a_typed_dict_keeps_the_keys_that_it_does_not_name(app):
    assert_same({"status": "paid", "id": 1}, received(app, Response, {"status": "paid", "id": 1}))


def test_a_dict_with_unknown_keys_is_refused_for_a_dataclass(app):
    with pytest.raises(rota.PayloadError, match="status"):
        received(app, Order, {"id": 1, "status": "paid"})


def even(number):
    if number % 2:
        raise ValueError("It is odd.")
    return number


@pytest.mark.parametrize(
    ("annotation", "valid", "invalid"),
    [
        (pydantic.PositiveInt, 1, -1),
        (Annotated[int, pydantic.Field(le=10)], 10, 11),
        (Annotated[str, pydantic.StringConstraints(max_length=2)], "ab", "abc"),
        (Annotated[int, pydantic.AfterValidator(even)], 2, 3),
    ],
    ids=["PositiveInt", "Field", "StringConstraints", "AfterValidator"],
)
def test_the_constraints_of_a_parameter_are_validated(app, annotation, valid, invalid):
    assert received(app, annotation, valid) == valid
    with pytest.raises(rota.PayloadError, match="value"):
        received(rota.App(settings=rota.Settings()), annotation, invalid)


def test_a_parameter_gets_the_default_of_its_pydantic_field(app):
    @app.task
    def crawl(depth: int = pydantic.Field(default=3)):
        return repr(depth)

    with in_memory(app) as queue:
        job = crawl.enqueue()
        queue.sync.drain(reraise=True)
        assert app.sync.result(job, timeout_s=0) == "3"


def test_a_task_with_a_fastapi_dependency_is_refused(app):
    from fastapi import Depends

    dependency = Depends(lambda: False)

    def purge(is_admin: bool = dependency):
        pass

    with pytest.raises(rota.SettingsError, match="is_admin"):
        app.task(purge)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (frozendict[str, datetime], frozendict(start=IN_BERLIN)),
        (frozendict[str, Price], frozendict(tea=Price(cents=3))),
        (ById[datetime], {1: IN_BERLIN}),
        (ById[Price], {1: Price(cents=3)}),
    ],
    ids=["zone in frozendict", "validator in frozendict", "zone in alias", "validator in alias"],
)
def test_a_frozendict_and_a_generic_alias_keep_what_a_dict_keeps(app, annotation, value):
    assert_same(value, received(app, annotation, value))


@pytest.mark.parametrize(
    ("annotation", "value"),
    [(Json, {"b": [1, {"c": None}], "a": "x"}), (Frozen, {"at": date(2026, 1, 2)})],
    ids=["recursive alias", "ReadOnly"],
)
def test_a_parameter_may_have_a_recursive_or_read_only_type(app, annotation, value):
    assert_same(value, received(app, annotation, value))


def test_a_type_that_is_imported_only_for_type_checking_counts_as_no_annotation(app):
    @app.task
    def halve(number: Fraction) -> Fraction:
        return rota.current().step("halve", half, number)

    def half(number) -> Fraction:
        return number / 2

    with in_memory(app) as queue:
        job = halve.enqueue(Decimal("3.0"))
        queue.sync.drain(reraise=True)
        assert_same(Decimal("1.5"), app.sync.result(job, timeout_s=0))


def test_a_secret_in_a_result_is_never_read_as_asterisks(app):
    @app.task
    def log_in() -> Login:
        return Login(password="hunter2")

    with in_memory(app) as queue:
        job = log_in.enqueue()
        queue.sync.drain(reraise=True)
        assert queue.job(job.id).state == "done"
        with suppress(rota.RotaError):
            assert app.sync.result(job, timeout_s=0).password.get_secret_value() == "hunter2"


def test_a_subclass_in_a_field_of_a_steps_result_keeps_its_fields(app):
    home = Home(pet=Dog(name="Rex", breed="pug"))

    @app.task
    def adopt():
        assert_same(home, rota.current().step("adopt", lambda: home, type=Home))

    with in_memory(app) as queue:
        job = adopt.enqueue()
        queue.sync.drain(reraise=True)
        assert queue.job(job.id).state == "done"


def test_a_model_whose_future_datetime_has_passed_reaches_a_wait_without_a_type(app):
    offer, seen = Offer(until=datetime.now(UTC) + timedelta(seconds=60)), []
    # Assignment is not validated, so this is the model as it will be in two minutes.
    offer.until -= timedelta(seconds=120)

    @app.task
    def negotiate():
        seen.append(rota.current().wait("offer"))

    with in_memory(app) as queue:
        assert app.sync.signal(negotiate.enqueue(), "offer", offer)
        queue.sync.drain(reraise=True)
    assert_same([offer], seen)


BASES = """
    import dataclasses

    @dataclasses.dataclass
    class Payment:
        cents: int

    class PaymentError(Exception):
        pass
"""
PROVIDER = """
    import dataclasses
    from {case}_bases import Payment, PaymentError

    @dataclasses.dataclass
    class Declined(Payment):
        pass

    class CardExpired(PaymentError):
        pass

    def decline():
        return Declined(5)

    def expire():
        raise CardExpired("expired")
"""
TASK = """
    import rota
    from shop import app
    from {case}_bases import Payment, PaymentError
    {at_top}

    def subclass() -> Payment:
        {in_step}
        return provider.decline()

    def exception() -> Payment:
        {in_step}
        return provider.expire()

    @app.task(name="{case}", max_tries=1)
    def pay():
        ctx = rota.current()
        try:
            outcome = ctx.step("charge", {step}, raises=PaymentError)
        except PaymentError as error:
            outcome = error
        from {case}_provider import CardExpired, Declined
        branch = {{Declined: "Declined", CardExpired: "CardExpired"}}.get(type(outcome), "other")
        with open("{case}.branches", "a") as file:
            print(branch, file=file)
        ctx.wait("replay")
"""
LAZY_CLASSES = pytest.mark.parametrize(("step", "name"), [("subclass", "Declined"), ("exception", "CardExpired")])
IMPORTS = {
    "lazy": {"at_top": "lazy import {case}_provider as provider", "in_step": ""},
    "local": {"at_top": "", "in_step": "import {case}_provider as provider"},
}


@pytest.fixture(scope="module")
def replays(default_server, tmp_path_factory):
    """Runs a job of each case in one worker, and replays them in another. The cases share no module but the app's.

    Returns by case the job's final state, its error, and the branch that each run took after the step.
    """
    with (
        default_server.database(template=default_server.template()) as dsn,
        Site(tmp_path_factory.mktemp("replays") / "site", dsn) as site,
    ):
        cases = []
        for (way, imports), step in itertools.product(IMPORTS.items(), ("subclass", "exception")):
            cases.append(case := f"{way}_{step}")
            parts = {name: line.format(case=case) for name, line in imports.items()}
            site.write(BASES, name=f"{case}_bases.py", header="")
            site.write(PROVIDER.format(case=case), name=f"{case}_provider.py", header="")
            site.write(TASK.format(case=case, step=step, **parts), name=f"{case}.py", header="")
        site.write(f"import {', '.join(cases)}")
        jobs = site.run("".join(f"print({case}.pay.enqueue().id)\n" for case in cases)).split()
        assert site.rota("worker", "shop:app", "--burst", **loaded.FRESH).status == 0
        for job in jobs:
            assert site.rota("jobs", "signal", job, "replay").status == 0
        site.rota("worker", "shop:app", "--burst", **loaded.FRESH)
        site.outcomes()
        return {
            case: (state, error, (site.folder / f"{case}.branches").read_text().split())
            for case, state, error in site.sql("SELECT kind, state, last_error FROM rota.jobs")
        }


@LAZY_CLASSES
def test_a_new_worker_finds_a_class_behind_a_lazy_import(replays, step, name):
    state, _, branches = replays[f"lazy_{step}"]
    assert (state, branches) == ("done", [name, name])


@LAZY_CLASSES
def test_a_job_fails_instead_of_replaying_the_base_of_a_class_that_cannot_be_found(replays, step, name):
    """Nothing has imported the module when the step is replayed, and stored data must not import it."""
    state, error, branches = replays[f"local_{step}"]
    assert (state, branches) == ("failed", [name])
    assert name in error


class Table(MappedAsDataclass, DeclarativeBase):
    pass


class User(Table):
    __tablename__ = "users"
    id: Mapped[int] = mapped_column(primary_key=True)


@dataclasses.dataclass
class Refusal(Exception):
    code: int


@dataclasses.dataclass
class Output(OrderedDict):
    """Like the results of Hugging Face's models."""

    loss: Decimal

    def __post_init__(self):
        self["loss"] = self.loss


@pytest.mark.parametrize("value", [User(7), Refusal(7)], ids=lambda value: type(value).__name__)
def test_a_dataclass_with_another_base_class_is_restored(app, value):
    @app.task
    def work():
        return rota.current().step("make", lambda: value)

    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain(reraise=True)
        got = app.sync.result(job)
    assert (got, type(got)) == (value, type(value))


def test_a_dataclass_that_is_a_dict_arrives_as_that_dict_or_as_declared(app):
    output = Output(Decimal(1))
    assert_same(OrderedDict(loss=Decimal(1)), received(app, object, output))
    declared = received(rota.App(settings=rota.Settings()), Output, output)
    assert (type(declared), declared.loss, dict(declared)) == (Output, 1, {"loss": 1})


@dataclasses.dataclass
class Rejection:
    errors: dict[str, list[str]]


class Review(pydantic.BaseModel):
    errors: Any


@pytest.mark.parametrize("wrap", [lambda errors: errors, Rejection, Review], ids=lambda wrap: wrap.__name__)
@pytest.mark.parametrize("is_declared", [False, True])
def test_the_errors_of_a_django_form_keep_their_messages(app, wrap, is_declared):
    from django.forms.utils import ErrorDict, ErrorList

    errors = ErrorDict(renderer=object())
    errors["count"] = ErrorList(["Enter a number."], renderer=object())
    expected = wrap(errors={"count": ["Enter a number."]})
    declared = dict[str, list[str]] if type(expected) is dict else type(expected)
    assert_same(expected, received(app, declared if is_declared else object, wrap(errors=errors)))


def test_a_time_zone_of_dateutil_keeps_its_daylight_saving_time(app):
    from dateutil import tz

    got = received(app, datetime, IN_BERLIN.replace(tzinfo=tz.gettz("Europe/Berlin")))
    assert_same(IN_BERLIN, got)


class Contact(pydantic.BaseModel):
    name: str
    fax: str = pydantic.Field("", deprecated=True)


@pytest.mark.filterwarnings("error")
def test_a_deprecated_field_causes_no_warning(app):
    assert received(app, Contact, Contact(name="a", fax="1")) == Contact(name="a", fax="1")


def test_a_generated_default_stays_the_same_in_a_replay(app):
    seen = []

    @app.task
    def work(id: UUID = pydantic.Field(default_factory=uuid4)):  # noqa: B008
        seen.append(id)
        rota.current().sleep("pause", 10)

    with in_memory(app) as queue:
        work.enqueue()
        queue.sync.drain(for_s=20, reraise=True)
        work.enqueue()
        queue.sync.drain(for_s=20, reraise=True)
    assert [type(one) for one in seen] == [UUID] * 4
    assert seen[0] == seen[1] != seen[2] == seen[3]


def test_a_typed_dict_that_needs_pydantic_keeps_its_other_keys_in_a_step(app):
    class Answer(TypedDict):
        pet: Pet | Home | None

    @app.task
    def ask():
        return rota.current().step("ask", lambda: {"pet": None, "other": 1}, type=Answer)

    with in_memory(app) as queue:
        job = ask.enqueue()
        queue.sync.drain(reraise=True)
        assert app.sync.result(job) == {"pet": None, "other": 1}


def test_json_value_asks_for_plain_json(app):
    sent = {"at": date(2026, 1, 2), "ids": (1,)}
    assert received(app, pydantic.JsonValue, sent) == {"at": "2026-01-02", "ids": [1]}


def test_merged_models_arrive_although_their_time_has_passed(app):
    seen = []

    @app.task
    def announce(offers: list[Offer]):
        seen.extend(offers)

    offers = [Offer(until=datetime.now(UTC) + timedelta(seconds=0.3)) for _ in range(2)]
    with in_memory(app) as queue:
        for offer in offers:
            announce.using(dedupe=rota.merge_key("offers")).enqueue([offer])
        while datetime.now(UTC) <= offers[-1].until:
            time.sleep(0.05)
        queue.sync.drain(reraise=True)
    assert seen == offers


def test_a_join_does_not_fail_for_a_secret_that_it_does_not_use(app):
    @app.task
    def log_in() -> Login:
        return Login(password="hunter2")

    @app.task
    def parent():
        ctx = rota.current()
        return len(ctx.join("all", [ctx.spawn("child", log_in.new())]))

    with in_memory(app) as queue:
        job = parent.enqueue()
        queue.sync.drain(reraise=True)
        assert app.sync.result(job) == 1


def test_the_json_of_a_result_lacks_what_pydantic_hides(app):
    @app.task
    def adopt() -> Home:
        return Home(pet=Dog(name="Rex", breed="pug"))

    with in_memory(app) as queue:
        job = adopt.enqueue()
        queue.sync.drain(reraise=True)
        assert "pug" not in repr(queue.job(job.id))
        pet = app.sync.result(job).pet
    assert (type(pet), pet.name) == (Dog, "Rex")
    with pytest.raises(rota.PayloadError, match="'breed' of a result was not stored"):
        str(pet.breed)


DEPLOYED = """
    import dataclasses, typing, pydantic

    @dataclasses.dataclass
    class Place:
        name: str

    class Point(typing.NamedTuple):
        x: int
        {new_field}

    class Page[T](pydantic.BaseModel):
        items: list[T]

    @app.task(max_tries=1)
    def visit(place):
        ctx = rota.current()
        point = ctx.step("point", lambda: Point(1))
        page = ctx.step("page", lambda: Page[list[Place] | None](items=[None]))
        ctx.wait("replay")
        return repr((place, point, type(page).__name__.startswith("Page[")))

    if __name__ == "__main__":
        print(visit.enqueue(Place("Rome")).id)
"""


def test_undeclared_classes_reach_a_new_worker_from_a_script_and_through_a_deployment(site):
    site.write(DEPLOYED.format(new_field=""))
    job = site.run("import runpy; runpy.run_path('shop.py', run_name='__main__')")
    assert site.rota("worker", "shop:app", "--burst", **loaded.FRESH).status == 0
    site.write(DEPLOYED.format(new_field="y: int = 2"))
    assert site.rota("jobs", "signal", job, "replay").status == 0
    site.rota("worker", "shop:app", "--burst", **loaded.FRESH)
    assert site.outcomes() == [("done", "(Place(name='Rome'), Point(x=1, y=2), True)")]
