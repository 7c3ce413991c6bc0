"""dumpdata, loaddata, flush and migrate in a Django project that has jobs."""

import json
from functools import partial
from pathlib import Path

import pytest

from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import run

pytestmark = pytest.mark.ci

pytest.importorskip("django")
shop, shop_template = django_project.shop, django_project.shop_template

ADD_JOBS = """
from shop.jobs import app, rota, Video
Video.objects.create(path="a.mp4")
app.sync.enqueue("open", {"n": [1, "ü"]}, dedupe=rota.open_key("a"), priority=3, tenant="acme", delay_s=3600)
app.sync.cancel(app.sync.enqueue("once", dedupe=rota.forever_key("b")).id)
"""
JOBS = (
    "SELECT id, kind, state, tenant, priority, payload, result, dedupe_key, dedupe_scope, last_error,"
    " date_trunc('second', run_after), date_trunc('second', finished_at) FROM rota.jobs ORDER BY id"
)
WRITTEN_BY_0_1_0 = {
    "model": "rota.job",
    "pk": "019b57c0-0000-7000-8000-000000000001",
    "fields": {
        "kind": "count",
        "tenant": None,
        "state": "done",
        "priority": 0,
        "tries": 1,
        "max_tries": 1,
        "run_after": "2026-01-01T10:00:00.123Z",
        "created_at": "2026-01-01T10:00:00.123Z",
        "started_at": "2026-01-01T10:00:01Z",
        "finished_at": "2026-01-01T10:00:02Z",
        "leased_by": "web-1:17",
        "lease_until": None,
        "last_error": None,
        "dedupe_key": "k",
        "payload": {},
        "progress": None,
        "result": 7,
    },
}


def manage(dsn: str, *args: str | Path, **variables: str) -> str:
    return run(dsn, "manage.py", *map(str, args), **variables)


@pytest.mark.soak
def test_a_dump_restores_jobs_and_their_keys_after_a_flush(shop: str, psql, tmp_path: Path) -> None:
    run(shop, "-c", ADD_JOBS)
    psql(shop, "UPDATE rota.open_jobs SET queue = 'mail', expires_at = '2100-06-01'")
    jobs = psql(shop, JOBS)
    manage(shop, "dumpdata", "-o", tmp_path / "all.json")
    manage(shop, "flush", "--noinput")
    assert psql(shop, JOBS) == psql(shop, "SELECT * FROM rota.forever_keys") == ""
    manage(shop, "loaddata", tmp_path / "all.json")
    assert (psql(shop, JOBS), psql(shop, "SELECT path FROM shop_video")) == (jobs, "a.mp4")
    assert psql(shop, "SELECT queue || ' ' || expires_at::date FROM rota.open_jobs") == "mail 2100-06-01"
    run(shop, "-c", ADD_JOBS)
    assert psql(shop, JOBS) == jobs, "the restored jobs hold their keys"


@pytest.mark.soak
def test_loading_a_dump_does_not_bring_back_a_job_that_has_ended_since(shop: str, psql, tmp_path: Path) -> None:
    run(shop, "-c", ADD_JOBS)
    manage(shop, "dumpdata", "--all", "--format", "xml", "-o", tmp_path / "all.xml")
    queued = psql(shop, "SELECT id FROM rota.open_jobs")
    run(shop, "-c", f"from shop.jobs import app; app.sync.cancel({queued!r})")
    jobs = psql(shop, JOBS)
    manage(shop, "loaddata", tmp_path / "all.xml")
    assert psql(shop, JOBS) == jobs


def test_a_dump_of_release_0_1_0_loads_without_open_runner_sessions(shop: str, psql, tmp_path: Path) -> None:
    def variant(number: int, **fields: object) -> dict:
        job = WRITTEN_BY_0_1_0
        return job | {"pk": f"{job['pk'][:-1]}{number}", "fields": job["fields"] | fields}

    running = {"state": "leased", "finished_at": None, "result": None, "lease_until": "2026-01-01T10:05:00Z"}
    dump = [WRITTEN_BY_0_1_0, variant(2, **running), variant(3, **running, place="runner")]
    (tmp_path / "old.json").write_text(json.dumps(dump))
    manage(shop, "loaddata", tmp_path / "old.json")
    found = psql(shop, "SELECT concat_ws(' ', state, result, lease_until < now()) FROM rota.jobs ORDER BY id")
    assert found.splitlines() == ["done 7", "leased t"]


@pytest.mark.matrix
@pytest.mark.parametrize("routers", ["[]", '["shop.routers.Everywhere"]'], ids=["no router", "router"])
def test_only_the_database_that_holds_the_jobs_dumps_and_flushes_them(dsn: str, psql, tmp_path: Path, routers) -> None:
    apart = partial(manage, dsn, SHOP_APART=str(tmp_path / "shop.db"), SHOP_ROUTERS=routers)
    apart("migrate")
    apart("migrate", "--database", "jobs")
    psql(dsn, "SELECT work.enqueue('count', '{}')")
    assert "rota.job" not in {row["model"] for row in json.loads(apart("dumpdata"))}
    apart("dumpdata", "rota", "--database", "jobs", "-o", tmp_path / "jobs.json")
    assert "Installed 0 object(s) (of 1)" in apart("loaddata", tmp_path / "jobs.json")
    apart("flush", "--noinput")
    assert psql(dsn, "SELECT count(*) FROM work.jobs") == "1"
    apart("flush", "--noinput", "--database", "jobs")
    assert psql(dsn, "SELECT count(*) FROM work.jobs") == "0"


