"""`rota.demand` reads few pages, whatever the queue contains and whatever the statistics say.

Set ROTA_DEV_DEMAND_JOBS=1000000 and pass `-s` to print its times with a million jobs.
"""

import os

import psycopg
import pytest

pytestmark = pytest.mark.ci

JOBS = int(os.environ.get("ROTA_DEV_DEMAND_JOBS", "20000"))
# Each page holds few jobs, so that reading all of them costs at least twice the limit of the tests.
FILL = """
    ALTER TABLE rota.open_jobs SET (autovacuum_enabled = false, fillfactor = {fillfactor});
    INSERT INTO rota.open_jobs (id, kind, payload, tenant, run_after, dedupe_key, dedupe_scope)
    SELECT (rota.uuid_v7_head(now(), n) || '8000000000000000')::uuid, 'mail', '{{}}', {tenant}, {due}, {key},
           CASE WHEN {key} IS NOT NULL THEN 'open' END
    FROM generate_series(1, {jobs}) AS n
"""
PLAIN = {"tenant": "NULL", "due": "now()", "key": "NULL"}
LATER = "now() + interval '1 day'"
PAUSE = "INSERT INTO rota.pauses VALUES ('{}', '{}', NULL, 'test', now())"
DECLARE = "INSERT INTO rota.declared_kinds VALUES ('mail', '{{default}}', '{}'), ('render', '{{media}}', '{{}}')"
LIMITED = DECLARE.format('{"tenant": 3}')

# For each queue: the setup, the arguments, the result, and the most buffers.
QUEUES = {
    "due, with keys": (PLAIN | {"key": "n::text"}, [
        ("", "cap => 100", 100, 200),
        (PAUSE.format("kind", "mail"), "cap => 100", 0, 50),
        (PAUSE.format("tenant", "other"), "cap => 100", 100, 500),
        (DECLARE.format('{"fleet": 5}'), "", 5, 50),
        (DECLARE.format('{"rate_count": 8, "rate_s": 60}'), "", 8, 50),
        (DECLARE.format("{}"), "role => 'media'", 0, 50),
        ("", "kinds => '{render}'", 0, 50),
    ]),
    "future, a tenant each": (PLAIN | {"due": LATER, "tenant": "n::text"}, [
        ("", "", 0, 50),
        (LIMITED, "", 0, 50),
    ]),
    "due, a tenant each": (PLAIN | {"tenant": "n::text"}, [(LIMITED, "cap => 100", 100, 500)]),
    "due, 10 tenants": (PLAIN | {"tenant": "mod(n, 10)::text"}, [(LIMITED, "cap => 100", 30, 1500)]),
    "due, one tenant": (PLAIN | {"tenant": "'big'"}, [
        (PAUSE.format("tenant", "big"), "cap => 100", 0, 1500),
        (LIMITED, "cap => 100", 3, 1500),
        (f"{LIMITED}; SELECT rota.enqueue('mail', tenant => 'small', priority => -1)", "cap => 100", 4, 1500),
    ]),
}  # fmt: skip


@pytest.mark.matrix
@pytest.mark.parametrize("name", QUEUES)
def test_the_cost_does_not_depend_on_the_length_of_the_queue(any_migrated_dsn, name):
    columns, cases = QUEUES[name]
    with psycopg.connect(any_migrated_dsn, autocommit=True) as conn:
        conn.execute(FILL.format(jobs=JOBS, fillfactor=10 if JOBS < 100_000 else 80, **columns))
        for statistics in ("", "ANALYZE rota.open_jobs"):
            conn.execute(statistics)
            for setup, arguments, expected, buffers_max in cases:
                with conn.transaction(force_rollback=True):
                    conn.execute(setup)
                    query = f"SELECT rota.demand({arguments})"
                    assert conn.execute(query).fetchone() == (expected,), (setup, arguments)
                    (report,) = conn.execute(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {query}").fetchone()[0]
                buffers = report["Plan"]["Shared Hit Blocks"] + report["Plan"]["Shared Read Blocks"]
                print(f"{name}; {setup[24:60]}; {arguments}: {buffers} buffers, {report['Execution Time']} ms")
                assert buffers <= buffers_max, (statistics, setup, arguments)


def test_the_search_among_many_tenants_ends_and_keeps_one_worker(any_migrated_dsn):
    columns = PLAIN | {"tenant": "CASE WHEN n <= 1500 THEN 'big' ELSE n::text END"}
    columns["due"] = f"CASE WHEN n <= 1500 THEN now() ELSE {LATER} END"
    with psycopg.connect(any_migrated_dsn, autocommit=True) as conn:
        conn.execute(FILL.format(jobs=JOBS, fillfactor=80, **columns))
        conn.execute(PAUSE.format("tenant", "big"))
        assert conn.execute("SELECT rota.demand(cap => 100)").fetchone() == (1,)
        (report,) = conn.execute("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT rota.demand(cap => 100)").fetchone()[0]
    buffers = report["Plan"]["Shared Hit Blocks"] + report["Plan"]["Shared Read Blocks"]
    print(f"future tenants behind a paused one: {buffers} buffers, {report['Execution Time']} ms")
    assert buffers <= 20_000


@pytest.mark.soak
def test_only_the_newest_open_batches_are_read(any_migrated_dsn):
    with psycopg.connect(any_migrated_dsn, autocommit=True) as conn:
        conn.execute(FILL.format(jobs=JOBS, fillfactor=80, **PLAIN | {"due": LATER}))
        conn.execute("UPDATE rota.open_jobs SET batch_id = id")
        conn.execute("INSERT INTO rota.batches (id, jobs, then_kind) SELECT id, 1, 'mail' FROM rota.open_jobs")
        for statistics in ("", "ANALYZE rota.open_jobs, rota.batches"):
            conn.execute(statistics)
            assert conn.execute("SELECT rota.demand()").fetchone() == (0,)
            (report,) = conn.execute("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT rota.demand()").fetchone()[0]
            buffers = report["Plan"]["Shared Hit Blocks"] + report["Plan"]["Shared Read Blocks"]
            print(f"future, a batch each: {buffers} buffers, {report['Execution Time']} ms")
            assert buffers <= 10_000
