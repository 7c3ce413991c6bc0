"""A Django project's own tests use the test database, whatever DSN is configured. Those tests are in `suites`."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import environment, run

pytestmark = pytest.mark.ci

pytest.importorskip("django")
shop, shop_template = django_project.shop, django_project.shop_template

WITHOUT_WORKERS = [f"suites.everyday.{name}" for name in ("RolledBack", "ClassData", "Flushed")]


@pytest.fixture
def real(shop: str, psql, default_server) -> Iterator[str]:
    """The project's real database, with one job that no test may run, remove or add to."""
    state = (
        "SELECT (SELECT array_agg(state) FROM rota.jobs), (SELECT count(*) FROM rota.pauses),"
        " (SELECT count(*) FROM rota.servers), (SELECT count(*) FROM rota.batches)"
    )
    psql(shop, "SELECT rota.enqueue('count', '{}')")
    before = psql(shop, state)
    yield shop
    for suffix in ("", "_1", "_2"):
        default_server.psql(f"DROP DATABASE IF EXISTS test_{conninfo_to_dict(shop)['dbname']}{suffix} WITH (FORCE)")
    assert psql(shop, state) == before


def manage_test(dsn: str, *args: str, **variables: str) -> None:
    run(dsn, "manage.py", "test", "--noinput", *args, **variables)


@pytest.mark.soak
def test_calls_and_workers_use_the_test_database_and_leave_nothing_for_the_next_test(real: str) -> None:
    manage_test(real, "suites.everyday", ROTA_DSN=real)


@pytest.mark.matrix
@pytest.mark.parametrize("start_method", ["fork", "spawn"])
def test_each_parallel_process_uses_its_own_clone(real: str, start_method: str) -> None:
    manage = (
        f"import multiprocessing, sys; multiprocessing.set_start_method({start_method!r});"
        "from django.core.management import execute_from_command_line; execute_from_command_line(sys.argv)"
    )
    worker = "suites.everyday.Workers.test_started_by_manage_py"
    run(real, "-c", manage, "test", "--noinput", "--parallel", "2", *WITHOUT_WORKERS, worker, ROTA_DSN=real)


@pytest.mark.soak
def test_a_kept_database_is_empty_in_the_next_run(real: str, tmp_path: Path) -> None:
    (tmp_path / "rota.toml").write_text(f"dsn = {json.dumps(real)}\n")
    for _ in range(2):
        manage_test(real, "--keepdb", "suites.everyday.RolledBack", ROTA_CONFIG=str(tmp_path / "rota.toml"))


@pytest.mark.matrix
@pytest.mark.parametrize("options", [[], ["--no-migrations"]], ids=["migrations", "no migrations"])
def test_pytest_django_uses_the_test_database(real: str, options: list[str]) -> None:
    arguments = ["-c", "/dev/null", "--rootdir", ".", "--confcutdir", ".", "-p", "no:cacheprovider", *options]
    selected = ["suites/everyday.py", "-k", "not Workers"]
    only_django = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "pytest_django.plugin"}
    assert "12 passed" in run(real, "-m", "pytest", *arguments, *selected, ROTA_DSN=real, **only_django)


@pytest.mark.soak
def test_the_test_database_is_dropped_after_an_async_task_has_used_the_orm(real: str) -> None:
    manage_test(real, "suites.async_orm")


def test_a_job_that_runs_inline_leaves_the_callers_connection_open(real: str) -> None:
    manage_test(real, "suites.inline")


@pytest.mark.soak
def test_serialized_rollback_removes_jobs(real: str) -> None:
    manage_test(real, "suites.serialized")


@pytest.mark.soak
def test_pools_that_were_opened_at_start_move_to_the_test_database(real: str) -> None:
    manage_test(real, "suites.early", SHOP_MORE_APPS='["shop.early.EarlyConfig"]')


def test_a_subprocess_inherits_a_sqlite_test_database_whose_name_is_a_path(real: str, tmp_path: Path) -> None:
    manage_test(real, "suites.archive", SHOP_ARCHIVE=str(tmp_path / "archive.db"))
    assert not (tmp_path / "archive.db").exists()


def test_without_a_test_database_the_queue_is_refused(real: str) -> None:
    manage_test(real, "suites.no_database.Refused", ROTA_DSN=real)


def test_a_test_can_opt_out_of_the_test_database(shop: str, psql) -> None:
    manage_test(shop, "suites.no_database.OptedOut", ROTA_DSN=shop)
    assert psql(shop, "SELECT kind FROM rota.jobs") == "count"


def test_the_test_database_has_rotas_tables_when_a_router_skips_their_migrations(real: str) -> None:
    manage_test(real, "suites.everyday.Flushed", SHOP_ROUTERS='["shop.routers.WithoutRota"]')


@pytest.mark.soak
def test_outside_of_tests_only_rota_dsn_comes_before_djangos_database(shop: str, default_server) -> None:
    other = default_server.dsn_of("postgres")
    connect = (
        "import asyncio; from shop.jobs import app\n"
        "async def main(): print((await (await app._database()).fetch('SELECT current_database()'))[0][0])\n"
        "asyncio.run(main())"
    )
    database = partial(run, shop, "-c", connect)
    assert database(DATABASE_URL=other, PGDATABASE="postgres").strip() == conninfo_to_dict(shop)["dbname"]
    assert database(ROTA_DSN=other).strip() == "postgres"


def test_djangos_options_reach_the_connection_unless_they_are_for_its_driver(shop: str) -> None:
    options = {
        "sslmode": "disable",
        "connect_timeout": 30,
        "keepalives": 0,
        "application_name": "shop",
        "options": "-c work_mem=7MB -c statement_timeout=1s",
        "client_encoding": "UTF8",
        "pool": {"min_size": 1},
        "isolation_level": 4,
        "server_side_binding": True,
        "prepare_threshold": 3,
    }
    show_settings = (
        "import asyncio; from shop.jobs import app\n"
        "names = ['work_mem', 'statement_timeout', 'transaction_isolation']\n"
        "async def main(): print(*[(await (await app._database()).fetch(f'SHOW {n}'))[0][0] for n in names], sep=',')\n"
        "asyncio.run(main())"
    )
    database = environment(shop, OPTIONS=options, CONN_MAX_AGE=0)["SHOP_DATABASE"]
    assert run(shop, "-c", show_settings, SHOP_DATABASE=database).strip() == "7MB,30s,read committed"
