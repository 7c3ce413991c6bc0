"""Copies a value before a validator gets it, because a validator may change its argument."""

import copy
from collections import deque
from collections.abc import Iterator, Mapping, Set
from typing import Any

from rota.queue.payloads import records


def copied[T](value: T) -> T:
    """Returns a deep copy that shares what cannot be copied, such as a private lock or client."""
    try:
        return copy.deepcopy(value)
    except Exception:
        # `deepcopy` takes the entries of its memo for finished copies.
        memo = {id(part): part for part in _leaves(value) if not _can_copy(part)}
        return copy.deepcopy(value, memo)


def _leaves(root: Any) -> Iterator[Any]:
    """Yields the parts of a value that are neither records nor containers."""
    seen: set[int] = set()
    todo = [root]
    while todo:
        part = todo.pop()
        if id(part) in seen:
            continue
        seen.add(id(part))
        fields = records.fields_of(part)
        if fields is not None:
            todo += [*fields.values(), *records.attributes_of(part).values()]
        elif isinstance(part, Mapping):
            todo += part.values()
        elif isinstance(part, list | tuple | deque | Set):
            todo += part
        else:
            yield part


def _can_copy(value: Any) -> bool:
    try:
        copy.deepcopy(value)
    except Exception:
        return False
    return True
