"""What a project has recorded for an earlier release, its revisions and its grants, builds a working database."""

import asyncio

import psycopg
import pytest
from alembic import command

from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.io.postgres.grants import Use
from rota.version import PREVIOUS_PROGRAM, PREVIOUS_RELEASE
from tests.integration.contrib.test_alembic import Project
from tests.integration.io.test_upgrade_paths import Site
from tests.integration.project.reader import Reader, open_reader
from tests.integration.project.roles import current_grants, drop_roles, released_grants
from tests.integration.project.test_grants import PROGRAM
from tests.integration.runners.gateways import Engine, connected, gateway, pair
from tests.old_schemas import VERSIONS, last_migration, released_sql

PRIVATE_FUNCTIONS = "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;"
# What each role may do, however it got the privilege.
PRIVILEGES = """
    SELECT concat_ws(' ', rolname, privilege, relname)
    FROM pg_roles AS r, pg_class AS c, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege
    WHERE rolname ^@ 'past_' AND relnamespace = 'rota'::regnamespace AND has_table_privilege(r.oid, c.oid, privilege)
    UNION
    SELECT concat_ws(' ', rolname, 'EXECUTE', proname) FROM pg_roles AS r, pg_proc AS p
    WHERE rolname ^@ 'past_' AND pronamespace = 'rota'::regnamespace AND has_function_privilege(r.oid, p.oid, 'EXECUTE')
"""
REVISION = """
import rota
from alembic import op

revision, down_revision = "own", "old"


def upgrade():
    op.execute({grants!r})
    rota.App().sync.schedules.set("nightly", "report", cron="0 3 * * *", conn=op.get_bind())
"""


@pytest.fixture
def conn(dsn):
    with psycopg.connect(dsn, autocommit=True) as conn:
        yield conn
        conn.execute(drop_roles("past"))


def upgrade(to=None, **options):
    return "\n".join(migrate.statements("rota", grants_to=to, **options))


def privileges_after(conn, *history):
    with conn.transaction(force_rollback=True):
        for text in history:
            conn.execute(text)
        return {line for (line,) in conn.execute(PRIVILEGES)}


def of_role(role, privileges):
    return {line for line in privileges if line.startswith(f"past_{role} ")}


def start(role):
    return f"SET ROLE past_{role}; SELECT rota.complete_grants(); RESET ROLE;"


def as_role(dsn, role):
    return dsn.replace("//rota@", f"//past_{role}@")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("version", "setup"),
    [(version, setup) for version in VERSIONS for setup in ("", PRIVATE_FUNCTIONS)],
)
def test_old_grants_give_a_new_database_the_privileges_of_an_upgraded_one(conn, version, setup):
    grants, number = released_grants(version, "past"), last_migration(version)
    upgraded = privileges_after(conn, setup, released_sql(version), grants, upgrade())
    assert "past_worker INSERT queue_pauses" in upgraded
    assert privileges_after(conn, setup, upgrade(number), grants, upgrade()) == upgraded
    replayed = privileges_after(conn, setup, upgrade(), grants, start("worker"))
    assert of_role("worker", replayed) == of_role("worker", upgraded)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("version", "setup"),
    [
        ("0.3.0", "REVOKE ALL ON ALL ROUTINES IN SCHEMA rota FROM PUBLIC;"),
        *((version, "") for version in VERSIONS),
    ],
)
def test_jobs_run_with_the_grants_of_an_earlier_manual(conn, dsn, tmp_path, psql, *, version, setup):
    asyncio.run(migrate.up(Target(dsn)))
    conn.execute(setup + released_grants(version, "past"))
    for scope in ("open", "queued", "forever", "replace", "merge", "debounce") * 2:
        job = f"""'greet', '{{"name": "Ada"}}', dedupe_key => 'ada', dedupe_scope => '{scope}'"""
        psql(as_role(dsn, "enqueuer"), f"SELECT rota.enqueue({job})")
    with open_reader(tmp_path, as_role(dsn, "worker")) as worker:
        (tmp_path / "greet.py").write_text(PROGRAM)
        worker.start_worker("rota worker greet:app")
        worker.settle()
    assert Reader(tmp_path, as_role(dsn, "reader")).run("rota top --once")
    assert conn.execute("SELECT state, result FROM rota.jobs").fetchall() == [("done", "Ada")] * 3


