"""A setting, task or schedule of a Django project takes effect, or `manage.py check` and a starting worker name it."""

import json
import sys
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

import rota
from tests.integration.programs import ROTA, run

MANAGE = """
import os, sys
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "mysite.settings")
from django.core.management import execute_from_command_line
execute_from_command_line(sys.argv)
"""
SHOP = """
from rota.contrib.django import make_app
app = make_app()

@app.task
def cleanup(): ...
"""
LOCK = """
import functools

def lock(function):
    @functools.wraps(function)
    def locked(): return function()
    return locked
"""
IN_DJANGO = {"DJANGO_SETTINGS_MODULE": "mysite.settings"}


def project(tmp_path, *, dsn="dbname=unused", settings="", files=None):
    """Writes a project with the apps shop, crm and billing, and returns its folder."""
    parts = {"host": str(tmp_path), **conninfo_to_dict(dsn)}
    words = {"NAME": "dbname", "USER": "user", "PASSWORD": "password", "HOST": "host", "PORT": "port"}
    database = {"ENGINE": "django.db.backends.postgresql"} | {word: parts.get(key, "") for word, key in words.items()}
    usual = f"INSTALLED_APPS = ['rota.contrib.django', 'shop', 'crm', 'billing']\nDATABASES = {{'default': {database}}}"
    folder = tmp_path / "project"
    packages = {f"{name}/__init__.py": "" for name in ("mysite", "shop", "crm", "billing")}
    usual_files = {"manage.py": MANAGE, "mysite/settings.py": f"{usual}\n{settings}", "shop/tasks.py": SHOP}
    for name, text in (packages | usual_files | (files or {})).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def manage(folder, *args, environ=None):
    """Runs manage.py from another folder, as a service manager may."""
    argv = [sys.executable, str(folder / "manage.py"), *args]
    return run(argv, folder=folder.parent, environ={"ROTA_LOG_FORMAT": "json", **(environ or {})})


def logged(done, event, field):
    records = [json.loads(line) for line in (done.out + done.err).splitlines() if line.startswith("{")]
    return [record[field] for record in records if event in record.values()]


@pytest.mark.parametrize(("scope", "tried_min"), [("samples", 250), pytest.param("all", 1500, marks=pytest.mark.soak)])
def test_each_setting_in_each_place_takes_effect_or_is_named(tmp_path, scope, tried_min):
    folder = project(tmp_path, files={"shop/tasks.py": ""})
    done = run(
        [sys.executable, str(Path(__file__).with_name("settings_places.py")), scope],
        folder=folder,
        environ=IN_DJANGO | {"PYTHONPATH": str(folder)},
    )
    *lost, count = done.out.splitlines() or [done.err]
    assert lost == []
    assert int(count.removeprefix("tried ")) > tried_min


MISTAKES = {
    "rota.toml": "keep_failed_days = 90",
    "crm/tasks.py": "import rota\napp = rota.App()\n@app.every(hours=1)\ndef sync_leads(): ...",
    "crm/schedules.py": "",
    "mysite/tasks.py": "",
    "mysite/jobs/mail.py": "",
    "billing/tasks/__init__.py": """
import rota
from shop.tasks import app
blueprint = rota.Blueprint()

@blueprint.cron("@daily")
def dun(): ...
""",
    "billing/tasks/refunds.py": "",
}


def test_the_check_and_a_worker_name_the_same_mistakes(tmp_path, migrated_dsn):
    settings = """
import mysite.jobs
ROTA_KEEP_DAYS = 90
ROTA_ATOMIC_ENQUEUES = True
ROTA = {"poll_s": 2, "keep_day": 9}
TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend", "MAX_TRIES": 3}}
"""
    folder = project(tmp_path, dsn=migrated_dsn, settings=settings, files=MISTAKES)
    checked, worked = manage(folder, "check"), manage(folder, "rota", "worker", "--burst")
    assert (checked.status, worked.status) == (0, 2)
    unread = [line.partition(") ")[2] for line in checked.err.splitlines() if "(rota.W002)" in line]
    assert [advice for advice in unread if advice not in worked.err] == []
    with (folder / "mysite/settings.py").open("a") as file:
        file.write("SILENCED_SYSTEM_CHECKS = ['rota.W002']")
    worked = manage(folder, "rota", "worker", "--burst")
    assert worked.status == 0
    not_run = logged(worked, "some code is not run", "advice")
    by_id = {"W002": unread, "W003": not_run[:-1], "W005": not_run[-1:]}
    assert sorted(line for line in checked.err.splitlines() if line.startswith("?")) == sorted(
        f"?: (rota.{check}) {advice}" for check, found in by_id.items() for advice in found
    )
    expected = [
        """ROTA['keep_day'] is ignored. Did you mean ROTA = {"keep_days": …}?""",
        "ROTA_ATOMIC_ENQUEUES is ignored. Did you mean ROTA_ATOMIC_ENQUEUE = …?",
        'ROTA_KEEP_DAYS is ignored. Write ROTA = {"keep_days": …}',
        """['MAX_TRIES'] is ignored. Write "OPTIONS": {"max_tries": …}""",
        "sync_leads (scheduled), in crm.tasks: they are declared on another app",
        "dun (scheduled), in billing.tasks: its app does not include their blueprint",
        "Nothing imports crm.schedules, billing.tasks.refunds, mysite.tasks, mysite.jobs.mail,",
    ]
    assert len(unread + not_run) == len(expected)
    assert [part for part in expected if part not in " ".join(unread + not_run)] == []
    assert logged(worked, "settings are read", "sources") == [
        f"{folder}/rota.toml: keep_failed_days; the environment: log_format; the Django setting ROTA: poll_s"
    ]


