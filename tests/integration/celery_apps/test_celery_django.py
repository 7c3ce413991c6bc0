"""A Django project whose broker is `rota://`: its migrations, its tests, and another service's broker."""

import sys

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.integration.celery_apps.rig import Shop, url_of
from tests.integration.programs import run

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
DJANGO = (sys.executable, "-m", "django")
MIGRATION = """
from django.db import migrations
from shop import echo

class Migration(migrations.Migration):
    operations = [migrations.RunPython(lambda *_: echo.delay("migrated"))]
"""


def project(folder, own_dsn, jobs_dsn, **conf):
    shop = Shop.on_url(folder, jobs_dsn, **conf)
    database = {key.upper().replace("DB", ""): value for key, value in conninfo_to_dict(own_dsn).items()}
    (folder / "settings.py").write_text(
        f"DATABASES = {{'default': {database | {'ENGINE': 'django.db.backends.postgresql'}}}}\n"
        "INSTALLED_APPS = ['orders', 'rota.contrib.django']\nSECRET_KEY = 'test'\n"
    )
    (folder / "orders" / "migrations").mkdir(parents=True)
    for name, text in {"__init__": "", "migrations/__init__": "", "migrations/0001_initial": MIGRATION}.items():
        (folder / "orders" / f"{name}.py").write_text(text)
    shop.environ |= {"DJANGO_SETTINGS_MODULE": "settings", "PYTHONPATH": str(folder), "DATABASE_URL": ""}
    return shop


def test_a_data_migration_sends_a_task_in_a_new_database(tmp_path, dsn):
    shop = project(tmp_path, dsn, dsn, broker_url="rota://", result_backend="rota://")
    done = shop.run(*DJANGO, "migrate")
    assert done.status == 0, done.err
    assert shop.sql("SELECT payload -> 'args' AS args FROM rota.jobs") == [(["migrated"],)]


@pytest.mark.matrix
@pytest.mark.parametrize("start", [Shop.celery_worker, Shop.worker])
def test_a_service_uses_the_broker_in_another_database(tmp_path, dsn, migrated_dsn, start):
    with project(tmp_path, dsn, migrated_dsn) as shop:
        assert shop.run(*DJANGO, "migrate").status == 0
        with start(shop, "-c", "1"):
            shop.saw("echo", "'migrated'")


TESTS = """
import pytest
from shop import echo

@pytest.fixture(scope="session")
def celery_config({fixture}):
    return {{"broker_url": "{url}", "result_backend": "{url}"}}

def test_with_a_session_worker(celery_session_app, celery_session_worker, transactional_db):
    assert celery_session_app.send_task("celery.ping").get(timeout=100) == "pong"

def test_without_a_database():
    echo.delay(1)
"""


IN_MEMORY = {"CELERY_BROKER_URL": "memory://", "CELERY_RESULT_BACKEND": "cache+memory://"}
CASES = {
    "worker": ("session_worker", "", {}, "let your celery_config fixture request django_db_setup"),
    "fixed worker": ("session_worker", "django_db_setup", {}, "1 passed"),
    "no mark": ("without_a_database", "", {}, 'set CELERY_BROKER_URL = "memory://"'),
    "fixed no mark": ("without_a_database", "", IN_MEMORY, "1 passed"),
}


@pytest.mark.parametrize("case", CASES)
def test_an_error_in_a_test_names_a_fix_that_works(tmp_path, migrated_dsn, case):
    name, fixture, environ, message = CASES[case]
    shop = project(tmp_path, migrated_dsn, migrated_dsn)
    (tmp_path / "test_shop.py").write_text(TESTS.format(fixture=fixture, url=url_of(migrated_dsn)))
    plugins = ["-p", "pytest_django.plugin", "-p", "celery.contrib.pytest", "-p", "no:cacheprovider"]
    environ = shop.environ | environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    done = run([sys.executable, "-m", "pytest", *plugins, "--tb=line", "-k", name], folder=tmp_path, environ=environ)
    assert message in done.out and "Error when trying to teardown" not in done.out, done.out + done.err
    assert shop.sql("TABLE rota.jobs") == []
