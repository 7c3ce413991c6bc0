"""Tunes garbage collection for Rota's own processes, which create many objects and keep almost none."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

OBJECTS: Final = 50_000
"""The allocations between two collections. A batch of a thousand jobs creates tens of thousands of objects."""
STARTUP_OBJECTS: Final = 200_000
"""The same at startup. It is more than a short command allocates."""
GENERATIONS: Final = (20, 20)


def begin() -> None:
    """Makes collections rare from here on. Call it first thing at startup.

    Importing modules creates no garbage, and collections would take a tenth of the startup time.
    """
    gc.freeze()
    gc.set_threshold(STARTUP_OBJECTS, *GENERATIONS)


def serve() -> None:
    """Collects as often as a long-lived process needs."""
    if _is_starting():
        gc.set_threshold(OBJECTS, *GENERATIONS)


@contextmanager
def skipping_last_collections() -> Iterator[None]:
    """Spares a short command the collections at exit, which would take a tenth of its time."""
    try:
        yield
    finally:
        if _is_starting():
            gc.freeze()


def _is_starting() -> bool:
    return gc.get_threshold()[0] == STARTUP_OBJECTS


def settle(objects: int = OBJECTS) -> None:
    """Excludes all existing objects from future collections. Call it at the end of startup.

    Args:
        objects: The allocations between two collections.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(objects, *GENERATIONS)