CORRECT = {
    "rota.toml": "keep_failed_days = 90",
    ".env": "ROTA_KEEP_DAYS=90\nROTA_ATOMIC_ENQUEUE=1",
    "crm/tasks.py": LOCK
    + """
import rota
from shop.tasks import app
blueprint = rota.Blueprint()
app.include(blueprint)
client = rota.App()

@blueprint.cron("@daily")
@blueprint.task
@lock
def sync_leads(): ...
""",
    "billing/tasks/__init__.py": "from billing.tasks import refunds",
    "billing/tasks/refunds.py": "",
    "billing/tasks/tests.py": "",
    "mysite/jobs/__init__.py": "",
    "mysite/jobs/forms.py": "",
}


@pytest.mark.ci
def test_a_correct_project_gets_no_warning_and_keeps_its_jobs(tmp_path, migrated_dsn, psql):
    settings = """
from datetime import timedelta
INSTALLED_APPS += ["mysite.jobs"]
ROTA_ATOMIC_ENQUEUE = True
ROTA_KEEP_DAYS = 90
ROTA = {"keep_days": timedelta(days=ROTA_KEEP_DAYS), "poll_s": 9, "limits": {"cleanup": 2}, "exec_token": None}
"""
    folder = project(tmp_path, dsn=migrated_dsn, settings=settings, files=CORRECT)
    environ = {"ROTA_CONFIG": str(folder / "rota.toml"), "ROTA_POLL_S": "0.5"}
    assert manage(folder, "check", "--fail-level=WARNING", environ=environ).err == ""
    app = rota.App(dsn=migrated_dsn)
    for age in (10, 100):
        job = app.sync.enqueue("cleanup")
        app.sync.cancel(job.id)
        psql(migrated_dsn, f"UPDATE rota.ended_jobs SET finished_at = now() - interval '{age}d' WHERE id = '{job.id}'")
    worked = manage(folder, "rota", "worker", "--burst", environ=environ)
    assert (worked.status, logged(worked, "warning", "level")) == (0, [])
    assert psql(migrated_dsn, "SELECT extract(day FROM now() - finished_at) FROM rota.ended_jobs") == "10"


@pytest.mark.ci
def test_a_worker_can_silence_the_warning_about_modules_alone(tmp_path, migrated_dsn):
    files = {name: MISTAKES[name] for name in ("crm/tasks.py", "crm/schedules.py")}
    folder = project(tmp_path, dsn=migrated_dsn, settings="SILENCED_SYSTEM_CHECKS = ['rota.W005']", files=files)
    (advice,) = logged(manage(folder, "rota", "worker", "--burst"), "some code is not run", "advice")
    assert "sync_leads" in advice


def test_only_the_check_imports_the_tasks_and_finds_that_a_worker_cannot_start(tmp_path):
    twin = "from shop.tasks import app\nprint('imported')\n@app.task\ndef cleanup(): ..."
    command = (
        "from django.core.management import BaseCommand\nclass Command(BaseCommand):\n  def handle(self, **_): ..."
    )
    folder = project(tmp_path, files={"crm/tasks.py": twin, "crm/management/commands/own.py": command})
    checked = manage(folder, "check")
    assert checked.status == 0
    assert "(rota.W004) A worker cannot start." in checked.err
    assert "Two tasks have the name 'cleanup'" in checked.err
    own = manage(folder, "own")
    assert (own.status, own.out, own.err) == (0, "", "")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("declared", "cause"),
    [
        ("@transaction.atomic\n@task", "'crm.tasks.sync' would skip the decorator"),
        ("@lock\n@task", "'crm.tasks.sync' would skip the decorator"),
        ("@app.cron('0 9 * * *')", "tz='America/New_York'"),
    ],
)
def test_the_check_and_a_worker_refuse_what_would_not_run_as_written(tmp_path, migrated_dsn, declared, cause):
    settings = "TIME_ZONE = 'America/New_York'\nTASKS = {'default': {'BACKEND': 'rota.contrib.django.RotaBackend'}}"
    tasks = f"""{LOCK}
from django import VERSION
from django.db import transaction
from importlib import import_module
from shop.tasks import app
task = import_module("django.tasks" if VERSION >= (6,) else "django_tasks").task

@task
@lock
def correct(): ...
correct = correct.using(priority=5)

{declared}
def sync(): ...
"""
    folder = project(tmp_path, dsn=migrated_dsn, settings=settings, files={"crm/tasks.py": tasks})
    checked, worked = manage(folder, "check"), manage(folder, "rota", "worker", "--burst")
    assert "(rota.W004)" in checked.err and cause in checked.err
    assert worked.status == 2 and cause in worked.out + worked.err


