"""Only the previous release runs beside this one. An older worker stops an upgrade, and gets no jobs after one."""

import asyncpg
import psycopg
import pytest
from alembic import command

from rota.errors import DatabaseError, SchemaError
from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.io.postgres.upgrade import Options
from rota.version import PREVIOUS_PROGRAM, PREVIOUS_RELEASE
from tests.claims import AS_WORKER
from tests.integration.contrib.test_alembic import Project
from tests.integration.io.test_upgrade_paths import SCHEMA, site  # noqa: F401
from tests.old_schemas import VERSIONS, install_release

# ruff: noqa: F811 - the imported fixture

LAST = migrate.migrations("rota")[-1].number
TOO_OLD = VERSIONS[VERSIONS.index(PREVIOUS_RELEASE) - 1]
CLAIM = "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1 WHERE state = 'queued'"
REGISTER = f"""
    INSERT INTO "{SCHEMA}".servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining,
                                    started_at, seen_at)
    VALUES ('web-1:7:aa', 'web-1', 7, %s, 'default', '', '{{}}', '{{}}', '{{}}', false, now(), now())"""


@pytest.mark.parametrize("version", [pytest.param(VERSIONS[0], marks=pytest.mark.ci), TOO_OLD])
async def test_a_live_worker_of_an_older_release_is_named_and_nothing_changes(site, version, tmp_path, monkeypatch):
    monkeypatch.setenv("ROTA_SCHEMA", SCHEMA)
    site.install(version)
    named = rf"too old .* needs {PREVIOUS_RELEASE} or later: web-1:7:aa \(Rota {version}\)\. Stop them"
    with psycopg.connect(site.dsn, autocommit=True) as conn:
        conn.execute(REGISTER, [version])
        before = site.dump(), await migrate.status(site.target)
        with pytest.raises(SchemaError, match=named):
            await migrate.up(site.target)
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=named), conn.transaction():
            conn.execute("\n".join(migrate.statements(SCHEMA)))
        with pytest.raises(SchemaError, match=named):
            command.upgrade(Project(tmp_path, site).config, "head")
        with pytest.raises(AssertionError, match=f"CommandError: These workers are {named}"):
            site.django()
        assert (site.dump(), await migrate.status(site.target)) == before
        conn.execute(f"""UPDATE "{SCHEMA}".servers SET seen_at = now() - interval '61 seconds'""")
    assert (await migrate.up(site.target))[-1].number == LAST


@pytest.mark.ci
async def test_a_live_worker_of_the_previous_release_is_no_obstacle(site):
    site.install(PREVIOUS_RELEASE)
    with psycopg.connect(site.dsn) as conn:
        conn.execute(REGISTER, [PREVIOUS_RELEASE])
    assert await migrate.up(site.target) == migrate.migrations(SCHEMA)[PREVIOUS_PROGRAM:]


@pytest.mark.ci
async def test_no_earlier_program_may_start_on_a_schema_that_lacks_its_routines(dsn, psql):
    def interrupt(_steps):
        raise DatabaseError("interrupted")

    oldest = "SELECT max(oldest_program) FROM rota.migrations"
    install_release(dsn, "0.1.0")
    with pytest.raises(DatabaseError, match="interrupted"):
        await migrate.up(Target(dsn), Options(applied=interrupt))
    assert psql(dsn, oldest) == str(LAST)
    await migrate.up(Target(dsn))
    assert psql(dsn, oldest) == str(PREVIOUS_PROGRAM)


def test_only_a_gateway_may_claim_without_stating_its_program(migrated_dsn, psql):
    queued = "SELECT place FROM rota.open_jobs WHERE state = 'queued'"
    psql(migrated_dsn, f"SELECT rota.enqueue('work'), rota.enqueue('film', place => 'CloudPool'); {CLAIM}")
    assert psql(migrated_dsn, queued) == "worker"
    psql(migrated_dsn, f"{CLAIM} AND {AS_WORKER}")
    assert psql(migrated_dsn, queued) == ""


@pytest.mark.ci
async def test_jobs_that_were_set_aside_for_an_older_worker_return_to_their_places(dsn):
    install_release(dsn, "0.4.0")
    conn = await asyncpg.connect(dsn)
    await conn.execute("""
        SELECT rota.enqueue_with('work', queue => 'q', run_after => now() - n * interval '1 hour')
        FROM generate_series(1, 3) AS n;
        SELECT rota.enqueue('work');
        SELECT rota.enqueue('paused', tenant => 'acme') FROM generate_series(1, 500);
        INSERT INTO rota.pauses VALUES ('tenant', 'acme', NULL, 'test', now(), now() + interval '1 hour');
        SELECT rota.set_aside_paused('{paused}')""")
    jobs = "SELECT id, run_after, set_aside_due, set_aside_for FROM rota.open_jobs ORDER BY id"
    holds = "SELECT * FROM rota.key_holds ORDER BY id"
    before = await conn.fetch(jobs), await conn.fetch(holds)
    await conn.execute(f"{CLAIM} AND queue = 'q'")
    assert await conn.fetch("SELECT count(set_aside_for), count(set_aside_due) FROM rota.open_jobs") == [(3, 503)]

    await migrate.up(Target(dsn))
    assert (await conn.fetch(jobs), await conn.fetch(holds)) == before
    await conn.close()
