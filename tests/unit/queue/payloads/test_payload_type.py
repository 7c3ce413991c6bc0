"""Which payloads an enqueue converts, and which it rejects because the handler would receive something else."""

import enum
import threading
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path, PurePosixPath
from typing import Annotated, Any, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest
from django.utils.functional import lazystr
from django.utils.safestring import SafeString

import rota
from rota.queue.new_job import payload_of
from rota.queue.payloads.codec import encode
from rota.queue.payloads.noted import decoder
from rota.testing import in_memory

NOON = datetime(2026, 1, 2, 12, tzinfo=UTC)
ID = UUID(int=7)
# The second 02:30 of the night in which the clocks go back.
REPEATED = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))


def app_for(annotation):
    app = rota.App(settings=rota.Settings())
    app.job("work", payload=annotation)(lambda ctx, payload: None)
    return app


def received(annotation, value):
    app = app_for(annotation)
    return app._handlers["work"].decode(payload_of(app.new("work", value)))


def box(annotation):
    @dataclass
    class Box:
        value: annotation

    return Box


class Login(pydantic.BaseModel):
    token: pydantic.SecretStr


class SameById(pydantic.BaseModel):
    token: pydantic.SecretBytes

    def __eq__(self, other):
        return True

    __hash__ = None


class Hidden(pydantic.BaseModel):
    note: str = pydantic.Field("", exclude=True)


class Rounded(pydantic.BaseModel):
    price: Annotated[float, pydantic.PlainSerializer(round)]


class Doubled(pydantic.BaseModel):
    cents: Annotated[int, pydantic.AfterValidator(lambda n: n * 2)]


class Loose(pydantic.BaseModel):
    value: Any = None


class Strict(pydantic.BaseModel, extra="forbid"):
    count: int = 1

    @pydantic.computed_field
    def double(self) -> int:
        return 2 * self.count


class Private(pydantic.BaseModel):
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)
    _user: int = 0


@dataclass
class Size:
    width: int
    tags: list[str] = field(default_factory=list)


@dataclass
class Cube(Size):
    depth: int = 1


@dataclass
class Event:
    data: dict = field(compare=False)


@dataclass
class Prefixed:
    name: str

    def __post_init__(self):
        self.name = f"x{self.name}"


@dataclass
class Then:
    batch: rota.BatchCounts
    order: UUID


class Row(TypedDict):
    id: str


class Point(NamedTuple):
    x: float
    y: float


class Level(enum.Enum):
    HIGH = "high"


class Cents(int): ...


class Ratio(float): ...


class Moment(datetime): ...


class LongToken(pydantic.BaseModel):
    token: pydantic.SecretStr = pydantic.Field(min_length=12)


class ByValue(pydantic.BaseModel, use_enum_values=True):
    level: Level = Level.HIGH


def with_user():
    private = Private()
    private._user = 7
    return private


LOGIN = Login(token="hunter2")


