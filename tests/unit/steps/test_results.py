"""The type of a step's result comes from its function, and decides how the result is stored and read."""

import functools
from collections.abc import Awaitable, Coroutine
from dataclasses import dataclass
from decimal import Decimal
from ipaddress import IPv4Address
from typing import Any, Never, NoReturn, Self

import pydantic
import pytest

import rota
from rota.queue.steps import RESULT_BYTES_MAX
from rota.steps import results
from rota.steps.replay import run_again
from rota.steps.results import decode_result, decoder_of, encode_result, misfit, result_decoder, signature_of


@pytest.fixture(autouse=True)
def empty_cache(monkeypatch):
    monkeypatch.setattr(results, "_signatures", {})


@dataclass
class Order:
    id: int

    def copies(self) -> list[Self] | None:
        pass

    @classmethod
    async def load(cls) -> Self:
        pass

    async def __call__(self) -> Decimal:
        pass


class Rush(Order):
    pass


def returning(annotation):
    def function(argument=None):
        pass

    function.__annotations__ = {"return": annotation}
    return function


async def fetch(id) -> "Order":
    pass


@pytest.mark.parametrize(
    ("function", "result_type", "is_async"),
    [
        (lambda: None, Any, False),
        (returning(int), int, False),
        (fetch, Order, True),
        (functools.partial(fetch, 1), Order, True),
        (functools.cache(returning(Order)), Order, False),
        (Order, Order, False),
        (Order(1), Decimal, True),
        (Order(1).copies, list[Order] | None, False),
        (Rush(1).copies, list[Rush] | None, False),
        (Order.load, Order, True),
        (Rush.load, Rush, True),
        (len, Any, False),
        (functools.update_wrapper(Rush(1), returning(int)), int, False),
        (returning(Awaitable[Order]), Order, False),
        (returning(Coroutine[None, None, Order]), Order, False),
        (returning(NoReturn), Any, False),
        (returning(Never), Any, False),
        (returning(Order | rota.Snooze), Order, False),
        (returning(rota.Fail | rota.Snooze), Any, False),
    ],
)
def test_the_type_of_a_result_is_what_the_function_declares(function, result_type, is_async):
    signature = signature_of("a", function, None)
    assert (signature.plan.source, signature.is_async) == (result_type, is_async)


@pytest.mark.parametrize("function", [returning(int), Order(1)])
def test_the_option_type_replaces_the_annotation(function):
    signature_of("a", function, None)
    assert signature_of("a", function, Order).decode('{"id":1}') == Order(1)
    assert signature_of("a", function, dict).decode('{"id":1}') == {"id": 1}


def test_a_nested_function_is_inspected_once_while_the_cache_has_room(monkeypatch):
    monkeypatch.setattr(results, "CACHED_MAX", 2)
    first = signature_of("a", returning(int), None)
    method = signature_of("a", Order.load, None)
    assert signature_of("b", functools.partial(returning(int), 1), None) is first
    assert signature_of("b", Order.load, None) is method
    signature_of("a", returning(str), None)
    assert signature_of("a", returning(int), None) is not first


def generator():
    yield


async def async_generator():
    yield


@pytest.mark.parametrize("function", [generator, async_generator, functools.partial(functools.partial(generator))])
def test_a_generator_is_refused(function):
    with pytest.raises(rota.StepError, match=r"^The function of step 'a' is a generator: return one result"):
        signature_of("a", function, None)


def test_an_unknown_name_in_an_annotation_counts_as_any():
    assert signature_of("a", returning("Missing"), None).decode('{"id":1}') == {"id": 1}
    assert signature_of("a", returning("tuple[Decimal, Missing]"), None).decode('["1","2"]') == (Decimal(1), "2")


def test_an_annotation_that_cannot_be_evaluated_needs_the_option_type():
    with pytest.raises(rota.StepError, match=r"^The return type of the function of step 'a' cannot be evaluated"):
        signature_of("a", returning("list[int"), None)
    assert signature_of("a", returning("list[int"), int).plan.annotation is int


@pytest.mark.parametrize("given", ["int", [Order], (Order,)])
@pytest.mark.parametrize("function", [fetch, Order])
def test_the_option_type_must_be_a_type(function, given):
    for check in (lambda: signature_of("a", function, given), lambda: decoder_of("a", given)):
        with pytest.raises(rota.StepError) as refused:
            check()
        assert str(refused.value) == (
            f"The type {given!r} of step 'a' cannot be read from JSON: it is not a type. "
            "Use JSON values, dataclasses or models."
        )


@pytest.mark.parametrize(("annotation", "value"), [(Order, Order(1)), ("Missing", {"id": 1}), (Any, {"id": 1})])
def test_the_result_of_a_task_is_plain_json_if_its_annotation_cannot_be_used(annotation, value):
    assert result_decoder(returning(annotation))('{"id":1}') == value


def test_only_a_step_reads_a_type_that_needs_pydantic():
    @dataclass
    class Host:
        address: IPv4Address | pydantic.AnyUrl

    text = '{"address":"10.0.0.1"}'
    assert decoder_of("a", Host)(text) == Host(IPv4Address("10.0.0.1"))
    assert result_decoder(returning(Host))(text) == {"address": "10.0.0.1"}


def test_any_error_of_a_results_own_code_is_a_misfit():
    @dataclass
    class Checked:
        def __post_init__(self):
            raise KeyError("unknown")

    assert misfit("{}", decoder_of("a", Checked)) == "$: its own code raised KeyError."


def encoded(value, result_type=Any):
    return encode_result("a", value, signature_of("a", fetch, result_type).plan)


@pytest.mark.parametrize(
    ("value", "result_type", "text"),
    [(None, int, "null"), ([1], Any, "[1]"), (Order(1), Order, '{"id":1}'), (Decimal("1.5"), Any, '"1.5"')],
)
def test_a_result_is_stored_as_plain_json(value, result_type, text):
    assert encoded(value, result_type) == text


@pytest.mark.parametrize(
    ("value", "result_type"),
    [(object(), Any), ("x" * RESULT_BYTES_MAX, str), (pydantic.SecretStr("hunter2"), pydantic.SecretStr)],
    ids=["no JSON", "too large", "secret"],
)
def test_a_result_that_cannot_be_stored_is_an_error_of_its_step(value, result_type):
    with pytest.raises(rota.StepError, match=r"^The result of step 'a' "):
        encoded(value, result_type)


def refusing(message):
    def decode(text):
        raise rota.PayloadError(message)

    return decode


@pytest.mark.parametrize(
    ("message", "reason"),
    [("Invalid: $.id: no int", "$.id: no int"), ("no int", "no int"), ("x" * 1001, "x" * 1000)],
    ids=["prefix", "plain", "long"],
)
def test_the_reason_for_a_misfit_is_short(message, reason):
    assert misfit("1", refusing(message)) == reason


def test_a_missing_value_is_null():
    assert misfit(None, decoder_of("a", None)) is misfit("1", decoder_of("a", int)) is None
    assert misfit(None, decoder_of("a", int)) is not None
    assert [decode_result("a", text, decoder_of("a", int | None)) for text in (None, "1")] == [None, 1]


@pytest.mark.parametrize(("options", "what"), [({}, "stored result"), ({"what": "signal"}, "signal")])
def test_a_stored_value_that_does_not_fit_says_how_to_run_the_step_again(options, what):
    with pytest.raises(rota.StepError) as refused:
        decode_result("a", "1", refusing("Invalid: no int."), **options)
    assert str(refused.value) == (
        f"The {what} of step 'a' does not fit its type: no int. If the type is right, {run_again()}"
    )
