"""Counts and charts come from summaries, and equal a plain count whatever happens to the jobs."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from random import Random

import psycopg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.queue.monitor.io import statistics
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.statistics import Statistics
from rota.queue.monitor.overview import EVERYTHING, Viewer
from rota.queue.monitor.series import STEPS, Span
from tests.old_schemas import released_sql
from tests.pruning import pruner_of

VIEWERS = (EVERYTHING, Viewer("acme"), Viewer("all"), Viewer("nobody"))
ADD = """
    INSERT INTO rota.ended_jobs (id, created_at, run_after, started_at, finished_at, lease_epoch, priority, tries,
                                 place, payload, kind, tenant, state)
    SELECT gen_random_uuid(), at - interval '9 s', at - interval '5 s', at - interval '2 s', at, 1, 0, 1, 'worker',
           '{}', ('{mail,film}'::text[])[1 + mod(n, 2)], ('{acme,all,NULL}'::text[])[1 + mod(n, 3)],
           ('{done,done,done,failed,cancelled}'::text[])[1 + mod(n, 5)]
    FROM generate_series(0, %(jobs)s - 1) AS n, LATERAL (SELECT now() - %(ago)s - n * %(apart)s) AS t (at)
"""


def add(conn: psycopg.Connection, jobs: int = 30, *, ago_s: float = 600, apart_s: float = 1) -> None:
    """Adds ended jobs of two kinds, two tenants and none. Each waited 3 seconds and ran for 2."""
    conn.execute(ADD, {"jobs": jobs, "ago": timedelta(seconds=ago_s), "apart": timedelta(seconds=apart_s)})


@pytest.fixture
def conn(any_migrated_dsn: str) -> Iterator[psycopg.Connection]:
    with psycopg.connect(any_migrated_dsn, autocommit=True) as connection:
        yield connection


@pytest.fixture
async def database(any_migrated_dsn: str) -> AsyncIterator[Database]:
    database = Database(Target(any_migrated_dsn), size=2)
    yield database
    await database.stop()


async def assert_exact(database: Database, conn: psycopg.Connection) -> None:
    jobs = conn.execute("SELECT kind, state, tenant FROM rota.jobs").fetchall()
    for viewer in VIEWERS:
        expected = Counter(job[:2] for job in jobs if viewer.tenant is None or job[2] in (None, viewer.tenant))
        counts = await MonitorQueries(database).counts(ended=True, viewer=viewer)
        assert {(one.kind, one.state): one.count for one in counts} == expected, viewer


def rolled_up(conn: psycopg.Connection) -> int:
    return conn.execute("SELECT coalesce(sum(jobs), 0) FROM rota.ended_counts WHERE scope = 'all'").fetchone()[0]


CHANGES = {
    "delete": "DELETE FROM rota.ended_jobs WHERE kind = 'mail'",
    "update": "UPDATE rota.ended_jobs SET state = 'expired', tenant = 'acme' WHERE kind = 'film'",
    "move forward": "UPDATE rota.ended_jobs SET finished_at = now() + interval '1 hour' WHERE kind = 'mail'",
    "move back": "UPDATE rota.ended_jobs SET finished_at = now() - interval '9 days'",
    "infinite times": "UPDATE rota.ended_jobs SET finished_at = '-infinity', run_after = '-infinity', "
    "created_at = '-infinity', started_at = 'infinity' WHERE kind = 'mail'",
    "truncate": "TRUNCATE rota.ended_jobs",
    "flush": "DELETE FROM rota.ended_jobs; DELETE FROM rota.rollup; DELETE FROM rota.ended_counts; "
    "DELETE FROM rota.ended_series; DELETE FROM rota.ended_changes",
    "recount": "UPDATE rota.ended_counts SET jobs = 999; DELETE FROM rota.rollup",
}


@pytest.mark.ci
@pytest.mark.parametrize("change", CHANGES)
async def test_counts_follow_changes_by_hand(database: Database, conn: psycopg.Connection, change: str) -> None:
    add(conn)
    await Statistics(database).roll_up()
    assert rolled_up(conn) == 30
    add(conn, ago_s=-60)
    conn.execute(CHANGES[change])
    for _ in range(2):
        await assert_exact(database, conn)
        add(conn, 7)
        await assert_exact(database, conn)
        await Statistics(database).roll_up()
    await assert_exact(database, conn)
    assert conn.execute("SELECT count(*) FROM rota.ended_changes").fetchone() == (0,)


async def test_counts_follow_retry_cancel_and_retention(database: Database, conn: psycopg.Connection) -> None:
    store = Store(database)
    add(conn, 60, apart_s=60)
    await Statistics(database).roll_up()
    failed = conn.execute("SELECT id FROM rota.jobs WHERE state = 'failed' AND kind = 'mail' ORDER BY id")
    retried = [job_id for (job_id,) in failed]
    await store._retry_jobs(retried)
    await assert_exact(database, conn)
    await store.cancel(retried[:3], reason="No")
    await assert_exact(database, conn)
    assert await pruner_of(store, 1800).prune() > 30
    await assert_exact(database, conn)
    assert conn.execute("SELECT count(*) FROM rota.ended_changes").fetchone() == (0,)


async def test_a_worker_charts_jobs_before_it_prunes_them(database: Database, conn: psycopg.Connection) -> None:
    add(conn)
    assert await pruner_of(Store(database), 1).prune() == 30
    assert sum(point.done for point in (await MonitorQueries(database).series(Span.HOUR)).points) == 18
    assert conn.execute("SELECT count(*) FROM rota.ended_counts").fetchone() == (0,)


async def test_retention_and_counts_work_while_the_rollup_fails(
    database: Database, conn: psycopg.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(statistics, "UNCOUNTED_MAX", 2)
    add(conn, 60, apart_s=60)
    conn.execute("DROP FUNCTION rota.add_to_rollup")
    assert await pruner_of(Store(database), 1800).prune() > 30
    await assert_exact(database, conn)


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
async def test_late_commits_are_counted(
    database: Database, conn: psycopg.Connection, any_migrated_dsn: str, isolation: str
) -> None:
    with psycopg.connect(any_migrated_dsn) as early, psycopg.connect(any_migrated_dsn) as late:
        for one in (early, late):
            one.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}; SELECT 1")
        add(conn)
        add(early, 5)
        await Statistics(database).roll_up()
        await assert_exact(database, conn)
        add(late, 11)
        early.commit()
        await Statistics(database).roll_up()
        assert rolled_up(conn) == 35, "a transaction that began to write later does not hold the rollup back"
        late.commit()
    await assert_exact(database, conn)


async def test_counts_are_exact_between_small_steps(database: Database, conn: psycopg.Connection) -> None:
    add(conn, 40)
    add(conn, 10, apart_s=0)
    steps = 0
    while conn.execute("SELECT rota.roll_up(8)").fetchone()[0]:
        steps += 1
        if steps == 2:
            add(conn, 20, apart_s=2)
            conn.execute("DELETE FROM rota.ended_jobs WHERE state = 'cancelled'")
        await assert_exact(database, conn)
    assert steps > 5 and rolled_up(conn) == 56


@pytest.mark.soak
async def test_concurrent_writers_and_rollups_lose_nothing(
    database: Database, conn: psycopg.Connection, any_migrated_dsn: str
) -> None:
    def write(seed: int) -> None:
        random = Random(seed)
        with psycopg.connect(any_migrated_dsn) as own:
            for _ in range(60):
                add(own, 5, ago_s=random.uniform(0, 2), apart_s=0.1)
                own.execute("SELECT pg_sleep(%s)", [random.uniform(0, 0.04)])
                own.execute(
                    "DELETE FROM rota.ended_jobs WHERE id IN "
                    "(SELECT id FROM rota.ended_jobs ORDER BY random() LIMIT 2 FOR UPDATE SKIP LOCKED)"
                )
                own.rollback() if random.random() < 0.1 else own.commit()

    writers = asyncio.gather(*(asyncio.to_thread(write, seed) for seed in range(3)))
    while not writers.done():
        await asyncio.gather(Statistics(database).roll_up(), Statistics(database).roll_up(), asyncio.sleep(0.02))
    await writers
    await Statistics(database).roll_up()
    assert rolled_up(conn) > 0
    await assert_exact(database, conn)


@pytest.mark.soak
async def test_a_reader_rolls_up_the_history_of_an_upgrade(dsn: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(statistics, "UNCOUNTED_MAX", 10)
    monkeypatch.setattr(statistics, "ROLLUP_ROWS", 8)
    database = Database(Target(dsn), size=1)
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(released_sql("0.1.0"))
        add(conn)
        await migrate.up(database.target)
        try:
            await assert_exact(database, conn)
        finally:
            await database.stop()
        assert rolled_up(conn) == 30


async def test_the_rollup_starts_over_after_the_clock_was_set_back(
    database: Database, conn: psycopg.Connection
) -> None:
    add(conn)
    await Statistics(database).roll_up()
    conn.execute(
        "UPDATE rota.rollup SET counted_before = goal + '1 day', goal = goal + '1 day';"
        "SELECT setval('rota.rollup_watermark', date_part('epoch', goal)::bigint) FROM rota.rollup"
    )
    add(conn, ago_s=0)
    await assert_exact(database, conn)
    await Statistics(database).roll_up()
    await assert_exact(database, conn)
    add(conn, ago_s=0, apart_s=0)
    assert conn.execute("SELECT count(*) FROM rota.ended_changes").fetchone() == (0,)


@pytest.mark.ci
@pytest.mark.parametrize("span", Span)
async def test_charts_are_the_same_before_and_after_a_rollup(
    database: Database, conn: psycopg.Connection, span: Span
) -> None:
    step_s, length = STEPS[span]

    async def check() -> None:
        jobs = conn.execute("SELECT finished_at, kind, state, tenant FROM rota.ended_jobs").fetchall()
        for viewer, kind in ((EVERYTHING, None), (Viewer("acme"), None), (Viewer("acme"), "mail")):
            points = (await MonitorQueries(database).series(span, viewer=viewer, kind=kind)).points
            assert [(point.at - points[0].at).total_seconds() for point in points] == [
                *range(0, length * step_s, step_s)
            ]
            assert any(point.done for point in points[:5]) and any(point.failed for point in points)
            for point in points:
                states = [
                    state
                    for at, of_kind, state, tenant in jobs
                    if 0 <= (at - point.at).total_seconds() < step_s
                    and kind in (None, of_kind)
                    and (viewer.tenant is None or tenant in (None, viewer.tenant))
                ]
                assert (point.done, point.failed) == (states.count("done"), states.count("failed"))
                assert point.wait_s == (pytest.approx(3) if states else None)
                assert point.run_s == (pytest.approx(2) if point.done else None)

    add(conn, 300, ago_s=0, apart_s=step_s * length / 250)
    await check()
    await Statistics(database).roll_up()
    await check()
    add(conn, 20, ago_s=step_s * 3)
    await check()
    await Statistics(database).roll_up()
    await check()


def enqueue(conn: psycopg.Connection, jobs: int, tenant: str | None, delay_s: float = 0) -> None:
    conn.execute(
        "SELECT rota.enqueue('mail', tenant => %s, delay_s => %s) FROM generate_series(1, %s)", [tenant, delay_s, jobs]
    )


async def test_a_long_queue_is_counted_once_for_all_readers(
    database: Database, conn: psycopg.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 10)
    queries = MonitorQueries(database)
    enqueue(conn, 6, "acme")
    enqueue(conn, 4, None, delay_s=600)
    assert (await queries.overview(EVERYTHING)).plain()["jobs"] == [{"kind": "mail", "state": "queued", "count": 10}]

    enqueue(conn, 5, "bolt")
    (first,) = await queries.counts(ended=False)
    assert (first.count, first.due) == (15, 11) and first.as_of is not None and first.oldest_due_s > 0
    conn.execute("UPDATE rota.queued_counts SET recount_at = now() + interval '1 hour'")
    enqueue(conn, 1, "acme")
    conn.execute("UPDATE rota.open_jobs SET state = 'leased' WHERE tenant = 'bolt'")
    counts = await queries.counts(ended=False)
    assert [(one.state, one.count, one.as_of) for one in counts] == [
        (State.QUEUED, 15, first.as_of),
        (State.LEASED, 5, None),
    ]
    assert (await queries.overview(Viewer("acme"))).plain()["jobs"] == [
        {"kind": "mail", "state": "queued", "count": 10, "as_of": first.as_of.isoformat()}
    ]
    (others,) = await queries.counts(ended=False, viewer=Viewer("nobody"))
    assert (others.count, others.due, others.oldest_due_s) == (4, 0, None)

    conn.execute("UPDATE rota.queued_counts SET recount_at = counted_at")
    renewals = []
    assert (await MonitorQueries(database, spawn=renewals.append).counts(ended=False))[0] == first
    await asyncio.gather(*renewals)
    assert conn.execute("SELECT jobs FROM rota.queued_counts WHERE scope = 'all'").fetchone() == (11,)
    conn.execute("UPDATE rota.queued_counts SET recount_at = counted_at, jobs = 0")
    renewed = (await queries.counts(ended=False))[0]
    assert renewed.count == 11 and renewed.as_of > first.as_of
    conn.execute("DELETE FROM rota.open_jobs WHERE tenant = 'acme'")
    await assert_exact(database, conn)


async def test_workers_renew_a_slow_count_so_that_commands_do_not_wait(database, conn, monkeypatch):
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 2)
    queries = MonitorQueries(database)
    pruner = pruner_of(Store(database), 1e6)
    backdate = "UPDATE rota.queued_counts SET counted_at = now() - %s, recount_at = now() - interval '1 second'"

    async def counted():
        return (await queries.counts(ended=False))[0].count

    enqueue(conn, 5, "acme")
    await pruner.prune()
    enqueue(conn, 1, "acme")
    conn.execute(backdate, [timedelta(seconds=40)])
    assert await counted() == 5
    await pruner.prune()
    assert await counted() == 6
    enqueue(conn, 1, "acme")
    conn.execute(backdate, [timedelta(seconds=121)])
    assert await counted() == 7


@pytest.mark.parametrize(("age_s", "expected"), [(120, 5), (601, 6)])
async def test_workers_seldom_renew_a_quick_count(database, conn, monkeypatch, age_s, expected):
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 2)
    pruner = pruner_of(Store(database), 1e6)
    enqueue(conn, 5, "acme")
    await pruner.prune()
    enqueue(conn, 1, "acme")
    conn.execute(
        "UPDATE rota.queued_counts SET counted_at = now() - %s, recount_at = now() - %s",
        [timedelta(seconds=age_s), timedelta(seconds=age_s - 2)],
    )
    await pruner.prune()
    assert conn.execute("SELECT jobs FROM rota.queued_counts WHERE scope = 'all'").fetchone() == (expected,)


@pytest.mark.parametrize("limited", ["read-only", "no grants on the summaries"])
async def test_a_limited_role_gets_exact_counts(
    database: Database, conn: psycopg.Connection, any_migrated_dsn: str, monkeypatch: pytest.MonkeyPatch, limited: str
) -> None:
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 2)
    monkeypatch.setattr(statistics, "UNCOUNTED_MAX", 2)
    monkeypatch.setattr(statistics, "ROLLUP_EVERY_S", 0)
    add(conn)
    await Statistics(database).roll_up()
    enqueue(conn, 5, "acme")
    role = f"limited_{conn.info.dbname}"
    conn.execute(
        f"CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA rota TO {role};"
        f"GRANT SELECT, INSERT, DELETE ON rota.open_jobs, rota.ended_jobs TO {role}"
    )
    dsn = any_migrated_dsn.replace("//rota@", f"//{role}@")
    reader = Database(Target(dsn), size=1)
    try:
        with psycopg.connect(dsn, autocommit=True) as own:
            add(own)
            own.execute("DELETE FROM rota.ended_jobs WHERE kind = 'film'")
        if limited == "read-only":
            conn.execute(f"GRANT pg_read_all_data TO {role}; ALTER ROLE {role} SET default_transaction_read_only = on")
        await assert_exact(reader, conn)
    finally:
        await reader.stop()
        conn.execute(f"DROP OWNED BY {role}; DROP ROLE {role}")
    await assert_exact(database, conn)
