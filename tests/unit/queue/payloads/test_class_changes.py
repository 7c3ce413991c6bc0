"""A record is either validated by today's class or restored as it was sent, on every route and for every library."""

import dataclasses
from datetime import date
from decimal import Decimal
from typing import Annotated, Literal
from uuid import uuid4

import msgspec
import pytest
from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    Field,
    HttpUrl,
    create_model,
    field_validator,
    model_validator,
)

import rota
from rota.queue.arguments.signals import encode_signal
from rota.queue.payloads.note import Note, parse_notes
from rota.queue.payloads.noted import ReceivedJson, noted, notes_of
from rota.queue.payloads.payload_type import PayloadType
from rota.queue.payloads.writer import write_result
from rota.steps.result_notes import notes_on
from rota.steps.results import decoder_of, encode_result, signature_of
from tests.unit.queue.payloads.test_noted import Cents


def new_id():
    return uuid4().hex


def model(hook=None, **fields):
    fields = {name: one if isinstance(one, tuple) else (one, ...) for name, one in fields.items()}
    validators = {"hook": model_validator(mode="after")(lambda self: hook(self) or self)} if hook else {}
    return create_model("Order", __validators__=validators, id=(str, Field(default_factory=new_id)), **fields)


def specs(fields):
    return [(name, *one) if isinstance(one, tuple) else (name, one) for name, one in fields.items()]


def dataclass(hook=None, **fields):
    fields["id"] = (str, dataclasses.field(default_factory=new_id))
    return dataclasses.make_dataclass("Order", specs(fields), namespace={"__post_init__": hook} if hook else {})


def struct(hook=None, **fields):
    fields["id"] = (str, msgspec.field(default_factory=new_id))
    return msgspec.defstruct("Order", specs(fields), namespace={"__post_init__": hook} if hook else {}, dict=True)


def read(annotation, text):
    """Returns what a run of a workflow gets, and the text for its next run."""
    received = ReceivedJson(str(text), parse_notes(notes_of(text)))
    return decoder_of("it", annotation)(received), noted(text, received.new_notes() or notes_of(text))


def payload(annotation, value):
    return read(annotation, PayloadType(annotation).encode(value))


def signal(annotation, value):
    return read(annotation, encode_signal("it", value))


def result(annotation, value):
    return read(annotation, write_result(value))


def step(annotation, value):
    signature = signature_of("it", lambda: None, annotation)
    text = encode_result("it", value, signature.plan)
    text = noted(text, notes_on(value, text, signature))
    return signature.decode(text), text


libraries = pytest.mark.parametrize("make", [model, dataclass, struct])
routes = pytest.mark.parametrize("route", [payload, signal, step, result])
forms = pytest.mark.parametrize("as_dict", [False, True], ids=["instance", "dict"])


def rename_plan(order):
    order.plan = order.plan.replace("gold", "business")
    order.label = f"{order.plan}/{order.id}"


def to_cents(order):
    order.amount *= 100
    vars(order).update(fee=Decimal(order.amount) / 100, path=f"orders/{order.id}", is_large=order.amount > 10**4)


@libraries
@routes
@forms
def test_a_new_hook_applies_and_sees_the_same_id(make, route, as_dict):
    old, new = make(plan=(str, "free")), make(rename_plan, plan=(str, "free"), label=(str, ""))
    (first,), text = route(list[old], [(dict if as_dict else old)(plan="gold")])
    for _ in range(2):
        (order,), text = read(list[new], text)
        assert (order.plan, order.id, order.label) == ("business", first.id, f"business/{first.id}")


@libraries
@routes
def test_a_new_hook_of_a_record_in_a_dict_applies_and_sees_the_same_id(make, route):
    old, new = make(plan=(str, "free")), make(rename_plan, plan=(str, "free"), label=(str, ""))
    first, text = route(dict[str, old], {"a": {"plan": "gold"}})
    order = read(dict[str, new], text)[0]["a"]
    assert (order.plan, order.id, order.label) == ("business", first["a"].id, f"business/{first['a'].id}")


@routes
@forms
def test_a_new_validator_of_an_inner_model_converts_no_other_field_again(route, as_dict):
    def nested(plan):
        return model(inner=list[model(plan=plan, cents=Cents)])

    old, new = nested(str), nested(Annotated[str, AfterValidator(str.upper)])
    first, text = route(old, (dict if as_dict else old)(inner=[{"plan": "gold", "cents": 5}]))
    expected = {"id": first.id, "inner": [{"id": first.inner[0].id, "plan": "GOLD", "cents": 500}]}
    assert read(new, text)[0].model_dump() == expected


