"""Decides whether a version can be released, and writes it into the texts that state it."""

import re
from collections.abc import Collection
from typing import Final

from tools.release import ReleaseError

CHANGELOG: Final = "CHANGELOG.md"
PLACES: Final = {
    "src/rota/version.py": ('__version__ = "',),
    "deploy/helm/rota/Chart.yaml": ("version: ", 'appVersion: "'),
}
"""The files that state the version, and how each such line starts."""
FILES: Final = (*PLACES, CHANGELOG)
NUMBER: Final = r"(?:0|[1-9][0-9]*)"
VERSION: Final = rf"{NUMBER}\.{NUMBER}\.{NUMBER}"


def check(version: str, *, released: Collection[str], recorded: Collection[str]) -> None:
    """Raises `ReleaseError` unless this can be the next release.

    Args:
        version: The version to release.
        released: The versions that have a commit in `RELEASES`.
        recorded: The versions that have a folder in tests/compat.
    """
    if not re.fullmatch(VERSION, version):
        raise ReleaseError(f"Invalid version {version!r}: use three numbers, such as 1.2.0.")
    last = max(released, key=_numbers)
    if _numbers(version) <= _numbers(last):
        raise ReleaseError(f"{last} is already released: choose a later version.")
    if pending := sorted({*recorded} - {*released, version}):
        raise ReleaseError(f"Add the commit of {pending[0]} to RELEASES in bench/upgrade/deployment.py first.")


def with_version(name: str, text: str, version: str) -> str:
    """Returns the text of one of `FILES` for a version. Raises `ReleaseError` if it has no place for it."""
    if name == CHANGELOG:
        return _with_heading(text, version)
    for start in PLACES[name]:
        text, count = re.subn(rf"(?m)^{re.escape(start)}{VERSION}", start + version, text)
        if count != 1:
            raise ReleaseError(f"{name} must have one line that starts with '{start}' and a version.")
    return text


def _with_heading(changelog: str, version: str) -> str:
    first = re.search(r"(?m)^## \[(.*?)\]", changelog)
    if first is None or first[1] not in (version, "Unreleased"):
        raise ReleaseError(f"Start {CHANGELOG} with a section '## [{version}]' or '## [Unreleased]'.")
    return changelog[: first.start(1)] + version + changelog[first.end(1) :]


def _numbers(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]