def test_a_revision_between_two_old_ones_can_use_the_installed_release(conn, dsn, tmp_path, default_server):
    project = Project(tmp_path, Site(default_server, dsn, "rota"))
    project.add("old", None, 50)
    grants = "CREATE ROLE past_writer; GRANT INSERT ON rota.tries TO past_writer"
    (project.folder / "versions/own.py").write_text(REVISION.format(grants=grants))
    project.add("new", "own", 74)
    command.upgrade(project.config, "head")
    assert conn.execute("SELECT kind FROM rota.schedules").fetchall() == [("report",)]
    inserts = {line for line in privileges_after(conn) if "INSERT" in line}
    tables = ("tries", "pending_successes", "priority_requests", "replace_requests")
    assert inserts == {f"past_writer INSERT {name}" for name in tables}


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("version", VERSIONS)
async def test_a_gateway_runs_jobs_with_the_grants_of_an_earlier_manual(conn, dsn, version):
    conn.execute(upgrade(is_new=True) + released_grants(version, "past"))
    async with gateway(as_role(dsn, "gateway")) as replica, Engine(replica) as engine:
        device = await pair(replica, engine)
        async with connected(replica, device.auth()) as runner:
            job = await engine.create()
            await runner.of_job("complete", await runner.take(), outcome="succeeded")
            await engine.until(job, "Succeeded")


async def test_old_grants_are_completed_once_and_only_for_a_caller_that_claims_jobs(conn, dsn):
    conn.execute(upgrade(is_new=True) + released_grants("0.1.0", "past"))
    conn.execute("GRANT SELECT ON ALL TABLES IN SCHEMA rota TO past_worker")
    conn.execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA rota TO past_worker")
    conn.execute("CREATE ROLE past_member LOGIN IN ROLE past_worker, past_reader")
    before = privileges_after(conn)
    await migrate.require_current(Target(dsn))
    assert await migrate.up(Target(as_role(dsn, "reader"))) == await migrate.up(Target(dsn)) == []
    assert privileges_after(conn, start("reader"), start("enqueuer")) == before

    await asyncio.gather(*(migrate.require_current(Target(as_role(dsn, "member"))) for _ in range(4)))
    added = privileges_after(conn) - before
    assert {f"past_worker INSERT {table}" for table in ("steps", "key_holds", "queue_pauses")} <= added
    assert added == of_role("worker", added) | of_role("member", added)
    for role, privilege, table in map(str.split, of_role("worker", added)):
        conn.execute(f"REVOKE {privilege} ON rota.{table} FROM {role}")
    assert privileges_after(conn, start("member"), start("worker"), upgrade()) == before


@pytest.mark.ci
def test_a_privilege_that_is_revoked_before_the_first_start_stays_revoked(conn):
    conn.execute(upgrade(26, is_new=True) + current_grants("past"))
    tables = "rota.messages, rota.key_holds, rota.celery_messages, rota.celery_subscriptions"
    conn.execute(f"REVOKE ALL ON {tables} FROM past_worker, past_reader, past_enqueuer")
    assert privileges_after(conn, *map(start, Use)) == privileges_after(conn, upgrade()) == privileges_after(conn)

    conn.execute(upgrade() + released_grants("0.3.0", "past_old"))
    conn.execute("REVOKE ALL ON rota.messages, rota.key_holds FROM past_old_worker")
    tables = {line.split()[2] for line in of_role("old_worker", privileges_after(conn, start("old_worker")))}
    assert tables & {"messages", "key_holds", "queue_pauses"} == {"queue_pauses"}


@pytest.mark.ci
def test_the_command_grants_all_that_the_last_release_did(conn):
    conn.execute(PRIVATE_FUNCTIONS + upgrade(PREVIOUS_PROGRAM, is_new=True))
    upgraded = privileges_after(conn, released_grants(PREVIOUS_RELEASE, "past"), upgrade())
    assert privileges_after(conn, current_grants("past")) == upgraded