@pytest.mark.parametrize(
    ("annotation", "value", "path", "reason"),
    [
        (Login, LOGIN, "$.token", "is a secret"),
        (list[Login], [LOGIN], "$[0].token", "is a secret"),
        (box(Login), {"value": LOGIN}, "$.value.token", "is a secret"),
        (Login, {"token": LOGIN.token}, "$.token", "is a secret"),
        (Any, {"logins": [LOGIN]}, "$.logins[0].token", "is a secret"),
        (dict, LOGIN, "$.token", "is a secret"),
        (Loose, Loose(value=[LOGIN.token]), "$.value[0]", "is a secret"),
        (LongToken, LongToken(token="hunter2" * 2), "$.token", "is a secret"),
        (SameById, SameById(token=b"hunter2"), "$.token", "is a secret"),
        (Hidden, Hidden(note="hunter2"), "$.note", "is left out"),
        (Any, Hidden(note="hunter2"), "$.note", "is left out"),
        (Rounded, Rounded(price=1.25), "$.price", "changes when"),
        (Loose, Loose(value=float("nan")), "$.value", "changes when"),
        (Private, with_user(), "$._user", "is a private attribute"),
        (Size, Size("3"), "$.width", "does not fit the task's type: Expected `int`, got `str`."),
        (Size, {"width": 1, "unknown": 2}, "$.unknown", "is not a field of the declared class"),
        (Any, {"a": {1: "x", "1": "y"}}, "$.a", "has keys that become the same string"),
        (str, b"abc", "$", "is binary"),
    ],
)
def test_a_payload_that_would_change_is_refused_with_its_path(annotation, value, path, reason):
    with pytest.raises(rota.PayloadError) as refused:
        app_for(annotation).new("work", value)
    assert refused.value.path == path
    assert f"{path} {reason}" in str(refused.value)
    assert "hunter2" not in str(refused.value)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Path, Path("a/b")),
        (Path | None, Path("a/b")),
        (dict[Path, list[PurePosixPath]], {Path("a"): [PurePosixPath("b")]}),
        (SafeString, SafeString("<b>")),
        (Cents, Cents(3)),
        (Ratio, Ratio(0.5)),
        (Moment, Moment(2026, 1, 2, tzinfo=UTC)),
        (int | None, None),
        (dict | None, None),
        (dict | None, {}),
        (Strict | None, None),
        (Annotated[list[int] | None, "doc"], None),
        (Strict, Strict()),
        (Hidden, Hidden()),
        (Point, Point(1.0, 2.0)),
        (dict[str, Any], {"at": NOON}),
        (Any, {1: (ID, Path("a"))}),
        *[(Any, record) for record in (Size("3"), Doubled(cents=1), Strict(), Loose(value=ID))],
        *[(annotation, falsy) for falsy in (0, 0.0, False, "", [], {}) for annotation in (Any, type(falsy) | None)],
    ],
)
def test_a_payload_arrives_with_its_value_and_type(annotation, value):
    got = received(annotation, value)
    assert (got, type(got)) == (value, type(value))


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (Size, {"width": 1}, Size(1)),
        (Size, {"width": 1, "tags": ("a",)}, Size(1, ["a"])),
        (Doubled, {"cents": 1}, Doubled(cents=1)),
        (Doubled, Doubled(cents=1), Doubled(cents=1)),
        (Prefixed, Prefixed("a"), Prefixed("a")),
        (Size, Cube(1), Cube(1)),
        (dict, Size(1), {"width": 1, "tags": []}),
        (Row, {"id": ID, "unknown": 1}, {"id": str(ID), "unknown": 1}),
        (Any, {SafeString("k"): [lazystr("v"), Cents(1), Ratio(0.5), None]}, {"k": ["v", 1, 0.5, None]}),
        (Loose, Loose(value=lazystr("v")), Loose(value="v")),
        (ByValue, ByValue(), ByValue(level="high")),
        (Any, None, {}),
        (Hidden, None, Hidden()),
    ],
)
def test_a_payload_is_converted_to_the_handlers_type(annotation, value, expected):
    assert received(annotation, value) == expected


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (list[int], (1, 2), [1, 2]),
        (list[int], {1}, [1]),
        (set[UUID], [str(ID)], {ID}),
        (Point, (1, 2), Point(1.0, 2.0)),
        (float, 3, 3.0),
        (Decimal, 0.1, Decimal("0.1")),
        (str, ID, str(ID)),
        (str, Path("a"), "a"),
        (str, Level.HIGH, "high"),
        (str, SafeString("<b>"), "<b>"),
        (str, lazystr("text"), "text"),
        (Level, "high", Level.HIGH),
        (datetime, "2026-01-02T12:00:00+00:00", NOON),
        (datetime, REPEATED, REPEATED),
        (dict[str, UUID], {1: str(ID)}, {"1": ID}),
        (Size, {"width": 1}, Size(1)),
        (dict, Size(1), {"width": 1, "tags": []}),
    ],
)
def test_a_field_is_converted_to_its_declared_type(annotation, value, expected):
    cls = box(annotation)
    assert received(cls, cls(value)).value == expected


@pytest.mark.parametrize("data", [{"at": NOON}, {1: "a"}])
def test_a_field_that_is_not_compared_is_restored(data):
    assert received(Event, Event(data)).data == data


