"""Rota in a Django project, used through manage.py, views and the admin."""

import itertools
import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from rota.io.postgres import migrate
from rota.io.postgres.database import Target, connect
from tests.faults.processes import until
from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import SITE, environment, run

pytest.importorskip("django")
shop, shop_template = django_project.shop, django_project.shop_template
STEPS = Path(migrate.__file__).parents[2] / "contrib" / "django" / "migrations"


@contextmanager
def running_worker(dsn: str, psql, log: Path, *options: str, **database: object) -> Iterator[Callable[[], object]]:
    """Runs a worker through manage.py from another folder. Yields a function that waits until no job is open."""
    with log.open("w") as file:
        argv = [sys.executable, str(SITE / "manage.py"), "rota", "worker", *options]
        worker = subprocess.Popen(argv, cwd=log.parent, env=environment(dsn, **database), stdout=file, stderr=file)
    try:
        yield lambda: until(lambda: psql(dsn, "SELECT count(*) FROM rota.open_jobs") == "0", what=log.read_text)
    finally:
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(30) == 0, log.read_text()


@pytest.mark.soak
def test_migrate_creates_rotas_schema_and_no_migration_is_missing(dsn: str, psql) -> None:
    run(dsn, "manage.py", "migrate", "-v", "0")
    applied = psql(dsn, "SELECT number FROM rota.migrations ORDER BY number").split()
    assert [int(number) for number in applied] == [step.number for step in migrate.migrations("rota")]
    assert "No changes" in run(dsn, "manage.py", "makemigrations", "--check", "--dry-run")
    run(dsn, "manage.py", "migrate", "-v", "0")


@pytest.mark.ci
def test_migrate_skips_what_rota_migrate_has_applied(migrated_dsn: str, psql) -> None:
    before = psql(migrated_dsn, "SELECT number, applied_at FROM rota.migrations ORDER BY number")
    run(migrated_dsn, "manage.py", "migrate", "-v", "0")
    assert psql(migrated_dsn, "SELECT number, applied_at FROM rota.migrations ORDER BY number") == before


@pytest.mark.ci
def test_sqlmigrate_prints_a_migrations_sql(dsn: str) -> None:
    assert 'CREATE TABLE "rota".open_jobs' in run(dsn, "manage.py", "sqlmigrate", "rota", "0001")


def test_each_sql_migration_has_a_django_migration() -> None:
    steps = migrate.migrations("rota")
    assert sorted(path.stem for path in STEPS.glob("0*.py")) == [step.label for step in steps]
    for previous, step in itertools.pairwise(steps):
        assert f'migration({step.number}, after="{previous.label}")' in (STEPS / f"{step.label}.py").read_text()


def test_a_view_enqueues_jobs_that_the_worker_runs_and_the_admin_shows(shop: str, psql, tmp_path: Path) -> None:
    uploaded = json.loads(run(shop, "visit.py", "upload"))
    assert (uploaded["jobs"], uploaded["videos"]) == (2, 2)
    with running_worker(shop, psql, tmp_path / "log", "--role", "all") as drained:
        drained()
    assert psql(shop, "SELECT thumbnail FROM shop_video WHERE path = 'a.mp4'").strip() == "a.jpg"
    # The retry in the admin must show this part of its plan.
    psql(shop, "UPDATE rota.tries SET undo_jobs = ARRAY[job_id]; UPDATE rota.ended_jobs SET progress = '{}'")
    seen = json.loads(run(shop, "visit.py", "operate"))
    assert "1 will be skipped" in seen["after all"] and "retry it by its ID" in seen["after all"]
    assert "which may undo its work" in seen["after action"]
    assert "no frame" in seen["list"] and "no frame" in seen["detail"]
    assert seen["add"] == 403
    assert seen["after reader"] == "failed", "a read-only user changed a job"
    assert seen["foreign post"] == 403, "a cross-site request could retry a job"
    assert "1 job was queued again" in seen["after action"] and seen["after operator"] == "queued"
    assert seen["after cancel"] == "cancelled"


def test_the_model_takes_the_manuals_words_and_the_admin_shows_a_job(dsn: str) -> None:
    run(dsn, "manage.py", "test", "suites.job_model", "suites.job_admin", "--noinput")


@pytest.mark.soak
@pytest.mark.parametrize(("checks", "failed"), [(True, "0"), (False, "3")], ids=["health checks", "none"])
def test_a_connection_that_the_server_closed_is_replaced(shop: str, psql, tmp_path: Path, checks, failed) -> None:
    """Without health checks the first job on each connection fails, and no later one."""
    add = "SELECT rota.enqueue(k, '{}') FROM unnest(ARRAY['count', 'count_apart', 'count_awaiting']) AS k"
    terminate_djangos_connections = (
        "SELECT count(pg_terminate_backend(pid, 10000)) FROM pg_stat_activity "
        "WHERE datname = current_database() AND query LIKE '%shop_video%' AND pid <> pg_backend_pid()"
    )
    with running_worker(shop, psql, tmp_path / "log", CONN_HEALTH_CHECKS=checks) as drained:
        psql(shop, add)
        drained()
        assert psql(shop, terminate_djangos_connections) == "3"
        psql(shop, f"{add}; {add}")
        drained()
    assert psql(shop, "SELECT count(*) FROM rota.jobs WHERE state <> 'done'") == failed


