"""A Django project with Rota in it, through its own front doors: manage.py, views, the admin."""

import json
import re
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
def working(dsn: str, psql, log: Path, *options: str, **database: object) -> Iterator[Callable[[], object]]:
    """A worker by manage.py, from another folder. Gives what waits until no job is open."""
    with log.open("w") as file:
        argv = [sys.executable, str(SITE / "manage.py"), "rota_worker", *options]
        worker = subprocess.Popen(argv, cwd=log.parent, env=environment(dsn, **database), stdout=file, stderr=file)
    try:
        yield lambda: until(lambda: psql(dsn, "SELECT count(*) FROM rota.open_jobs") == "0", what=log.read_text)
    finally:
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(30) == 0, log.read_text()


def test_migrate_makes_rotas_schema_and_leaves_nothing_to_make(dsn: str, psql) -> None:
    run(dsn, "manage.py", "migrate", "-v", "0")
    applied = psql(dsn, "SELECT number FROM rota.migrations ORDER BY number").split()
    assert [int(number) for number in applied] == [step.number for step in migrate.migrations("rota")]
    assert "No changes" in run(dsn, "manage.py", "makemigrations", "--check", "--dry-run")
    run(dsn, "manage.py", "migrate", "-v", "0")


def test_migrate_finds_what_rota_has_made_itself(migrated_dsn: str, psql) -> None:
    before = psql(migrated_dsn, "SELECT number, applied_at FROM rota.migrations ORDER BY number")
    run(migrated_dsn, "manage.py", "migrate", "-v", "0")
    assert psql(migrated_dsn, "SELECT number, applied_at FROM rota.migrations ORDER BY number") == before


def test_the_sql_of_a_step_can_be_read(dsn: str) -> None:
    assert 'CREATE TABLE "rota".open_jobs' in run(dsn, "manage.py", "sqlmigrate", "rota", "0001")


def test_each_of_rotas_migrations_has_its_step() -> None:
    found = sorted(int(n) for path in STEPS.glob("0*.py") for n in re.findall(r"RotaStep\((\d+)\)", path.read_text()))
    assert found == [step.number for step in migrate.migrations("rota")]


def test_views_add_work_that_the_worker_does_and_the_admin_shows(shop: str, psql, tmp_path: Path) -> None:
    told = json.loads(run(shop, "visit.py", "upload"))
    assert (told["jobs"], told["videos"]) == (2, 2)
    with working(shop, psql, tmp_path / "log", "--role", "all") as drained:
        drained()
    assert psql(shop, "SELECT thumbnail FROM shop_video WHERE path = 'a.mp4'").strip() == "a.jpg"
    seen = json.loads(run(shop, "visit.py", "look"))
    assert "no frame" in seen["list"] and "no frame" in seen["detail"]
    assert seen["add"] == 403
    assert seen["after reader"] == "failed", "who may only read changed a job"
    assert seen["foreign post"] == 403, "a page of another site could retry a job (S94)"
    assert "1 of 1 jobs are back in the queue" in seen["told"] and seen["after operator"] == "queued"
    assert seen["after cancel"] == "cancelled"


@pytest.mark.parametrize(("checks", "failed"), [(True, "0"), (False, "3")], ids=["health checks", "none"])
def test_a_connection_that_the_server_ended_is_replaced(shop: str, psql, tmp_path: Path, checks, failed) -> None:
    """Without health checks the first job on each connection fails, and no later one."""
    add = "SELECT rota.enqueue(k, '{}') FROM unnest(ARRAY['count', 'count_apart', 'count_awaiting']) AS k"
    end_djangos = (
        "SELECT count(pg_terminate_backend(pid, 10000)) FROM pg_stat_activity "
        "WHERE datname = current_database() AND query LIKE '%shop_video%' AND pid <> pg_backend_pid()"
    )
    with working(shop, psql, tmp_path / "log", CONN_HEALTH_CHECKS=checks) as drained:
        psql(shop, add)
        drained()
        assert psql(shop, end_djangos) == "3"
        psql(shop, f"{add}; {add}")
        drained()
    assert psql(shop, "SELECT count(*) FROM rota.jobs WHERE state <> 'done'") == failed


