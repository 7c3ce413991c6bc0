"""Selects the tests of `./dev test --quick`, which takes about two minutes on two cores.

A new test file joins by its folder or its name. The marker `slow` takes a test or a file out.
"""

from fnmatch import fnmatch
from typing import Final

PATTERNS: Final = (
    "unit/*",
    "property/*",
    "protocol/*",
    "conformance/*",
    "compat/*",
    "tidy/*",
    # One end-to-end path through each thing that every user touches.
    "integration/test_app.py",
    "integration/test_cli.py",
    "integration/test_django.py",
    "integration/test_migrate*.py",
    "integration/test_smoke.py",
    "integration/test_testing.py",
)


def is_quick(file: str) -> bool:
    """Whether a test file, given by its path below `tests`, belongs to the quick run."""
    return any(fnmatch(file, pattern) for pattern in PATTERNS)
