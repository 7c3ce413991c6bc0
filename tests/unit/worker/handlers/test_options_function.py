"""What the function in a task's `options` gets, and how its mistakes are reported."""

from dataclasses import dataclass
from datetime import date

import pytest
from pydantic import Field

import rota
from rota.queue.arguments.metadata import metadata_of


@dataclass
class Order:
    day: date


def write_back(org: str, item: int = 7): ...


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def test_it_gets_the_values_that_the_task_would_get(app):
    seen = []

    @app.task(options=lambda tags, order, count, sizes, other=1: seen.append((order, count, sizes, tags, other)))
    def ship(order: Order, note: str = "", count: int = 2, sizes: list[int] = Field(default_factory=list), *tags): ...  # noqa: B008

    ship.new(Order(date(2030, 1, 2)))
    app.new("ship", {"order": {"day": "2030-01-02"}})
    assert seen == [(Order(date(2030, 1, 2)), 2, [], (), 1)] * 2


@pytest.mark.parametrize(
    ("options", "metadata"),
    [
        (lambda **named: {"metadata": named}, {"org": "a", "item": 7, "color": "red"}),
        (lambda color: {"metadata": {"c": color}}, {"c": "red"}),
        (lambda extra: {"metadata": extra}, {"color": "red"}),
    ],
)
def test_keyword_arguments_have_their_own_names(app, options, metadata):
    @app.task(options=options)
    def paint(org: str, item: int = 7, **extra): ...

    assert metadata_of(paint.new("a", color="red").trace) == metadata


def test_it_gets_the_payload_of_a_job(app):
    @app.job(options=lambda order: {"tenant": str(order.day.year)})
    def ship(ctx, order: Order): ...

    app.job("plain", options=lambda: {"tenant": "b"})(lambda: None)
    assert (app.new(ship, {"day": "2030-01-02"}).tenant, app.new("plain").tenant) == ("2030", "b")


def test_it_is_not_called_with_invalid_arguments(app):
    task = app.task(write_back, options=lambda: 1 / 0)
    with pytest.raises(rota.PayloadError, match="item"):
        task.new("a", "x")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (lambda: 1 / 0, "raised ZeroDivisionError"),
        (lambda org: org, "returned a str"),
        (lambda: {"tennant": "a"}, "Did you mean tenant"),
        (lambda: {"conn": None}, "no option 'conn'"),
        (lambda item: {"tenant": item}, "Invalid tenant=7"),
    ],
)
def test_a_mistake_in_it_names_the_task(app, options, message):
    task = app.task(write_back, options=options)
    with pytest.raises(rota.EnqueueError, match=f"options function of task 'write_back'.*{message}"):
        task.new("a")


def test_a_mistake_of_the_enqueue_is_not_blamed_on_it(app):
    task = app.task(write_back, options=lambda org: {"tenant": org})
    with pytest.raises(rota.EnqueueError, match=r"^Invalid max_tries"):
        task.using(max_tries=0).new("a")


async def coroutine(org): ...


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"priority": "high"}, "32-bit integer"),
        ({"priority": 2**31}, "32-bit integer"),
        ({"options": {"tenant": "a"}}, "plain function"),
        ({"options": coroutine}, "plain function"),
        ({"options": lambda orga: {}}, "takes 'orga'.*Its arguments: org, item"),
        ({"options": lambda org, /: {}}, "positional-only"),
    ],
)
def test_a_declaration_that_cannot_work_is_refused(app, options, message):
    with pytest.raises(rota.SettingsError, match=message):
        app.task(write_back, **options)
    app.task(write_back)


@pytest.mark.parametrize("defaults", [{"priority": 1}, {"options": dict}])
def test_an_app_has_no_defaults_for_them(defaults):
    with pytest.raises(rota.SettingsError, match="Give it to each task"):
        rota.App(defaults=defaults)


def test_it_is_refused_where_the_database_creates_the_jobs(app):
    task = app.task(lambda: None, name="report", options=lambda: {"tenant": "a"})
    with pytest.raises(rota.SettingsError, match="cannot be scheduled in the code"):
        app.every(60)(task)
    app.task(write_back, on_failure="report")
    with pytest.raises(rota.SettingsError, match="cannot be the on_failure of 'write_back'"):
        _ = app._handlers
