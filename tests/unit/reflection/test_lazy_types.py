"""The annotations of the public API can be resolved, although some of their classes are imported lazily."""

import inspect
from typing import get_type_hints

import rota


def test_a_lazy_annotation_resolves_to_its_class() -> None:
    assert get_type_hints(rota.current) == {"return": rota.Context}
    assert get_type_hints(rota.App.worker)["return"] is rota.Worker


def test_the_annotations_of_every_public_method_resolve() -> None:
    for owner in filter(inspect.isclass, (getattr(rota, name) for name in rota.__all__)):
        for name, method in inspect.getmembers(owner, inspect.isfunction):
            if not name.startswith("_"):
                get_type_hints(method)


def test_the_annotations_of_the_blocking_methods_and_of_properties_resolve() -> None:
    for owner in (rota.App, rota.app.SyncApp):
        for name, member in inspect.getmembers(owner):
            if not name.startswith("_"):
                assert "return" in get_type_hints(getattr(member, "fget", None) or getattr(member, "func", member))
