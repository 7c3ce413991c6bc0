"""Values that their JSON text alone cannot restore, and a program that runs them in child processes."""

from collections import OrderedDict
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import msgspec
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, RootModel, field_validator, model_validator

import rota


class Patch(BaseModel):
    title: str | None = None
    body: str | None = None
    tags: list[str] = []


class Price(BaseModel):
    cents: int

    @field_validator("cents", mode="before")
    @classmethod
    def from_euros(cls, euros):
        return round(euros * 100)


class Order(BaseModel):
    model_config = ConfigDict(frozen=True, extra="allow")
    prices: dict[str, Price]
    patch: Patch | None = None
    total: Annotated[Decimal, AfterValidator(lambda net: net * Decimal("1.19")), Field(lt=130)]


class Trail(BaseModel):
    stops: list[str]

    @model_validator(mode="after")
    def go_home(self):
        self.stops.append("home")
        return self


class Message(BaseModel):
    text: str
    id: UUID = Field(default_factory=uuid4)


class Question(Message):
    kind: Literal["question"] = "question"


class Usage(BaseModel):
    tokens: int
    details: Patch
    tier: Literal["flex"]


class Response(BaseModel):
    usage: Usage


@dataclass
class Upload:
    path: str
    id: UUID = field(default_factory=uuid4)

    def __post_init__(self):
        self.path = f"uploads/{self.path}"


class Export(msgspec.Struct, rename="camel"):
    column_names: dict[str, str]
    patches: tuple[Patch, ...] = ()


COLUMNS = {"surname": "B", "id": "A", "city": "C"}
DRAFT, PRICE = Patch(title="Draft"), Price(cents=12.5)
CASES = [
    (Patch, DRAFT),
    (list[Patch], [DRAFT, Patch(body=None), Patch()]),
    (Price | None, PRICE),
    (Order, Order(prices={"large": PRICE, "s": Price(cents=1)}, patch=DRAFT, total=100, zebra=1, ant=2)),
    (RootModel[list[Price]], RootModel[list[Price]]([PRICE])),
    (Trail, Trail(stops=["work"])),
    (list[Message], [Message(text="a"), Question(text="b")]),
    # The SDKs of OpenAI and Anthropic build their responses without validation.
    (
        Response,
        Response.model_construct(usage=Usage.model_construct({"tokens", "tier"}, tokens=3, details=None, tier="new")),
    ),
    (Upload, Upload("a.png")),
    (Export, Export(COLUMNS, (DRAFT,))),
    (dict[str, str], COLUMNS),
    (list, [COLUMNS]),
    (dict[int, str], {10: "a", 2: "b"}),
    (RootModel[OrderedDict[str, str]], RootModel[OrderedDict[str, str]](COLUMNS)),
    (Any, {"rows": [COLUMNS, COLUMNS, {"b": 1, "a": 2}], "n": 3}),
    (datetime, datetime(2026, 3, 28, 9, tzinfo=ZoneInfo("Europe/Berlin"))),
]


def shown(value):
    """Describes a value with its classes, the order of its keys, and the fields that its models were given."""
    given = msgspec.json.encode(value, enc_hook=lambda model: model.model_dump(exclude_unset=True, warnings=False))
    return f"{value!r} {given.decode()}"


def edit(ctx: rota.Context, message: Message) -> Patch:
    patch = ctx.wait_sync("patch", type=Patch)
    ctx.step_sync(f"reply-{message.id}", int)
    ctx.sleep_sync("nap", 60)
    return patch
