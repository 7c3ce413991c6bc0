"""The search service in `examples/` works with its real model, a server and a worker, and passes its deploy gate.

`tests/integration/project/test_package.py` runs the service's own tests, from the built wheel.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import uuid

import httpx
import pytest

from tests.integration import loaded
from tests.integration.programs import ROTA, run, run_rota, running
from tests.pages import ROOT

pytestmark = pytest.mark.soak

DOWNLOAD_S = 240
HANDBOOK = "Salaries are paid monthly.\n\n* * *\n\nCats may visit on Fridays.\n\nThe printer is on the second floor."


@pytest.fixture
def project(tmp_path):
    source = ROOT / "examples/search_service"
    return shutil.copytree(source, tmp_path / "service", ignore=shutil.ignore_patterns(".*"))


@pytest.fixture
def with_the_model(project, tmp_path):
    """Installs the service's requirements, and returns the variables with which a worker can download the model."""
    libraries = tmp_path / "libraries"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", libraries]
    subprocess.run([*pip, "--requirement", project / "requirements.txt"], check=True)
    certificates = os.environ.get("SSL_CERT_FILE", "")
    yield {**loaded.FRESH, "PYTHONPATH": str(libraries), "SSL_CERT_FILE": certificates, "PYTHONWARNINGS": ""}
    shutil.rmtree(libraries)


def test_a_document_is_found_by_its_meaning(project, with_the_model, migrated_dsn, psql):
    environ = {**with_the_model, "ROTA_DSN": migrated_dsn}
    uvicorn = [sys.executable, "-m", "uvicorn", "search.api:api", "--port", "0", "--ws", "none"]
    with running(uvicorn, folder=project, environ=environ, name="api") as server:
        url = re.search(r"http://127\.0\.0\.1:\d+", server.says("Press CTRL+C"))[0]
        with httpx.Client(base_url=f"{url}/acme", timeout=DOWNLOAD_S, trust_env=False) as client:
            job = client.put("/documents/handbook", json={"text": HANDBOOK}).json()["id"]
            assert client.get(f"/jobs/{uuid.uuid4()}/events").status_code == 404
            with client.stream("GET", f"/jobs/{job}/events") as response:
                lines = (line for line in response.iter_lines() if line.startswith("data:"))
                events = (json.loads(line.removeprefix("data:")) for line in lines)
                assert next(events)["state"] == "queued"

                with running([*ROTA, "worker"], folder=project, environ=environ, name="worker") as worker:
                    *_, last = events
                    assert (last["state"], last["result"]) == ("done", 3), worker.err
                    hits = client.get("/search", params={"q": "can I bring my pet"}).json()
                    assert hits[0]["text"] == "Cats may visit on Fridays."
                    assert client.get("/search", params={"q": "?"}).status_code == 422
                    assert client.get(f"{url}/globex/search", params={"q": "pet"}).json() == []
                    worker.signal(signal.SIGTERM)
                    assert worker.status() == 0
    assert psql(migrated_dsn, "SELECT DISTINCT tenant FROM rota.jobs WHERE kind = 'index_document'") == "acme"


@pytest.mark.parametrize("needed", [', aliases=["index_page"]', ", upgrade=from_index_page"])
def test_the_deploy_gate_refuses_code_that_cannot_run_an_old_job(project, migrated_dsn, psql, needed):
    def doctor():
        return run_rota(["doctor", "search.background:app"], folder=project, environ={"ROTA_DSN": migrated_dsn})

    psql(migrated_dsn, """SELECT rota.enqueue('index_page', '{"org": "acme", "page": "handbook"}')""")
    assert (done := doctor()).status == 0, done.out + done.err

    documents = project / "search/documents.py"
    documents.write_text(documents.read_text().replace(needed, ""))
    assert (done := doctor()).status == 1 and "index_page" in done.out, done.out + done.err


def test_the_services_types_pass(project):
    done = run([sys.executable, "-m", "mypy", "--strict", "--ignore-missing-imports", "search"], folder=project)
    assert done.status == 0, done.out + done.err
