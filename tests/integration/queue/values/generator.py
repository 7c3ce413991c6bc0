"""Draws a type, and a value of that type, from a seed. Every process draws the same for the same seed.

The generated classes have unique names and become attributes of this module, as if it had defined them.
"""

import dataclasses
import enum
import functools
import itertools
from collections import Counter, OrderedDict, defaultdict, deque
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, ReadOnly, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import msgspec
import numpy as np
import pydantic
from django.utils.functional import lazy

SECRET = "hunter2"
DEPTH_MAX = 3
"""Keeps a value below the 8 KiB that metadata may have."""

type ById[T] = dict[int, T]
type Tree[T] = T | list[Tree[T]]
type Json = bool | int | float | str | list[Json] | dict[str, Json] | None


class Colour(enum.Enum):
    RED = "red"
    GREEN = 2


class Size(enum.StrEnum):
    SMALL = "s"
    LARGE = "l"


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 10


class Access(enum.Flag):
    READ = 1
    WRITE = 2


class Slug(str):
    """Declared by the field that holds it."""


class Label(str):
    """Never declared, like `Count` and `Ratio`."""


class Count(int):
    pass


class Ratio(float):
    pass


class Opaque:
    """A class that no library can store."""

    def __init__(self, number):
        self.number = number

    def __repr__(self):
        return f"Opaque({self.number})"


@dataclasses.dataclass(frozen=True)
class Point:
    x: int


@dataclasses.dataclass(frozen=True)
class Offset:
    x: int


@dataclasses.dataclass
class Article:
    slug: Slug


@dataclasses.dataclass
class Box[T]:
    item: T


class Cat(pydantic.BaseModel):
    name: str


class Lion(pydantic.BaseModel):
    name: str


class Page[T](pydantic.BaseModel):
    items: list[T]


class Computed(pydantic.BaseModel):
    @pydantic.computed_field
    def total(self) -> int:
        return 7


class DropsFirst(pydantic.BaseModel):
    @pydantic.model_serializer(mode="wrap")
    def without_first(self, handler):
        return {name: value for name, value in handler(self).items() if name != "f0"}


NOON = datetime(2026, 1, 2, 12, 0, 0, 5, tzinfo=UTC)
BERLIN = ZoneInfo("Europe/Berlin")
REPEATED_HOUR = datetime(2026, 10, 25, 2, 30, tzinfo=BERLIN)
INDIA = timezone(timedelta(hours=5, minutes=30))
ID = UUID(int=7)
URL = pydantic.HttpUrl("https://example.com/a?b=c")
LAZY = lazy(lambda: "later", str)()

