"""Passes Python's audit events to listeners. Unlike an audit hook, a listener can be removed."""

import sys
from collections.abc import Callable
from functools import cache
from typing import Any, Final

_LISTENERS: Final[dict[str, list[Callable[..., None]]]] = {}


def listen(event: str, listener: Callable[..., None]) -> Callable[[], None]:
    """Calls `listener` with the arguments of each such event. Returns a function that removes it."""
    _install()
    _LISTENERS.setdefault(event, []).append(listener)
    return lambda: _LISTENERS[event].remove(listener)


@cache
def _install() -> None:
    # The default keeps the hook working while the interpreter clears its modules.
    def hook(event: str, args: tuple[Any, ...], listeners: dict[str, list[Callable[..., None]]] = _LISTENERS) -> None:
        if event in listeners:
            for listener in listeners[event]:
                listener(*args)

    sys.addaudithook(hook)
