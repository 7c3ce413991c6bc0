"""A payload follows the call of the outermost decorator, and else the function's own signature."""

import inspect
from datetime import date
from typing import Annotated

import msgspec
import pytest

from rota.errors import PayloadError, SettingsError
from rota.worker.handlers.decorated_arguments import CallShape, DecoratedArguments

DAY = date(2030, 1, 2)


def report(user_id: int, day: date = DAY, pages: int = 1): ...


def decorated(function=report, *, called_as=None, **shape):
    shape = CallShape(inspect.signature(called_as or function), **shape)
    return DecoratedArguments(function, shape, kind="work", whole=())


def received(arguments, *args, **kwargs):
    """Returns the arguments with which a worker calls the outermost decorator."""
    text = arguments.encode(arguments.by_name(args, kwargs))
    return arguments.for_call(arguments.decoder()(text))


def test_only_an_argument_that_a_decorator_supplies_may_be_left_out():
    assert received(decorated(optional={"user_id"}), pages=2) == ([], {"pages": 2})
    with pytest.raises(PayloadError, match="missing a required argument: 'user_id'"):
        received(decorated(), pages=2)


def test_only_an_argument_that_a_decorator_converts_need_not_fit_its_annotation():
    assert received(decorated(converted={"day"}), 7, "today") == ([7, "today"], {})
    with pytest.raises(PayloadError) as caught:
        received(decorated(converted={"day"}), "ann")
    assert caught.value.path == "$.user_id"


@pytest.mark.parametrize(
    ("raw", "given", "arrives"),
    [(set(), DAY, DAY), (set(), "2030-01-02", DAY), ({"day"}, DAY, DAY), ({"day"}, "2030-01-02", "2030-01-02")],
)
def test_a_decorator_that_works_on_a_value_gets_it_as_it_was_passed(raw, given, arrives):
    assert received(decorated(converted={"day"}, raw=raw), 7, given) == ([7, arrives], {})


def test_a_value_that_decoding_leaves_unchanged_needs_no_mark_in_the_payload():
    assert decorated(converted={"day"}, raw={"day"}).by_name([7, "today"], {}) == {"user_id": 7, "day": "today"}


def test_another_name_of_a_parameter_is_accepted_in_a_call_and_in_a_stored_payload():
    arguments = decorated(aliases={"user": "user_id"})
    assert arguments.by_name([], {"user": 7}) == arguments.decoder()('{"user": 7}') == {"user_id": 7}


@pytest.mark.parametrize(
    ("shape", "call"),
    [
        ({}, ([7, DAY, 2], {})),
        ({"keywords": {"day"}}, ([7], {"day": DAY, "pages": 2})),
        ({"keywords": {"day"}, "by_position": True}, ([7, DAY, 2], {})),
    ],
)
def test_arguments_are_keywords_from_the_first_that_a_decorator_looks_up_by_name(shape, call):
    assert received(decorated(**shape), 7, DAY, 2) == call


def test_a_call_that_fits_only_the_function_is_accepted():
    def wrapper(user_id: int): ...

    assert received(decorated(called_as=wrapper), 7, pages=2) == ([7], {"pages": 2})
    with pytest.raises(PayloadError, match=r"work\(user_id\) has no parameter 'colour'"):
        received(decorated(called_as=wrapper), 7, colour="red")


def test_the_annotation_of_a_value_that_a_decorator_provides_need_not_be_usable():
    def save(user_id: int, session: Annotated[str, msgspec.Meta(gt=1)]): ...

    assert received(decorated(save, optional={"session"}), 7) == ([7], {})
    assert received(decorated(save, converted={"session"}), 7, "main") == ([7, "main"], {})
    with pytest.raises(SettingsError, match="parameter 'session'"):
        decorated(save).decoder()
