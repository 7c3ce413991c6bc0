"""Assigns each test to a level. docs/HACKING.md explains what belongs where.

test   nearly every feature once: `./dev test`. This is the default.
ci     what needs other programs or versions, and slow tests of rare cases: `.ci/run` adds these.
soak   full sizes, new seeds, upgrades from earlier releases and the benchmarks: `./dev soak`.

The markers `ci` and `soak` move a file, a test or a case further down this list. `matrix` moves all cases of a test but
the first to `soak`.
"""

import re
from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

import pytest

from tests.postgres_servers import ALL_SERVERS

LEVELS: Final = ("test", "ci", "soak")
FILE_MARKER: Final = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.(ci|soak)\b", re.MULTILINE)
"""Finds the level of a whole file, which is the first of its markers."""
ON_EACH_SERVER_IN_CI: Final = (
    "budgets/*",
    "conformance/*",
    "integration/io/*",
    "integration/monitor/*",
    "integration/scaling/*",
)
"""The tests of `./dev test` that CI repeats on other PostgreSQL versions. `./dev soak` repeats the rest."""
QUICK: Final = (
    "unit/*",
    "protocol/*",
    "conformance/test_claim.py",
    "conformance/test_enqueue.py",
    "conformance/test_leases.py",
    "conformance/test_steps.py",
    "integration/project/test_smoke.py",
)
"""The files of `./dev test --quick`. The marker `slow` takes a test out."""


def level_of_file(path: Path) -> str:
    """Reads the level of a test file from its text, so that a run need not import the files that it leaves out."""
    marker = FILE_MARKER.search(path.read_text(encoding="utf-8"))
    return marker[1] if marker else "test"


def levels_of(items: list[pytest.Item], files: dict[Path, str]) -> Iterator[str]:
    """Yields the level of each test. `files` has the path below `tests` of each of their files."""
    matrices = set()
    for item in items:
        levels = ["test", *(mark.name for mark in item.iter_markers() if mark.name in LEVELS)]
        values = item.callspec.params.values() if hasattr(item, "callspec") else ()
        server = next((value for value in values if isinstance(value, str) and value in ALL_SERVERS), None)
        if server in ALL_SERVERS[1:]:
            left_to_soak = set(levels) == {"test"} and not _matches(files[item.path], ON_EACH_SERVER_IN_CI)
            levels.append("soak" if left_to_soak else "ci")
        if item.get_closest_marker("matrix"):
            if (item.function, server) in matrices:
                levels.append("soak")
            matrices.add((item.function, server))
        yield max(levels, key=LEVELS.index)


def is_quick(file: str) -> bool:
    return _matches(file, QUICK)


def sized(name: str, small: object, *, soak: object) -> pytest.MarkDecorator:
    """Passes a test a small value as its argument `name`, and adds a case for `./dev soak` with the full size."""
    return pytest.mark.parametrize(
        name, [pytest.param(small, id="small"), pytest.param(soak, id="full", marks=pytest.mark.soak)]
    )


def _matches(file: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatch(file, pattern) for pattern in patterns)
