"""A note chooses among the declared classes, their subclasses and the imported records, and runs no other code."""

import importlib
import json
import sys
from dataclasses import dataclass
from typing import Any

import pydantic
import pytest

import rota
from rota.queue.payloads.classes import record_class
from rota.queue.payloads.noted import decoder, noted
from rota.queue.payloads.plans import plan_of


@dataclass
class Event:
    pass


@dataclass
class Declined(Event):
    pass


@dataclass
class Other:
    pass


class Connection:
    def __init__(self, *args, **kwargs):
        pytest.fail("A note has built a class that is no record")


class Pool(list):
    __init__ = Connection.__init__


class Plugin(pydantic.BaseModel):
    target: pydantic.ImportString


class Plugins(pydantic.BaseModel):
    all: list[Plugin]


def read(text, kind, annotation=Any, **note):
    return decoder(annotation)(noted(text, json.dumps({"k": kind, "is_new": True, **note})))


@pytest.fixture
def module(tmp_path, monkeypatch):
    """The name of a module with a record, which can be imported but is not."""
    name = f"shop_{tmp_path.name}"
    (tmp_path / f"{name}.py").write_text("from dataclasses import dataclass\n@dataclass\nclass Order:\n    id: int\n")
    (tmp_path / f"uses_{name}.py").write_text(f"lazy from {name} import Order\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield name
    for each in (name, f"uses_{name}"):
        sys.modules.pop(each, None)


@pytest.mark.parametrize(
    ("name", "declared", "expected"),
    [
        (None, Event, None),
        (f"{__name__}:Event", Any, Event),
        (f"{__name__}:Declined", Event, Declined),
        (f"{__name__}:Other", Event | Other, Other),
        (f"{__name__}:Other", Event, None),
        ("moved:Other", Event | Other, Other),
        ("moved:Declined", Event, None),
        ("__main__:Declined", Event, Declined),
    ],
)
def test_the_noted_class_is_found_by_its_name(name, declared, expected):
    assert record_class(name, Event, plan_of(declared)) is expected


def test_the_last_subclass_of_a_name_counts():
    base = dataclass(type("Base", (), {}))
    replaced, last = (type("Child", (base,), {"__module__": "shop"}) for _ in range(2))
    assert record_class("shop:Child", base, plan_of(base)) is last is not replaced


def test_a_note_cannot_import_a_module(module):
    with pytest.raises(rota.PayloadError, match=f"{module}:Order, which this process has not imported"):
        read('{"id":1}', f"{module}:Order")
    assert module not in sys.modules


def test_a_class_behind_a_lazy_import_is_found(module):
    importlib.import_module(f"uses_{module}")
    assert module not in sys.modules
    assert read('{"id":1}', f"{module}:Order") == sys.modules[module].Order(1)


@pytest.mark.parametrize("name", ["Connection", "Pool", "read"])
@pytest.mark.parametrize("text", ['"a"', '["a"]', '{"a":1}'])
def test_a_note_cannot_build_a_class_that_is_no_record_enum_or_named_tuple(name, text):
    with pytest.raises(rota.PayloadError, match=name):
        read(text, f"{__name__}:{name}")


@pytest.mark.parametrize(("name", "text"), [("Plugin", '{"target":"%s"}'), ("Plugins", '{"all":[{"target":"%s"}]}')])
def test_a_note_cannot_build_a_model_that_imports_its_input(module, name, text):
    with pytest.raises(rota.PayloadError, match=name):
        read(text % module, f"{__name__}:{name}")
    assert module not in sys.modules


def test_the_class_of_another_program_arrives_as_json_unless_the_sender_is_the_same_program():
    assert read('{"id":1}', "not_installed_here:Order") == {"id": 1}
    with pytest.raises(rota.PayloadError, match="has not imported"):
        read('{"id":1}', "not_installed_here:Order", is_required=True)


def test_a_note_cannot_choose_a_class_that_the_annotation_does_not_allow():
    assert read("{}", f"{__name__}:Other", Event | int) == Event()