@pytest.mark.parametrize("host", ["db.example", "::1", "/run/postgres ql"])
def test_the_worker_connects_as_django_does(host: str) -> None:
    from rota.contrib.django.program import dsn_of

    given = {
        "host": host,
        "port": "6543",
        "user": "a@b",
        "password": "p/?@ +",
        "dbname": "shop",
        "sslmode": "verify-full",
        "sslrootcert": "/etc/our ca.pem",
        "sslcert": "me.pem",
        "sslkey": "me.key",
        "passfile": ".pass",
        "target_session_attrs": "read-write",
        "channel_binding": "require",
        "options": "-c a=b+c",
        "keepalives": "0",
    }
    assert (
        conninfo_to_dict(dsn_of({**given, "keepalives": 0, "cursor_factory": object(), "client_encoding": "UTF8"}))
        == given
    )


async def test_a_service_names_the_database(dsn: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from rota.contrib.django.program import dsn_of

    parts = conninfo_to_dict(dsn)
    (tmp_path / "services").write_text("[shop]\n" + "".join(f"{name}={value}\n" for name, value in parts.items()))
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    conn = await connect(Target(dsn_of({"service": "shop"})))
    try:
        assert await conn.fetchval("SELECT current_database()") == parts["dbname"]
    finally:
        await conn.close()


@pytest.mark.ci
async def test_the_worker_assumes_the_role_that_django_does(dsn: str) -> None:
    database = json.loads(environment(dsn)["SHOP_DATABASE"]) | {"OPTIONS": {"assume_role": "pg_monitor"}}
    printed = run(dsn, "-c", "from shop.jobs import app; print(app.target.dsn)", SHOP_DATABASE=json.dumps(database))
    conn = await connect(Target(printed.strip()))
    try:
        assert await conn.fetchval("SELECT current_user") == "pg_monitor"
    finally:
        await conn.close()


@pytest.mark.soak
def test_jobs_in_a_database_and_a_schema_of_their_own(dsn: str, psql, tmp_path: Path) -> None:
    apart = partial(run, dsn, SHOP_APART=str(tmp_path / "shop.db"))
    apart("manage.py", "migrate", "-v", "0")
    apart("manage.py", "migrate", "rota", "--database", "jobs", "-v", "0")
    assert "No changes" in apart("manage.py", "makemigrations", "--check", "--dry-run")
    psql(dsn, "SELECT work.enqueue('elsewhere', '{}')")
    seen = json.loads(apart("visit.py", "pages"))
    assert ">elsewhere<" in seen["list"] and "1 jobs are cancelled" in seen["after action"]


@pytest.mark.ci
def test_the_schema_comes_from_the_django_settings_even_with_rota_dsn(dsn: str, tmp_path: Path) -> None:
    print_schema = partial(
        run, dsn, "-c", "from shop.jobs import app; print(app.target.schema)", SHOP_APART=str(tmp_path / "shop.db")
    )
    assert print_schema(ROTA_DSN=dsn) == "work\n"
    with pytest.raises(AssertionError, match="Set ROTA_SCHEMA = 'other' in the Django settings"):
        print_schema(ROTA_SCHEMA="other")


@pytest.mark.soak
def test_the_admin_retries_dependents_and_counts_those_that_stay_queued(shop: str, psql) -> None:
    psql(
        shop,
        "INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state,"
        " place, kind, payload) VALUES (gen_random_uuid(), now(), now(), now(), 1, 0, 1, 'failed', 'worker', 'a', '1');"
        "SELECT rota.enqueue_after(ARRAY[id], 'b') FROM rota.ended_jobs, generate_series(1, 500)",
    )
    dependents, everything = json.loads(run(shop, "visit.py", "retry_all"))
    assert "500 jobs were skipped" in dependents and "Retry that job first" in dependents
    assert "501 jobs were queued again" in everything
    assert psql(shop, "SELECT count(*) FROM rota.open_jobs") == "501"


@pytest.mark.soak
def test_the_admin_escapes_job_data(shop: str, psql) -> None:
    """Names, payloads, errors and results are untrusted input."""
    evil = "<img src=x onerror=alert(1)>'\"</script>{{7*7}}{% debug %}"
    quoted = evil.replace("'", "''")
    psql(
        shop,
        "INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state,"
        " place, kind, tenant, leased_by, last_error, payload, result, progress)"
        " SELECT gen_random_uuid(), now(), now(), now(), 1, 0, 1, 'failed', 'worker', evil, evil, evil, evil,"
        f" to_jsonb(evil), to_jsonb(evil), to_jsonb(evil) FROM (SELECT '{quoted}'::text AS evil) AS given",
    )
    seen = json.loads(run(shop, "visit.py", "pages"))
    assert set(seen) == {"list", "detail", "search", "nothing found", "after action"}
    for name, page in seen.items():
        assert "<img src=x" not in page and "</script>{{" not in page and "49{%" not in page, name
    for name in ("list", "detail", "search"):
        assert "&lt;img src=x onerror=alert(1)&gt;" in seen[name], name


@pytest.mark.soak
def test_the_admin_shows_a_job_even_if_python_cannot_parse_its_payload(shop: str, psql) -> None:
    psql(
        shop,
        "INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state,"
        " place, kind, payload, progress) SELECT gen_random_uuid(), now(), now(), now(), 1, 0, 1, 'failed', 'worker',"
        " 'odd', ('{\"n\": ' || repeat('9', 6000) || '}')::jsonb, (repeat('[', 2000) || repeat(']', 2000))::jsonb",
    )
    seen = json.loads(run(shop, "visit.py", "pages"))
    assert ">odd<" in seen["list"] and "9" * 6000 in seen["detail"] and "[" * 2000 in seen["detail"]
