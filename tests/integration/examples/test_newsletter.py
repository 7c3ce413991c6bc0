"""The newsletter service in `examples/` works with a real server and worker, and its own tests pass."""

import re
import shutil
import sys

import httpx
import pytest

from tests.integration.programs import WAIT_S, run, run_rota, running
from tests.pages import ROOT


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(ROOT / "examples/newsletter", tmp_path / "service", ignore=shutil.ignore_patterns(".*"))


@pytest.mark.ci
def test_a_customer_signs_up_imports_and_sends_a_campaign(project, migrated_dsn, psql):
    environ = {"ROTA_DSN": migrated_dsn}

    def work():
        done = run_rota(["worker", "--burst"], folder=project, environ=environ)
        assert done.status == 0, done.err
        return done.out

    def imports():
        return [(each["state"], each["fraction"]) for each in client.get("/accounts/1/imports").json()]

    uvicorn = [sys.executable, "-m", "uvicorn", "newsletter.api:api", "--port", "0", "--ws", "none"]
    with running(uvicorn, folder=project, environ=environ, name="api") as server:
        url = re.search(r"http://127\.0\.0\.1:\d+", server.says("Press CTRL+C"))[0]
        with httpx.Client(base_url=url, timeout=WAIT_S, trust_env=False) as client:
            statuses = [client.post("/accounts", json={"email": "ann@example.com"}).status_code for _ in range(2)]
            assert statuses == [201, 409]
            readers = "".join(f"reader{number}@example.com\n" for number in range(101))
            client.post("/accounts/1/imports?name=readers.csv", content=f"email\n{readers}")
            campaign = client.post("/accounts/1/campaigns", json={"text": "Sale"}).json()["id"]
            assert sorted(re.findall("To .*", work())) == [
                "To ann@example.com: Welcome!",
                f"To staff@example.com: Please review /campaigns/{campaign}: Sale",
            ]
            assert imports() == [("failed", 0)]

            client.post("/accounts/1/upgrade")
            work()
            assert imports() == [("done", 1)]

            client.post(f"/campaigns/{campaign}", json={"approved": True})
            work()
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.jobs WHERE kind = 'send_mail' AND state = 'done'") == "101"


@pytest.mark.soak
def test_the_projects_own_tests_and_types_pass(project, migrated_dsn):
    environ = {"ROTA_DSN": migrated_dsn, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    for command in (["pytest", "-q"], ["mypy", "--strict", "newsletter"]):
        done = run([sys.executable, "-m", *command], folder=project, environ=environ)
        assert done.status == 0, done.out + done.err
