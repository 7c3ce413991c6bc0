"""An upgrade installs changed routines with its last migration, and refuses to leave a live worker behind."""

import asyncio
from dataclasses import replace

import psycopg
import pytest

from rota.errors import SchemaError
from rota.io.postgres import migrate, schema_source
from rota.io.postgres.database import Target
from rota.io.postgres.upgrade import Options
from tests.old_schemas import install_archived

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
REGISTER = """
    INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining,
                              started_at, seen_at)
    VALUES ('web-1:7:aa', 'web-1', 7, '0.3.0', 'default', '', '{}', '{}', '{}', false, now(), now())"""


def become_the_next_release(patch):
    edited = [
        replace(each, text=each.text.replace(*CHANGES[each.name], 1)) if each.name in CHANGES else each
        for each in schema_source._read()
    ]
    added = [migrate.Migration(len(STEPS) + n, f"next{n}", f"-- oldest program: {len(STEPS)}") for n in (1, 2)]
    patch.setattr(schema_source, "_read", lambda: edited)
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


def test_an_older_script_leaves_a_schema_that_a_later_release_has_created(dsn, monkeypatch):
    with psycopg.connect(dsn, autocommit=True) as conn:
        with monkeypatch.context() as patch:
            become_the_next_release(patch)
            asyncio.run(migrate.up(Target(dsn)))
        conn.execute(migrate.script("rota"))
        assert conn.execute("SELECT rota.may_notify()").fetchone() == (False,)


@pytest.mark.ci
async def test_a_live_worker_of_two_releases_ago_is_named_and_nothing_changes(dsn):
    install_archived(dsn, 50)
    named = r"too old .*: web-1:7:aa \(Rota 0\.3\.0\)\. Stop them"
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(REGISTER)
        with pytest.raises(SchemaError, match=named):
            await migrate.up(Target(dsn))
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=named), conn.transaction():
            conn.execute("\n".join(migrate.statements("rota")))
        assert conn.execute("SELECT max(number) FROM rota.migrations").fetchone() == (50,)
        conn.execute("UPDATE rota.servers SET seen_at = now() - interval '61 seconds'")
    assert await migrate.up(Target(dsn)) == STEPS[50:]
