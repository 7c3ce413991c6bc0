"""Which arguments of a task its providers get."""

import functools

import pytest
from pydantic import Field

import rota
from rota.testing import in_memory


def optional(org="provider's"):
    return org


def required(org):
    return org


def nested(value=rota.Depends(required)):
    return value


def by_position(org="provider's", /): ...


def supplying(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function("decorator's", *args, **kwargs)

    return wrapper


@pytest.mark.parametrize("provider", [optional, required, nested])
def test_a_provider_gets_the_argument_or_the_tasks_default(provider):
    app = rota.App()

    @app.task
    def plain(org: str = "task's", value=rota.Depends(provider)):
        return value

    @app.task
    async def later(value=rota.Depends(provider), org: str = Field("task's")):
        return value

    with in_memory(app) as queue:
        plain.enqueue("acme"), plain.enqueue(), later.enqueue(org="acme"), later.enqueue()
        assert [ran.result for ran in queue.sync.drain()] == ["acme", "task's"] * 2
        assert [plain("acme"), plain()] == ["acme", "task's"]


def test_a_provider_keeps_what_is_bound_and_what_the_task_lacks():
    def provider(org, region="eu", size=0):
        return [org, region, size, rota.current().job.task]

    app, bound = rota.App(), functools.partial(provider, org="bound")

    @app.task
    async def task(org: str, value=rota.Depends(bound), **extra):
        return value

    with in_memory(app) as queue:
        task.enqueue("acme", size=3)
        assert queue.sync.drain()[0].result == ["bound", "eu", 3, "task"]


def test_a_replacement_gets_arguments_by_the_same_rules():
    app = rota.App()

    @app.task
    @supplying
    def task(user, org: str, value=rota.Depends(dict)):
        return value

    with in_memory(app) as queue:
        queue.override(dict, required)
        assert task("acme") == "acme"
        queue.override(dict, lambda other: other)
        with pytest.raises(rota.SettingsError, match="Nothing provides parameter 'other'"):
            task("acme")


@pytest.mark.parametrize(
    ("provider", "decorate", "message"),
    [
        (rota.resource(optional), None, "share a resource"),
        (rota.resource(required), None, "share a resource"),
        (by_position, None, "passed by name"),
        (optional, supplying, "a decorator of the task may supply it"),
    ],
)
def test_a_parameter_that_only_seems_to_get_the_argument_is_refused(provider, decorate, message):
    def task(org, value=rota.Depends(provider)): ...

    with pytest.raises(rota.SettingsError, match=message):
        rota.App().task(decorate(task) if decorate else task)


@pytest.mark.parametrize("provider", [lambda items: 0, lambda item=None: 0, nested])
def test_a_provider_of_a_chunk_task_takes_no_argument(provider):
    def task(items: list[int], org="", value=rota.Depends(provider)): ...

    with pytest.raises(rota.SettingsError, match="gets no argument of chunk task"):
        rota.App().chunk_task(task)
