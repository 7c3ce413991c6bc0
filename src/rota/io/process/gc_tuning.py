"""Tunes garbage collection for Rota's own processes, which create many objects and keep almost none."""

import gc
from typing import Final

OBJECTS: Final = 50_000
"""The allocations between two collections. A batch of a thousand jobs creates tens of thousands of objects."""
GENERATIONS: Final = (20, 20)


def begin() -> None:
    """Makes collections rare from here on. Call it first thing at startup.

    Importing modules creates no garbage, and collections would take a tenth of the startup time.
    """
    gc.freeze()
    gc.set_threshold(OBJECTS, *GENERATIONS)


def settle(objects: int = OBJECTS) -> None:
    """Excludes all existing objects from future collections. Call it at the end of startup.

    Args:
        objects: The allocations between two collections.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(objects, *GENERATIONS)
