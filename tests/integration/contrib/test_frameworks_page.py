"""The FastAPI and Flask programs of the manual enqueue a job, however the database's address is written."""

import runpy
from urllib.parse import quote, urlencode

import pytest
from fastapi.testclient import TestClient
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from tests.pages import ROOT, blocks_of


@pytest.mark.ci
def test_the_programs_take_libpqs_addresses(migrated_dsn, psql, tmp_path, monkeypatch):
    for block in blocks_of(ROOT / "docs/guide/frameworks.md"):
        if block.program:
            (tmp_path / block.program).write_text(block.text)
    parts = conninfo_to_dict(migrated_dsn, sslmode="disable", connect_timeout=30, options="-c work_mem=8MB")
    for dsn in (f"postgres://?{urlencode(parts, quote_via=quote)}", make_conninfo(**parts)):
        monkeypatch.setenv("ROTA_DSN", dsn)
        with TestClient(runpy.run_path(str(tmp_path / "fastapi_shop.py"))["api"]) as client:
            client.post("/orders?item=tea")
        shop = runpy.run_path(str(tmp_path / "flask_shop.py"))
        shop["site"].test_client().post("/orders?item=tea")
        shop["engine"].dispose()
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.jobs WHERE payload ->> 'item' = 'tea'") == "4"
