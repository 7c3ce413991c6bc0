"""The manual's recipes for a restore, a move to another server and a staging copy, with PostgreSQL's own programs."""

import asyncio
import json
import shutil
import sys
import threading
from contextlib import ExitStack, asynccontextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg
import pytest

import rota
from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.queue.io.sanitize import KEPT
from rota.runners.journal.io.sweep import open_jobs
from rota.testing import drain
from tests.integration.cli.test_doctor_storage import notes
from tests.integration.programs import ROTA, run, run_rota, running, until
from tests.pages import ROOT, blocks_of

pytestmark = pytest.mark.ci

PAGE = ROOT / "docs/operations/database.md"
SHOP = """
import sys
import rota

app = rota.App()

@app.task
async def mail() -> None: ...

@app.every(seconds=1, first_after_s=0)
async def bill() -> None: ...

if __name__ == "__main__":
    app.sync.schedules.set("digest", mail.new(), every_s=1)
    app.sync.webhooks.add(sys.argv[1], headers={"Authorization": "Bearer production"})
    app.sync.webhooks.emit("order.paid", {})
"""
BEAT = """
from celery import Celery

app = Celery("beating")
app.conf.broker_transport = "rota.contrib.celery:Transport"
app.conf.beat_schedule = {"often": {"task": "remind", "schedule": 0.5}}

@app.task(name="remind")
def remind(): ...
"""
AUDIT = "INSERT INTO rota.runner_audit (at, org_id, event) VALUES (now(), 'acme', 'paired') RETURNING id"


def shell(script, server, folder, **variables):
    path = f"{server.binaries}:{Path(sys.executable).parent}:/usr/bin:/bin"
    argv = ["/bin/bash", "-eo", "pipefail", "-c", script]
    done = run(argv, folder=folder, environ={"PATH": path, **variables}, timeout_s=100)
    assert done.status == 0, done.out + done.err
    return done.out


def worker(folder, dsn, program="shop"):
    (folder / f"{program}.py").write_text({"shop": SHOP, "beating": BEAT}[program])
    environ = {"ROTA_DSN": dsn, "ROTA_WEBHOOK_ALLOW_PRIVATE": "127.0.0.1"}
    return running([*ROTA, "worker", f"{program}:app"], folder=folder, environ=environ, name=program)


def name_of(dsn):
    return dsn.partition("?")[0].rpartition("/")[2]


@pytest.fixture
def wait_for(psql):
    return lambda dsn, condition: until(lambda: psql(dsn, f"SELECT {condition}") == "t", condition)


def done(kind, count=1):
    return f"count(*) >= {count} FROM rota.jobs WHERE kind = '{kind}' AND state = 'done'"


@pytest.fixture
def two_servers(server, fast_place):
    settings = {"wal_level": "logical", "wal_retrieve_retry_interval": "50ms", "wal_writer_delay": "10ms"}
    with ExitStack() as stack:
        urls = []
        for name in ("old", "new"):
            folder = fast_place / f"cutover-{server.name}-{name}"
            postgres = EmbeddedPostgres(folder, binaries=server.binaries, settings={**settings, "fsync": "off"})
            postgres.start()
            stack.callback(shutil.rmtree, folder)
            stack.callback(postgres.stop)
            urls.append(postgres.dsn)
        yield urls


@pytest.mark.soak
def test_the_cutover_moves_every_row_and_sequence(two_servers, server, tmp_path, psql, wait_for):
    old, new = two_servers
    copy, finish = (block.text for block in blocks_of(PAGE, heading="### Moving to another server"))
    asyncio.run(migrate.up(Target(old)))
    psql(old, AUDIT)
    with worker(tmp_path, old):
        wait_for(old, done("bill"))
        shell(copy, server, tmp_path, OLD=old, NEW=new)
        psql(old, "SELECT rota.enqueue_with('mail', order_key => 'ada')")
        wait_for(old, done("mail"))
    wait_for(old, "count(*) = 0 FROM pg_stat_activity WHERE application_name LIKE 'rota%'")
    psql(old, "SELECT rota.roll_up(); SELECT rota.enqueue_with('mail', order_key => 'ada') FROM generate_series(1, 3)")
    for end in ("COMMIT", "ROLLBACK"):
        xact = psql(old, f"BEGIN; SELECT pg_current_xact_id(); {end}")
        psql(
            old,
            f"""INSERT INTO rota.steps (job_id, epoch, started_at, name, type, state, xact_id)
                      VALUES (gen_random_uuid(), 1, now(), '{end}', 'step', 'done', '{xact}')""",
        )
    assert "rota.runner_audit_id_seq" in notes(new)[0].words

    shell(finish, server, tmp_path, OLD=old, NEW=new)

    tables = psql(old, "SELECT tablename FROM pg_publication_tables").split()
    rows = " UNION ALL ".join(f"SELECT '{table}' || t::text FROM rota.{table} AS t" for table in tables) + " ORDER BY 1"
    assert "migrations" in tables and psql(new, rows) == psql(old, rows)
    assert psql(new, "SELECT name, xact_id, error_class FROM rota.steps ORDER BY 1") == "COMMIT||\nROLLBACK||LostWrite"
    assert notes(new) == [] and psql(new, AUDIT) == "2"
    with worker(tmp_path, new):
        wait_for(new, done("mail", 4))


