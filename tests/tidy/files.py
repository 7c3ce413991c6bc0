"""Finds the files that a check reads, and fails the check if there are none."""

from collections.abc import Callable
from pathlib import Path

from tests.pages import ROOT


def files(*patterns: str, where: Callable[[Path], object] = bool) -> list[Path]:
    """Returns the project's files that match the glob patterns and `where`. Each pattern must match some."""
    found = set()
    for pattern in patterns:
        matches = {path for path in ROOT.glob(pattern) if where(path)}
        assert matches, f"no file to check for {pattern}"
        found |= matches
    return sorted(found)


def assert_none(problem: str, offenders: list[str]) -> None:
    """Fails with every offender on a line of its own; pytest would shorten a long list."""
    assert not offenders, "\n  ".join([f"{problem}:", *offenders])
