"""The query plans of the hot statements use indexes and read few pages, even with misleading statistics.

The tests use one of Rota's own connections, with its settings (`rota.io.postgres.database`). They cover generic and
custom plans, made while the table was empty or from outdated statistics.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from rota.io.postgres.database import Connection, Database, Target, statement
from rota.io.postgres.migrate import up
from tests.postgres_servers import Server
from tests.statements import arguments

BATCHES = (1, 50, 1000)
FUTURE = 200_000
ID = "'00000000-0000-7000-8000-%012d'"
LEASE_ALL = (
    "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'h', tries = 1, started_at = now(), "
    "lease_until = now() + interval '1 hour' WHERE (SELECT set_config('rota.program', '9999', true)) <> ''"
)

NO_CURSORS = dict.fromkeys(["cursors", "cursor_priorities", "cursor_run_afters", "cursor_ids", "cursor_ages"], "'{{}}'")
WORKER = NO_CURSORS | {"kinds": "ARRAY['k', 'l']", "holder": "'h'", "queues": "ARRAY['q']", "guests": "ARRAY['l']"}
CLAIM = WORKER | {"free": "ARRAY[{n}, 1]", "lease_s": "ARRAY[300.0, 300.0]", "max_tries": "ARRAY[3, 3]"}
LEASES = {"ids": "{ids}", "epochs": "{ones}", "holder": "'nobody'"}
ARGUMENTS = {
    "claim": CLAIM | {"lowest": "ARRAY[NULL, 1]"},
    "claim_shared": CLAIM | {"limited_kinds": "'{{}}'", "places": "{n}", "in_order": "false"},
    "admit": "NULL",
    "expire": "NULL",
    "renew": LEASES | {"lease_s": "{floats}", "progress": "{nulls}::jsonb[]"},
    "finish": LEASES | {"errors": "{nulls}", "results": "{nulls}::jsonb[]"},
    "finish_one": f"{ID % 1}, 1, 'done', NULL, NULL, NULL, false, NULL, NULL, 'nobody', NULL",
    "hold": "{ids}, {ones}, 'nobody'",
    "hold_one": f"{ID % 1}, 1, 'nobody'",
    "held_rows": "{ids}",
    "release": LEASES | {"waits_s": "{floats}", "reasons": "{nulls}", "tries_kept": "100", "had_duplicate": "false"},
    "add_steps": "'[]', 'h', NULL",
    "watch_steps": "{ids}, {ones}, {nulls}, true",
    "blocking_jobs": "{ids}, ARRAY['k']",
    "cancel": "{ids}, 'reason', NULL, false",
    "disown": "'h', {ids}, now(), NULL, NULL",
    "sweep": {
        "limit": "{n}",
        "grace_s": "30.0",
        "takes": "ARRAY['k']",
        "strict": "ARRAY['k']",
        "outage_grace_s": "6.0",
        "had_duplicate": "false",
    },
    "poll": WORKER
    | {"full_kinds": "ARRAY['k']", "full_lowest": "ARRAY[-1]", "full_running": "ARRAY[10]"}
    | {"grace_s": "30.0", "takes": "ARRAY['k']", "within_s": "60.0"},
    "set_back": "5.0, NULL",
    "unstart": "{ids}, {ones}, 60.0, 'nobody'",
    "move": "{ids}, 1, NULL, NULL, NULL, NULL",
    "close_batches": "NULL, {n}, NULL",
    "descendants": "{ids}, false",
    "show": f"{ID % 1}, {ID % 2}, 10",
    "tries": "{ids}, NULL",
    "stopped": "{ids}, {ones}, 'h', {floats}, NULL",
    "results": "{ids}",
    "log": "{ids}, {ones}, {ones}::integer[], {floats}, {nulls}, {nulls}, NULL, 3, 3000, NULL",
    "logs": "{ids}, 100, NULL",
    "orphan_kinds": "60.0, NULL",
    "passes": "NULL, NULL",
    "put_pass": "'p', 'every 60 s', 0, now(), false, NULL, NULL, NULL, NULL",
    "run_pass": "'p', NULL",
}
TABLES = ("open_jobs", "tries", "job_logs")
KEYS = {"open_jobs_pkey", "open_jobs_queued_key", "open_jobs_open_key"}
INDEXES = {
    "claim": {"open_jobs_next", "open_jobs_pkey", "open_jobs_queue"},
    "claim_shared": {"open_jobs_next", "open_jobs_pkey", "open_jobs_queue"},
    "admit": {"open_jobs_expiry"},
    "expire": {"open_jobs_expiry", "open_jobs_pkey"},
    "renew": {"open_jobs_pkey"},
    "finish": {"open_jobs_pkey", "open_jobs_queued_key"},
    "finish_one": {"open_jobs_pkey"},
    "hold": {"open_jobs_pkey"},
    "hold_one": {"open_jobs_pkey"},
    "held_rows": {"open_jobs_pkey"},
    "release": {"open_jobs_pkey", "open_jobs_queued_key", "tries_pkey"},
    "add_steps": {"open_jobs_pkey"},
    "watch_steps": {"open_jobs_pkey"},
    "blocking_jobs": {"open_jobs_pkey", "open_jobs_next", "open_jobs_limit_key"},
    "move": {"open_jobs_pkey"},
    "close_batches": {"open_jobs_batch"},
    "descendants": {"open_jobs_parent", "open_jobs_pkey"},
    "cancel": {"open_jobs_pkey"},
    "disown": {"open_jobs_lease", "open_jobs_pkey"},
    "sweep": {"open_jobs_lease", "open_jobs_cancel", "open_jobs_pkey", "open_jobs_queued_key", "tries_lost"},
    "poll": {
        "open_jobs_webhook",
        "open_jobs_next",
        "open_jobs_lease",
        "open_jobs_cancel",
        "open_jobs_queue",
        "open_jobs_delayed",
    },
    "show": {"open_jobs_pkey"},
    "tries": {"open_jobs_pkey", "tries_pkey"},
    "stopped": {"open_jobs_pkey", "tries_pkey"},
    "results": {"open_jobs_pkey", "ended_jobs_pkey"},
    "log": {"open_jobs_pkey", "ended_jobs_pkey", "job_logs_pkey"},
    "logs": {"job_logs_pkey"},
    "unstart": {"open_jobs_pkey"},
    "set_back": {"open_jobs_lease", "open_jobs_pkey"},
    "orphan_kinds": {"open_jobs_next", "open_jobs_pkey"},
    "passes": {"open_jobs_open_key"},
    "put_pass": {"open_jobs_open_key"},
    "run_pass": {"open_jobs_open_key", "open_jobs_pkey"},
}
"""The indexes that each statement's header names. Reaching a row through any other index would scan all of it."""