@pytest.fixture
def receiver():
    paths = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            paths.append(self.path)
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as http:
        threading.Thread(target=http.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{http.server_port}", paths
        http.shutdown()


def test_a_sanitized_dump_runs_nothing_of_production(
    *, any_migrated_dsn, any_dsn, server, receiver, tmp_path, psql, wait_for
):
    production, staging, (url, received) = any_migrated_dsn, any_dsn, receiver

    def command(dsn, *argv):
        ran = run(argv, folder=tmp_path, environ={"ROTA_DSN": dsn, "ROTA_WEBHOOK_ALLOW_PRIVATE": "127.0.0.1"})
        assert ran.status == 0, ran.err

    with worker(tmp_path, production), worker(tmp_path, production, "beating"):
        wait_for(production, done("bill"))
        wait_for(production, done("remind"))
    command(production, sys.executable, "shop.py", f"{url}/customer")
    psql(
        production,
        """
        SELECT rota.enqueue('mail');
        UPDATE rota.open_jobs SET state = 'leased', leased_by = 'gone', lease_until = now() WHERE kind = 'mail';
        SELECT rota.enqueue('mail', dedupe_key => 'welcome', dedupe_scope => 'forever');
        UPDATE rota.celery_schedules SET held_until = now();
        INSERT INTO rota.pool_credentials VALUES ('secret', now(), 'infinity');
        CREATE TABLE rota.orders AS SELECT 42 AS id""",
    )
    shell('pg_dump -Fc -f production.dump "$URL"', server, tmp_path, URL=production)
    (recipe,) = blocks_of(PAGE, heading="## Copying production to staging")

    shell(recipe.text.replace("shop_staging", name_of(staging)), server, tmp_path, STAGING=staging)

    for table in ("jobs", "webhook_targets", "webhook_secrets", "webhook_headers", "pool_credentials", "servers"):
        assert psql(staging, f"SELECT count(*) FROM rota.{table}") == "0", table
    assert (
        psql(staging, "SELECT id, dedupe_key FROM rota.orders, rota.forever_keys WHERE dedupe_key = 'welcome'")
        == "42|welcome"
    )
    command(staging, *ROTA, "resume", "--all")
    with worker(tmp_path, staging), worker(tmp_path, staging, "beating"):
        wait_for(
            staging, "count(DISTINCT kind) = 2 FROM rota.jobs WHERE kind IN ('bill', 'remind') AND run_after < now()"
        )
        command(staging, sys.executable, "shop.py", f"{url}/tester")
        wait_for(staging, done("rota.webhook"))
        assert received == ["/tester"]
        assert psql(staging, "SELECT kind FROM rota.jobs WHERE tries > 0 OR kind = 'mail'") == "rota.webhook"
        for resume in ("resume bill", "resume remind", "schedules resume digest"):
            command(staging, *ROTA, *resume.split())
        for kind in ("bill", "remind", "mail"):
            wait_for(staging, done(kind))


def test_sanitize_refuses_what_may_be_production(any_migrated_dsn, tmp_path, psql, wait_for):
    dsn, name = any_migrated_dsn, name_of(any_migrated_dsn)

    def refusal(*args):
        ran = run_rota(["sanitize", *args], folder=tmp_path, environ={"ROTA_DSN": dsn})
        assert ran.status != 0 and psql(dsn, "SELECT count(*) FROM rota.jobs WHERE kind = 'mail'") == "1"
        return ran.err

    psql(dsn, "SELECT rota.enqueue('mail')")
    assert "not named 'staging'" in refusal("staging", "--force")
    with worker(tmp_path, dsn):
        wait_for(dsn, done("mail"))
        assert "rota worker" in refusal(name, "--force")
    wait_for(dsn, f"count(*) = 0 FROM pg_stat_activity WHERE datname = '{name}' AND application_name LIKE 'rota%'")
    wait_for(dsn, "pg_stat_get_tuples_updated('rota.open_jobs'::regclass) > 0")
    assert "jobs or workers have run" in refusal(name)
    psql(dsn, "INSERT INTO rota.migrations SELECT max(number) + 1, 'later', now(), '9', 1 FROM rota.migrations")
    assert "newer than this program" in refusal(name, "--force")
    psql(dsn, "DELETE FROM rota.migrations WHERE name = 'later'")
    forced = run_rota(["sanitize", name, "--force", "--json"], folder=tmp_path, environ={"ROTA_DSN": dsn})
    assert json.loads(forced.out) == {"paused_schedules": 0, "paused_kinds": ["bill"]}


def test_a_physical_copy_does_not_own_the_journals_of_production(migrated_dsn, tmp_path):
    async def identity():
        database = Database(Target(migrated_dsn, application="test"), size=1)
        try:
            return (await open_jobs(database, ())).queue
        finally:
            await database.stop()

    seen = [asyncio.run(identity())]
    with psycopg.connect(migrated_dsn) as conn:
        conn.execute("COMMENT ON TABLE rota.open_jobs IS 'Ask the platform team'")
    assert [asyncio.run(identity())] == seen
    for _ in range(2):
        assert (
            run_rota(["sanitize", name_of(migrated_dsn)], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}).status
            == 0
        )
        seen.append(asyncio.run(identity()))
    assert len(set(seen)) == 3


