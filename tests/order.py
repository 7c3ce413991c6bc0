"""Orders the test files: the fastest first, so that progress shows at once, then the slowest, then the rest.

Each file runs in one process, so a slow file that started last would leave the other processes idle.
"""

from typing import Final

FAST: Final = ("protocol/", "unit/")
SLOW: Final = (
    "wine/",
    "deploy/",
    "integration/demo/",
    "faults/",
    "compat/",
    "integration/examples/",
    "integration/project/",
    "integration/runners/test_verified",
    "integration/workspaces/",
    "integration/celery_apps/",
    "integration/contrib/",
    "integration/",
    "runners/",
    "property/",
    "simulation/",
)
"""Prefixes of paths below `tests`, for the files that take longest. Omitting one only costs time."""


def rank(file: str) -> int:
    """Returns the sort key of a test file, given its path below `tests`."""
    order = (*FAST, *SLOW, "")
    return next(position for position, prefix in enumerate(order) if file.startswith(prefix))
