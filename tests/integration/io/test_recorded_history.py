"""What a project has recorded for an earlier release, its revisions and its grants, builds a working database."""

import asyncio

import psycopg
import pytest
from alembic import command

from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from tests.integration.contrib.test_alembic import Project
from tests.integration.io.test_upgrade_paths import Site
from tests.integration.project.reader import Reader, open_reader
from tests.integration.project.roles import current_grants, drop_roles, released_grants
from tests.integration.project.test_grants import PROGRAM
from tests.old_schemas import archived_sql

SCHEMAS = {"0.1.0": 14, "0.2.0": 26, "0.3.0": 50, "0.4.0": 74}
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
    return "\n".join(migrate.statements("rota", last=to, **options))


def privileges_after(conn, *history):
    with conn.transaction(force_rollback=True):
        for text in history:
            conn.execute(text)
        return {line for (line,) in conn.execute(PRIVILEGES)}


def as_role(dsn, role):
    return dsn.replace("//rota@", f"//past_{role}@")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("version", "setup"),
    [*((version, "") for version in SCHEMAS), ("0.3.0", PRIVATE_FUNCTIONS), ("0.4.0", PRIVATE_FUNCTIONS)],
)
def test_old_grants_give_a_new_database_the_privileges_of_an_upgraded_one(conn, version, setup):
    grants, number = released_grants(version, "past"), SCHEMAS[version]
    upgraded = privileges_after(conn, setup, archived_sql(number), grants, upgrade())
    assert "past_worker INSERT queue_pauses" in upgraded
    assert privileges_after(conn, setup, upgrade(number), grants, upgrade()) == upgraded
    start = "SET ROLE past_reader; SELECT rota.complete_grants(); RESET ROLE"
    assert privileges_after(conn, setup, upgrade(), grants, start) == upgraded


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("version", "setup"),
    [("0.3.0", "REVOKE ALL ON ALL ROUTINES IN SCHEMA rota FROM PUBLIC;"), *((version, "") for version in SCHEMAS)],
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
    assert inserts == {"past_writer INSERT tries", "past_writer INSERT pending_successes"}


async def test_a_withheld_grant_stays_withheld_beside_a_role_with_old_grants(conn, dsn):
    await migrate.up(Target(dsn))
    conn.execute(current_grants("past") + "REVOKE SELECT ON rota.messages, rota.stream_items FROM past_reader")
    before = privileges_after(conn)
    conn.execute("CREATE ROLE past_late; GRANT SELECT ON rota.starts, rota.job_logs TO past_late")
    await asyncio.gather(*(migrate.require_current(Target(as_role(dsn, "reader"))) for _ in range(4)))
    assert "past_late SELECT stream_items" in privileges_after(conn)
    assert await migrate.up(Target(as_role(dsn, "reader"))) == await migrate.up(Target(dsn)) == []
    assert {line for line in privileges_after(conn) if "past_late" not in line} == before


@pytest.mark.ci
def test_the_command_grants_all_that_the_last_manual_did(conn):
    conn.execute(PRIVATE_FUNCTIONS + upgrade(is_new=True))
    completed = released_grants("0.4.0", "past") + "; SELECT rota.complete_grants()"
    added = privileges_after(conn, current_grants("past")) ^ privileges_after(conn, completed)
    assert added == {"past_enqueuer SELECT migrations", "past_worker INSERT forever_keys"}
