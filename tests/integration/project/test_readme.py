"""The example in the README runs, and so does the SQL of every page."""

import re
from pathlib import Path

import pytest

from tests.integration.project.reader import place
from tests.pages import PAGES, ROOT, blocks_of, name_of
from tests.postgres_servers import Psql


def test_the_readme_does_what_it_says(tmp_path: Path, dsn: str) -> None:
    blocks = blocks_of(ROOT / "README.md", heading="## A program")
    assert [block.program or block.language for block in blocks] == ["shop.py", "sh", "sql"]
    with place(tmp_path, dsn) as here:
        met = here.walk(blocks)
        assert met[1:] == ["rota migrate up", "python shop.py", "rota worker shop:app", "rota jobs list"]
        assert re.search(r"thumbnail +done +1/5 .*took", here.said)
        assert here.ask("SELECT count(*) FROM videos") == 1
        assert here.ask("SELECT count(*) FROM rota.jobs WHERE kind = 'thumbnail' AND state = 'done'") == 2
        wanted = '{"path": "a.mp4", "width": 320}'
        assert here.ask(f"SELECT bool_and(result = '{wanted}') FROM rota.jobs")


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_sql_runs(page: Path, migrated_dsn: str, psql: Psql) -> None:
    for block in blocks_of(page):
        if block.language == "sql":
            psql(migrated_dsn, f"BEGIN; CREATE TABLE IF NOT EXISTS videos (path text);\n{block.text}\n; ROLLBACK")