def test_private_attribute_without_data_is_ignored():
    assert received(Private, Private())._user == 0


def test_a_stored_job_without_a_payload_gives_none_to_an_optional_type():
    assert decoder(int | None)("{}") is None
    assert decoder(Size | None)("{}") is None
    with pytest.raises(rota.PayloadError):
        decoder(int)("{}")


def test_a_path_field_with_another_json_type_names_the_field():
    with pytest.raises(rota.PayloadError, match=r"\$\.value: Expected `str`, got `int`"):
        decoder(box(Path))('{"value": 7}')


def test_an_instance_that_its_own_class_cannot_read_back_is_refused():
    @dataclass
    class Lookup:
        key: str

        def __post_init__(self):
            self.key = {"a": "hunter2"}[self.key]

    with pytest.raises(rota.PayloadError, match=r"its own code raised KeyError\.$"):
        app_for(Lookup).new("work", Lookup("a"))


def test_undeclared_kind_is_checked_against_the_payloads_own_class():
    app = rota.App(settings=rota.Settings())
    for value, path in [(LOGIN, "$.token"), ([Hidden(note="a")], "$[0].note")]:
        with pytest.raises(rota.PayloadError) as refused:
            app.new("elsewhere", value)
        assert refused.value.path == path
    assert app.new("elsewhere", Event({1: ID})).payload == f'{{"data":{{"1":"{ID}"}}}}'
    assert app.new("elsewhere", Size("3")).payload == '{"width":"3","tags":[]}'


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [(Any, Size(1), {"width": 1, "tags": []}), (Size, Size(1), Size(1)), (Size, Cube(1, depth=2), Cube(1, depth=2))],
)
def test_a_record_for_the_task_of_another_program_arrives_as_that_declares(annotation, value, expected):
    job = rota.App(settings=rota.Settings()).new("work", value)
    assert app_for(annotation)._handlers["work"].decode(payload_of(job)) == expected
    assert "is_new" not in (job._payload_notes or "")


def test_assert_enqueued_finds_a_payload_in_the_form_that_the_handler_needs():
    app = app_for(Strict | None)
    with in_memory(app) as queue:
        app.sync.enqueue("work", Strict())
        app.sync.enqueue("work", None)
        queue.assert_enqueued("work", payload=Strict(), count=1)
        queue.assert_enqueued("work", payload=None, count=1)


def test_a_dict_for_the_follow_up_of_a_batch_may_leave_out_the_counts():
    assert app_for(Then).new("work", {"order": ID}).payload == f'{{"order":"{ID}"}}'


def nested(depth, wrap=lambda inner: [inner]):
    value = 1
    for _ in range(depth):
        value = wrap(value)
    return value


def ring():
    size = Size(1)
    size.tags = [size]
    return size


@pytest.mark.parametrize("what", ["payload", "result", "progress"])
@pytest.mark.parametrize(
    "make",
    [
        lambda: nested(501),
        lambda: nested(5000, lambda inner: {"key": inner}),
        lambda: Loose(value=nested(5000)),
        ring,
    ],
)
def test_deeply_nested_value_gets_a_short_error(what, make):
    with pytest.raises(rota.PayloadError) as refused:
        encode(make(), what=what)
    assert str(refused.value) == f"The {what} is nested over 500 levels deep, or contains itself."


def test_a_value_at_the_depth_limit_is_accepted():
    assert app_for(Any).new("work", nested(500)).payload.count("[") == 500


def test_deeply_nested_stored_payload_gets_a_short_error():
    for annotation, message in [(Any, "500 levels deep"), (Loose, "200 levels deep, the limit of pydantic")]:
        with pytest.raises(rota.PayloadError) as refused:
            decoder(annotation)('{"value":' + "[" * 10**6 + "]" * 10**6 + "}")
        assert str(refused.value) == f"The payload is nested over {message}."


def test_a_long_path_is_shortened_in_the_message():
    with pytest.raises(rota.PayloadError) as refused:
        encode(nested(400, lambda inner: [float("nan") if inner == 1 else inner]))
    assert refused.value.path == "$" + "[0]" * 400
    assert len(str(refused.value)) < 200
