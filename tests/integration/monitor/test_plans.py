"""Counts, charts and searches read few rows, however many jobs there are and whatever the statistics say."""

from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime, timedelta
from uuid import UUID

import psycopg
import pytest

from rota.io.postgres.database import Connection, Database, Target
from rota.queue.io.statements import queue_sql
from rota.queue.job import State
from rota.queue.monitor.error_groups import ErrorFilter
from rota.queue.monitor.io import statistics
from rota.queue.monitor.io.error_groups import ErrorGroups
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.search import JobSearch, WorkflowSearch
from rota.queue.monitor.overview import EVERYTHING, Viewer
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.monitor.series import Span
from tests.pages import ROOT, blocks_of
from tests.postgres_servers import Server

pytestmark = pytest.mark.ci

ROWS_MAX = 10_000
"""Each table has 20,000 jobs. A search for rare jobs first tries the newest 2,600 of each."""
TINY = Viewer("tiny")
ADD = """
    CREATE TEMPORARY TABLE made AS
    SELECT n, (rota.uuid_v7_head(at, 0) || rota.uuid_v7_tail())::uuid AS id, at,
           CASE WHEN n <= 4 THEN 'rare' ELSE 'mail' END AS kind,
           CASE WHEN n <= 2 THEN NULL WHEN n IN (5, 6) THEN 'tiny' ELSE 'acme' END AS tenant
    FROM generate_series(1, 40000) AS n, LATERAL (SELECT now() - (40100 - n) * interval '10 s') AS t (at);
    INSERT INTO rota.open_jobs (id, created_at, run_after, kind, tenant, payload)
    SELECT id, at, at, kind, tenant, '{}' FROM made WHERE mod(n, 2) = 0;
    INSERT INTO rota.ended_jobs (id, created_at, run_after, started_at, finished_at, kind, tenant, payload, state,
                                 place, lease_epoch, priority, tries)
    SELECT id, at, at, at, at, kind, tenant, '{}', CASE WHEN n < 60 THEN 'failed' ELSE 'done' END, 'worker', 1, 0, 1
    FROM made WHERE mod(n, 2) = 1;
    INSERT INTO rota.steps (job_id, name, number, type, state)
    SELECT id, number, number, 'step', 'done' FROM made, generate_series(1, 3) AS number WHERE n <= 4000
"""
READ = """
    SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class
    WHERE relnamespace = 'rota'::regnamespace AND relkind IN ('r', 'i')
"""


class CountingDatabase(Database):
    """Counts the table rows and index entries that its statements read."""

    rows_read = 0

    async def fetch(self, text: str, *args, conn: Connection | None = None) -> list:
        async with self.transaction() as own:
            before = await own.fetchval(READ)
            rows = await own.fetch(text, *args)
            self.rows_read += await own.fetchval(READ) - before
        return rows


@pytest.fixture(scope="module", params=["never analyzed", "analyzed"])
def filled_dsn(server: Server, request: pytest.FixtureRequest) -> Iterator[str]:
    """One kind and one tenant have nearly all jobs, so their indexes look useless. The rare jobs are the oldest."""
    with server.database(template=server.template()) as dsn:
        with psycopg.connect(dsn, autocommit=True) as conn:
            for table in ("open_jobs", "ended_jobs"):
                conn.execute(f"ALTER TABLE rota.{table} SET (autovacuum_enabled = false)")
            conn.execute(ADD)
            conn.execute("SELECT rota.roll_up(), rota.count_queued()")
            conn.execute("UPDATE rota.queued_counts SET recount_at = 'infinity'")
            if request.param == "analyzed":
                conn.execute("ANALYZE")
        yield dsn


@pytest.fixture
async def database(filled_dsn: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[CountingDatabase]:
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 100)
    monkeypatch.setattr("rota.queue.monitor.io.search.EXAMINED_MAX", 1000)
    database = CountingDatabase(Target(filled_dsn), size=1)
    yield database
    await database.stop()


async def test_searches_read_few_rows(database: CountingDatabase) -> None:
    days_ago = datetime.now(UTC) - timedelta(days=4)
    for viewer, wanted, found in [
        (EVERYTHING, SearchFilter(), 50),
        (EVERYTHING, SearchFilter(kinds=("rare",)), 4),
        (EVERYTHING, SearchFilter(kinds=("mail",), states=(State.FAILED,)), 28),
        (EVERYTHING, SearchFilter(states=(State.CANCELLED, State.LEASED)), 0),
        (EVERYTHING, SearchFilter(tenant="tiny"), 2),
        (EVERYTHING, SearchFilter(tenant="acme", kinds=("rare",)), 2),
        (EVERYTHING, SearchFilter(until=days_ago), 50),
        (EVERYTHING, SearchFilter(since=datetime.now(UTC)), 0),
        (EVERYTHING, SearchFilter(batch_id=UUID(int=1)), 0),
        (EVERYTHING, SearchFilter(parent_id=UUID(int=1)), 0),
        (TINY, SearchFilter(), 4),
    ]:
        database.rows_read = 0
        page = await JobSearch(database, viewer).page(wanted)
        assert (len(page.jobs), page.partial) == (found, False), wanted
        assert 0 < database.rows_read < ROWS_MAX, wanted


async def test_workflows_are_found_behind_many_other_jobs(database: CountingDatabase) -> None:
    for wanted, found in [(SearchFilter(), 50), (SearchFilter(kinds=("rare",)), 4)]:
        database.rows_read = 0
        page = await WorkflowSearch(database, EVERYTHING).page(wanted)
        assert (len(page.jobs), page.partial) == (found, False), wanted
        assert database.rows_read < ROWS_MAX, wanted


