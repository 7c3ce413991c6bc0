"""The tour and the table of start rules in the architecture page name code that exists."""

import re

import pytest

from tests.pages import ROOT, SOURCE
from tests.tidy.files import assert_none, files

pytestmark = pytest.mark.ci


def exists(name: str) -> bool:
    if name.endswith("()"):
        return any(f'FUNCTION :"schema".{name[:-1]}' in path.read_text() for path in files("src/rota/schema/*.sql"))
    if name.startswith(":"):
        return any(re.search(rf"(?m)^{name}\b", path.read_text()) for path in files("src/rota/io/postgres/*.sql"))
    file, _, symbol = name.partition(":")
    path = SOURCE / (file if "/" in file else f"worker/claiming/{file}")
    return path.is_file() and (not symbol or bool(re.search(rf"\b(def|class) {symbol}\b", path.read_text())))


def test_each_start_rule_names_its_code() -> None:
    section = (ROOT / "docs/ARCHITECTURE.md").read_text().split("## When a job may start")[1].split("\n## ")[0]
    cells = [row.split("|")[-2] for row in section.splitlines() if row.startswith("|")][2:]
    assert cells
    names = [name.strip(" `") for cell in cells for name in cell.split(",")]
    assert_none("Start rules whose code does not exist", [name for name in names if not exists(name)])


def test_the_tour_has_at_most_twelve_files_which_exist() -> None:
    names = re.findall(r"(?m)^\d+\. `(\S+)`", (ROOT / "docs/ARCHITECTURE.md").read_text())
    assert 0 < len(names) <= 12
    assert_none("Files of the tour that do not exist", [name for name in names if not exists(name)])
