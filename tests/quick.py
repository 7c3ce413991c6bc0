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
    "compat/test_*.py",
    "tidy/*",
    # One end-to-end test file for each feature that every user depends on.
    "integration/queue/test_app.py",
    "integration/cli/test_cli.py",
    "integration/contrib/test_django.py",
    "integration/io/test_migrate*.py",
    "integration/project/test_smoke.py",
    "integration/contrib/test_testing.py",
)


def is_quick(file: str) -> bool:
    """Whether a test file, given by its path below `tests`, belongs to the quick run."""
    return any(fnmatch(file, pattern) for pattern in PATTERNS)