def test_flush_covers_every_table_of_rota_but_its_migrations(migrated_dsn: str, psql) -> None:
    tables = "SELECT tablename FROM pg_tables WHERE schemaname = 'rota' AND tablename <> 'migrations'"
    names = psql(migrated_dsn, tables)
    deletes = {line for line in manage(migrated_dsn, "sqlflush").splitlines() if line.startswith("DELETE")}
    assert deletes == {f'DELETE FROM "rota"."{name}";' for name in names.split()}


@pytest.mark.soak
def test_flush_leaves_other_tables_in_rotas_schema(dsn: str, psql) -> None:
    manage(dsn, "migrate", SHOP_SCHEMA="public")
    psql(dsn, "CREATE TABLE notes AS SELECT 'kept' AS note; SELECT enqueue('count', '{}')")
    manage(dsn, "flush", "--noinput", SHOP_SCHEMA="public")
    assert (psql(dsn, "SELECT note FROM notes"), psql(dsn, "SELECT count(*) FROM jobs")) == ("kept", "0")


@pytest.mark.soak
def test_migrate_check_and_a_declined_flush_keep_the_jobs(shop: str, psql) -> None:
    run(shop, "-c", ADD_JOBS)
    jobs = psql(shop, JOBS)
    commands = """
import io, sys, django
from django.core.management import call_command
django.setup()
call_command("migrate")
call_command("migrate", "rota", "zero")
call_command("migrate")
call_command("check", "--database", "default", "--fail-level", "WARNING")
sys.stdin = io.StringIO("no")
call_command("flush")
"""
    assert "Flush cancelled" in run(shop, "-c", commands)
    assert psql(shop, JOBS) == jobs


@pytest.mark.soak
def test_a_superuser_cannot_delete_jobs_in_the_admin(shop: str, psql) -> None:
    run(shop, "-c", ADD_JOBS)
    jobs = psql(shop, JOBS)
    delete = """
import django; django.setup()
from django.contrib.auth.models import User
from django.test import Client
from rota.contrib.django.models import Job
client, job = Client(), Job.objects.first()
client.force_login(User.objects.create_superuser("root"))
client.post("/admin/rota/job/", {"action": "delete_selected", "_selected_action": [job.pk], "post": "yes"})
print(client.post(f"/admin/rota/job/{job.pk}/delete/", {"post": "yes"}).status_code)
"""
    assert run(shop, "-c", delete).strip() == "403"
    assert psql(shop, JOBS) == jobs


def test_the_admin_shows_no_start_time_for_a_job_that_waits_without_one(shop: str, psql) -> None:
    psql(shop, "SELECT rota.enqueue_after(ARRAY[(rota.enqueue('build', '{}')).id], 'publish')")
    visit = """
import django; django.setup()
from django.contrib.auth.models import User
from django.test import Client
from rota.contrib.django.models import Job
client = Client()
client.force_login(User.objects.create_superuser("root"))
for path in ("", f"{Job.objects.get(kind='publish').pk}/change/"):
    page = client.get(f"/admin/rota/job/{path}").content.decode()
    print(">waiting<" in page, ", 9999," in page or ", 9998," in page)
"""
    assert run(shop, "-c", visit).splitlines() == ["True False", "True False"]


@pytest.mark.soak
def test_a_dump_restores_a_blocked_order_key(shop: str, psql, tmp_path: Path) -> None:
    psql(shop, "SELECT rota.enqueue_with('count', order_key => 'k') FROM generate_series(1, 2)")
    psql(shop, "SELECT kinds FROM rota.admit(NULL, false)")
    first = psql(shop, "UPDATE rota.open_jobs SET state = 'leased', leased_by = 'w' WHERE has_turn RETURNING id")
    psql(shop, f"CALL rota.finish_each('{{{first}}}', '{{0}}', '{{failed}}', NULL, NULL, NULL, NULL, NULL, NULL)")
    manage(shop, "dumpdata", "rota", "-o", tmp_path / "jobs.json")
    psql(shop, "TRUNCATE rota.open_jobs, rota.ended_jobs, rota.key_holds, rota.job_errors")
    manage(shop, "loaddata", tmp_path / "jobs.json")
    assert psql(shop, "SELECT kinds FROM rota.admit(NULL, false)") == "{}"
    psql(shop, "DELETE FROM rota.ended_jobs")
    assert psql(shop, "SELECT kinds FROM rota.admit(NULL, false)") == "{count}"
