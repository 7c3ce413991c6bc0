"""The FastAPI and Flask programs of the manual work on a real worker, however the database's address is written."""

import runpy
import sys
from urllib.parse import quote, urlencode

import pytest
from fastapi.testclient import TestClient
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from tests.integration.programs import run, run_rota
from tests.pages import ROOT, blocks_of


@pytest.fixture
def folder(tmp_path):
    for block in blocks_of(ROOT / "docs/guide/frameworks.md"):
        if block.program:
            (tmp_path / block.program).write_text(block.text)
    return tmp_path


def order_from_fastapi(folder):
    with TestClient(runpy.run_path(str(folder / "fastapi_shop.py"))["api"]) as client:
        client.post("/orders?item=tea")


def order_from_flask(folder):
    shop = runpy.run_path(str(folder / "flask_shop.py"))
    shop["site"].test_client().post("/orders?item=tea")
    shop["engine"].dispose()


@pytest.mark.ci
def test_the_tasks_use_a_session_and_flasks_context(migrated_dsn, psql, folder, monkeypatch):
    parts = conninfo_to_dict(migrated_dsn, sslmode="disable", connect_timeout=30, options="-c work_mem=8MB")
    for program, order in (("fastapi_shop", order_from_fastapi), ("flask_shop", order_from_flask)):
        for dsn in (f"postgres://?{urlencode(parts, quote_via=quote)}", make_conninfo(**parts)):
            monkeypatch.setenv("ROTA_DSN", dsn)
            order(folder)
        done = run_rota(["worker", f"{program}:app", "--burst"], folder=folder, environ={"ROTA_DSN": migrated_dsn})
        assert done.status == 0, done.err

    receipts = psql(migrated_dsn, "SELECT receipt FROM orders ORDER BY id").splitlines()
    assert receipts == 2 * ["One tea"] + 2 * ["Tea Shop: tea"]


@pytest.mark.soak
def test_the_programs_are_typed(folder):
    done = run([sys.executable, "-m", "mypy", "--strict", "fastapi_shop.py", "flask_shop.py"], folder=folder)
    assert done.status == 0, done.out + done.err