@pytest.mark.soak
@pytest.mark.parametrize("release", ["0.2.0", "0.4.0"])
def test_a_migrated_dump_of_a_release_counts_as_a_fresh_copy(release, dsn, default_server, tmp_path, psql):
    dump = ROOT / "tests/compat" / release / "database.sql"
    shell('psql "$URL" -f "$DUMP"', default_server, tmp_path, URL=dsn, DUMP=str(dump))
    assert psql(dsn, "SELECT count(*) FROM rota.open_jobs") != "0"
    asyncio.run(migrate.up(Target(dsn, application="test")))
    ran = run_rota(["sanitize", name_of(dsn)], folder=tmp_path, environ={"ROTA_DSN": dsn})
    assert (ran.status, ran.err, psql(dsn, "SELECT count(*) FROM rota.jobs")) == (0, "", "0")


def test_sanitize_knows_every_table(migrated_dsn, psql):
    tables = psql(migrated_dsn, "SELECT tablename FROM pg_tables WHERE schemaname = 'rota'").split()
    assert KEPT < set(migrate.table_names()) == set(tables) - {"migrations"}


@pytest.mark.ci
@pytest.mark.parametrize("is_committed", [False, True])
async def test_a_step_whose_changes_may_be_missing_from_a_dump_does_not_count_as_done(
    any_migrated_dsn, any_dsn, server, tmp_path, psql, *, is_committed
):
    original, restored = any_migrated_dsn, any_dsn
    psql(original, "CREATE TABLE ledger (cents integer)")

    async def dump():
        copy = 'pg_dump "$OLD" | psql -v ON_ERROR_STOP=1 "$NEW"'
        await asyncio.to_thread(shell, copy, server, tmp_path, OLD=original, NEW=restored)

    @asynccontextmanager
    async def app_on(dsn):
        app = rota.App(dsn=dsn)

        @app.job
        async def pay(ctx):
            async with ctx.connection() as conn, conn.transaction():
                await ctx.step("book", lambda: conn.execute("INSERT INTO ledger VALUES (1)"))
                if dsn == original and not is_committed:
                    await dump()
            if dsn == original and is_committed:
                await dump()

        async with app:
            yield app

    outcome = "SELECT state, (SELECT count(*) FROM ledger) FROM rota.jobs WHERE kind = 'pay'"
    async with app_on(original) as app:
        job = await app.enqueue("pay")
        await drain(app)
    assert psql(original, outcome) == "done|1"
    # In place of the wait for the lease to expire.
    psql(restored, "UPDATE rota.open_jobs SET state = 'queued', leased_by = NULL, lease_until = NULL")

    async with app_on(restored) as app:
        await drain(app)
        assert psql(restored, outcome) == f"failed|{int(is_committed)}"
        await app.jobs.retry(ids=[job.id])
        await drain(app)
        with pytest.raises(rota.JobFailed, match="Step 'book' wrote in a transaction whose outcome the restored dump"):
            await app.result(job, timeout_s=0)
        await app.jobs.retry(ids=[job.id], **{"keep_steps": True} if is_committed else {"from_step": "book"})
        await drain(app)
    assert psql(restored, outcome) == "done|1"
