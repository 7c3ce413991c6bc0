"""The example in the README runs, and so does the SQL of every page."""

import re
from pathlib import Path

import pytest

from tests.integration.project.reader import open_reader
from tests.pages import PAGES, ROOT, blocks_of, name_of
from tests.postgres_servers import Psql

PAGES_WITH_SQL = [page for page in PAGES if any(block.language == "sql" for block in blocks_of(page))]


def test_the_example_saves_the_order_runs_its_job_and_adds_the_schedule(tmp_path: Path, dsn: str) -> None:
    blocks = blocks_of(ROOT / "README.md", heading="## Example")
    with open_reader(tmp_path, dsn) as reader:
        commands = reader.follow(blocks)
        assert commands[1:] == ["rota migrate up", "python shop.py", "rota worker shop:app", "rota jobs list"]
        assert re.search(r"send_receipt +done +1/5", reader.output)
        assert "Sent the receipt for order 42" in reader.logs()
        assert reader.query_value("SELECT array_agg(id) FROM orders") == [42]
        assert reader.query_value("SELECT to_char(due_at AT TIME ZONE 'UTC', 'HH24:MI') FROM rota.passes") == "03:00"


@pytest.mark.ci
@pytest.mark.parametrize("page", PAGES_WITH_SQL, ids=name_of)
def test_sql_runs(page: Path, migrated_dsn: str, psql: Psql) -> None:
    for block in blocks_of(page):
        if block.language == "sql":
            psql(migrated_dsn, f"BEGIN; CREATE TABLE IF NOT EXISTS videos (path text);\n{block.text}\n; ROLLBACK")