@libraries
@pytest.mark.parametrize("route", [payload, signal, step])
@forms
def test_a_lookup_changes_no_replay_until_the_class_changes(make, route, as_dict):
    names, prices = {}, {"gold": 10, "business": 30}

    def look_up(order):
        order.plan = names.get(order.plan, order.plan)
        order.price, order.token = prices[order.plan], order.token or new_id()

    cls = make(look_up, plan=str, price=(int, 0), token=(str, ""))
    first, text = route(cls, (dict if as_dict else cls)(plan="gold"))
    names["gold"] = "business"
    assert read(cls, text)[0] == first
    order = read(make(look_up, plan=str | None, price=(int, 0), token=(str, "")), text)[0]
    assert (order.plan, order.price, order.id, order.token) == ("business", 30, first.id, first.token)


@libraries
@routes
@forms
def test_what_a_hook_derives_from_a_converted_field_arrives(make, route, as_dict):
    cls = make(to_cents, amount=int)
    first, text = route(cls, (dict if as_dict else cls)(amount=50))
    for order in (first, read(cls, text)[0]):
        assert (order.amount, order.fee, order.path, order.is_large) == (5000, 50, f"orders/{first.id}", False)


@libraries
def test_a_new_field_is_not_derived_from_a_value_that_is_converted_twice(make):
    def convert(order):
        order.amount *= 100
        if hasattr(order, "fee"):
            order.fee = order.amount // 100

    old = make(convert, amount=int)
    text = PayloadType(old).encode(old(amount=50))
    assert read(make(convert, amount=int, count=(int, 1)), text)[0].amount == 5000
    with pytest.raises(rota.PayloadError, match="derives `fee`"):
        read(make(convert, amount=int, fee=(int, 0)), text)


@routes
@pytest.mark.parametrize("limit", [10**4, 10**9])
def test_a_new_hook_sees_a_field_that_was_converted_once(route, limit):
    def review(order):
        assert order.cents < limit
        order.is_large, order.fee = order.is_large or order.cents > 10_000, order.cents // 100

    old = model(cents=Cents, is_large=(bool, False))
    order = read(model(review, cents=Cents, is_large=(bool, False), fee=(int, 0)), route(old, old(cents=50))[1])[0]
    assert (order.cents, order.is_large, order.fee) == (5000, False, 50)


@libraries
def test_a_returned_record_is_not_built_again(make):
    built = []
    write_result({"orders": [make(lambda order: built.append(order.plan), plan=str)(plan="gold")]})
    assert built == ["gold"]


@pytest.mark.parametrize("make", [model, dataclass])
def test_a_first_run_builds_its_argument_once(make):
    built = []
    read(make(lambda order: built.append(order.plan), plan=str), '{"plan": "gold"}')
    assert built == ["gold"]


def test_a_snapshot_of_release_0_5_is_not_converted_again():
    cls = model(cents=Cents)
    first, text = step(list[cls], (cls(cents=1),))
    snapshot = text.note.snapshot
    snapshot.note.part(0).changed.clear()
    assert read(list[cls], noted(text, Note(snapshot=snapshot)))[0] == first


@pytest.mark.parametrize("route", [payload, step])
def test_a_private_attribute_that_a_validator_derives_from_a_converted_field_arrives(route):
    class Price(BaseModel):
        cents: Cents
        _fee: int

        @model_validator(mode="after")
        def set_fee(self):
            self._fee = self.cents // 100
            return self

    price = route(Price, Price(cents=50))[0]
    assert (price.cents, price._fee) == (5000, 50)


class Refund(BaseModel):
    cents: int = Field(5, gt=0, alias="Cents")
    state: Literal["open"] = "open"
    reason: str = "late"
    day: Annotated[date, BeforeValidator(lambda text: date(*map(int, text.split(".")[::-1])))] | None = None
    receipt: HttpUrl = None
    parts: list["Refund"] = []

    @field_validator("reason")
    @classmethod
    def check_reason(cls, reason):
        assert reason
        return reason

    @model_validator(mode="after")
    def check_limit(self):
        assert self.cents < 1000
        return self


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize(
    ("name", "value"), [("cents", -895), ("cents", None), ("cents", 1000), ("state", "lost"), ("reason", "")]
)
def test_a_model_that_was_made_invalid_is_kept_only_as_a_result(name, value):
    refund = Refund(day="31.12.2026", receipt="https://shop.example", parts=[Refund()])
    assert payload(Refund, refund)[0] == signal(Refund, refund)[0] == refund
    setattr(refund.parts[0], name, value)
    for one in (refund, refund.parts[0]):
        with pytest.raises(rota.PayloadError):
            PayloadType(list[Refund]).encode([one])
        with pytest.raises(rota.SignalRefused):
            signal(Refund, one)
        assert step(Refund, one)[0] == result(Refund, one)[0] == one
