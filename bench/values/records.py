"""One order of about 2 KB in each kind of class, and a list of plain dicts."""

import dataclasses
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any, Final
from uuid import UUID, uuid4

import msgspec
from pydantic import BaseModel, Field, field_validator

ITEMS: Final = 15
"""The items of an order, which make its JSON about 2 KB long."""
START: Final = datetime(2026, 1, 1, tzinfo=UTC)
WORDS: Final = ("red", "green", "small", "large", "wooden", "steel", "chair", "table", "lamp", "shelf", "box", "set")


class Item(BaseModel):
    """An item of a pydantic order."""

    sku: str
    title: str
    price: Decimal
    added_at: datetime
    quantity: int = 1
    note: str | None = None


class Order(BaseModel):
    """A pydantic model without code of its own."""

    id: UUID
    email: str
    placed_at: datetime
    items: list[Item]
    currency: str = "EUR"
    coupon: str | None = None


class ValidatedOrder(BaseModel):
    """A pydantic model with a validator and a default factory."""

    id: UUID
    email: str
    placed_at: datetime
    items: list[Item]
    currency: str = "EUR"
    token: UUID = Field(default_factory=uuid4)

    @field_validator("email")
    @classmethod
    def lower(cls, email: str) -> str:
        """Normalizes the address."""
        return email.lower()


@dataclasses.dataclass
class DataItem:
    """`Item` as a dataclass."""

    sku: str
    title: str
    price: Decimal
    added_at: datetime
    quantity: int = 1
    note: str | None = None


@dataclasses.dataclass
class DataOrder:
    """`Order` as a dataclass."""

    id: UUID
    email: str
    placed_at: datetime
    items: list[DataItem]
    currency: str = "EUR"
    coupon: str | None = None


class StructItem(msgspec.Struct):
    """`Item` as a Struct."""

    sku: str
    title: str
    price: Decimal
    added_at: datetime
    quantity: int = 1
    note: str | None = None


class StructOrder(msgspec.Struct):
    """`Order` as a Struct."""

    id: UUID
    email: str
    placed_at: datetime
    items: list[StructItem]
    currency: str = "EUR"
    coupon: str | None = None


CLASSES: Final[dict[str, tuple[Any, Any]]] = {
    "model": (Order, Item),
    "validated": (ValidatedOrder, Item),
    "dataclass": (DataOrder, DataItem),
    "struct": (StructOrder, StructItem),
}
"""The class of the order and that of its items, by the name in the benchmark's keys."""


def order(kind: str, number: int = 0) -> Any:
    """Returns an order. It leaves some defaults unset, and not the same ones in each item."""
    (order_class, item_class), random = CLASSES[kind], Random(number)
    items = [
        item_class(
            sku=f"SKU-{random.randrange(10**6):06}",
            title=" ".join(random.sample(WORDS, 3)),
            price=Decimal(random.randrange(100, 10_000)).scaleb(-2),
            added_at=START + timedelta(seconds=random.randrange(10**7)),
            **({"quantity": 2} if position % 3 == 0 else {}),
        )
        for position in range(ITEMS)
    ]
    return order_class(id=UUID(int=random.getrandbits(128)), email="Ada@example.com", placed_at=START, items=items)


def rows(size_bytes: int) -> list[dict[str, Any]]:
    """Returns dicts whose JSON has about this size. Their keys are not in the order in which jsonb stores them."""
    random = Random(0)
    return [
        {
            "id": number,
            "name": " ".join(random.sample(WORDS, 3)),
            "email": f"user{random.randrange(10**6)}@example.com",
            "score": round(random.uniform(0, 100), 2),
            "active": random.random() < 0.5,
            "tags": random.sample(WORDS, 2),
        }
        for number in range(size_bytes // 122)
    ]