@pytest.fixture(scope="module")
def target(server: Server) -> Iterator[Target]:
    with server.database() as dsn:
        asyncio.run(up(Target(dsn)))
        yield Target(dsn)


@pytest.fixture
async def conn(target: Target) -> AsyncIterator[Connection]:
    """One of Rota's connections, with an empty table that autovacuum does not analyse."""
    database = Database(target, size=1)
    await database.start()
    try:
        async with database.acquire() as conn:
            await conn.execute("ALTER TABLE rota.open_jobs SET (autovacuum_enabled = false)")
            await conn.execute("TRUNCATE rota.open_jobs, rota.ended_jobs")
            await conn.execute("VACUUM ANALYZE rota.open_jobs, rota.ended_jobs")
            yield conn
    finally:
        await database.stop()


async def fill(conn: Connection, count: int, *, first: int = 1, priority: int = 0, due: str = "-1 day") -> None:
    await conn.execute(
        "INSERT INTO rota.open_jobs (id, kind, payload, priority, run_after) "
        "SELECT ('00000000-0000-7000-8000-' || lpad(n::text, 12, '0'))::uuid, 'k', '{}', $3, "
        "       now() + $4::text::interval "
        "FROM generate_series($1::integer, $2::integer) AS n",
        first,
        first + count - 1,
        priority,
        due,
    )


async def prepare(conn: Connection, mode: str) -> None:
    await conn.execute(f"SET plan_cache_mode = force_{mode}_plan")
    for name in ARGUMENTS:
        await conn.execute(f"PREPARE {name}_{mode} AS " + statement("rota.queue.io.sql", f"{name}.sql", "rota"))


