"""What a task may depend on, and what remains of its parameters."""

import functools
from typing import Annotated

import fastapi
import pytest

import rota
from rota.testing import in_memory


def plain():
    return "plain"


async def awaited():
    return "awaited"


def needs_a_value(url): ...
def uses_fastapi(value=fastapi.Depends(plain)): ...
def annotated_for_fastapi(value: Annotated[str, fastapi.Header()] = ""): ...
def uses_async(value=rota.Depends(awaited)): ...
def in_a_cycle(value: "Annotated[str, rota.Depends(in_a_cycle)]"): ...


@rota.resource
def outlives(value=rota.Depends(plain)): ...


@pytest.mark.parametrize(
    ("provider", "message"),
    [
        (needs_a_value, "Nothing provides parameter 'url' of provider needs_a_value"),
        (uses_fastapi, "Use rota.Depends"),
        (annotated_for_fastapi, "Use rota.Depends"),
        (fastapi.Depends(plain), r"Write rota.Depends\(function\)"),
        (plain(), "without calling the function"),
        (outlives, "cannot depend on plain"),
        (uses_async, "depends on awaited, which is async"),
        (in_a_cycle, "form a cycle"),
    ],
)
def test_an_unsuitable_provider_is_refused_at_the_declaration(provider, message):
    def task(value=rota.Depends(provider)): ...

    with pytest.raises(rota.SettingsError, match=message):
        rota.App().task(task)


def test_a_parameter_that_cannot_be_passed_by_name_is_refused():
    def by_position(value=rota.Depends(plain), /): ...
    def before_rest(value=rota.Depends(plain), *rest): ...

    @functools.wraps(lambda item, value=rota.Depends(plain): None)
    def hidden(item): ...

    for function, message in ((by_position, "keyword-only"), (before_rest, "keyword-only"), (hidden, "decorator")):
        with pytest.raises(rota.SettingsError, match=message):
            rota.App().task(function, name="task")


Alias = Annotated[str, rota.Depends(plain)]
type Lazy = Annotated[Undefined, rota.Depends(plain)]  # noqa: F821


def passing_on(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        kwargs.setdefault("note", "")
        return function(*args, **kwargs)

    return wrapper


def as_default(item: int, value: str = rota.Depends(plain), note: str = ""):
    return [item, value, note]


def annotated(item: int, value: Alias, note: str = ""):
    return [item, value, note]


def aliased(item: int, value: Lazy, note: str = ""):
    return [item, value, note]


def quoted(item: int, value: "Annotated[Undefined, rota.Depends(plain)]", note: str = ""):  # noqa: F821
    return [item, value, note]


def with_extra(item: int, value=rota.Depends(plain), **extra):
    return [item, value, extra["note"]]


@pytest.mark.parametrize("function", [as_default, annotated, aliased, quoted, with_extra, passing_on(as_default)])
def test_an_injected_parameter_is_no_part_of_the_payload(function):
    app = rota.App()
    task = app.task(function)
    with in_memory(app) as queue:
        task.enqueue(7, note="n")
        with pytest.raises(rota.PayloadError, match="injected"):
            task.enqueue(7, value="mine")
        with pytest.raises(rota.PayloadError, match="injected"):
            app.sync.enqueue(task.name, {"item": 7, "value": "mine"})
        with pytest.raises(rota.PayloadError, match="positional"):
            task.enqueue(7, "mine")
        queue.assert_enqueued(task, count=1, payload={"item": 7, "note": "n"})
        assert [ran.result for ran in queue.sync.drain()] == [[7, "plain", "n"]]


def test_an_annotation_that_is_defined_too_late_does_not_become_a_payload_field(monkeypatch):
    app = rota.App()

    @app.task
    def task(value: "Late"): ...  # noqa: F821

    monkeypatch.setitem(globals(), "Late", Alias)
    with pytest.raises(rota.SettingsError, match="defined above the task"):
        task.new("mine")


def test_a_partial_of_a_resource_is_one_and_a_class_may_quote_its_annotations():
    class Service:
        def __init__(self, value: "Alias"):
            self.value = value

    app, sized = rota.App(), functools.partial(rota.resource(lambda size: [0] * size), 2)

    @app.task
    def task(model=rota.Depends(sized), service=rota.Depends(Service)):
        return model, service.value

    with in_memory(app):
        assert task() == ([0, 0], "plain")
        assert task()[0] is task()[0]


def test_a_resource_leaves_its_function_unmarked_and_serves_fastapi_too():
    def numbers():
        yield object()

    shared, app = rota.resource(numbers), rota.App()

    @app.task
    def task(one=rota.Depends(numbers), other=rota.Depends(shared)):
        return one, other

    with in_memory(app):
        first, second = task(), task()
    assert first[0] is not second[0]
    assert first[1] is second[1]
    fastapi.FastAPI().get("/")(lambda value=fastapi.Depends(shared): None)


def test_a_local_provider_in_a_quoted_annotation_is_explained():
    def local(): ...
    def task(db: "Annotated[str, rota.Depends(local)]"): ...

    with pytest.raises(rota.SettingsError, match=r"depends on `local`.*from __future__.*db=rota.Depends"):
        rota.App().task(task)