# Each table has types with values for them. Those of the first three must never be refused.
KEYS = [
    (str, ["b", "a", "", "10", "9", "a.b", "$", "漢"]),
    (int, [101, 5, -1, 2**70]),
    (UUID, [ID, UUID(int=3)]),
    (date, [NOON.date(), date.min]),
    (Colour, list(Colour)),
    (Size, list(Size)),
    (Level, list(Level)),
    (Any, ["a", 2, ID, NOON.date(), Colour.RED]),
]
ORDINARY = [
    (int, [0, -1, 2**53 + 1, 2**63, -(10**40)]),
    (float, [0.0, 1.0, 0.1, 1e16, 1e23, -1.7976931348623157e308, 5e-324, 1.2345678901234567e16]),
    (str, ["", "null", "1e23,", '\\"1e23]', "漢 😀", "\\u0000", "a\nb", "2026-01-02", str(ID)]),
    (bool, [False, True]),
    (int | None, [None, 0]),
    (Literal["a", 1], ["a", 1]),
    (Decimal, [Decimal("19.99"), Decimal("1.10"), Decimal("1e40"), Decimal("-0.00")]),
    (UUID, [ID]),
    (date, [NOON.date(), date.max]),
    (time, [time(1, 2), time(23, 59, 59, 999999), time(1, tzinfo=UTC), time(1, tzinfo=INDIA)]),
    (timedelta, [timedelta(0), timedelta(days=-3, microseconds=7), timedelta(days=400, seconds=1)]),
    (datetime, [NOON, NOON.replace(tzinfo=None), NOON.astimezone(INDIA), NOON.astimezone(ZoneInfo("UTC"))]),
    (datetime, [NOON.astimezone(BERLIN), REPEATED_HOUR, REPEATED_HOUR.replace(fold=1)]),
    (bytes, [b"", b"abc"]),
    (Path, [Path("a/b c.txt"), Path("/")]),
    (Colour, list(Colour)),
    (Size, list(Size)),
    (Level, list(Level)),
    (Access, [Access.READ, Access.READ | Access.WRITE, Access(0)]),
    (Counter[str], [Counter("banana"), Counter()]),
    (defaultdict[str, list[int]], [defaultdict(list, b=[1], a=[])]),
    (str | UUID, [ID, str(ID)]),
    (str | datetime, [NOON, NOON.isoformat()]),
    (int | float, [1, 1.0]),
    (float | Decimal, [Decimal("0.1"), 0.1]),
    (list[int] | set[int], [{1}, [1]]),
    (Cat | Lion, [Cat(name="a"), Lion(name="a")]),
    (Point | Offset, [Point(1), Offset(1)]),
    (list[int | str | UUID | None], [[1, "1", ID, None, str(ID)]]),
    (Json, [None, 1.0, {"b": [1, {"z": None, "a": 2.5}], "a": "x"}]),
    (Tree[date], [NOON.date(), [NOON.date(), [[NOON.date()], []]]]),
    (Annotated[int, pydantic.Field(gt=0)], [1]),
    (Annotated[str, pydantic.StringConstraints(max_length=3)], ["abc"]),
    (Annotated[int, msgspec.Meta(ge=0)], [0]),
    (Any, [Label("a"), Count(3), Ratio(0.5), LAZY, np.int64(3), np.float32(0.5), np.bool_(True), np.str_("a")]),
]
ORDINARY_OUTSIDE_MODELS = [
    (bytes, [b"a\n"]),
    (bytearray, [bytearray(b"abcd")]),
    (str, [Label("a"), LAZY]),
    (int, [Count(3), np.int64(3)]),
    (float, [Ratio(0.5), np.float64(0.1)]),
    (Article, [Article(Slug("a-b"))]),
]
CONVERTED_IN_MODELS = [
    (pydantic.HttpUrl, [URL]),
    (Annotated[int, pydantic.AfterValidator(lambda number: number * 2)], [0, 1]),
    (Annotated[str, pydantic.BeforeValidator(lambda text: f"<{text}>")], ["a"]),
    (Annotated[str, pydantic.AfterValidator(str.strip)], [" a "]),
]
RISKY = [
    (pydantic.HttpUrl, [URL]),
    (float, [float("nan"), float("inf")]),
    (float | None, [float("nan")]),
    (Any, [Decimal("NaN"), Opaque(1), range(3), 1j, "\ud800"]),
    (str, ["a\0"]),
    (bytes, [b"\xff"]),
    (dict, [{1: "a", "1": "b"}, {ID: 1, str(ID): 2}, {"a\0": 1}, {(1, 2): 3}, {None: 1, True: 2, 1.5: 3}]),
    (pydantic.SecretStr, [pydantic.SecretStr(SECRET)]),
    (pydantic.SecretBytes, [pydantic.SecretBytes(SECRET.encode())]),
]
RISKY_IN_MODELS = [
    (pydantic.Secret[int], [7]),
    (pydantic.Json[list[int]], ["[1]"]),
    (Annotated[float, pydantic.PlainSerializer(round)], [1.25]),
    (Annotated[pydantic.SecretStr, pydantic.PlainSerializer(lambda secret: secret.get_secret_value())], [SECRET]),
]
MODEL_FIELDS = [{}, {}, {"alias": "other"}, {"serialization_alias": "out"}, {"validation_alias": "in"}]
RISKY_CONFIG = [{"ser_json_bytes": "base64"}, {"ser_json_bytes": "hex"}, {"ser_json_timedelta": "float"}]
MODEL_CONFIG = {
    "extra": ["ignore", "forbid", "allow"],
    "frozen": [False, True],
    "serialize_by_alias": [False, True],
    "ser_json_inf_nan": ["null", "constants", "strings"],
}


