"""A handler that is written like a Celery task gets a warning, and a correct one gets none."""

import functools
from typing import Any, Protocol

import pytest

import rota
from rota.worker.handlers.signatures import signature_warning


class User: ...


class Reports(Protocol):
    def progress(self, fraction): ...


def by_field(user_id): ...
def by_fields(user_id, amount: int = 0): ...
def by_default(user_id: Any = None): ...
def by_object(user: User): ...
def without_context(payload): ...
def swapped(payload, ctx): ...
def swapped_field(user: User, ctx): ...
def by_keywords(**kwargs): ...
def by_keywords_after_context(ctx, **fields): ...
def by_keyword(*, user_id=None): ...


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (by_field, 'in `user_id`. Write `def by_field(ctx, payload)` and read payload["user_id"].'),
        (by_fields, "in `user_id`"),
        (by_default, "in `user_id`"),
        (by_object, "in `user`"),
        (without_context, "Write `def without_context(ctx, payload)`."),
        (swapped, "in `payload`"),
        (swapped_field, "Write `def swapped_field(ctx, payload)`."),
        (by_keywords, "gets nothing in `**kwargs`"),
        (by_keywords_after_context, "gets nothing in `**fields`"),
        (by_keyword, "gets nothing in `user_id`"),
    ],
)
def test_a_handler_that_expects_its_payload_elsewhere_gets_a_warning(function, message):
    assert message in signature_warning(function, kind="work")


def annotated(run: rota.Context): ...
def annotated_as_text(run: "rota.Context", user_id): ...
def typed_payload(run, film: dict): ...
def custom_context(run: User, user_id): ...
def by_protocol(run: Reports): ...
def with_setting(ctx, *, retries=3): ...


@pytest.mark.parametrize(
    "function",
    [
        lambda: None,
        lambda ctx: None,
        lambda _: None,
        lambda c, p: None,
        lambda job_context, user_id: None,
        lambda job, payload: None,
        lambda ctx, payload, **rest: None,
        lambda *args, **kwargs: None,
        functools.partial(by_field, user_id=7),
        annotated,
        annotated_as_text,
        typed_payload,
        custom_context,
        by_protocol,
        with_setting,
    ],
)
def test_a_correct_handler_gets_no_warning(function):
    assert signature_warning(function, kind="work") is None


@pytest.mark.parametrize("function", [lambda a, b, c: None, 7])
def test_a_handler_that_cannot_be_called_is_left_to_the_error(function):
    assert signature_warning(function, kind="work") is None
