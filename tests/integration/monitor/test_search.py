"""Job search returns what a plain query returns, whichever index it takes and however small its bounds are."""

import json
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime, timedelta
from random import Random
from uuid import UUID

import psycopg
import pytest
from psycopg.rows import namedtuple_row

from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store
from rota.queue.job import JobFilter, State
from rota.queue.monitor.io import search, statistics
from rota.queue.monitor.io.listing import list_page
from rota.queue.monitor.io.search import JobSearch
from rota.queue.monitor.overview import EVERYTHING, Viewer
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from tests.postgres_servers import Server

START = datetime(2024, 1, 1, tzinfo=UTC)
BATCH, PARENT = UUID(int=1), UUID(int=2)
ADD = """
    SELECT setseed(0.5);
    CREATE TEMPORARY TABLE made AS
    SELECT (rota.uuid_v7_head(at, 0) || rota.uuid_v7_tail())::uuid AS id, at,
           CASE WHEN n < 4 THEN 'rare' WHEN random() < 0.8 THEN 'mail' ELSE 'Émail' END AS kind,
           CASE WHEN n = 7 THEN 'tiny' WHEN n < 4 OR random() < 0.2 THEN NULL WHEN random() < 0.8 THEN 'acme'
                ELSE 'bolt' END AS tenant,
           ('{queued,queued,queued,leased,done,done,done,failed,cancelled,expired}'::text[])[
               CASE WHEN n < 3 THEN 1 ELSE 1 + floor(random() * 10) END] AS state,
           CASE WHEN random() < 0.1 THEN 'CloudPool' ELSE 'worker' END AS place,
           CASE WHEN random() < 0.3 THEN now() + interval '1 day' ELSE at END AS run_after,
           CASE WHEN n BETWEEN 100 AND 160 THEN '00000000-0000-0000-0000-000000000001'::uuid END AS batch_id,
           CASE WHEN mod(n, 40) = 0 THEN '00000000-0000-0000-0000-000000000002'::uuid END AS parent_id,
           jsonb_build_object('n', n, 'group', mod(n, 7)) AS payload
    FROM generate_series(1, 400) AS n, LATERAL (SELECT '2024-01-01Z'::timestamptz + n * interval '1 min') AS t (at);
    INSERT INTO rota.open_jobs (id, created_at, run_after, kind, tenant, state, place, batch_id, parent_id, payload)
    SELECT id, at, run_after, kind, tenant, state, place, batch_id, parent_id, payload
    FROM made WHERE state IN ('queued', 'leased');
    INSERT INTO rota.ended_jobs (id, created_at, run_after, kind, tenant, state, place, batch_id, parent_id, payload,
                                 finished_at, lease_epoch, priority, tries, last_error)
    SELECT id, at, at, kind, tenant, state, place, batch_id, parent_id, payload, at + random() * interval '1 hour', 1,
           0, 1, 'Broken'
    FROM made WHERE state NOT IN ('queued', 'leased')
"""


@pytest.fixture(scope="module")
def filled_dsn(server: Server) -> Iterator[str]:
    with server.database(template=server.template()) as dsn:
        with psycopg.connect(dsn, autocommit=True) as conn:
            conn.execute(ADD)
        yield dsn


@pytest.fixture
async def filled(filled_dsn: str) -> AsyncIterator[Database]:
    database = Database(Target(filled_dsn), size=1)
    yield database
    await database.stop()


