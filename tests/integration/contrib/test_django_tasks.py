"""The backend for Django's tasks, the discovery of tasks, and the commands, in the project of `django_tasks_site`."""

import json
import signal
import sys
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.integration.contrib.django_project import environment
from tests.integration.programs import ROTA, run, running, until

pytest.importorskip("django")

SITE = Path(__file__).parent / "django_tasks_site"
MANAGE = (sys.executable, SITE / "manage.py")
BACKEND = "rota.contrib.django.RotaBackend"
WITHOUT_BACKEND = {"INSTALLED_APPS": ["rota.contrib.django", "extra"], "TASKS": {}, "ROTA_TASK_MODULES": []}


def environ(dsn, **settings):
    """Returns the variables of a process of the project, with these Django settings changed."""
    return {
        "SHOP_DATABASE": environment(dsn)["SHOP_DATABASE"],
        "STORE_SETTINGS": json.dumps(settings),
        "DJANGO_SETTINGS_MODULE": "store.settings",
        "PYTHONPATH": str(SITE),
        "ROTA_POLL_S": "0.1",
        "DATABASE_URL": "",
    }


def succeed(argv, folder, environ):
    done = run(argv, folder=folder, environ=environ, timeout_s=280)
    assert done.status == 0, done.out + done.err
    return done.out


@pytest.fixture(scope="module")
def template(default_server):
    with default_server.database(template=default_server.template()) as dsn:
        succeed([*MANAGE, "migrate", "--run-syncdb"], SITE, environ(dsn))
        yield conninfo_to_dict(dsn)["dbname"]


@pytest.fixture
def store(default_server, template):
    with default_server.database(template=template) as dsn:
        yield dsn


@pytest.mark.ci
def test_enqueueing(store, tmp_path):
    succeed([sys.executable, "-m", "unittest", "suites.without_worker"], tmp_path, environ(store))


def test_direct_calls(store, tmp_path):
    succeed([sys.executable, "-m", "unittest", "suites.direct_calls"], tmp_path, environ(store))


@pytest.mark.parametrize(
    ("suite", "options"),
    [
        ("atomic", {}),
        ("every_call", {}),
        pytest.param("every_call", {"server_side_binding": True}, marks=pytest.mark.ci),
    ],
)
def test_calls_join_the_transaction(store, dsn, tmp_path, suite, options):
    databases = {
        alias: {"ENGINE": "django.db.backends.postgresql", **json.loads(environment(address)["SHOP_DATABASE"])}
        for alias, address in (("default", store), ("other", dsn))
    }
    databases["default"]["OPTIONS"] = databases["default"].get("OPTIONS", {}) | options
    variables = environ(store, DATABASES=databases)
    succeed([sys.executable, "-m", "unittest", f"suites.{suite}"], tmp_path, variables)


def test_tasks_on_a_worker(store, tmp_path):
    variables = environ(store) | {"ROTA_HEARTBEAT_S": "0.2"}
    with running([*MANAGE, "rota", "worker", "--alone"], folder=tmp_path, environ=variables) as worker:
        argv = [sys.executable, "-m", "unittest", "--failfast", "suites.with_worker"]
        done = run(argv, folder=tmp_path, environ=variables, timeout_s=280)
        assert done.status == 0, done.err + worker.err
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0


@pytest.mark.soak
def test_a_worker_without_a_program_runs_only_its_queues(store, psql, tmp_path):
    code = (
        "from store.tasks import add, send_mail; add.enqueue(1); send_mail.using(queue_name='default').enqueue(); "
        "send_mail.enqueue(); add.using(queue_name='Mail.Out').enqueue(1)"
    )
    succeed([*MANAGE, "shell", "-c", code], tmp_path, environ(store))
    with running([*ROTA, "worker", "--alone", "--role", "mail-out"], folder=tmp_path, environ=environ(store)):
        until(lambda: psql(store, "SELECT count(*) FROM rota.jobs WHERE state = 'done'") == "2", "two jobs are done")
    queued = psql(store, "SELECT kind FROM rota.jobs WHERE state = 'queued' ORDER BY id")
    assert queued.split() == ["store.tasks.add", "store.tasks.send_mail"]