async def test_the_manuals_index_serves_a_search_by_metadata(migrated_dsn: str) -> None:
    (index,) = (one.text for one in blocks_of(ROOT / "docs/guide/managing-jobs.md") if "USING gin" in one.text)
    database = CountingDatabase(Target(migrated_dsn), size=1)
    wanted = SearchFilter(metadata=(PayloadMatch.parse("org=a"), PayloadMatch.parse("user=3")))
    try:
        await database.fetch(
            "INSERT INTO rota.ended_jobs (id, created_at, run_after, finished_at, kind, payload, state, place, "
            "lease_epoch, priority, tries, trace) "
            "SELECT lpad(to_hex(n), 32, '0')::uuid, now(), now(), now(), 'mail', '{}', 'done', 'worker', 1, 0, 1, "
            'chr(10) || CASE n WHEN 1 THEN \'not JSON\' WHEN 2 THEN \'{"org": "a", "user": "3"}\' '
            "ELSE jsonb_build_object('org', 'a', 'user', n)::text END FROM generate_series(1, 1000) AS n"
        )
        search = JobSearch(database, EVERYTHING)
        assert (await search.page(wanted, examined_max=100)).partial
        await database.fetch(index)
        database.rows_read = 0
        page = await search.page(wanted, examined_max=100)
    finally:
        await database.stop()
    assert ([job.id.int for job in page.jobs], page.partial) == ([3, 2], False)
    assert database.rows_read < 50


async def test_overview_and_charts_read_few_rows(database: CountingDatabase) -> None:
    queries = MonitorQueries(database)
    for viewer, jobs, failed in ((EVERYTHING, 40_000, 20), (TINY, 4, 2)):
        overview = await queries.overview(viewer)
        assert (sum(one.count for one in overview.counts), len(overview.failed)) == (jobs, failed)
        assert sum(point.failed for point in (await queries.series(Span.WEEK, viewer=viewer)).points) >= failed
    assert (await JobSearch(database, EVERYTHING).count(SearchFilter(states=(State.DONE,)))).count == 19_970
    assert 0 < database.rows_read < 2000


async def test_error_groups_read_no_row_for_each_tenant(migrated_dsn: str) -> None:
    database = CountingDatabase(Target(migrated_dsn), size=1)
    try:
        await database.fetch(
            "INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, fingerprint, tenant, kind, "
            "error) SELECT 2, 1, at, at, 'f' || mod(n, 3), 't' || n / 3, 'mail', n "
            "FROM generate_series(1, 3000) AS n, LATERAL (SELECT now() + n * interval '1 s') AS t(at)"
        )
        await database.fetch("SELECT rota.roll_up()")
        async with database.acquire() as conn:
            # Like a vacuum, but another test's snapshot cannot keep it from dropping the dead entries.
            await conn.execute("ANALYZE rota.error_counts; REINDEX TABLE rota.error_counts")
        for viewer, tries, error in ((EVERYTHING, 2000, "3000"), (Viewer.of_tenant("t1"), 2, "5")):
            database.rows_read = 0
            found = await ErrorGroups(database, viewer).page(ErrorFilter())
            assert ([one.failed_tries for one in found], found[0].error) == ([tries] * 3, error)
            assert database.rows_read < 50
    finally:
        await database.stop()


async def test_the_tries_of_one_job_are_found_by_its_id(migrated_dsn: str) -> None:
    database = CountingDatabase(Target(migrated_dsn), size=1)
    try:
        # These costs make the planner treat a small table like one with a hundred thousand tries.
        async with database.acquire() as conn:
            await conn.execute(
                "SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_index_scan_size = 0;"
                "SET min_parallel_table_scan_size = 0;"
                "INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended) "
                "SELECT lpad(to_hex(n), 32, '0')::uuid, 1, now(), now(), 'a', 'retry' FROM generate_series(1, 3000) n;"
                "ANALYZE rota.tries; PREPARE asked AS " + queue_sql("tries.sql", "rota")
            )
            plan = await conn.fetch(f"EXPLAIN EXECUTE asked ('{{{UUID(int=1)}}}', NULL)")
    finally:
        await database.stop()
    assert any("Index Cond" in line and "job_id" in line for (line,) in plan)


async def test_why_estimates_the_pace_of_a_kind_that_others_crowd_out(
    migrated_dsn: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rota.queue.monitor.io.queries.PACE_MAX", 200)
    database = CountingDatabase(Target(migrated_dsn), size=1)
    try:
        await database.fetch(
            "INSERT INTO rota.ended_jobs (id, created_at, run_after, started_at, finished_at, kind, payload, state, "
            "place, lease_epoch, priority, tries) "
            "SELECT gen_random_uuid(), at, at, at, at, CASE WHEN n > 2997 THEN 'rare' ELSE 'mail' END, '{}', 'done', "
            "'worker', 1, 0, 1 FROM generate_series(1, 3000) AS n, LATERAL (SELECT now() - n * interval '1 s') AS t(at)"
        )
        await database.fetch("SELECT rota.enqueue('rare')")
        (job,) = (await JobSearch(database, EVERYTHING).page(SearchFilter(states=(State.QUEUED,)))).jobs
        database.rows_read = 0
        facts = await MonitorQueries(database).facts(job)
    finally:
        await database.stop()
    assert facts.ended == 3 and facts.ended_s >= 3000
    assert database.rows_read < 400
