"""A Django project that tests only on SQLite uses the in-memory queue."""

import sys

import pytest

from tests.integration.programs import run

pytestmark = pytest.mark.ci

SETTINGS = """
import pathlib, django
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": pathlib.Path("db.sqlite3")}}
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "rota.contrib.django"]
TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}}
ROTA_TASK_MODULES = ["jobs"]
SECRET_KEY = "test"
"""
JOBS = """
import django, rota
from django.contrib.auth.models import User
from django.db import connection
from rota.contrib.django import make_app
if django.VERSION >= (6,):
    from django.tasks import task
else:
    from django_tasks import task
app = make_app()

@task
def count():
    return User.objects.count()

@app.task
def register(name):
    return rota.current().step("create", lambda: User.objects.create(username=name).username, conn=connection)

@app.task
async def count_awaiting():
    return await User.objects.acount()
"""
TESTS = """
from django.core.management import call_command
from django.test import TestCase, TransactionTestCase
from jobs import *
from rota.testing import in_memory

class RolledBack(TestCase):
    def test_tasks_run(self):
        with in_memory(app) as queue:
            register.using(conn=connection).enqueue("ada")
            result = count.enqueue()
            assert [run.result for run in queue.sync.drain(reraise=True)] == ["ada", 1]
            result.refresh()
        assert result.return_value == 1

    def test_no_other_database_is_used(self):
        for task in (count, count_awaiting):
            self.assertRaisesRegex(rota.SettingsError, "in_memory", task.enqueue)

class Flushed(TransactionTestCase):
    serialized_rollback = True

    def test_an_async_task_runs(self):
        User.objects.create(username="ada")
        call_command("dumpdata")
        with in_memory(app) as queue:
            count_awaiting.enqueue()
            assert [run.result for run in queue.sync.drain(reraise=True)] == [1]
"""


@pytest.fixture
def python(tmp_path):
    for name, source in {"config": SETTINGS, "jobs": JOBS, "test_jobs": TESTS}.items():
        (tmp_path / f"{name}.py").write_text(source)
    environ = {"DJANGO_SETTINGS_MODULE": "config", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return lambda command: run([sys.executable, "-m", *command.split()], folder=tmp_path, environ=environ)


@pytest.mark.matrix
@pytest.mark.parametrize(
    "command",
    [
        "django test",
        "django test --parallel 2",
        "pytest -p pytest_django.plugin",
        "pytest -p pytest_django.plugin --no-migrations",
    ],
)
def test_the_projects_tests_pass(python, command):
    done = python(command)
    assert done.status == 0, done.out + done.err
    assert "Ran 3 tests" in done.err or "3 passed" in done.out


def test_outside_of_tests_migrate_refuses_sqlite(python):
    assert "Rota's jobs need PostgreSQL" in python("django migrate --skip-checks").err
