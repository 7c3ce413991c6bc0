"""Drains by one default `rota worker`, each in a shape that could make claims expensive."""

import asyncio
import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

import asyncpg

import rota
from bench.fleet.deployment import Deployment, deployed
from bench.report import Line, NotMeasured, Target
from bench.server import Server
from rota.queue.pause import PauseScope

PROGRAM: Final = "bench.shapes.program"
SECONDS_MAX: Final = 20.0
"""A drain that takes longer is measured only this far."""
EARLIER_S_MAX: Final = 300.0
IDLE_S: Final = 10.0
QUICK_SHARE: Final = 0.02


@dataclass(frozen=True, slots=True)
class Shape:
    """A backlog, and the tasks that drain it.

    Attributes:
        jobs: The number of due jobs.
        kinds: The number of tasks. The jobs are divided equally among them.
        options: The arguments of `@app.task`.
        priority: The priority, as an SQL expression of the job's number `i` and the number of jobs `n`.
        tenant: The tenant, likewise.
        tomorrow: The number of other tenants, each with one job that is due tomorrow.
        snapshot: Whether a transaction holds a snapshot from before the jobs were added.
        order_keys: The number of order keys, among which the jobs are divided.
        blocked: The number of other jobs that wait behind one order key.
        elsewhere: The number of other due jobs, in a queue that the worker does not serve.
        limit_keys: The number of limit keys, among which the jobs are divided. Each has a concurrency of 100.
        quota: Whether those keys also have a rate of 100,000 starts a day.
        started: The number of jobs of this shape that have run before the measurement.
        paused: The number of other due jobs, which are paused.
        pause_scope: What is paused: their `tenant` or their `queue`.
    """

    jobs: int = 20_000
    kinds: int = 1
    options: Mapping[str, object] = field(default_factory=dict)
    priority: str = "0"
    tenant: str = "NULL"
    tomorrow: int = 0
    snapshot: bool = False
    order_keys: int = 0
    blocked: int = 0
    elsewhere: int = 0
    limit_keys: int = 0
    quota: bool = False
    started: int = 0
    paused: int = 0
    pause_scope: str = "tenant"


ONE_KIND: Final = Shape()
LIMITED: Final = Shape(options={"fleet_limit": 100})
FAIR: Final = Shape(options={"fair": True}, tenant="i % 10")
ONE_TENANT: Final = Shape(10_000, options={"fair": True}, tenant="'busy'")
ORDERED: Final = Shape(5000, order_keys=10)
KEY_LIMITS: Final = Shape(limit_keys=10)
ONE_LIMIT: Final = Shape(10_000, limit_keys=1, started=20_000)
KINDS: Final = Shape(kinds=200, priority="-(i * 10 / n)")


async def drain(server: Server, shape: Shape, *, quick: bool) -> dict[str, float]:
    """Returns the rate, and the CPU time and buffers per job. The jobs become visible in one commit."""
    if quick:
        sizes = ("jobs", "tomorrow", "blocked", "elsewhere", "started", "paused")
        shape = replace(shape, **{name: round(getattr(shape, name) * QUICK_SHARE) for name in sizes})
    async with deployed(server) as deployment:
        await _start(deployment, shape)
        reader = await asyncpg.connect(deployment.dsn)
        try:
            if shape.snapshot:
                await reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            producer = await asyncpg.connect(deployment.dsn)
            buffers = await _buffers(deployment)
            await producer.execute("BEGIN")
            since = await producer.fetchval("SELECT now()")
            last = await _enqueue(producer, shape)
            buffers += await producer.fetchval("SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM pg_class")
            before = await deployment.reading()
            await producer.execute("COMMIT")
            await producer.close()
            await _wait_for(deployment.observer, last)
            used = await deployment.reading() - before
        finally:
            await reader.close()
        deployment.kill_workers()
        jobs, took = await deployment.observer.fetchrow(
            "SELECT count(*), max(finished_at) - min(started_at) FROM rota.ended_jobs "
            "WHERE state = 'done' AND created_at >= $1",
            since,
        )
        if not jobs:
            raise NotMeasured(f"no job ended within {SECONDS_MAX:g} s")
        return {
            "rate": jobs / took.total_seconds(),
            "worker_us": used.workers_s / jobs * 1e6,
            "database_us": used.database_s / jobs * 1e6,
            "buffers": (await _buffers(deployment) - buffers) / jobs,
        }


