"""For generated types and values: the handler gets what was enqueued, or the enqueue is refused with a field's path."""

import dataclasses
import enum
from collections import Counter, OrderedDict
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Annotated, Any
from uuid import UUID

import msgspec
import psycopg
import pydantic
import pytest

import rota
from rota.queue.payloads.noted import noted

pytestmark = pytest.mark.ci

SECRET = "hunter2"


class Colour(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Animal:
    name: str


@dataclasses.dataclass
class Dog(Animal):
    breed: str = "pug"


class Cat(pydantic.BaseModel):
    name: str


class Lion(pydantic.BaseModel):
    name: str


NOON = datetime(2026, 1, 2, 12, 0, 0, 5, tzinfo=UTC)
ANY_VALUES = [None, 1, "a", 1e23, [1.5, {"k": None}], (1, 2), {1: 2}, NOON, b"x", float("nan"), Animal("a"), {3}]
# Each type with values for it. Every library stores the first table unchanged.
EXACT = [
    (int, [0, -1, 2**63, -(10**40)]),
    (float, [0.0, 0.1, 1e16, 1e23, -1.7976931348623157e308, 5e-324, 1.2345678901234567e16]),
    (str, ["", "null", "1e23,", '\\"1e23]', "漢 😀", "\\u0000"]),
    (bool, [False, True]),
    (int | None, [None, 0]),
    (Decimal, [Decimal("1.10"), Decimal("1e40")]),
    (datetime, [NOON, NOON.replace(tzinfo=None)]),
    (date, [NOON.date()]),
    (timedelta, [timedelta(days=-3, microseconds=7)]),
    (UUID, [UUID(int=7)]),
    (Path, [Path("a/b c.txt"), Path("/")]),
    (Colour, [Colour.RED]),
    (dict[int, str], [{}, {1: "a", 20: "b"}]),
    (frozenset[int], [frozenset({1, 2})]),
    (tuple[int, str], [(1, "a")]),
]
RISKY = [
    (Any, ANY_VALUES),
    (dict[str, Any], [{"k": value} for value in ANY_VALUES]),
    (dict, [{1: "a"}, {1: "a", "1": "b"}, {"a": 1}]),
    (float, [float("nan"), float("inf")]),
    (float | None, [float("nan")]),
    (str, ["a\0"]),
    (bytes, [b"abc", b"\xff"]),
    (Animal, [Animal("a"), Dog("a")]),
    (Cat, [Cat(name="a")]),
    (pydantic.SecretStr, [pydantic.SecretStr(SECRET)]),
]
PYDANTIC_ONLY = [
    (pydantic.SecretBytes, [pydantic.SecretBytes(SECRET.encode())]),
    (pydantic.Secret[int], [pydantic.Secret[int](7)]),
    (str | datetime, ["a", NOON]),
    (str | UUID, [UUID(int=7)]),
    (float | Decimal, [Decimal("0.1"), 0.1]),
    (list[int] | set[int], [{1}, [1]]),
    (Cat | Lion, [Cat(name="a"), Lion(name="a")]),
    (OrderedDict[str, int], [OrderedDict(b=1, a=2), OrderedDict(a=1, b=2)]),
    (pydantic.Json[list[int]], ["[1]"]),
    (pydantic.HttpUrl, ["https://example.com/a"]),
    (Annotated[int, pydantic.AfterValidator(lambda n: n * 2)], [0, 1]),
    (Annotated[str, pydantic.AfterValidator(str.strip)], [" a "]),
    (Annotated[float, pydantic.PlainSerializer(round)], [1.0, 1.25]),
    (Annotated[pydantic.SecretStr, pydantic.PlainSerializer(lambda s: s.get_secret_value())], [SECRET]),
]
PYDANTIC_FIELDS = [{"exclude": True}, {"alias": "other"}, {"serialization_alias": "out"}, {"validation_alias": "in"}]
PYDANTIC_CONFIG = {
    "extra": ["ignore", "forbid", "allow"],
    "serialize_by_alias": [False, True],
    "ser_json_bytes": ["utf8", "base64", "hex"],
    "ser_json_timedelta": ["iso8601", "float"],
    "ser_json_inf_nan": ["null", "constants", "strings"],
}


class Computed(pydantic.BaseModel):
    @pydantic.computed_field
    def total(self) -> int:
        return 7


class DropsFirst(pydantic.BaseModel):
    @pydantic.model_serializer(mode="wrap")
    def without_first(self, handler):
        return {name: value for name, value in handler(self).items() if name != "f0"}


def a_field(random, *, risky, depth, extra=()):
    """An annotation and a value for it."""
    roll = random.random()
    if roll < 0.15 and depth < 2:
        return a_record(random, risky=risky, depth=depth + 1)
    if roll < 0.25:
        annotation, value = a_field(random, risky=risky, depth=depth, extra=extra)
        return random.choice([(list[annotation], [value]), (dict[str, annotation], {"k": value})])
    annotation, values = random.choice([*RISKY, *extra] if risky and random.random() < 0.4 else EXACT)
    return annotation, random.choice(values)


def a_dataclass(random, *, risky, depth):
    fields = {f"f{n}": a_field(random, risky=risky, depth=depth) for n in range(random.randint(1, 3))}
    specs = [(name, field[0], dataclasses.field(init=random.random() < 0.8)) for name, field in fields.items()]
    cls = dataclasses.make_dataclass("Data", specs, slots=random.random() < 0.5)
    value = object.__new__(cls)
    for name, field in fields.items():
        setattr(value, name, field[1])
    return cls, value


def a_struct(random, *, risky, depth):
    fields = {f"f_{n}": a_field(random, risky=risky, depth=depth) for n in range(random.randint(1, 3))}
    options = {name: random.random() < 0.4 for name in ("omit_defaults", "array_like", "forbid_unknown_fields", "tag")}
    specs = [(name, field[0]) for name, field in fields.items()] + [("count", int, 3)]
    if not options["array_like"]:
        specs.append(("maybe", int | msgspec.UnsetType, msgspec.UNSET))
    cls = msgspec.defstruct("Record", specs, rename=random.choice([None, "camel", "upper"]), **options)
    return cls, cls(**{name: field[1] for name, field in fields.items()}, count=random.choice([3, 4]))


def a_model(random, *, risky, depth):
    # pydantic has no schema for a Struct, so models nest only models.
    fields = {f"f{n}": a_field(random, risky=risky, depth=2, extra=PYDANTIC_ONLY) for n in range(random.randint(1, 3))}
    if depth < 2 and random.random() < 0.2:
        fields["inner"] = a_model(random, risky=risky, depth=depth + 1)
    config = {name: random.choice(choices) for name, choices in PYDANTIC_CONFIG.items()}
    base = random.choice([pydantic.BaseModel, Computed, *[DropsFirst] * risky])
    options = random.choice([{}, *PYDANTIC_FIELDS[0 if risky else 1 :]])
    specs = {name: (field[0], ...) for name, field in fields.items()}
    specs["f0"] = (fields["f0"][0], pydantic.Field(**options, **random.choice([{}, {"default": None}])))
    cls = pydantic.create_model("Model", __base__=type("Base", (base,), {"model_config": config}), **specs)
    given = {name: field[1] for name, field in fields.items()}
    given[options.get("alias") or options.get("validation_alias") or "f0"] = given.pop("f0")
    return cls, cls(**given)


def a_record(random, *, risky, depth):
    return random.choice([a_dataclass, a_struct, a_model])(random, risky=risky, depth=depth)


@pytest.mark.parametrize("make", [a_dataclass, a_struct, a_model])
@pytest.mark.parametrize("risky", [False, True], ids=["exact types", "any types"])
def test_the_handler_gets_what_was_enqueued_or_the_enqueue_is_refused(dsn, make, risky):
    outcomes = Counter()
    with psycopg.connect(dsn) as conn:
        for seed in range(150):
            cls, value = make(Random(seed), risky=risky, depth=0)
            app = rota.App(settings=rota.Settings())
            app.job("work", payload=cls)(lambda ctx, payload: None)
            try:
                job = app.new("work", value)
            except rota.PayloadError as error:
                outcomes["refused"] += 1
                assert risky, (seed, value, error)
                assert error.path.startswith("$") and error.path in str(error), seed
                assert SECRET not in str(error), seed
                continue
            outcomes["accepted"] += 1
            (stored,) = conn.execute("SELECT %s::jsonb::text", [job.payload]).fetchone()
            got = app._handlers["work"].decode(noted(stored, job._payload_notes))
            # NaN is not equal to itself.
            assert got == value or ("nan" in repr(value) and repr(got) == repr(value)), (seed, stored)
    assert outcomes["accepted"] > 30
    assert outcomes["refused"] > 10 or not risky
