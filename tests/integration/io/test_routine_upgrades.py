"""An upgrade installs changed routines with its last migration, drops the retired ones, and keeps the user's."""

import asyncio
from dataclasses import replace

import psycopg
import pytest

from rota.errors import SchemaError
from rota.io.postgres import migrate, migration_sql, schema_source
from rota.io.postgres.database import Target
from rota.io.postgres.upgrade import Options
from tests.integration.io.test_online_upgrade import connected
from tests.integration.programs import WAIT_S
from tests.old_schemas import install_release

STEPS = migrate.migrations("rota")
# Replacing an object writes a new version of its row.
VERSIONS = """
    SELECT tgname, xmin::text FROM pg_trigger
    UNION ALL SELECT ev_class::regclass::text, xmin::text FROM pg_rewrite"""
CHANGES = {
    "may_notify": ("NOT IN", "IN"),
    "deliver_signal": ("EXECUTE FUNCTION", "EXECUTE PROCEDURE"),
    "check_signal": ("EXECUTE FUNCTION", "EXECUTE PROCEDURE"),
    "runner_credits": ("SELECT", "SELECT ALL"),
}
# Two of the functions have the name of a current or a retired one.
OWN_ROUTINES = """
    CREATE TABLE rota.orders (id integer);
    CREATE FUNCTION rota.enqueue(o rota.orders) RETURNS uuid RETURN gen_random_uuid();
    CREATE FUNCTION rota.put_back(item integer) RETURNS integer RETURN item;
    CREATE FUNCTION rota.note_job() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
        BEGIN INSERT INTO rota.orders VALUES (1); RETURN NULL; END $$;
    CREATE TRIGGER note_job AFTER INSERT ON rota.open_jobs EXECUTE FUNCTION rota.note_job();
    CREATE VIEW rota.backlog AS SELECT kind FROM rota.jobs"""
USE_OWN_ROUTINES = """
    SELECT rota.put_back(7), rota.enqueue(o) IS NOT NULL, kind,
           has_function_privilege('public', 'rota.note_job()', 'EXECUTE')
    FROM rota.orders AS o, rota.backlog"""
ACCESS_TO_ENQUEUE = """
    SELECT proowner::regrole::text, proacl::text FROM pg_proc
    WHERE pronamespace = 'rota'::regnamespace AND proname = 'enqueue'"""


def become_the_next_release(patch):
    edited = [
        replace(each, source=each.source.replace(*CHANGES[each.name], 1)) if each.name in CHANGES else each
        for each in schema_source._read()
    ]
    added = [migrate.Migration(len(STEPS) + n, f"next{n}", "") for n in (1, 2)]
    patch.setattr(schema_source, "_read", lambda: edited)
    patch.setattr(migration_sql, "PREVIOUS_PROGRAM", len(STEPS))
    patch.setattr(migrate, "migrations", lambda _schema: STEPS + added)


async def test_only_changes_are_installed_and_an_older_release_does_not_undo_them(any_migrated_dsn, monkeypatch):
    target, notifies = Target(any_migrated_dsn), []
    with psycopg.connect(target.dsn, autocommit=True) as conn:

        def note(_steps=None):
            notifies.extend(conn.execute("SELECT rota.may_notify()").fetchone())

        before = set(conn.execute(VERSIONS))
        with monkeypatch.context() as patch, psycopg.connect(target.dsn) as writer:
            become_the_next_release(patch)
            writer.execute("SELECT rota.enqueue('work'); SELECT FROM rota.jobs; DELETE FROM rota.ended_jobs")
            await migrate.up(target, Options(timeout_s=0, applied=note))
        assert await migrate.up(target) == []
        conn.execute(migrate.script("rota"))
        note()
        assert notifies == [True, False, False]
        replaced = {name for name, _ in set(conn.execute(VERSIONS)) - before}
        assert replaced == {"deliver_signal", "check_signal", "runner_credits"}


async def test_waiting_for_a_vacuum_before_replacing_a_trigger_blocks_no_writer(migrated_dsn, monkeypatch):
    become_the_next_release(monkeypatch)
    waiting = """
        SELECT mode FROM pg_locks JOIN pg_database AS d ON d.oid = database
        WHERE datname = current_database() AND relation = 'rota.pending_signals'::regclass AND NOT granted"""
    async with asyncio.TaskGroup() as tasks, connected(migrated_dsn) as vacuum, vacuum.transaction():
        await vacuum.execute("LOCK rota.pending_signals IN SHARE UPDATE EXCLUSIVE MODE")
        tasks.create_task(migrate.up(Target(migrated_dsn)))
        async with asyncio.timeout(WAIT_S):
            while not (mode := await vacuum.fetchval(waiting)):
                await asyncio.sleep(0.02)
    assert mode == "ShareUpdateExclusiveLock"


def test_an_older_script_leaves_a_schema_that_a_later_release_has_created(dsn, monkeypatch):
    with psycopg.connect(dsn, autocommit=True) as conn:
        with monkeypatch.context() as patch:
            become_the_next_release(patch)
            asyncio.run(migrate.up(Target(dsn)))
        conn.execute(migrate.script("rota"))
        assert conn.execute("SELECT rota.may_notify()").fetchone() == (False,)


@pytest.mark.parametrize("version", ["0.1.0", pytest.param("0.4.0", marks=pytest.mark.ci)])
async def test_the_users_own_routines_survive(dsn, psql, version):
    install_release(dsn, version)
    psql(dsn, OWN_ROUTINES)
    await migrate.up(Target(dsn))
    psql(dsn, "SELECT rota.enqueue('work', '{}')")
    assert psql(dsn, USE_OWN_ROUTINES) == "7|t|work|t"


async def test_a_function_with_a_new_signature_keeps_its_owner_and_grants(dsn, psql):
    install_release(dsn, "0.1.0")
    psql(
        dsn,
        """
        ALTER FUNCTION rota.enqueue OWNER TO pg_signal_backend;
        REVOKE EXECUTE ON FUNCTION rota.enqueue FROM PUBLIC;
        GRANT EXECUTE ON FUNCTION rota.enqueue TO pg_monitor WITH GRANT OPTION;
        ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO pg_read_all_data""",
    )
    before = psql(dsn, ACCESS_TO_ENQUEUE)
    await migrate.up(Target(dsn))
    assert psql(dsn, ACCESS_TO_ENQUEUE) == before


@pytest.mark.ci
async def test_an_upgrade_undoes_no_revoke(dsn, psql):
    install_release(dsn, "0.2.0")
    psql(dsn, "REVOKE ALL ON rota.rollup_watermark FROM PUBLIC; REVOKE ALL ON ALL ROUTINES IN SCHEMA rota FROM PUBLIC")
    await migrate.up(Target(dsn))
    public = """
        SELECT has_sequence_privilege('public', 'rota.rollup_watermark', 'SELECT'),
               has_function_privilege('public', 'rota.has_dependency_changes'::regproc, 'EXECUTE')"""
    assert psql(dsn, public) == "f|f"


@pytest.mark.ci
async def test_a_view_that_uses_a_retired_function_is_named_and_kept(dsn, psql):
    install_release(dsn, "0.4.0")
    psql(dsn, "CREATE VIEW admitted AS SELECT rota.admit_jobs(now()) IS NULL AS is_null")
    with pytest.raises(SchemaError, match=r"your own objects use: view admitted depends on function .*admit_jobs"):
        await migrate.up(Target(dsn))
    psql(dsn, "DROP VIEW admitted")
    assert await migrate.up(Target(dsn)) == STEPS[-1:]