@pytest.mark.soak
def test_rota_dev_uses_the_projects_database_and_tasks(store, psql, tmp_path):
    psql(store, """SELECT rota.enqueue('store.tasks.add', '{"args": [1, 2]}')""")
    with running([*ROTA, "dev", "--no-console"], folder=tmp_path, environ=environ(store)) as dev:
        until(lambda: dev.popen.poll() or psql(store, "SELECT result FROM rota.jobs"), "the job is done")
        assert psql(store, "SELECT result FROM rota.jobs") == "[3]", dev.err
    assert not (tmp_path / ".rota").exists()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("command", "variable", "kind"),
    [
        (ROTA, "DATABASE_URL", "elsewhere"),
        ((*MANAGE, "rota", "--settings", "store.settings"), "DATABASE_URL", "in_django"),
        ((*MANAGE, "rota"), "ROTA_DSN", "elsewhere"),
    ],
    ids=["rota with DATABASE_URL", "manage.py with DATABASE_URL", "manage.py with ROTA_DSN"],
)
def test_which_database_a_command_uses(store, migrated_dsn, psql, tmp_path, command, variable, kind):  # noqa: PLR0917
    psql(store, "SELECT rota.enqueue('in_django')")
    psql(migrated_dsn, "SELECT rota.enqueue('elsewhere')")
    assert kind in succeed([*command, "jobs", "list", "--json"], tmp_path, environ(store) | {variable: migrated_dsn})


@pytest.mark.soak
def test_a_command_uses_the_projects_schema(dsn, psql, tmp_path):
    succeed([*ROTA, "migrate", "up"], tmp_path, environ(dsn, ROTA_SCHEMA="work"))
    assert psql(dsn, "SELECT count(*) FROM work.jobs") == "0"


def test_missing_django_settings_matter_only_without_another_database(migrated_dsn, tmp_path):
    variables = {"DJANGO_SETTINGS_MODULE": "missing", "DATABASE_URL": ""}
    succeed([*ROTA, "jobs", "list", "--dsn", migrated_dsn], tmp_path, variables)
    done = run([*ROTA, "jobs", "list"], folder=tmp_path, environ=variables)
    assert done.status == 2
    assert "DJANGO_SETTINGS_MODULE" in done.err and "no module 'missing'" in done.err


def add_app(folder, tasks):
    """Creates the Django app `extra` in a folder, and returns the setting that installs it."""
    (folder / "extra").mkdir(parents=True)
    (folder / "extra/__init__.py").touch()
    (folder / "extra/tasks.py").write_text(tasks)
    return {"INSTALLED_APPS": ["rota.contrib.django", "store", "extra"]}


@pytest.mark.parametrize(
    "more", [{}, pytest.param(WITHOUT_BACKEND, marks=pytest.mark.ci)], ids=["with the backend", "without"]
)
def test_an_import_error_in_a_tasks_module_stops_the_worker(store, tmp_path, more):
    settings = add_app(tmp_path, "\nimport celery_that_is_missing") | more
    done = run([*ROTA, "worker"], folder=tmp_path, environ=environ(store, **settings))
    assert done.status == 2
    assert f'File "{tmp_path / "extra/tasks.py"}", line 2' in done.err
    assert done.err.endswith("extra.tasks cannot be imported: it needs the module 'celery_that_is_missing'.\n")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("command", "named"),
    [
        ((*MANAGE, "rota", "worker"), {"ROTA_APP": "extra.jobs:app"}),
        ((*ROTA, "worker", "--alone", "extra.jobs:app"), {}),
    ],
    ids=["in ROTA_APP", "on the command line"],
)
@pytest.mark.parametrize(
    ("tasks", "urls", "cause"),
    [("import celery_that_is_missing", None, "celery_that_is_missing"), ("", "missing_urls", "missing_urls")],
    ids=["tasks", "URLconf"],
)
def test_a_named_app_does_not_run_with_a_part_of_the_project(
    store, psql, tmp_path, *, command, named, tasks, urls, cause
):
    add_app(tmp_path, tasks)
    (tmp_path / "extra/jobs.py").write_text(
        "from rota.contrib.django import make_app\napp = make_app()\n@app.job\ndef answer(): return 42"
    )
    variables = environ(store, **WITHOUT_BACKEND, **named, ROOT_URLCONF=urls) | {"PYTHONPATH": f"{SITE}:{tmp_path}"}
    psql(store, "SELECT rota.enqueue('answer')")
    done = run(command, folder=tmp_path, environ=variables)
    assert done.status == 2 and cause in done.err
    assert psql(store, "SELECT state FROM rota.jobs") == "queued"