@pytest.mark.parametrize("host", ["db.example", "::1", "/run/postgres ql"])
def test_the_worker_connects_as_django_does(host: str) -> None:
    from rota.contrib.django.program import dsn_of

    said = {
        "host": host, "port": "6543", "user": "a@b", "password": "p/?@ +", "dbname": "shop", "sslmode": "verify-full",
        "sslrootcert": "/etc/our ca.pem", "sslcert": "me.pem", "sslkey": "me.key", "passfile": ".pass",
        "target_session_attrs": "read-write", "channel_binding": "require", "options": "-c a=b+c", "keepalives": "0",
    }  # fmt: skip
    assert (
        conninfo_to_dict(dsn_of({**said, "keepalives": 0, "cursor_factory": object(), "client_encoding": "UTF8"}))
        == said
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


async def test_the_worker_assumes_the_role_that_django_does(dsn: str) -> None:
    database = json.loads(environment(dsn)["SHOP_DATABASE"]) | {"OPTIONS": {"assume_role": "pg_monitor"}}
    said = run(dsn, "-c", "from shop.jobs import app; print(app.target.dsn)", SHOP_DATABASE=json.dumps(database))
    conn = await connect(Target(said.strip()))
    try:
        assert await conn.fetchval("SELECT current_user") == "pg_monitor"
    finally:
        await conn.close()


def test_jobs_in_a_database_and_a_schema_of_their_own(dsn: str, psql, tmp_path: Path) -> None:
    apart = partial(run, dsn, SHOP_APART=str(tmp_path / "shop.db"))
    apart("manage.py", "migrate", "-v", "0")
    apart("manage.py", "migrate", "rota", "--database", "jobs", "-v", "0")
    assert "No changes" in apart("manage.py", "makemigrations", "--check", "--dry-run")
    psql(dsn, "SELECT work.enqueue('elsewhere', '{}')")
    seen = json.loads(apart("visit.py", "pages"))
    assert ">elsewhere<" in seen["list"] and "1 jobs are cancelled" in seen["told"]


def test_the_schema_is_that_of_the_settings_whoever_gives_the_address(dsn: str, tmp_path: Path) -> None:
    asked = partial(
        run, dsn, "-c", "from shop.jobs import app; print(app.target.schema)", SHOP_APART=str(tmp_path / "shop.db")
    )
    assert asked(ROTA_DSN=dsn) == "work\n"
    with pytest.raises(AssertionError, match="Set ROTA_SCHEMA = 'other' in the Django settings"):
        asked(ROTA_SCHEMA="other")


def test_what_a_job_holds_is_text_in_the_admin(shop: str, psql) -> None:
    """S93: names, payloads, errors and results come from anybody."""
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
    assert set(seen) == {"list", "detail", "search", "nothing found", "told"}
    for name, page in seen.items():
        assert "<img src=x" not in page and "</script>{{" not in page and "49{%" not in page, name
    for name in ("list", "detail", "search"):
        assert "&lt;img src=x onerror=alert(1)&gt;" in seen[name], name


def test_a_value_that_python_cannot_read_keeps_no_page_from_being_shown(shop: str, psql) -> None:
    psql(
        shop,
        "INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state,"
        " place, kind, payload, progress) SELECT gen_random_uuid(), now(), now(), now(), 1, 0, 1, 'failed', 'worker',"
        " 'odd', ('{\"n\": ' || repeat('9', 6000) || '}')::jsonb, (repeat('[', 2000) || repeat(']', 2000))::jsonb",
    )
    seen = json.loads(run(shop, "visit.py", "pages"))
    assert ">odd<" in seen["list"] and "9" * 6000 in seen["detail"] and "[" * 2000 in seen["detail"]
