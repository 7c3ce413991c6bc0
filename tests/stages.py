"""Selects what a stage of CI adds to the stage `fresh`, which runs all tests without the optional programs.

A test is left out only if it passed there under the same ID. Tests that were skipped therefore run, and so do the cases
for other versions of a program, whose IDs name the version. PostgreSQL 15 is the exception: it is the default server of
the stage `tests`, and the stage `postgres` runs those cases on the versions before and after it.
"""

import functools
import json
import re
from pathlib import Path
from typing import Final

import pytest

ADAPTS: Final = re.compile(r"\b(find_tools|found_tools|TOOLS|detect_sandbox)\b")
"""A file with one of these names uses whichever ffmpeg and sandbox the machine has, so its tests run in both stages."""
RUN_ONCE: Final = ("demo", "deploy", "io", "project")
"""The folders whose tests need some ffmpeg, but do not test how Rota uses it."""
MOSTLY_PURE: Final = ("test_argv_fuzz.py", "test_argv_more.py")
"""In these files, only the tests with a temporary folder run ffmpeg."""


def save_passed(file: Path, reports: list[pytest.TestReport]) -> None:
    """Writes the IDs of these tests to a file."""
    file.write_text(json.dumps([report.nodeid for report in reports]))


def covered(file: Path, items: list[pytest.Item]) -> set[pytest.Item]:
    """Returns the tests that need no second run. If the file is missing, as when a stage runs alone, there are none."""
    passed = set(json.loads(file.read_text())) if file.exists() else set()
    return {item for item in items if item.nodeid.replace("postgres15", "postgres18") in passed and _runs_once(item)}


def _runs_once(item: pytest.Item) -> bool:
    is_pure = item.path.name in MOSTLY_PURE and "tmp_path" not in item.fixturenames
    return is_pure or not _adapts(item.path)


@functools.cache
def _adapts(path: Path) -> bool:
    return path.parent.name not in RUN_ONCE and ADAPTS.search(path.read_text(encoding="utf-8")) is not None
