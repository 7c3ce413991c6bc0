"""A job of a chunk task has one item and one result, whose types come from the lists of its function."""

import functools
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, Annotated, Any

import pytest

import rota
from rota.worker.handlers.chunk_items import entry_type

if TYPE_CHECKING:
    from collections.abc import Collection

type Texts = list[Text]


def plain(texts: list[Text]): ...
def abstract(texts: Sequence[Text]): ...
def quoted(texts: "list[Text]"): ...
def not_imported(texts: Collection[Text]): ...
def annotated(texts: Annotated[list[Text], "many"]): ...
def by_keyword(*, texts: list[Text], factor=2): ...
def aliased(texts: Texts): ...


EARLY = [rota.App().chunk_task(one) for one in (plain, abstract, quoted, not_imported, annotated, by_keyword)]


@dataclass
class Text:
    id: int


@pytest.mark.parametrize("task", [*EARLY, rota.App().chunk_task(aliased)], ids=lambda task: task.name)
def test_a_payload_is_one_item_of_the_declared_type(task):
    assert task.new(Text(7)).payload == task.new(item=Text(7)).payload == '{"item":{"id":7}}'
    assert task._arguments.decoder()('{"item": {"id": 7}}') == {"item": Text(7)}
    with pytest.raises(rota.PayloadError, match="item"):
        task.new([Text(7)])


@pytest.mark.parametrize("annotation", [Any, list, None])
def test_an_item_without_a_type_is_any_value(annotation):
    def store(items): ...

    store.__annotations__ = {} if annotation is None else {"items": annotation}
    assert rota.App().chunk_task(store).new([1, "a"]).payload == '{"item":[1,"a"]}'


def nothing(): ...
def variadic(*texts: Text): ...
def single(text: Text): ...
def unordered(texts: set[int]): ...
def with_more(texts: list[Text], model: str): ...


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (nothing, "needs a first parameter"),
        (variadic, "needs a first parameter"),
        (single, "is called with a list"),
        (unordered, "is called with a list"),
        (with_more, "has the parameter 'model'"),
    ],
)
def test_a_function_that_cannot_take_just_a_list_is_refused(function, message):
    with pytest.raises(rota.SettingsError, match=message):
        rota.App().chunk_task(function)


@pytest.mark.parametrize(
    ("returned", "entry"),
    [
        (list[date], date),
        (list[date | Exception], date),
        (Sequence[date | rota.Fail | ValueError | None], date | None),
        (tuple[date, ...] | None, date),
        (list[list[float] | Exception], list[float]),
        (list[Exception], Any),
        (list, Any),
        (dict[str, date], Any),
        (type(None), Any),
        (Any, Any),
    ],
)
def test_a_result_is_an_entry_that_is_no_exception(returned, entry):
    assert entry_type(returned) == entry


def test_a_decorator_above_a_chunk_task_is_refused(monkeypatch):
    app = rota.App()
    task = app.chunk_task(plain)
    monkeypatch.setitem(globals(), "plain", task)
    app._check_declarations()
    monkeypatch.setitem(globals(), "plain", functools.partial(task))
    with pytest.raises(rota.SettingsError, match="would skip the decorator"):
        app._check_declarations()