@pytest.fixture
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes 400 jobs a large deployment."""
    monkeypatch.setattr(search, "EXAMINED_MAX", 60)
    monkeypatch.setattr(search, "NEWEST_MIN", 1)
    monkeypatch.setattr(search, "NEWEST_PER_CANDIDATE", 2)
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 10)


def random_filter(random: Random) -> SearchFilter:
    def time():
        return START + timedelta(minutes=random.randrange(450))

    choices = {
        "kinds": tuple(random.choices(["rare", "mail", "Émail", "unknown"], k=2)),
        "states": tuple(random.choices(list(State), k=2)),
        "tenant": random.choice(["acme", "bolt", "tiny"]),
        "due": random.random() < 0.5,
        "payload": (PayloadMatch(("group",), "3"),),
        "batch_id": BATCH,
        "parent_id": PARENT,
        **{name: time() for name in ("since", "until", "ended_since", "ended_until", "as_of")},
    }
    likely = ["kinds", "states", "tenant"] * 3
    return SearchFilter(**{name: choices[name] for name in random.sample([*choices, *likely], random.randrange(4))})


def is_match(job, wanted: SearchFilter, viewer: Viewer) -> bool:
    ended = job.finished_at
    return all(
        (
            viewer.tenant is None or job.tenant in (None, viewer.tenant),
            not wanted.kinds or job.kind in wanted.kinds,
            not wanted.states or job.state in wanted.states,
            wanted.tenant in (None, job.tenant),
            wanted.due is None or (job.state == "queued" and (job.run_after < datetime.now(UTC)) == wanted.due),
            not wanted.payload or job.payload["group"] == 3,
            wanted.batch_id in (None, job.batch_id),
            wanted.parent_id in (None, job.parent_id),
            not wanted.since or job.created_at >= wanted.since,
            not wanted.until or job.created_at <= wanted.until,
            not wanted.ended_since or (ended and ended >= wanted.ended_since),
            not wanted.ended_until or (ended and ended <= wanted.ended_until),
            not wanted.as_of or (ended or job.created_at) <= wanted.as_of,
        )
    )


async def all_pages(jobs: JobSearch, wanted: SearchFilter, limit: int) -> list[UUID]:
    page = await jobs.page(wanted, limit=limit)
    found = [job.id for job in page.jobs]
    while page.next is not None:
        page = await jobs.page(wanted, limit=limit, below=page.next)
        found += [job.id for job in page.jobs]
    return found


@pytest.mark.soak
@pytest.mark.usefixtures("small_bounds")
async def test_pages_and_counts_agree_with_a_plain_filter(filled: Database, filled_dsn: str) -> None:
    with psycopg.connect(filled_dsn, row_factory=namedtuple_row) as conn:
        jobs = conn.execute("SELECT * FROM rota.jobs ORDER BY id DESC").fetchall()
    random, with_matches = Random(1), 0
    for _ in range(120):
        wanted, viewer = random_filter(random), Viewer(random.choice([None, None, "acme", "tiny"]))
        expected = [job.id for job in jobs if is_match(job, wanted, viewer)]
        with_matches += bool(expected)
        searching = JobSearch(filled, viewer)
        assert await all_pages(searching, wanted, random.choice([7, 50])) == expected, (wanted, viewer)
        matches = await searching.count(wanted)
        count = matches.count
        while matches.next is not None:
            matches = await searching.count(wanted, below=matches.next)
            count += matches.count
        assert count == len(expected), (wanted, viewer)
    assert with_matches > 60


@pytest.mark.ci
@pytest.mark.usefixtures("small_bounds")
async def test_payload_search_stops_at_its_bound_and_says_how_far_it_got(filled: Database) -> None:
    jobs, wanted = JobSearch(filled, EVERYTHING), SearchFilter(payload=(PayloadMatch.parse("n=300"),))
    first = await jobs.page(wanted, limit=5)
    assert (first.jobs, first.partial, first.examined) == ([], True, 60)
    assert first.reached == START + timedelta(minutes=341)
    (found,) = (await jobs.page(wanted, limit=5, below=first.next)).jobs
    assert found.created_at == START + timedelta(minutes=300)


@pytest.mark.ci
@pytest.mark.usefixtures("small_bounds")
@pytest.mark.parametrize(
    ("wanted", "count"),
    [
        (SearchFilter(kinds=("rare",)), 3),
        (SearchFilter(tenant="tiny"), 1),
        (SearchFilter(since=START + timedelta(minutes=20), until=START + timedelta(minutes=23)), 4),
    ],
    ids=["kind", "tenant", "time"],
)
async def test_rare_old_jobs_are_on_the_first_page(filled: Database, wanted: SearchFilter, count: int) -> None:
    page = await JobSearch(filled, EVERYTHING).page(wanted, limit=5)
    assert (len(page.jobs), page.next, page.partial) == (count, None, False)


@pytest.mark.ci
@pytest.mark.usefixtures("small_bounds")
async def test_a_tenant_learns_nothing_from_how_far_a_search_got(filled: Database, filled_dsn: str) -> None:
    page = await JobSearch(filled, Viewer("tiny")).page(SearchFilter(payload=(PayloadMatch.parse("n=0"),)))
    with psycopg.connect(filled_dsn) as conn:
        visible = "SELECT id FROM rota.jobs WHERE tenant = 'tiny' OR tenant IS NULL ORDER BY id DESC"
        assert page.partial and (page.next,) == conn.execute(visible).fetchall()[page.examined - 1]


@pytest.mark.ci
@pytest.mark.usefixtures("small_bounds")
@pytest.mark.parametrize("tenant", [None, "acme", "tiny"])
async def test_jobs_are_found_by_the_fingerprint_of_their_error(
    filled: Database, filled_dsn: str, tenant: str | None
) -> None:
    with psycopg.connect(filled_dsn) as conn:
        failed = conn.execute(
            "SELECT j.id, j.tenant, e.fingerprint FROM rota.jobs AS j JOIN rota.job_errors AS e ON e.job_id = j.id "
            "WHERE j.kind = 'mail' AND j.state = 'failed' ORDER BY j.id DESC"
        ).fetchall()
    expected = [job_id for job_id, own, _ in failed if tenant is None or own == tenant]
    for states in ((), (State.FAILED,)):
        wanted = SearchFilter(fingerprint=failed[0][2], states=states)
        assert await all_pages(JobSearch(filled, Viewer(tenant)), wanted, 7) == expected
    assert bool(expected) is (tenant != "tiny"), "it has no such job, and those without a tenant hide their cause"


@pytest.fixture
async def empty(migrated_dsn: str) -> AsyncIterator[Database]:
    database = Database(Target(migrated_dsn), size=1)
    yield database
    await database.stop()


@pytest.mark.ci
@pytest.mark.usefixtures("small_bounds")
async def test_a_time_range_is_complete_if_the_ids_are_random(empty: Database) -> None:
    await empty.fetch(
        "INSERT INTO rota.open_jobs (id, kind, payload, created_at) "
        "SELECT gen_random_uuid(), 'mail', '{}', $1::timestamptz + n * interval '1 hour' FROM generate_series(1, 99) n",
        START,
    )
    wanted = SearchFilter(until=START + timedelta(hours=30))
    assert len(await all_pages(JobSearch(empty, EVERYTHING), wanted, 50)) == 30


@pytest.mark.usefixtures("small_bounds")
async def test_an_action_finds_a_job_from_a_long_transaction(empty: Database) -> None:
    await empty.fetch("SELECT rota.enqueue('mail') FROM generate_series(1, 99)")
    (late,) = await empty.fetch(
        "UPDATE rota.open_jobs SET created_at = now() - interval '1 hour' "
        "WHERE id = (SELECT id FROM rota.open_jobs ORDER BY id OFFSET 50 LIMIT 1) RETURNING id, created_at"
    )
    for wanted in (SearchFilter(as_of=late["created_at"]), SearchFilter(until=late["created_at"])):
        found = await JobSearch(empty, EVERYTHING).ids(wanted, examined_max=1000)
        assert found.ids == [late["id"]]


async def test_below_excludes_jobs_that_are_enqueued_later(empty: Database) -> None:
    jobs = JobSearch(empty, EVERYTHING)
    (first,) = await empty.fetch("SELECT id FROM rota.enqueue('mail')")
    await empty.fetch("SELECT pg_sleep(0.002)")
    (second,) = await empty.fetch("SELECT id FROM rota.enqueue('mail')")
    assert (await jobs.ids(SearchFilter(), below=second["id"])).ids == [first["id"]]
    assert (await jobs.ids(SearchFilter(), below=first["id"])).ids == []


async def test_payload_fields_are_compared_as_people_write_them(empty: Database) -> None:
    payload = {"n": 42, "s": "42", "a.b": {'q"\\{,}': "x=y"}, "l": [{"sku": "É 1"}], "no": None, "ok": True, "e": ""}
    await empty.fetch(
        "INSERT INTO rota.declared_kinds (kind, roles, limits, signature) VALUES ('mail', '{}', '{}', '{}')"
    )
    for stored in (payload, [1], "text"):
        await empty.fetch("SELECT rota.enqueue('mail', $1::text::jsonb)", json.dumps(stored))
    hits = [
        "n=42",
        "n=42.0",
        "s=42",
        's="42"',
        r'"a.b"."q\"\\{,}"=x=y',
        "l.0.sku=É 1",
        "l[-1].sku='É 1'",
        "no=null",
        "ok=True",
        "e=",
        "0=1",
    ]
    misses = ['n="42"', "n=4", "missing=null", "n.deeper=42", "l.9999999999999.sku=1", "n=1e999", 's="42.0"', "NULL=1"]
    for text in hits + misses:
        matches = await JobSearch(empty, EVERYTHING).count(SearchFilter(payload=(PayloadMatch.parse(text),)))
        assert matches.count == (text in hits), text
    both = SearchFilter(payload=(PayloadMatch.parse("n=42"), PayloadMatch.parse("s=1")))
    assert (await JobSearch(empty, EVERYTHING).count(both)).count == 0


async def test_the_commands_age_filter_finds_a_job_from_a_long_transaction(migrated_dsn, psql, small_bounds):
    psql(migrated_dsn, "SELECT rota.enqueue(CASE n WHEN 50 THEN 'late' ELSE 'a' END) FROM generate_series(1, 100) n")
    psql(migrated_dsn, "UPDATE rota.open_jobs SET created_at = now() - interval '1 hour' WHERE kind = 'late'")
    database = Database(Target(migrated_dsn), size=1)
    try:
        page = await list_page(Store(database), JobFilter(older_s=600), (), limit=10, below=None, examined_max=1000)
    finally:
        await database.stop()
    assert [job.kind for job in page.jobs] == ["late"]


ENDED_JOBS = """
    INSERT INTO rota.ended_jobs (id, created_at, run_after, finished_at, kind, payload, state, place, lease_epoch,
                                 priority, tries)
    SELECT (rota.uuid_v7_head(at, 0) || rota.uuid_v7_tail())::uuid, at + interval '{shift}', at, at, '{kind}', '1',
           'done', 'worker', 1, 0, 1
    FROM generate_series({hours}) AS n, LATERAL (SELECT now() - n * interval '1 hour') AS t (at)"""
HISTORY = ENDED_JOBS.format(kind="plain", hours="10, 200", shift="0")
ROLL_UP = "SELECT rota.roll_up()"
ODD_JOBS = {
    "inserted": "{odd}",
    "measured": f"{{odd}}; {ROLL_UP}",
    "partly measured": "{odd}; SELECT rota.roll_up(20)",
    "inserted behind the rollup": f"{ROLL_UP}; {{odd}}",
    "measured again": f"{ROLL_UP}; {{odd}}; {ROLL_UP}",
    "partly measured again": f"{ROLL_UP}; {{odd}}; SELECT rota.roll_up(20)",
    "counted before an upgrade": f"{{odd}}; {ROLL_UP}; UPDATE rota.rollup SET measured_before = DEFAULT, id_skew_s = 0",
}


@pytest.mark.parametrize("steps", ODD_JOBS.values(), ids=ODD_JOBS)
async def test_the_commands_age_filters_find_ended_jobs_whose_ids_have_another_time(empty, small_bounds, steps):
    old = ENDED_JOBS.format(kind="old", hours="50, 50", shift="-300 hours")
    new = ENDED_JOBS.format(kind="new", hours="60, 60", shift="59 hours")
    for statement in (HISTORY, *steps.format(odd=f"{old}; {new}").split("; ")):
        await empty.fetch(statement)

    async def kinds(wanted: JobFilter) -> list[str]:
        page = await list_page(Store(empty), wanted, (), limit=3, below=None, examined_max=0)
        return [job.kind for job in page.jobs]

    assert await kinds(JobFilter(older_s=150 * 3600)) == ["old", "plain", "plain"]
    assert await kinds(JobFilter(older_s=250 * 3600)) == ["old"]
    assert await kinds(JobFilter(newer_s=2 * 3600)) == ["new"]


async def test_the_commands_age_filters_page_like_a_plain_query(filled: Database, small_bounds, seed: int) -> None:
    random, store = Random(seed), Store(filled)
    await filled.fetch(ROLL_UP)
    start_s = (datetime.now(UTC) - START).total_seconds()
    for _ in range(20):
        # Half a minute from any job, so that the time that passes changes nothing.
        older_s, newer_s = sorted(start_s - 60 * random.randrange(400) - 30 for _ in range(2))
        wanted = JobFilter(
            kinds=random.choice([None, ("Émail",)]),
            states=random.choice([None, (State.QUEUED,), (State.DONE, State.FAILED)]),
            older_s=random.choice([None, older_s]),
            newer_s=random.choice([None, newer_s]),
        )
        page = await list_page(store, wanted, (), limit=30, below=None, examined_max=0)
        listed = [job.id for job in page.jobs]
        while page.next is not None:
            page = await list_page(store, wanted, (), limit=30, below=page.next, examined_max=0)
            assert page.jobs, wanted
            assert page.jobs[0].id < listed[-1], wanted
            listed += [job.id for job in page.jobs]
        assert listed == [job.id for job in await store.page(wanted, limit=400)], wanted
