"""The project in `examples/django_shop` runs as its README says."""

import json
import sys

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.integration.programs import run, running, until
from tests.pages import ROOT

pytest.importorskip("django")

MANAGE = (sys.executable, ROOT / "examples/django_shop/manage.py")
VARIABLES = {"host": "PGHOST", "port": "PGPORT", "user": "PGUSER", "password": "PGPASSWORD", "dbname": "PGDATABASE"}
CLIENT = "from django.test import Client; client = Client(headers={'host': 'localhost'})"


@pytest.fixture
def environ(dsn):
    variables = {VARIABLES[name]: value for name, value in conninfo_to_dict(dsn).items() if name in VARIABLES}
    return variables | {"DJANGO_SETTINGS_MODULE": "config.settings"}


@pytest.fixture
def manage(environ, tmp_path):
    def manage(*args):
        done = run([*MANAGE, *args], folder=tmp_path, environ=environ)
        assert done.status == 0, done.out + done.err
        return done.out + done.err

    return manage


@pytest.mark.ci
def test_a_worker_confirms_and_invoices_an_order(manage, environ, dsn, psql, tmp_path):
    def request(call):
        return json.loads(manage("shell", "-v0", "-c", f"{CLIENT}; print(client.{call}.content.decode())"))

    assert "WARNINGS" not in manage("migrate")
    url = request("post('/orders/', {'email': 'ann@example.com', 'quantity': 2})")["invoice"]
    with running([*MANAGE, "rota", "worker"], folder=tmp_path, environ=environ) as worker:
        worker.says("Sent the confirmation of order 1")
        until(lambda: psql(dsn, "SELECT count(*) FROM rota.open_jobs") == "0", "both jobs have ended")
    assert request(f"get({url!r})") == {"status": "SUCCESSFUL", "invoice": {"order": 1, "total_cents": 900}}
    assert psql(dsn, "SELECT count(*) FROM shop_order WHERE confirmed") == "1"


@pytest.mark.ci
def test_the_projects_own_test_passes(manage):
    assert "Ran 1 test" in manage("test", "shop", "--noinput")
