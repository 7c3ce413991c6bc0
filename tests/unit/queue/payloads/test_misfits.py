"""A misfit is named without the stored value."""

import sys
from dataclasses import dataclass
from enum import Enum
from typing import Any

import pydantic
import pytest

import rota
from rota.queue.arguments.signals import encode_signal
from rota.queue.payloads.misfits import class_misfits, misfit_of
from rota.queue.payloads.noted import noted, notes_of
from rota.queue.payloads.plans import plan_of
from rota.steps.results import encode_result

HERE = sys.modules[__name__]
OFFER = {"is_open": True}


@dataclass
class Card:
    number: int


@dataclass
class GoldCard(Card):
    level: int


class Color(Enum):
    RED = "red"


class Login(pydantic.BaseModel):
    user: str
    remember: bool = False

    @pydantic.field_validator("user")
    @classmethod
    def is_known(cls, user):
        if user == "hunter2" or not OFFER["is_open"]:
            raise ValueError(f"{user} is unknown")
        return user


def pay(card: Card, color: Color = Color.RED, login: Login | None = None, limits: dict[str, Login] | None = None): ...


def stored(value, annotation=Any):
    return encode_result("step", value, plan_of(annotation, True))


def renamed(text, old, new):
    return noted(text, notes_of(text).replace(old, new))


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ("", None),
        (',"pin":"hunter2"', "the task has no parameter pin"),
        (',"color":"hunter2"', "color in the payload is invalid: it is not one of the choices"),
        (',"login":{"user":"hunter2"}', "login in the payload is invalid"),
        (',"login":{"remember":true}', "login in the payload is invalid: the field user is missing"),
        (',"limits":{"hunter2":{"user":5}}', "limits in the payload is invalid: expected a valid string"),
        (',"card":{"number":"hunter2"}', "card in the payload is invalid: expected int, got str"),
        (',"card":{}', "card in the payload is invalid: the field number is missing"),
    ],
)
def test_the_reason_names_the_argument_and_never_its_value(fields, reason):
    app = rota.App(settings=rota.Settings())
    app.task(pay)
    decode = app._handlers["pay"].decode
    assert misfit_of(decode, f'{{"card":{{"number":1}}{fields}}}') == reason
    assert misfit_of(decode, "{}") == "the argument card is missing"
    assert misfit_of(decode, '"hunter2"') == "the payload is not an object"


def test_an_error_of_the_program_is_named_by_its_class():
    assert misfit_of(lambda text: {}[text], '"hunter2"') == "decoding the payload raised KeyError"


@pytest.mark.parametrize(
    ("value", "annotation", "name"),
    [
        (Card(1), Any, "Card"),
        ({"cards": [Card(1), Card(2)]}, Any, "Card"),
        ({Color.RED: 1}, Any, "Color"),
        ([GoldCard(1, 2)], list[Card], "GoldCard"),
    ],
)
def test_an_undeclared_class_must_exist(value, annotation, name):
    text = stored(value, annotation)
    assert class_misfits(text) == set()
    assert class_misfits(renamed(text, f':{name}"', ':Gone"')) == {f"the class {__name__}:Gone is not imported"}


def test_the_class_of_another_programs_signal_need_not_exist():
    assert class_misfits(renamed(encode_signal("paid", Card(1)), __name__, "other_program")) == set()
    assert class_misfits(renamed(stored(Card(1)), __name__, "other_program"))


def test_a_declared_class_may_be_renamed_but_gets_no_required_field(monkeypatch):
    text = stored([Login(user="ada")], list[Login])
    assert class_misfits(text) == class_misfits(renamed(text, ":Login", ":Gone")) == set()
    monkeypatch.setattr(HERE, "Login", pydantic.create_model("Login", user=str, otp=int, __module__=__name__))
    assert class_misfits(text) == {"otp in a stored Login is invalid: the field otp is missing"}


def test_a_value_that_was_valid_stays_so_as_in_a_replay(monkeypatch):
    texts = stored(Login(user="ada"), Login), stored({"first": Login(user="ada")}, dict[str, Login])
    monkeypatch.setitem(OFFER, "is_open", False)
    assert list(map(class_misfits, texts)) == [set(), set()]
