"""Retention deletes the rows of a large job in parts, and nothing finds half of a job meanwhile."""

import psycopg
import pytest

import rota
from rota.queue.history.retention import Rule
from tests.pruning import pruner_of

ROWS = 50
TABLES = ("stream_items", "job_logs", "tries", "messages", "rejected_values", "dependencies", "steps")
ADD = """
    SET session_replication_role = replica;
    INSERT INTO rota.ended_jobs (id, created_at, run_after, finished_at, lease_epoch, priority, tries, place, payload,
                                 kind, state)
    SELECT gen_random_uuid(), at, at, at, 1, 0, 1, 'worker', '1', kind, 'failed'
    FROM (VALUES ('old', '2000-01-01'), ('old', '2000-01-01'), ('kept', now())) AS j(kind, at);
    CREATE TEMP VIEW numbered AS SELECT id, n FROM rota.ended_jobs, generate_series(1, {rows}) AS n;
    INSERT INTO rota.streams (job_id, items) SELECT id, {rows} FROM rota.ended_jobs;
    INSERT INTO rota.mailboxes SELECT id, {rows} FROM rota.ended_jobs;
    INSERT INTO rota.stream_items (job_id, number, epoch, emitted_at, tries, value)
    SELECT id, n - 1, 1, now(), 1, '1' FROM numbered;
    INSERT INTO rota.job_logs SELECT id, 1, n, now(), 'info', 'line' FROM numbered;
    INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended)
    SELECT id, n, now(), now(), 'worker', 'snoozed' FROM numbered;
    INSERT INTO rota.messages SELECT id, n, now(), 'chat', n::text, '1' FROM numbered;
    INSERT INTO rota.rejected_values SELECT id, n, n, now(), 'message', 'chat', '1', 'No.', '1' FROM numbered;
    INSERT INTO rota.dependencies (job_id, awaited_id, position, type, step, kind, state)
    SELECT id, gen_random_uuid(), n, 'join', '1', 'child', 'done' FROM numbered;
    INSERT INTO rota.steps (job_id, name, number, epoch, type, state, result)
    SELECT id, n::text, n, 1, CASE n WHEN 1 THEN 'join' ELSE 'step' END, 'done', '1' FROM numbered;
    RESET session_replication_role"""
OLD = Rule(None, True, 86_400)


@pytest.fixture
def conn(any_migrated_dsn):
    with psycopg.connect(any_migrated_dsn, autocommit=True) as connection:
        connection.execute(ADD.format(rows=ROWS))
        yield connection


@pytest.fixture
async def app(any_migrated_dsn):
    async with rota.App(settings=rota.Settings(dsn=any_migrated_dsn)) as app:
        yield app


def count(conn, *tables):
    return sum(conn.execute(f"SELECT count(*) FROM rota.{table}").fetchone()[0] for table in tables)


def ids(conn, kind):
    return [job for (job,) in conn.execute("SELECT id FROM rota.jobs WHERE kind = %s ORDER BY id", [kind])]


def assert_only_the_kept_job_is_left(conn):
    (kept,) = ids(conn, "kept")
    for table in TABLES:
        assert conn.execute(f"SELECT job_id, count(*) FROM rota.{table} GROUP BY 1").fetchall() == [(kept, ROWS)]
    assert count(conn, "deleted_jobs") == 0


async def assert_is_gone(app, job):
    for call in (app.steps(job), app.result(job), app.signal(job, "2"), app.send(job, "chat", 1)):
        with pytest.raises(rota.JobNotFound):
            await call
    with pytest.raises(rota.JobNotFound):
        await anext(aiter(app.stream(job)))
    with pytest.raises(rota.JobNotFound):
        await (await app._store()).retry(job)


async def test_a_job_is_gone_at_once_and_its_rows_follow_in_parts(app, conn):
    old, before = ids(conn, "old"), count(conn, *TABLES)
    assert (await (await app._store()).prune(OLD, rows_max=35)).removed == 2
    while count(conn, "deleted_jobs"):
        left = count(conn, *TABLES)
        assert 0 < before - left <= 35
        await assert_is_gone(app, old[0])
        conn.execute("SELECT rota.delete_leftovers(35)")
        before = left
    assert_only_the_kept_job_is_left(conn)


async def test_any_other_deletion_leaves_nothing(app, conn):
    store = await app._store()
    assert (await store.prune(OLD, limit=1, rows_max=ROWS * len(TABLES) + 1)).removed == 1
    await store.database.fetch("DELETE FROM rota.ended_jobs WHERE kind = 'old'")
    assert_only_the_kept_job_is_left(conn)


async def test_a_job_that_is_restored_keeps_its_rows(app, conn):
    conn.execute("INSERT INTO rota.deleted_jobs SELECT id FROM rota.jobs WHERE kind = 'kept'")
    await pruner_of(await app._store(), 86_400).prune()
    assert_only_the_kept_job_is_left(conn)


async def test_a_round_finishes_although_no_statement_can_delete_a_whole_job(app, conn, monkeypatch):
    monkeypatch.setattr("rota.worker.io.pruner.ROWS_PER_JOB", 20)
    conn.execute("""
        CREATE FUNCTION time_out() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF (SELECT count(*) FROM deleted) > 30 THEN RAISE query_canceled; END IF;
            RETURN NULL;
        END $$;
        CREATE TRIGGER time_out AFTER DELETE ON rota.stream_items REFERENCING OLD TABLE AS deleted
        FOR EACH STATEMENT EXECUTE FUNCTION time_out()""")
    assert await pruner_of(await app._store(), 86_400).prune() == 2
    assert_only_the_kept_job_is_left(conn)
