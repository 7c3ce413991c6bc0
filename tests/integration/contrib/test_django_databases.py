"""A Django project with Rota's tables in two of its databases."""

import sys

import pytest

from tests.integration.contrib.django_project import environment
from tests.integration.programs import run, running, until

pytestmark = pytest.mark.ci

FILES = {
    "settings.py": """
import json, os
SECRET_KEY, USE_TZ = "for tests only", True
INSTALLED_APPS = ["rota.contrib.django"]
DATABASES = {
    alias: {"ENGINE": "django.db.backends.postgresql", **json.loads(os.environ[f"SHOP_{alias}"])}
    for alias in ("default", "eu")
}
ROTA_DATABASES = ["default", "eu"]
ROTA_TASK_MODULES = ["jobs"]
TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}}
""",
    "jobs.py": """
from rota.contrib.django import make_app

try:
    from django.tasks import task
except ImportError:
    from django_tasks import task

app = make_app()


@task
def second(): ...


@app.job
def first(ctx):
    return str(second.get_result(second.enqueue().id).id)
""",
    "tests.py": """
from django.db import connections
from django.test import TransactionTestCase
from jobs import app, first


class Routing(TransactionTestCase):
    databases = {"default", "eu"}

    def test_first(self):
        app.on("eu").sync.enqueue(first)
        app.sync.enqueue(first, conn=connections["eu"])
        for alias, count in (("default", 0), ("eu", 2)):
            with connections[alias].cursor() as cursor:
                cursor.execute("SELECT count(*) FROM rota.jobs")
                self.assertEqual(cursor.fetchone(), (count,))

    test_second = test_first
""",
}
DJANGO = [sys.executable, "-m", "django"]


@pytest.fixture
def project(tmp_path, default_server, dsn):
    """The project's variables, and the DSN of each alias."""
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    with default_server.database() as eu:
        dsns = {"default": dsn, "eu": eu}
        environ = {f"SHOP_{alias}": environment(each)["SHOP_DATABASE"] for alias, each in dsns.items()}
        yield {**environ, "DJANGO_SETTINGS_MODULE": "settings", "PYTHONWARNINGS": "default"}, dsns


@pytest.mark.soak
def test_a_task_stays_in_the_database_of_the_job_that_enqueues_it(project, tmp_path, psql):
    environ, dsns = project
    for alias in dsns:
        done = run([*DJANGO, "migrate", "--database", alias], folder=tmp_path, environ=environ)
        assert done.status == 0, done.err
    psql(dsns["eu"], "SELECT rota.enqueue('first', 'null')")
    with running([*DJANGO, "rota", "worker"], folder=tmp_path, environ=environ):
        until(lambda: psql(dsns["eu"], "SELECT count(*) FROM rota.jobs WHERE state = 'done'") == "2", "both are done")
    assert psql(dsns["default"], "SELECT count(*) FROM rota.jobs") == "0"


def test_each_name_leads_to_its_own_test_database(project, tmp_path):
    done = run([*DJANGO, "test", "tests", "--noinput"], folder=tmp_path, environ=project[0])
    assert done.status == 0, done.err
    assert "Ran 2 tests" in done.err
