"""Finds the instances of a class, whatever holds them."""

import gc
from typing import Any


def instances_of(*classes: type, frozen: bool = True) -> list[Any]:
    """Searches the heap. That writes to every object, so a fork copies the pages that it shares with its parent.

    Args:
        classes: The classes, whose subclasses count too.
        frozen: Whether to include what `gc.freeze` has hidden, such as all that a fork has inherited.
    """
    if frozen:
        gc.unfreeze()
    objects = gc.get_objects()
    wanted, pending = set(), list(classes)
    # Not `isinstance`, which would evaluate lazy proxies, and is slow for abstract classes.
    try:
        while pending:
            wanted.add(base := pending.pop())
            pending += type.__subclasses__(base)
        return [one for one in objects if type(one) in wanted]
    except TypeError:  # A class is unhashable.
        return [one for one in objects if any(type.__subclasscheck__(base, type(one)) for base in classes)]