@pytest.mark.parametrize("through_manage_py", [pytest.param(True, marks=pytest.mark.ci), False])
def test_the_command_needs_a_zone_to_store_a_schedule(tmp_path, migrated_dsn, through_manage_py):
    folder = project(tmp_path, dsn=migrated_dsn, settings="TIME_ZONE = 'America/New_York'")
    command = [sys.executable, "manage.py", "rota"] if through_manage_py else ROTA
    argv = [*command, "schedules", "set", "daily", "cleanup", "--cron", "0 9 * * *"]
    done = run(argv, folder=folder, environ=IN_DJANGO | {"ROTA_DSN": migrated_dsn})
    assert done.status == 2 and "tz='America/New_York'" in done.err


@pytest.mark.ci
@pytest.mark.parametrize("how", ["manage.py", "project's database", "own database"])
def test_the_file_beside_manage_py_is_read_from_any_folder(tmp_path, dsn, psql, how):
    folder = project(tmp_path, dsn=dsn, files={"rota.toml": "schema = 'jobs'"})
    (tmp_path / "rota.toml").write_text("poll_s = 2")
    environ = IN_DJANGO | {"PYTHONPATH": str(folder)} | ({"ROTA_DSN": dsn} if how == "own database" else {})
    command = [sys.executable, str(folder / "manage.py"), "rota"] if how == "manage.py" else ROTA
    done = run([*command, "migrate", "up"], folder=tmp_path, environ=environ)
    assert done.status == 0, done.err
    assert psql(dsn, "SELECT schemaname FROM pg_tables WHERE tablename = 'open_jobs'") == "jobs"


SCHEMA = "print('noise')\nROTA = {'schema': 'jobs'}"


@pytest.mark.parametrize("names_database", [True, pytest.param(False, marks=pytest.mark.ci)])
def test_a_command_without_manage_py_reads_the_setting(tmp_path, dsn, psql, names_database):
    folder = project(tmp_path, dsn=dsn, settings=SCHEMA)
    done = run(
        [*ROTA, "migrate", "up"], folder=folder, environ=IN_DJANGO | ({"ROTA_DSN": dsn} if names_database else {})
    )
    assert done.status == 0, done.err
    assert ("noise" in done.out) is not names_database
    assert psql(dsn, "SELECT schemaname FROM pg_tables WHERE tablename = 'open_jobs'") == "jobs"


@pytest.mark.ci
def test_a_command_that_does_not_need_the_project_runs_although_its_settings_fail(tmp_path, migrated_dsn):
    folder = project(tmp_path, settings="1 / 0")
    done = run([*ROTA, "jobs", "list"], folder=folder, environ=IN_DJANGO | {"ROTA_DSN": migrated_dsn})
    assert done.status == 0
    assert done.err.count("the Django setting ROTA is ignored. ZeroDivisionError") == 1


@pytest.mark.ci
def test_a_plain_app_and_a_command_without_a_database_get_the_setting(tmp_path, migrated_dsn):
    plain = "import rota\napp = rota.App()\n@app.task\ndef one(): ..."
    folder = project(tmp_path, settings="ROTA = {'keep_days': 90, 'health_port': 1}", files={"crm/plain.py": plain})
    environ = IN_DJANGO | {"ROTA_DSN": migrated_dsn, "ROTA_LOG_FORMAT": "json", "ROTA_HEALTH_PORT": "0"}
    worked = run([*ROTA, "worker", "crm.plain:app", "--burst"], folder=folder, environ=environ)
    assert "the Django setting ROTA: keep_days" in logged(worked, "settings are read", "sources")[0]
    (folder / "mysite/settings.py").write_text("INSTALLED_APPS = ['rota.contrib.django']\nROTA = {'health_port': 'x'}")
    assert "Invalid health_port 'x' in the Django setting ROTA" in manage(folder, "rota", "probe", "live").err


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("imports", "environ"),
    [("", {}), ("import rota.contrib.django.models", {}), ("import rota.contrib.django.models", IN_DJANGO)],
)
def test_a_worker_outside_its_project_names_the_variable(tmp_path, imports, environ):
    folder = project(tmp_path, files={"crm/jobs.py": imports + SHOP})
    done = run([*ROTA, "worker", "crm.jobs:app"], folder=folder, environ=environ)
    assert done.status == 2
    assert done.err.startswith("rota: crm.jobs:app needs its Django project.")
    assert "DJANGO_SETTINGS_MODULE" in done.err
