"""`app.jobs` finds the named arguments in the messages that Celery really sends, or says why it cannot."""

import functools
import uuid
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from celery import Celery, shared_task

import rota
from rota.testing import in_memory

app = rota.App(settings=rota.Settings())


def traced(function):
    @functools.wraps(function)
    def call(*args, **kwargs):
        return function("span", *args, **kwargs)

    return call


@pytest.fixture
def celery():
    with in_memory(app), Celery(broker="rota://", broker_transport_options={"app": f"{__name__}:app"}) as celery:
        yield celery


def count(task, **payload):
    return app.sync.jobs.count(task=task, payload=payload)


def test_each_kind_of_parameter(celery):
    @celery.task(shared=False)
    def mail(user, /, subject="", *rest, lang="en", **headers): ...

    mail.delay(7, "Hi", "more", lang="de")
    mail.delay(8, subject="Hi")
    assert [count(mail, user=7), count(mail, subject="Hi"), count(mail, lang="de"), count(mail, user=9)] == [1, 2, 1, 0]


def test_a_shared_task_is_one_task(celery):
    @shared_task(name="shared_mail")
    def mail(user): ...

    mail.delay(7)
    assert count(mail, user=7) == count([mail], user=7) == 1
    with pytest.raises(rota.SettingsError, match=r"shared_mail has no argument 'user_id'\. Its arguments: user\."):
        count(mail, user_id=7)


@pytest.mark.parametrize(
    ("args", "options", "reason"),
    [
        ([7], {"serializer": "pickle"}, "not JSON"),
        ([7], {"argsrepr": "(secret)"}, "hidden"),
        (["7" * 70_000], {}, "too large"),
    ],
)
def test_an_argument_that_cannot_be_compared_is_an_error(celery, args, options, reason):
    @celery.task(shared=False)
    def mail(user): ...

    mail.apply_async(args, **options)
    with pytest.raises(rota.SettingsError, match=reason):
        count(mail, user=7)
    assert app.sync.jobs.count(task=mail) == 1


def test_values_in_celerys_own_encoding_and_defaults_are_compared(celery):
    @celery.task(shared=False)
    def bill(account, price, at, lang="en"): ...

    bill.delay(uuid.UUID(int=0xAB), Decimal("9.90"), at=datetime(2027, 1, 5, 9, tzinfo=UTC))
    equal = {"account": uuid.UUID(int=0xAB).hex.upper(), "price": 9.9, "at": "2027-01-05T10:00+01:00", "lang": "en"}
    assert count(bill, **equal) == 1
    for name, other in {"account": uuid.UUID(int=1), "price": 99, "at": "2027-01-05T09:00+01:00", "lang": "de"}.items():
        assert count(bill, **equal | {name: other}) == 0


def test_positions_behind_a_decorator_are_not_guessed(celery):
    @celery.task(shared=False)
    @traced
    def mail(span, user): ...

    mail.delay(user=7)
    assert count(mail, user=7) == 1
    mail.delay(7)
    with pytest.raises(rota.SettingsError, match=r"takes as \*args"):
        count(mail, user=7)
