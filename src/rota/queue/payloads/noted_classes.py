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
    if name is None or name == records.name_of(decoded_as):
        return None if name is None else decoded_as
    known = [decoded_as, *_classes(tuple(declared))]
    subclasses = [one for cls in known if annotations.is_record(cls) for one in descendants(cls)]
    # The last subclass of a name counts, because `slots=True` replaces a class.
    found = [cls for cls in (*known, *reversed(subclasses)) if records.name_of(cls) == name]
    if name.startswith("__main__:"):  # The sender ran as a script the module that this process has imported.
        known += [cls for cls in reversed(subclasses) if cls.__module__ == decoded_as.__module__]
    return next(
        iter(found or (cls for cls in known if records.bare_name(cls.__name__) == records.bare_name(name))), None
    )


@annotations.cached
def _classes(declared: tuple[Any, ...]) -> list[type]:
    classes = [typing.get_origin(one) or one for each in declared for one in annotations.alternatives(each)]
    return [cls for cls in classes if isinstance(cls, type)]


@annotations.cached
def takes_only_records(declared: tuple[Any, ...]) -> bool:
    """Returns whether a JSON object can only stand for a record."""
    return any(map(annotations.is_record, _classes(declared))) and container_class(declared, {}, keep=False) is None


def container_class(declared: Sequence[Any], stored: Any, *, keep: bool) -> Any:
    """Returns the class that is declared for a JSON array or object. With `keep`, it need not be declared."""
    for cls in _classes(tuple(declared)):
        if cls is Any or hasattr(cls, "__required_keys__") or inspect.isabstract(cls):
            if not annotations.is_record(cls):
                return type(stored)
        elif issubclass(cls, dict if isinstance(stored, dict) else list | tuple | deque | Set):
            return cls
    return type(stored) if keep else None
