"""What a task receives after several enqueues with one merge key, from both stores."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, TypedDict
from zoneinfo import ZoneInfo

import msgspec
import pytest
from pydantic import AfterValidator, AliasChoices, BaseModel, Field, RootModel, field_validator, model_validator

import rota

KEY = rota.merge_key("k")
MIB = 1024 * 1024


@dataclass
class Data:
    ids: list[int] | None
    size: tuple[int, int]


class Model(BaseModel):
    ids: list[int] | None
    size: tuple[int, int]


class Struct(msgspec.Struct):
    ids: list[int] | None
    size: tuple[int, int]


class Typed(TypedDict):
    ids: list[int] | None
    size: tuple[int, int]


class Patch(BaseModel):
    title: str = ""
    body: str = ""


class Urgent(Patch):
    at: datetime


class Changes(BaseModel):
    patches: list[Patch] = []
    rows: list[dict[str, int]] = []
    cents: list[Annotated[int, AfterValidator(lambda euros: euros * 100)]] = []


@dataclass
class Edits:
    patches: list[Patch]


@dataclass
class Names:
    names: list[str]


class Bill(BaseModel):
    cents: list[int] = []
    fee: Annotated[int, AfterValidator(lambda euros: euros * 100)] = 0

    @field_validator("cents")
    @classmethod
    def from_euros(cls, euros):
        return [one * 100 for one in euros]


@dataclass
class Total:
    cents: list[int]

    def __post_init__(self):
        self.cents = [euros * 100 for euros in self.cents]
        self.total = sum(self.cents)


@dataclass
class Order:
    items: list[int]
    derived: int = 0

    def __post_init__(self):
        self.derived = sum(self.items)


class OrderModel(BaseModel):
    items: list[int]
    derived: int = 0

    @model_validator(mode="after")
    def add_up(self):
        self.derived = sum(self.items)
        return self


@dataclass
class UntypedOrder:
    items: list[Any]
    derived: Decimal = Decimal(0)

    def __post_init__(self):
        self.items = [Decimal(item) if isinstance(item, int) else item for item in self.items]
        self.derived = sum(self.items)


class CountedCents(Order):
    def __post_init__(self):
        self.items = [euros * 100 for euros in self.items]
        self.derived = len(self.items)


class SummedCents(Order):
    def __post_init__(self):
        self.items = [euros * 100 for euros in self.items]
        self.derived = sum(self.items)


def collecting(app, annotation):
    calls = []

    @app.task(max_tries=1)
    async def collect(items: annotation) -> None:
        calls.append(items)

    return collect.using(dedupe=KEY), calls


@pytest.mark.parametrize("cls", [Data, Model, Struct, Typed])
async def test_an_only_argument_merges_as_a_whole_payload_does(program, cls):
    app, start = program
    collect, calls = collecting(app, cls)
    drain = start()
    for side, ids in enumerate([[1], [2, 3], None, [4], None]):
        await collect.aenqueue(cls(ids=ids, size=(side, side)))
    await drain()
    assert calls == [cls(ids=[1, 2, 3, 4], size=(4, 4))]


async def test_a_dict_keeps_its_entries_in_order(program):
    app, start = program
    collect, calls = collecting(app, dict[str, list[int]])
    drain = start()
    for items in [{"zzz": [1], "b": [2]}, {}, {"b": [3]}, {"zzz": [4], "a": [5]}]:
        await collect.aenqueue(items)
    await drain()
    assert [list(call.items()) for call in calls] == [[("zzz", [1, 4]), ("b", [2, 3]), ("a", [5])]]


async def test_the_items_of_an_only_argument_keep_their_notes(program):
    app, start = program
    collect, calls = collecting(app, Changes)
    drain = start()
    await collect.aenqueue(Changes(patches=[Patch(title="a")], rows=[{"zz": 1, "a": 2}], cents=[1]))
    await collect.aenqueue(Changes(patches=[Patch(body="b")] * 3, cents=[2]))
    await collect.aenqueue(Changes(rows=[{"a": 3, "zz": 4}]))
    await drain()
    [got] = calls
    patches = [{"title": "a"}, *[{"body": "b"}] * 3]
    assert got.model_dump(exclude_unset=True) == {"patches": patches, "rows": got.rows, "cents": [100, 200]}
    assert [list(row) for row in got.rows] == [["zz", "a"], ["a", "zz"]]


async def test_a_list_that_is_left_out_keeps_the_notes_of_the_earlier_items(program):
    app, start = program
    collect, calls = collecting(app, list[Patch] | None)
    drain = start()
    await collect.aenqueue([Patch(title="a")])
    await collect.aenqueue(None)
    await drain()
    assert [[patch.model_dump(exclude_unset=True) for patch in call] for call in calls] == [[{"title": "a"}]]


@pytest.mark.parametrize("cls", [Edits, RootModel[list[Patch | Urgent]]])
async def test_the_items_keep_their_classes(program, cls):
    app, start = program
    collect, calls = collecting(app, cls)
    drain = start()
    patches = [Patch(), Urgent(at=datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Paris"))), Patch(body="b")]
    for patch in patches:
        await collect.aenqueue(cls([patch]))
    await drain()
    assert repr(calls) == repr([cls(patches)])


async def test_records_of_different_classes_are_not_merged(program):
    app, start = program
    collect, calls = collecting(app, Data | Names)
    drain = start()
    for items in [Data([1], (0, 0)), Data([2], (0, 0)), Names(["a"]), Names(["b"])]:
        await collect.aenqueue(items)
    await drain()
    assert sorted(calls, key=repr) == [Data([1, 2], (0, 0)), Names(["a", "b"])]


async def test_one_of_several_arguments_is_replaced_with_its_lists(program):
    (app, start), calls = program, []

    @app.task
    async def export(options: dict[str, list[str]], ids: list[int] | None = None) -> None:
        calls.append((options, ids))

    drain = start()
    await export.using(dedupe=KEY).aenqueue({"columns": ["a"]}, [1])
    await export.using(dedupe=KEY).aenqueue({"columns": ["b"]})
    await drain()
    assert calls == [({"columns": ["b"]}, [1])]


@pytest.mark.parametrize("store_dsn", ["memory"], indirect=True)
@pytest.mark.parametrize("edits", [False, True])
async def test_a_merge_passes_through_middleware(program, edits):
    app, start = program
    collect, calls = collecting(app, Data)

    @app.enqueue_middleware
    def change(job):
        job.priority = 1
        job.payload["items"]["size"][0] = int(edits)
        yield

    drain = start()
    for number in (1, 2):
        await collect.aenqueue(Data([number], (0, number)))
    await drain()
    assert calls == [Data([1, 2], (edits, 2))]


async def test_a_merge_key_from_middleware_merges_by_the_type_of_the_payload(program):
    (app, start), calls = program, []

    @app.task(max_tries=1)
    async def collect(items: Data) -> None:
        calls.append(items)

    @app.enqueue_middleware
    def add_key(job):
        job.dedupe = KEY
        yield

    drain = start()
    for number in (1, 2):
        await collect.aenqueue(Data([number], (0, number)))
    await drain()
    assert calls == [Data([1, 2], (0, 2))]


@pytest.mark.parametrize("is_task", [False, True])
@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        ([Bill(cents=[1]), Bill(), Bill(cents=[2])], [([100, 200], 0)]),
        ([Bill(cents=[1]), {"cents": [2]}, {"cents": [3]}], [([100], 0), ([200, 300], 0)]),
        ([Bill(), {"cents": [1]}, Bill(), Bill(cents=[2])], [([100], 0), ([200], 0)]),
        ([Bill(), Bill(fee=1), {"cents": [2]}], [([], 100), ([200], 0)]),
    ],
)
async def test_a_dict_is_not_merged_with_converted_fields(program, is_task, sent, expected):
    (app, start), calls = program, []

    async def handle(ctx, bill: Bill) -> None:
        calls.append((bill.cents, bill.fee))

    async def task(bill: Bill) -> None:
        await handle(None, bill)

    app.task(task, name="collect") if is_task else app.job("collect")(handle)
    drain = start()
    for bill in sent:
        await app.enqueue("collect", {"bill": bill} if is_task else bill, dedupe=KEY)
    await drain()
    assert sorted(calls) == expected


class Aliased(BaseModel, validate_by_name=True):
    user_ids: list[int] = Field(alias="userIds")


class Chosen(BaseModel, validate_by_name=True):
    user_ids: list[int] = Field(validation_alias=AliasChoices("userIds", "users"))


@pytest.mark.parametrize(
    ("annotation", "sent", "expected"),
    [
        (Aliased, [Aliased(userIds=[1]), {"user_ids": [2]}, {"userIds": [3]}, {"userIds": [4]}], [[1, 2], [3, 4]]),
        (Aliased, [{"userIds": [1]}, Aliased(userIds=[2])], [[1], [2]]),
        (Chosen, [Chosen(users=[1]), {"users": [2]}, {"users": [3]}, {"userIds": [4]}], [[1], [2, 3], [4]]),
    ],
)
async def test_a_field_is_not_merged_with_its_alias(program, annotation, sent, expected):
    app, start = program
    collect, calls = collecting(app, annotation)
    drain = start()
    for value in sent:
        await collect.aenqueue(value)
    await drain()
    assert sorted(call.user_ids for call in calls) == expected


class Short(BaseModel):
    ids: list[int] | None = Field(max_length=3)
    name: str = Field("", max_length=1)


@dataclass
class ShortData:
    ids: Annotated[list[int], msgspec.Meta(max_length=3)] | None


SHORT_LIST = Annotated[list[int], Field(max_length=3)]


@pytest.mark.parametrize("annotation", [Short, ShortData, SHORT_LIST], ids=["model", "dataclass", "parameter"])
async def test_a_list_is_merged_only_up_to_its_max_length(program, annotation):
    app, start = program
    collect, calls = collecting(app, annotation)
    drain = start()
    for ids in ([1], [2, 3], [4], [5]):
        await collect.aenqueue(ids if annotation is SHORT_LIST else annotation(ids=ids))
    await drain()
    assert sorted(getattr(call, "ids", call) for call in calls) == [[1, 2, 3], [4, 5]]


async def test_the_max_length_of_a_payload_or_of_one_of_several_arguments_limits_a_merge(program):
    (app, start), calls = program, []

    @app.job
    async def whole(ctx, ids: SHORT_LIST):
        calls.append(ids)

    @app.task
    async def several(name: str, ids: list[int] = Field(max_length=3)):  # noqa: B008
        calls.append(ids)

    drain = start()
    for ids in ([1], [2, 3], [4]):
        await app.enqueue(whole, ids, dedupe=KEY)
        await several.using(dedupe=rota.merge_key("other")).aenqueue("name", ids)
    await drain()
    assert sorted(calls) == [[1, 2, 3], [1, 2, 3], [4], [4]]


async def test_a_dict_is_not_merged_with_an_undeclared_record(program):
    app, start = program
    collect, calls = collecting(app, Any)
    drain = start()
    for value in ({"ids": [1], "more": [7]}, Data([2], (0, 0)), Data([3], (0, 0))):
        await collect.aenqueue(value)
    await drain()
    assert sorted(calls, key=repr) == [Data([2, 3], (0, 0)), {"ids": [1], "more": [7]}]


async def test_a_record_whose_attributes_follow_from_converted_fields_is_not_merged(program):
    app, start = program
    collect, calls = collecting(app, Total)
    drain = start()
    for euros in ([], [1], [2], [0], [0]):
        await collect.aenqueue(Total(euros))
    await drain()
    assert sorted((call.cents, call.total) for call in calls) == [([], 0), ([0, 0], 0), ([100], 100), ([200], 200)]


@pytest.mark.parametrize("is_declared", [True, False])
async def test_a_derived_field_agrees_with_the_merged_list(program, is_declared):
    (app, start), calls = program, []
    tasks = {}
    for cls in (Order, OrderModel, UntypedOrder, CountedCents, SummedCents):

        async def collect(order: cls if is_declared else Any) -> None:
            calls.append((type(order).__name__, order.items, order.derived))

        tasks[cls] = app.task(collect, name=cls.__name__, max_tries=1)
    drain = start()
    for cls, task in tasks.items():
        for number in (1, 2):
            await task.using(dedupe=rota.merge_key(cls.__name__)).aenqueue(cls(items=[number]))
    await drain()
    assert sorted(calls) == [
        ("CountedCents", [100, 200], 2),
        ("Order", [1, 2], 3),
        ("OrderModel", [1, 2], 3),
        ("SummedCents", [100], 100),
        ("SummedCents", [200], 200),
        ("UntypedOrder", [1, 2], 3),
    ]


async def test_enqueues_that_leave_out_a_declared_list_are_merged(program):
    (app, start), calls = program, []

    @app.task
    async def export(title: str, ids: list[int] | None = None) -> None:
        calls.append(title)

    drain = start()
    for title in "ab":
        await export.using(dedupe=KEY).aenqueue(title)
    await drain()
    assert calls == ["b"]


def test_a_merge_without_a_list_is_refused():
    app = rota.App()

    @app.task
    def one(patch: Patch) -> None: ...

    @app.task
    def two(data: Data, size: tuple[int, int] = (0, 0)) -> None: ...

    for task, value in [(one, Patch()), (two, Data([1], (0, 0)))]:
        with pytest.raises(rota.PayloadError, match="has a merge key, but no list to append to"):
            task.using(dedupe=KEY).new(value)
    with pytest.raises(rota.PayloadError, match="no list"):
        app.new("of_another_program", {"id": 1}, dedupe=KEY)


async def test_a_merge_past_the_size_limit_is_refused_and_changes_nothing(program):
    app, start = program
    collect, calls = collecting(app, list[str | dict[str, None]])
    drain = start()
    first = ["a" * (8 * MIB), {"é: null": None}]
    rest = "b" * (16 * MIB - len(msgspec.json.encode({"items": [*first, ""]})))
    await collect.aenqueue(first)
    with pytest.raises(rota.PayloadError, match=r"job 1 .* cannot be merged, .* would exceed 16 MiB"):
        await collect.aenqueue([rest + "b"])
    with pytest.raises(rota.PayloadError, match=r"job 3 .* cannot be merged"):
        await app.enqueue_many([app.new(collect.name, {"items": []}), collect.new([rest]), collect.new(["c"])])
    await collect.aenqueue([rest])
    await drain()
    assert len(calls) == 1 and calls[0] == [*first, rest]