def call(name: str, mode: str, count: int) -> str:
    def all_of(value: str) -> str:
        return f"array_fill({value}, ARRAY[{count}])"

    ids = ", ".join(ID % number for number in range(1, count + 1))
    template = ARGUMENTS[name]
    if isinstance(template, dict):
        template = ", ".join(value or "NULL" for value in arguments(f"{name}.sql", **template))
    values = template.format(
        n=count,
        ids=f"ARRAY[{ids}]::uuid[]",
        ones=all_of("1::bigint"),
        floats=all_of("1.0::float8"),
        nulls=all_of("NULL::text"),
    )
    return f"EXECUTE {name}_{mode} ({values})"


@asynccontextmanager
async def rolled_back(conn: Connection) -> AsyncIterator[None]:
    transaction = conn.transaction()
    await transaction.start()
    try:
        yield
    finally:
        await transaction.rollback()


def nodes(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for part in plan.get("Plans", ()):
        yield from nodes(part)


async def faults(conn: Connection, mode: str, count: int) -> list[str]:
    """Returns the problems in the plans of all statements."""
    found = []
    for name in ARGUMENTS:
        (plan,) = json.loads(await conn.fetchval(f"EXPLAIN (FORMAT JSON) {call(name, mode, count)}"))
        for node in nodes(plan["Plan"]):
            kind, index = node["Node Type"], node.get("Index Name", "")
            if node.get("Relation Name") in TABLES and kind == "Seq Scan":
                found.append(f"{name} reads {node['Relation Name']} whole")
            elif index.startswith(("open_jobs_", "tries_", "job_logs_")) and index not in INDEXES[name]:
                found.append(f"{name} reads by {index}")
            elif index in ("open_jobs_pkey", "tries_pkey", "job_logs_pkey") and "Index Cond" not in node:
                found.append(f"{name} walks all of {index}")
    return found


async def pages(conn: Connection, command: str) -> int:
    """Returns the number of pages that a statement touches, and rolls it back.

    The lower of two counts applies, because the first can include the planning inside a function, as after a VACUUM.
    """
    counts = []
    for _ in range(2):
        async with rolled_back(conn):
            (plan,) = json.loads(await conn.fetchval(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {command}"))
        counts.append(plan["Plan"]["Shared Hit Blocks"] + plan["Plan"]["Shared Read Blocks"])
    return min(counts)


@pytest.mark.ci
@pytest.mark.parametrize("mode", ["generic", "custom"])
async def test_plans_made_for_an_empty_table_stay_good_when_it_fills(conn: Connection, mode: str) -> None:
    await prepare(conn, mode)
    for count in BATCHES:
        for name in ARGUMENTS:
            async with rolled_back(conn):
                await conn.execute(call(name, mode, count))
        assert await faults(conn, mode, count) == []
    await fill(conn, 50_000)
    for count in BATCHES:
        assert await faults(conn, mode, count) == []
    for name in ARGUMENTS:
        await conn.execute(f"DEALLOCATE {name}_{mode}")
    await prepare(conn, mode)
    for count in BATCHES:
        assert await faults(conn, mode, count) == []


@pytest.mark.ci
@pytest.mark.parametrize("queues", ["all", "q1", ", ".join(f"q{n}" for n in range(30))], ids=["all", "one", "many"])
async def test_the_search_for_unknown_tasks_does_not_read_their_backlog(conn: Connection, queues: str) -> None:
    await fill(conn, 1000, due="1 day")
    await conn.execute("ANALYZE rota.open_jobs")
    await prepare(conn, "generic")
    async with rolled_back(conn):
        await conn.execute(
            "INSERT INTO rota.open_jobs (id, kind, payload, queue, run_after) "
            "SELECT gen_random_uuid(), 'k', '{}', 'q' || n % 3, '2020-01-01' FROM generate_series(1, 10000) AS n"
        )
        await conn.execute(
            "INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, "
            "draining, started_at, seen_at) VALUES ('w', '', 1, '', $1, '', '{}', '{}', '{}', false, now(), now())",
            queues,
        )
        assert [row["is_unknown"] for row in await conn.fetch(call("orphan_kinds", "generic", 1))] == [True]
        assert await pages(conn, call("orphan_kinds", "generic", 1)) < 250


@pytest.mark.ci
async def test_plans_stay_good_with_many_future_or_leased_jobs(conn: Connection) -> None:
    """In particular, a claim does not read jobs that are not due yet."""
    await fill(conn, FUTURE // 2, first=1_000_001, due="1 day")
    await fill(conn, FUTURE // 2, first=2_000_001, priority=5, due="1 day")
    await conn.execute("ANALYZE rota.open_jobs")
    for mode in ("generic", "custom"):
        await prepare(conn, mode)
        for count in BATCHES:
            assert await faults(conn, mode, count) == []
        assert await pages(conn, call("claim", mode, 100)) < 40
        assert await pages(conn, call("claim_shared", mode, 100)) < 40
        assert await pages(conn, call("poll", mode, 1)) < 70
        assert await pages(conn, call("orphan_kinds", mode, 1)) < 40
    await fill(conn, 1000)
    for mode in ("generic", "custom"):
        for count in BATCHES:
            assert await faults(conn, mode, count) == []
        # Each claimed row costs a few pages to find, lock and write in the table and its indexes.
        assert await pages(conn, call("claim", mode, 1)) < 50
        assert await pages(conn, call("claim", mode, 100)) < 100 * 25
        assert await pages(conn, call("claim_shared", mode, 1)) < 80
    await conn.execute(LEASE_ALL)
    await conn.execute("VACUUM rota.open_jobs")  # The test's dead rows must not count as the cost of a plan.
    for analysed in (False, True):
        if analysed:
            await conn.execute("ANALYZE rota.open_jobs")
        for mode in ("generic", "custom"):
            for count in BATCHES:
                assert await faults(conn, mode, count) == []
            for name in ("renew", "finish", "release", "cancel"):
                assert await pages(conn, call(name, mode, 10)) < 10 * 40, name
            assert await pages(conn, call("poll", mode, 1)) < 70
            assert await pages(conn, call("sweep", mode, 100)) < 40


@pytest.mark.ci
async def test_succeed_uses_the_primary_key_despite_outdated_statistics(conn: Connection) -> None:
    """EXPLAIN does not show the plan inside a function, but it counts its pages."""
    ids = ", ".join(ID % number for number in (1, 25_000, 50_000))
    succeed = f"SELECT refused FROM rota.succeed(ARRAY[{ids}]::uuid[], 'h', NULL)"
    assert len(await conn.fetchval(succeed)) == 3, "its plan is made, and kept, while the table is empty"
    await fill(conn, 50_000)
    await conn.execute(LEASE_ALL)
    async with rolled_back(conn):
        assert await conn.fetchval(succeed) is None
    assert await pages(conn, succeed) < 3 * 40


async def test_succeed_locks_rows_in_id_order(conn: Connection) -> None:
    """Otherwise it could deadlock with a cancel. Here the heap order differs, and a bitmap scan looks cheapest."""
    await conn.execute(
        "INSERT INTO rota.open_jobs (id, kind, payload) "
        "SELECT ('00000000-0000-7000-8000-' || lpad(n::text, 12, '0'))::uuid, 'k', '{}' "
        "FROM generate_series(1, 500) AS n ORDER BY md5(n::text)"
    )
    await conn.execute(f"{LEASE_ALL}; ANALYZE rota.open_jobs")
    await conn.execute("SELECT rota.succeed(ARRAY(SELECT id FROM rota.open_jobs), 'h', NULL)")
    written = [row["id"] for row in await conn.fetch("SELECT id FROM rota.ended_jobs ORDER BY ctid")]
    assert len(written) == 500 and written == sorted(written)


async def test_job_ok_is_inlined(conn: Connection) -> None:
    """Inlining is much faster than a call, and `job_ok` runs for every job that is not enqueued with COPY.

    The planner inlines it only while nothing in its body is more volatile than the function is declared to be.
    """
    plan = await conn.fetch(
        "EXPLAIN (VERBOSE) SELECT rota.job_ok(kind, payload, dedupe_key, dedupe_scope, run_after, 0, max_tries, place, "
        "NULL) FROM rota.open_jobs"
    )
    shown = "\n".join(row[0] for row in plan)
    assert "pg_column_size(payload)" in shown and "job_ok" not in shown
