"""Finds the class of a stored part among those that the reader has declared, and their imported subclasses."""

import inspect
import typing
from collections import deque
from collections.abc import Sequence, Set
from typing import Any

from rota.queue.payloads import annotations, records
from rota.queue.payloads.subclasses import descendants


def find_class(name: str | None, decoded_as: Any, declared: Sequence[Any]) -> type | None:
    """Returns the noted class. One that is declared may have moved to another module."""
    if name is None:
        return None
    decoded_class: type = decoded_as
    if name == records.name_of(decoded_class):
        return decoded_class
    known = [decoded_class, *_classes(tuple(declared))]
    subclasses: list[type] = []
    for cls in known:
        if annotations.is_record(cls):
            subclasses += descendants(cls)
    # The last subclass of a name counts, because `slots=True` replaces a class.
    subclasses.reverse()
    for cls in known + subclasses:
        if records.name_of(cls) == name:
            return cls
    if name.startswith("__main__:"):  # The sender ran as a script the module that this process has imported.
        known += [cls for cls in subclasses if cls.__module__ == decoded_class.__module__]
    for cls in known:
        if records.bare_name(cls.__name__) == records.bare_name(name):
            return cls
    return None


@annotations.cached
def _classes(declared: tuple[Any, ...]) -> list[type]:
    classes = []
    for annotation in declared:
        for one in annotations.alternatives(annotation):
            cls = typing.get_origin(one) or one
            if isinstance(cls, type):
                classes.append(cls)
    return classes


@annotations.cached
def takes_only_records(declared: tuple[Any, ...]) -> bool:
    """Returns whether a JSON object can only stand for a record."""
    if not any(map(annotations.is_record, _classes(declared))):
        return False
    return container_class(declared, {}, keep=False) is None


def container_class(declared: Sequence[Any], stored: Any, *, keep: bool) -> Any:
    """Returns the class that is declared for a JSON array or object. With `keep`, it need not be declared."""
    containers = dict if isinstance(stored, dict) else (list, tuple, deque, Set)
    for cls in _classes(tuple(declared)):
        is_typed_dict = hasattr(cls, "__required_keys__")
        if cls is Any or is_typed_dict or inspect.isabstract(cls):
            if not annotations.is_record(cls):
                return type(stored)
        elif issubclass(cls, containers):
            return cls
    if keep:
        return type(stored)
    return None