async def idle(server: Server, shape: Shape, *, quick: bool) -> dict[str, float]:
    """Returns the database's CPU time per second beside a worker that has drained a tenth of the shape's jobs."""
    async with deployed(server) as deployment:
        await _start(deployment, shape)
        last = await _enqueue(deployment.observer, replace(shape, jobs=shape.jobs // (50 if quick else 10)))
        await _wait_for(deployment.observer, last)
        await deployment.vacuum()
        await asyncio.sleep(0 if quick else 2)
        before = await deployment.reading()
        await asyncio.sleep(1 if quick else IDLE_S)
        used = await deployment.reading() - before
        return {"idle_ms": used.database_s / used.wall_s * 1e3}


async def _start(deployment: Deployment, shape: Shape) -> None:
    if shape.blocked or shape.elsewhere:
        # On a connection of its own, which reports its buffers when it ends.
        conn = await asyncpg.connect(deployment.dsn)
        await conn.execute(
            f"""SELECT rota.enqueue_with('task0', order_key => 'blocked', delay_s => 86400);
                SELECT rota.enqueue_with('task0', order_key => 'blocked') FROM generate_series(1, {shape.blocked});
                SELECT rota.enqueue_with('task0', queue => 'other') FROM generate_series(1, {shape.elsewhere})"""
        )
        while await conn.fetchval("SELECT rota.conditions_due_at() <= now()"):
            await conn.execute("SELECT kinds FROM rota.admit(NULL, false)")
        await conn.execute("VACUUM ANALYZE")
        await conn.close()
    if shape.paused:
        await _add_paused(deployment, shape)
    if shape.started:
        await _run_earlier_jobs(deployment, shape)
    await _start_worker(deployment, shape)


async def _add_paused(deployment: Deployment, shape: Shape) -> None:
    async with rota.App(dsn=deployment.dsn) as app:
        await (await app._store()).pause(PauseScope(shape.pause_scope), "paused", paused_by="bench")
    conn = await asyncpg.connect(deployment.dsn)
    await conn.execute(
        f"SELECT rota.enqueue_with('task0', {shape.pause_scope} => 'paused') FROM generate_series(1, {shape.paused})"
    )
    await conn.execute("VACUUM ANALYZE")
    await conn.close()


async def _run_earlier_jobs(deployment: Deployment, shape: Shape) -> None:
    """Runs them on a worker of their own, whose connections report their buffers before the measurement."""
    await _start_worker(deployment, shape)
    conn = await asyncpg.connect(deployment.dsn)
    try:
        await _enqueue(conn, replace(shape, jobs=shape.started))
        deadline = time.monotonic() + EARLIER_S_MAX
        while await conn.fetchval("SELECT EXISTS (SELECT FROM rota.open_jobs)"):
            if time.monotonic() > deadline:
                raise NotMeasured(f"the earlier jobs did not end within {EARLIER_S_MAX:g} s")
            await asyncio.sleep(0.2)
        deployment.kill_workers()
        await conn.execute("DELETE FROM rota.servers; DELETE FROM rota.waiting")
        await conn.execute("VACUUM ANALYZE")
    finally:
        await conn.close()


async def _start_worker(deployment: Deployment, shape: Shape) -> None:
    await deployment.grow(
        1,
        PROGRAM,
        BENCH_KINDS=str(shape.kinds),
        BENCH_OPTIONS=json.dumps(shape.options),
        ROTA_ROLE="default" if shape.elsewhere else "all",
    )


async def _enqueue(conn: asyncpg.Connection, shape: Shape) -> list[object]:
    """Adds the jobs, and returns the ids of the due ones that will end last."""
    await conn.execute(
        "SELECT count(*) FROM generate_series(1, $1) AS i, "
        "rota.enqueue('task0', tenant => 'later' || i, run_after => now() + interval '1 day')",
        shape.tomorrow,
    )
    if shape.order_keys:
        added = await conn.fetch(
            "SELECT id FROM generate_series(1, $1) AS i, rota.enqueue_with('task0', order_key => (i % $2)::text)",
            shape.jobs,
            shape.order_keys,
        )
    elif shape.limit_keys:
        added = await conn.fetch(
            "SELECT id FROM generate_series(1, $1) AS i, rota.enqueue_with('task0', limit_key => (i % $2)::text, "
            "key_concurrency => 100, key_rate_count => $3, key_rate_s => $4)",
            shape.jobs,
            shape.limit_keys,
            *((100_000, 86_400) if shape.quota else (None, None)),
        )
    else:
        added = await conn.fetch(
            f"""SELECT id FROM (
                    SELECT array_agg('task' || i % {shape.kinds}) AS k, array_agg('{{}}'::jsonb) AS p,
                           array_agg(({shape.tenant})::text) AS t, array_agg({shape.priority}) AS r
                    FROM (SELECT $1::integer AS n) AS size, generate_series(0, n - 1) AS i
                ) AS new, rota.enqueue_many(k, p, tenants => t, priorities => r) ORDER BY number""",
            shape.jobs,
        )
    await conn.execute("ANALYZE rota.open_jobs")
    return [row["id"] for row in added[-max(10 * shape.kinds, shape.order_keys) :]]


async def _wait_for(conn: asyncpg.Connection, ids: list[object]) -> None:
    """Waits until these jobs have ended, or the time is up. It reads few buffers."""
    query, deadline = "SELECT id FROM rota.open_jobs WHERE id = ANY ($1)", time.monotonic() + SECONDS_MAX
    while ids and time.monotonic() < deadline:
        await asyncio.sleep(0.1)
        if not await conn.fetch(query, ids[-1:]):
            ids = [row["id"] for row in await conn.fetch(query, ids)]


async def _buffers(deployment: Deployment) -> int:
    await asyncio.sleep(0.5)  # A connection reports its counts when it ends.
    query = "SELECT blks_hit + blks_read FROM pg_stat_database WHERE datname = current_database()"
    return int(await deployment.observer.fetchval(query))


def lines(workload: str, label: str, key: str, base: str) -> list[Line]:
    """Returns the report's lines that compare the costs of two drains."""
    return [
        Line(workload, f"{label}, {title}", f"{key}.{name}", f"{base}.{name}", unit, target=target)
        for title, name, unit, target in (
            ("rate", "rate", "/s", None),
            ("database CPU per job", "database_us", "µs", Target(f"{key} CPU", 2, below=True)),
            ("buffers per job", "buffers", "", None),
        )
    ]
