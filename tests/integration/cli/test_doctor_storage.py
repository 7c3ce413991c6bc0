"""`rota doctor` finds sequences that lag and bloated indexes, and its advice corrects them."""

import asyncio

import psycopg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.queue.monitor.health import Level, has_findings
from rota.runners.monitor.io.doctor import run_checks
from rota.settings import Settings
from tests.integration.programs import until
from tests.integration.project.test_grants import granted  # noqa: F401

pytestmark = pytest.mark.ci


def checks(dsn, schema="rota"):
    async def run():
        database = Database(Target(dsn, schema=schema), size=1)
        try:
            return [one for one in await run_checks(database, Settings()) if one.about in ("sequences", "indexes")]
        finally:
            await database.stop()

    found = asyncio.run(run())
    assert len(found) >= 2 and not has_findings(found)
    return found


def notes(dsn, schema="rota"):
    return [one for one in checks(dsn, schema) if one.level is not Level.OK]


def follow(dsn, check):
    with psycopg.connect(dsn, autocommit=True) as conn:
        for statement in check.advice.partition("run: ")[2].split(";"):
            conn.execute(statement)


def test_sequences_that_lag_are_corrected(any_dsn, psql):
    asyncio.run(migrate.up(Target(any_dsn, schema="order")))
    audit = """INSERT INTO "order".runner_audit (at, org_id, event) VALUES (now(), 'acme', 'paired')"""
    assert notes(any_dsn, "order") == []
    psql(any_dsn, f'{audit}; SELECT "order".roll_up()')
    assert notes(any_dsn, "order") == []
    psql(any_dsn, "SELECT setval(seqrelid, 1, false) FROM pg_sequence")
    (note,) = notes(any_dsn, "order")
    assert note.words.endswith(': "order".rollup_watermark, "order".runner_audit_id_seq')
    follow(any_dsn, note)
    assert notes(any_dsn, "order") == []
    psql(any_dsn, audit)


def test_a_reader_learns_that_it_cannot_check_every_sequence(granted):  # noqa: F811
    sequences, indexes = checks(granted("rota_reader"))
    assert sequences.words.startswith("1 of ") and sequences.level is indexes.level is Level.OK


@pytest.mark.soak
@pytest.mark.parametrize(("jobs", "key_parts"), [(100_000, 0), (8_000, 25)], ids=["plain", "long keys"])
def test_bloat_is_reported_after_a_spike_but_not_during_it(any_migrated_dsn, psql, jobs, key_parts):
    dsn, size = any_migrated_dsn, "SELECT pg_indexes_size('rota.open_jobs')"
    psql(
        dsn,
        f"""
        INSERT INTO rota.open_jobs (id, kind, payload, dedupe_key, dedupe_scope)
        SELECT gen_random_uuid(), 'mail', to_jsonb(n), key, CASE WHEN key IS NOT NULL THEN 'open' END
        FROM generate_series(1, {jobs}) AS n,
             LATERAL (SELECT string_agg(md5(n || '/' || p), '') AS key
                      FROM generate_series(1, {key_parts}) AS p) AS k""",
    )
    until(lambda: psql(dsn, "SELECT pg_stat_get_live_tuples('rota.open_jobs'::regclass)") != "0", "the statistics")
    assert notes(dsn) == []
    psql(dsn, "ANALYZE rota.open_jobs; SELECT pg_stat_reset()")
    assert notes(dsn) == []
    psql(dsn, "DELETE FROM rota.open_jobs WHERE payload <> '1'")
    (note,) = until(lambda: psql(dsn, "VACUUM ANALYZE rota.open_jobs") or notes(dsn), "a note")
    before = int(psql(dsn, size))
    follow(dsn, note)
    assert int(psql(dsn, size)) < before / 5 and notes(dsn) == []


def test_the_remains_of_an_interrupted_rebuild_are_reported(any_migrated_dsn):
    with psycopg.connect(any_migrated_dsn) as writer, psycopg.connect(any_migrated_dsn, autocommit=True) as conn:
        writer.execute("SELECT rota.enqueue('mail')")
        conn.execute("SET lock_timeout = 50")
        with pytest.raises(psycopg.errors.LockNotAvailable):
            conn.execute("REINDEX INDEX CONCURRENTLY rota.open_jobs_pkey")
    (note,) = notes(any_migrated_dsn)
    follow(any_migrated_dsn, note)
    assert notes(any_migrated_dsn) == []
