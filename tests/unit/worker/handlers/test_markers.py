"""A task never gets a default that only describes its parameter to another library."""

import copy
import dataclasses
from operator import call, itemgetter, methodcaller
from typing import Annotated

import attrs
import fastapi
import msgspec
import pytest
from pydantic import AfterValidator, BaseModel, Field, validate_call

import rota
from tests.unit.tasks.test_task import run

Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]


class Price(BaseModel):
    net: Cents


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def test_a_field_gives_its_default(app):
    @app.task
    def crawl(depth: int = Field(default=3), seen: list = Field(default_factory=list)):  # noqa: B008
        return [depth, seen]

    assert run(app, crawl) == [3, []]
    assert run(app, crawl, 0, ["a"]) == [0, ["a"]]


def test_a_field_without_a_default_is_required_and_validated(app):
    @app.task
    def crawl(depth: int = Field(gt=0)):
        return depth

    assert run(app, crawl, 1) == 1
    with pytest.raises(rota.PayloadError, match="missing a required argument: 'depth'"):
        crawl.new()
    with pytest.raises(rota.PayloadError, match="greater than 0"):
        crawl.new(0)


@pytest.mark.parametrize(
    ("marker", "package"),
    [
        (fastapi.Depends(dict), "fastapi"),
        (dataclasses.field(default=3), "dataclasses"),
        (attrs.field(default=3), "attr"),
        (msgspec.field(default=3), "msgspec"),
    ],
)
def test_any_other_marker_is_refused_when_the_task_is_declared(app, marker, package):
    with pytest.raises(rota.SettingsError, match=f"parameter 'depth' of task 'crawl' is a .* of {package}, which"):
        app.task(name="crawl")(lambda depth=marker: None)


@pytest.mark.parametrize("decorate", [validate_call, lambda function: function])
def test_an_argument_is_validated_once(app, decorate):
    @app.task
    @decorate
    def charge(net: Cents, nets: list[Cents], price: Price, tip: int = Field(default=5)):
        return [net, nets, price.net, tip]

    assert run(app, charge, 1, [2], Price(net=3)) == [100, [200], 300, 5]
    assert run(app, charge, 1, [], {"net": 3}) == [100, [], 300, 5]


@pytest.mark.parametrize("use", [bool, str, format, list, methodcaller("save"), itemgetter("id"), call])
def test_a_dependency_that_nothing_has_provided_cannot_be_used(use):
    with pytest.raises((AttributeError, TypeError), match=r"rota\.Depends\(dict\) was not replaced.*RotaBackend"):
        use(rota.Depends(dict))


def test_a_dependency_can_be_copied_and_is_no_provider(app):
    marker = copy.deepcopy(rota.Depends(dict))
    assert marker.provider is dict

    def crawl(seen=rota.Depends(marker)): ...

    with pytest.raises(rota.SettingsError, match="depends on a Dependency"):
        app.task(crawl)
