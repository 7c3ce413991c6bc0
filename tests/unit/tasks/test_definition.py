"""Whether a function replaces an earlier one, and which module it is named after."""

import sys
from types import SimpleNamespace

import pytest

from rota.tasks.definition import Definition, module_of


def function_in(module, name="send"):
    return SimpleNamespace(__module__=module, __qualname__=name)


@pytest.fixture
def load(monkeypatch):
    monkeypatch.delattr(sys, "ps1", raising=False)
    return lambda name, **attributes: monkeypatch.setitem(sys.modules, name, SimpleNamespace(**attributes))


def test_a_second_definition_replaces_the_first_only_after_a_reload(load):
    load("shop", __spec__=object())
    first = Definition.of(function_in("shop"))
    assert not first.is_replaced_by(Definition.of(function_in("shop")))
    load("shop", __spec__=object())
    assert first.is_replaced_by(Definition.of(function_in("shop")))
    assert not first.is_replaced_by(Definition.of(function_in("shop", "other")))
    assert not first.is_replaced_by(Definition.of(function_in("bank")))


@pytest.mark.parametrize(
    ("module", "has_file", "has_prompt", "replaced"),
    [
        pytest.param("__main__", False, False, True, id="notebook"),
        pytest.param("__main__", True, True, True, id="shell"),
        pytest.param("__main__", True, False, False, id="script"),
        pytest.param("shop", True, True, False, id="imported in a shell"),
    ],
)
def test_a_function_that_is_typed_again_replaces_the_first(
    load, monkeypatch, module, *, has_file, has_prompt, replaced
):
    load(module, **({"__file__": "shop.py"} if has_file else {}))
    if has_prompt:
        monkeypatch.setattr(sys, "ps1", ">>> ", raising=False)
    assert Definition.of(function_in(module)).is_replaced_by(Definition.of(function_in(module))) is replaced


@pytest.mark.parametrize(
    ("module", "attributes", "name"),
    [
        ("shop.mail", {"__file__": "other.py"}, "shop.mail"),
        ("__main__", {"__file__": "shop/mail.py", "__spec__": SimpleNamespace(name="shop.mail")}, "shop.mail"),
        ("__main__", {"__file__": "shop/mail.py", "__spec__": None}, "mail"),
        ("__rota_child__", {"__file__": "shop/mail.py", "__spec__": SimpleNamespace(name="__rota_child__")}, "mail"),
        ("__main__", {}, "__main__"),
    ],
)
def test_a_script_is_named_as_a_worker_would_import_it(load, module, attributes, name):
    load(module, **attributes)
    assert module_of(function_in(module)) == name
