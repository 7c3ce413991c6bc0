"""The files in docs/schema, and the architecture page's table of triggers, match a migrated database."""

import re

import pytest

from tests.pages import ROOT
from tools import schema

FILES = {path.name: path.read_text() for path in schema.FOLDER.glob("*.sql")}


@pytest.mark.ci
async def test_the_files_are_current(any_migrated_dsn):
    assert await schema.files(any_migrated_dsn) == FILES, "run ./dev docs"


def test_the_architecture_page_lists_every_trigger():
    triggers = re.findall(r"(?m)^CREATE (?:CONSTRAINT )?TRIGGER (\w+)", "".join(FILES.values()))
    section = (ROOT / "docs/ARCHITECTURE.md").read_text().partition("### Triggers")[2].partition("\n#")[0]
    first_column = "".join(re.findall(r"(?m)^\|[^|]+", section))
    assert sorted(re.findall(r"`(\w+)`", first_column)) == sorted(set(triggers))
