"""Runs code that is written as a coroutine for a caller that blocks, so that one implementation serves both."""

from collections.abc import Coroutine
from typing import Any


def without_loop[T](work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as end:
        value: T = end.value
        return value
    raise AssertionError("a blocking call does not suspend")
