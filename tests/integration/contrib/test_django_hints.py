"""Hints name `manage.py rota` where that is the command, and `rota` elsewhere."""

import os
import re
import shlex
import sys

import pytest
from psycopg.conninfo import conninfo_to_dict

import rota
from rota import testing
from rota.contrib.django.management.launch import split_argv
from tests.integration.programs import ROTA, run

MANAGE = (sys.executable, "manage.py")
ACTIVATED = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
TASKS = """
from rota.contrib.django import make_app
app = make_app()

@app.task(max_tries=1)
def broken():
    raise ValueError("run rota jobs list")

@app.task(isolation="process", max_tries=1)
def impatient():
    app.sync.result(app.sync.enqueue("absent"), timeout_s=0.01)
"""


@pytest.fixture
def command(tmp_path, migrated_dsn):
    """Runs a command in a Django project, and returns all of its output."""
    parts = conninfo_to_dict(migrated_dsn)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    settings = f"DATABASES = {{'default': {database}}}\nINSTALLED_APPS = ['rota.contrib.django']\nROTA_APP = 'shop:app'"
    (tmp_path / "conf.py").write_text(settings)
    (tmp_path / "shop.py").write_text(TASKS)
    (tmp_path / "manage.py").write_text("from django.core import management\nmanagement.execute_from_command_line()")

    def command(*argv, **environ):
        done = run(argv, folder=tmp_path, environ={"DJANGO_SETTINGS_MODULE": "conf", "PATH": ACTIVATED, **environ})
        return done.out + done.err

    return command


@pytest.fixture
async def job(migrated_dsn):
    """The ID of a failed job, whose error looks like a hint."""
    async with rota.App(dsn=migrated_dsn) as app:

        @app.task(max_tries=1)
        def broken():
            raise ValueError("run rota jobs list")

        added = await broken.aenqueue()
        await testing.drain(app)
    return str(added.id)


def test_a_hint_can_be_pasted_and_nothing_else_changes(command, job, migrated_dsn, psql):
    why = ("jobs", "why", job)
    plain, managed = command(*ROTA, *why), command(*MANAGE, "rota", *why)
    assert f"rota jobs retry {job}" in plain
    assert "manage.py" not in plain
    assert "ValueError: run rota jobs list" in managed
    assert f'"rota jobs retry {job}"' in command(*MANAGE, "rota", *why, "--json")
    command(sys.executable, *shlex.split(re.search(r"python (manage.py rota .*)", managed)[1]))
    assert psql(migrated_dsn, "SELECT state FROM rota.jobs") == "queued"


@pytest.mark.ci
def test_a_missing_schema_is_left_to_djangos_migrate_which_follows_run_before(command):
    assert "Run: python manage.py migrate (or" in command(*MANAGE, "rota", "jobs", "list", "--schema", "absent")


def test_usage_and_help_name_the_command(command):
    text = " ".join(command(*MANAGE, "rota", "jobs", "add", "--help").split())
    assert text.startswith("Usage: python manage.py rota jobs add ")
    assert "Enqueue a job: python manage.py rota jobs add send_email" in text


@pytest.mark.ci
@pytest.mark.parametrize(
    ("worker", "name"),
    [
        ((*MANAGE, "rota", "worker", "--settings", "conf"), "python manage.py rota --settings=conf"),
        ((*MANAGE, "rota", "worker"), "python manage.py rota"),
        ((*ROTA, "worker"), "rota"),
    ],
)
def test_a_workers_processes_name_its_command(command, worker, name):
    for task in ("impatient", "broken"):
        command(*ROTA, "jobs", "add", task)
    command(*ROTA, "pause", "broken")
    log = command(*worker, "--burst", "--processes", "2", ROTA_FORK="false")
    assert f"`{name} jobs why ID`" in log
    assert f"see `{name} jobs show " in log


@pytest.mark.ci
def test_another_django_process_names_manage_py(command):
    source = "import django; django.setup(); import shop; shop.impatient()"
    assert "see `python manage.py rota jobs show " in command(sys.executable, "-c", source)


@pytest.mark.parametrize(
    ("typed", "name"),
    [
        ("./manage.py rota top", "python manage.py rota"),
        ("'my site/manage.py' rota top", "python 'my site/manage.py' rota"),
        ("manage.py rota --settings site.live top", "python manage.py rota --settings=site.live"),
        ("/lib/django/__main__.py rota top --pythonpath=src", "python -m django rota --pythonpath=src"),
        ("/venv/bin/django-admin rota top", "/venv/bin/django-admin rota"),
    ],
)
def test_the_name_follows_the_command_line(typed, name, monkeypatch):
    monkeypatch.setenv("PATH", ACTIVATED)
    assert split_argv(shlex.split(typed)) == (name, ["top"])


@pytest.mark.parametrize("has_other_python", [False, True])
def test_an_environment_that_is_not_activated_is_named_by_its_path(tmp_path, monkeypatch, has_other_python):
    if has_other_python:
        (tmp_path / "python").touch(mode=0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert split_argv(["manage.py", "rota"])[0] == shlex.join([sys.executable, "manage.py", "rota"])