@pytest.mark.soak
def test_a_worker_without_the_backend_has_the_tasks_that_only_the_urlconf_imports(store, psql, tmp_path):
    add_app(tmp_path, "from rota.contrib.django import make_app\napp = make_app()")
    (tmp_path / "extra/urls.py").write_text("from extra.tasks import app\n@app.task\ndef answer(): return 42")
    variables = environ(store, **WITHOUT_BACKEND, ROOT_URLCONF="extra.urls")
    psql(store, "SELECT rota.enqueue('answer')")
    with running([*ROTA, "worker", "--alone", "extra.tasks:app"], folder=tmp_path, environ=variables) as worker:
        worker.says("worker started")
        until(lambda: psql(store, "SELECT result FROM rota.jobs") == "42", "the job is done")


@pytest.mark.ci
def test_a_project_without_tasks_is_told_what_to_set(store, tmp_path):
    variables = environ(
        store, INSTALLED_APPS=["rota.contrib.django"], TASKS={}, ROTA_TASK_MODULES=[], ROOT_URLCONF=None
    )
    done = run([*ROTA, "worker"], folder=tmp_path, environ=variables)
    assert done.status == 2 and BACKEND in done.err


NEEDS_CELERY = "raise ModuleNotFoundError(name='celery')"
TWO_APPS = "from rota.contrib.django import make_app\none, two = make_app(), make_app()"
WITH_JOBS = {"ROTA_TASK_MODULES": ["store.jobs"]}
SQLITE = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("folder", "tasks", "settings", "expected"),
    [
        ("src", "", {"INSTALLED_APPS": ["django_tasks"]}, "(rota.E001)"),
        ("src", "", {"DATABASES": SQLITE}, "(rota.E002) The database 'default' is sqlite"),
        (
            "src", "", {"TASKS": {"default": {"BACKEND": BACKEND, "OPTIONS": {"max_retries": 2}}}},
            "(rota.E003) TASKS['default']['OPTIONS'] has no option 'max_retries'. Use max_tries",
        ),
        ("src", NEEDS_CELERY, {}, "(rota.E004) extra.tasks cannot be imported"),
        ("site-packages", NEEDS_CELERY, WITH_JOBS, "no issues"),
        ("src", NEEDS_CELERY, {"ROTA_AUTODISCOVER": False}, "no issues"),
        ("src", "", {"ROTA_TASK_MODULES": ["store.reprots"]}, "(rota.E004) Invalid ROTA_TASK_MODULES"),
        ("src", TWO_APPS, {}, "(rota.E004) This Django project calls make_app() 2 times"),
        ("src", TWO_APPS, {"ROTA_APP": "extra.tasks:two", **WITH_JOBS}, "no issues"),
        ("src", "import rota\napp = rota.App(dsn='dbname=other')", {"ROTA_APP": "extra.tasks"}, "(rota.W001)"),
    ],
    ids=["app", "database", "options", "import", "library", "off", "list", "two apps", "named app", "dsn"],
)  # fmt: skip
def test_the_system_checks(tmp_path, folder, tasks, settings, expected):
    settings = add_app(tmp_path / folder, tasks) | settings
    variables = environ(f"host={tmp_path} dbname=unused", **settings)
    # The Helm chart names the project's database too, in another spelling than Django's.
    variables["ROTA_DSN"] = f"postgres://worker@/unused?host={tmp_path}&port=5432&connect_timeout=5"
    done = run([*MANAGE, "check", "--pythonpath", tmp_path / folder], folder=tmp_path, environ=variables)
    assert expected in done.out + done.err


@pytest.mark.ci
def test_a_task_that_crashes_its_worker_fails_alone(store, psql, tmp_path):
    variables = environ(store, ROTA_TASK_MODULES=["store.crashes"])
    code = (
        "from store.crashes import *; charge_once.enqueue(); "
        "[task.enqueue() for task in [*[query] * 8, query_later, query_later, crash] * 5]"
    )
    succeed([*MANAGE, "shell", "-c", code], tmp_path, variables)
    jobs = "FROM rota.jobs WHERE kind LIKE '%store.crashes.%'"
    with running([*MANAGE, "rota", "worker", "--processes", "1"], folder=tmp_path, environ=variables):
        until(lambda: psql(store, f"SELECT count(finished_at) {jobs}") == "56", "all tasks have ended")
    assert psql(store, f"SELECT count(*) {jobs} AND state = 'done'") == "50"
    assert "at_most_once forbids" in psql(store, f"SELECT last_error {jobs} AND kind LIKE '%once'")
