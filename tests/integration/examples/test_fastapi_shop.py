"""The FastAPI project in `examples/` works with a real server and worker, and its own tests pass."""

import re
import shutil
import signal
import sys

import httpx
import psycopg
import pytest

from tests.integration.programs import ROTA, WAIT_S, run, running
from tests.pages import ROOT

pytestmark = pytest.mark.soak

ORDER = {"reference": "A-1", "email": "ann@example.com", "quantity": 2}


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(ROOT / "examples/fastapi_shop", tmp_path / "shop", ignore=shutil.ignore_patterns(".*"))


def test_an_order_is_invoiced_by_a_worker_and_a_refused_one_leaves_no_job(project, migrated_dsn):
    environ = {"ROTA_DSN": migrated_dsn}
    uvicorn = [sys.executable, "-m", "uvicorn", "shop.api:api", "--port", "0", "--ws", "none"]
    with running(uvicorn, folder=project, environ=environ, name="api") as server:
        url = re.search(r"http://127\.0\.0\.1:\d+", server.says("Press CTRL+C"))[0]
        with httpx.Client(base_url=url, timeout=WAIT_S, trust_env=False) as client:
            path = client.post("/orders", json=ORDER).json()["invoice"]
            assert client.post("/orders", json=ORDER).status_code == 409
            with psycopg.connect(migrated_dsn) as conn:
                assert conn.execute("SELECT kind FROM rota.jobs").fetchall() == [("create_invoice",)]
            assert client.get(path).json() == {"state": "queued", "invoice": None}

            with running([*ROTA, "worker"], folder=project, environ=environ, name="worker") as worker:
                worker.says("To ann@example.com: Order A-1 costs 9.00")
                worker.signal(signal.SIGTERM)
                assert worker.status() == 0
            assert client.get(path).json() == {"state": "done", "invoice": {"reference": "A-1", "total_cents": 900}}


def test_the_projects_own_tests_pass(project, migrated_dsn):
    environ = {"ROTA_DSN": migrated_dsn, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    done = run([sys.executable, "-m", "pytest", "-q"], folder=project, environ=environ)
    assert done.status == 0, done.out + done.err
    assert "4 passed" in done.out