@dataclasses.dataclass(frozen=True, slots=True)
class Case:
    """What a seed draws. Rota may refuse a risky value. `classes` describes the generated classes."""

    annotation: Any
    value: Any
    is_risky: bool
    classes: tuple[str, ...]


@functools.cache
def case_of(seed):
    draw = Draw(seed)
    annotation, value = draw.anything(0, in_model=False)
    return Case(annotation, value, draw.is_risky, tuple(draw.classes))


class Draw:
    """The methods that take `depth` return an annotation and a value. With `in_model`, pydantic must know the type."""

    def __init__(self, seed):
        self.seed, self.random = seed, Random(seed)
        self.allows_risks = self.chance(0.35)
        self.is_risky = False
        self.classes = []
        self._numbers = itertools.count()

    def chance(self, probability):
        return self.random.random() < probability

    def takes_risk(self, probability):
        if not (self.allows_risks and self.chance(probability)):
            return False
        self.is_risky = True
        return True

    def flags(self, *names):
        return {name: self.chance(0.4) for name in names}

    def name(self, prefix):
        return f"{prefix}_{self.seed}_{next(self._numbers)}"

    def register(self, cls, fields, options=()):
        cls.__module__ = __name__
        globals()[cls.__name__] = cls
        declared = {name: annotation for name, (annotation, _) in fields.items()}
        self.classes.append(f"{cls.__name__}({cls.__base__.__name__}) {declared} {options or ''}")
        return cls

    def fields(self, depth, in_model):
        return {f"f{n}": self.anything(depth + 1, in_model) for n in range(self.random.randint(1, 3))}

    def anything(self, depth, in_model):
        if depth >= DEPTH_MAX or self.chance(0.15 + 0.25 * depth):
            return self.from_table(in_model)
        makers = [self.sequence, self.a_set, self.mapping, self.undeclared, self.optional, self.generic]
        makers += [self.named_tuple, self.typed_dict, self.dataclass, self.model, self.model]
        if not in_model:
            makers += [self.dataclass, self.struct, self.attrs_class, self.mapping]
        return self.random.choice(makers)(depth, in_model)

    def from_table(self, in_model):
        if self.takes_risk(0.5):
            table = RISKY + (RISKY_IN_MODELS if in_model == "field" else [])
        elif in_model == "field":
            table = ORDINARY + CONVERTED_IN_MODELS * 2
        else:
            table = ORDINARY + ([] if in_model else ORDINARY_OUTSIDE_MODELS)
        annotation, values = self.random.choice(table)
        return annotation, self.random.choice(values)

    def sequence(self, depth, in_model):
        item, value = self.anything(depth + 1, in_model)
        values = [value] * self.random.choice([0, 1, 1, 1, 2])
        other, second = self.from_table(in_model)
        choices = [(list[item], values), (tuple[item, ...], tuple(values)), (tuple[item, other], (value, second))]
        choices += [(deque[item], deque(values, maxlen=self.random.choice([None, 5])))]
        return self.random.choice(choices)

    def some_of(self, table):
        annotation, values = self.random.choice(table)
        return annotation, self.random.sample(values, self.random.randint(1, min(3, len(values))))

    def a_set(self, depth, in_model):
        others = [(tuple[int, str], [(1, "a"), (2, "b")]), (Point, [Point(1), Point(2)]), (Decimal, [Decimal("1.10")])]
        item, values = self.some_of(KEYS + others)
        container = self.random.choice([set, frozenset])
        return container[item], container(values)

    def mapping(self, depth, in_model):
        key, keys = self.some_of(KEYS)
        item, value = self.anything(depth + 1, in_model)
        container = self.random.choice([dict, dict, OrderedDict, dict if in_model else frozendict])
        return container[key, item], container(dict.fromkeys(keys, value))

    def undeclared(self, depth, in_model):
        values = [self.anything(depth + 1, in_model=False)[1] for _ in range(self.random.randint(1, 3))]
        by_name = dict(zip(["zz", "b", "a"], values, strict=False))
        choices = [(Any, values[0]), (list, values), (list[Any], values), (dict, by_name), (dict[str, Any], by_name)]
        return self.random.choice([*choices, (dict, dict(enumerate(values))), (tuple, tuple(values))])

    def optional(self, depth, in_model):
        annotation, value = self.anything(depth + 1, in_model)
        return annotation | None, None if self.chance(0.2) else value

    def generic(self, depth, in_model):
        kind = self.random.choice(["alias", "dataclass", "model", "root"])
        if kind == "alias":
            item, value = self.anything(depth + 1, in_model)
            return ById[item], {101: value, 5: value}
        if kind == "dataclass":
            item, value = self.anything(depth + 1, bool(in_model))
            return Box[item], Box(value)
        item, value = self.anything(depth + 1, in_model=True)
        if kind == "model":
            return Page[item], Page[item](items=[value])
        cls = pydantic.create_model(self.name("Root"), __base__=pydantic.RootModel[list[item]], __module__=__name__)
        return self.register(cls, {}), cls([value])

    def named_tuple(self, depth, in_model):
        fields = self.fields(depth, bool(in_model))
        cls = self.register(NamedTuple(self.name("Row"), list(annotations_of(fields).items())), fields)
        return cls, cls(**values_of(fields))

    def typed_dict(self, depth, in_model):
        fields = self.fields(depth, in_model)
        declared = annotations_of(fields) | {"absent": NotRequired[int]}
        # pydantic puts the keys of a TypedDict in the order of its declaration.
        value = values_of(fields) if in_model else dict(reversed(values_of(fields).items()))
        if not in_model and self.chance(0.5):
            declared["f0"] = ReadOnly[declared["f0"]]
        if not in_model and self.chance(0.5):
            value["unnamed"] = self.from_table(in_model=False)[1]
        return self.register(TypedDict(self.name("Dict"), declared), fields), value

    def dataclass(self, depth, in_model):
        fields = self.fields(depth, bool(in_model))
        options = self.flags("slots", "frozen", "kw_only")
        specs, given, namespace = list(annotations_of(fields).items()), values_of(fields), {}
        converts, derives, assigned = self.flags("converts", "derives", "assigned").values()
        if converts or derives:
            specs.append(("cents", int))
            given["cents"] = 3
            namespace["__post_init__"] = post_init(converts=converts, derives=derives)
        # A derived attribute need not be a field, unless the class has slots.
        if derives and not in_model and (options["slots"] or self.chance(0.5)):
            specs.append(("label", str, dataclasses.field(init=False)))
        elif derives:
            options["slots"] = False
        if assigned := assigned and not in_model:
            specs.append(("later", int, dataclasses.field(init=False, default=0)))

        make = functools.partial(dataclasses.make_dataclass, module=__name__, **options)
        described = options | {"converts": converts, "derives": derives}
        declared = cls = self.register(make(self.name("Data"), specs, namespace=namespace), fields, described)
        # pydantic writes only the declared fields of a dataclass.
        if self.takes_risk(0.25) if in_model else self.chance(0.25):
            more = self.subclass_fields(in_model)
            cls = self.register(make(self.name("Sub"), list(annotations_of(more).items()), bases=(declared,)), more)
            given |= values_of(more)
        value = cls(**given)
        if assigned:
            object.__setattr__(value, "later", 9)
        return declared, value

    def subclass_fields(self, in_model):
        return {"more": self.from_table(bool(in_model))} if self.chance(0.7) else {}

    def struct(self, depth, in_model):
        fields = self.fields(depth, in_model=False)
        options = self.flags("omit_defaults", "array_like", "forbid_unknown_fields", "tag", "frozen")
        options["rename"] = self.random.choice([None, "camel", "upper"])
        specs = [*annotations_of(fields).items(), ("item_count", int, 3)]
        if not options["array_like"]:
            specs.append(("maybe", int | msgspec.UnsetType, msgspec.UNSET))
        given = values_of(fields) | {"item_count": self.random.choice([3, 4])}

        make = functools.partial(msgspec.defstruct, module=__name__, kw_only=True, **options)
        declared = cls = self.register(make(self.name("Struct"), specs), fields, options)
        if self.chance(0.25):
            more = self.subclass_fields(in_model=False)
            cls = self.register(make(self.name("Sub"), list(annotations_of(more).items()), bases=(declared,)), more)
            given |= values_of(more)
        return declared, cls(**given)

    def attrs_class(self, depth, in_model):
        fields = self.fields(depth, in_model=False)
        options = self.flags("slots", "frozen")
        namespace = {"__annotations__": annotations_of(fields), "__module__": __name__}
        given = values_of(fields)
        converts = self.chance(0.4)
        if self.takes_risk(0.4):
            namespace["__annotations__"]["_private"] = int
            given["private"] = 1
        if converts:
            namespace["__annotations__"]["cents"] = int
            namespace["cents"] = attrs.field(converter=lambda euros: euros * 100)
            given["cents"] = 3
        cls = attrs.define(type(self.name("Attrs"), (), namespace), **options)
        return self.register(cls, fields, options | {"converts": converts}), cls(**given)

    def model(self, depth, in_model):
        fields = self.fields(depth, in_model="field")
        config = {name: self.random.choice(choices) for name, choices in MODEL_CONFIG.items()}
        if self.takes_risk(0.3):
            config |= self.random.choice(RISKY_CONFIG)
        base = DropsFirst if self.takes_risk(0.15) else self.random.choice([pydantic.BaseModel, Computed])
        options = {"exclude": True} if self.takes_risk(0.2) else self.random.choice(MODEL_FIELDS)
        specs = {name: (annotation, ...) for name, annotation in annotations_of(fields).items()}
        specs["f0"] = (fields["f0"][0], pydantic.Field(**options))
        given = values_of(fields)
        given[options.get("alias") or options.get("validation_alias") or "f0"] = given.pop("f0")
        if self.chance(0.5):
            specs["count"] = (int, 3)
            given |= self.random.choice([{}, {"count": 3}])
        if self.chance(0.3):
            # Like `uuid4`, a second call gives another value. Unlike it, the first is the same in every process.
            specs["serial"] = (int, pydantic.Field(default_factory=functools.partial(next, itertools.count())))
        if config["extra"] == "allow":
            given["unnamed"] = self.from_table(in_model=False)[1]

        make = functools.partial(pydantic.create_model, __module__=__name__)
        cls = make(self.name("Model"), __base__=base, __cls_kwargs__=config, **specs)
        declared = self.register(cls, fields, config | options)
        # In a job's result, a model writes only the fields of the classes that it declares.
        if self.takes_risk(0.5) if in_model else self.chance(0.25):
            more = self.subclass_fields(in_model=True)
            more_specs = {name: (annotation, ...) for name, annotation in annotations_of(more).items()}
            cls = self.register(make(self.name("Sub"), __base__=declared, **more_specs), more)
            given |= values_of(more)
        return declared, cls(**given)


def annotations_of(fields):
    return {name: annotation for name, (annotation, _) in fields.items()}


def values_of(fields):
    return {name: value for name, (_, value) in fields.items()}


def post_init(*, converts, derives):
    def __post_init__(self):
        if converts:
            object.__setattr__(self, "cents", self.cents * 100)
        if derives:
            object.__setattr__(self, "label", f"{self.cents} cents")

    return __post_init__
