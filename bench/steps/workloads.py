"""The measurements. Each checks that the work was done, and returns its figures by name."""

import asyncio
import contextlib
import statistics
import time
from collections.abc import Sequence
from typing import Final

from bench.fleet import usage
from bench.report import NotMeasured, quantile
from bench.server import Server, private_server
from bench.steps import records
from bench.steps.deployment import Deployment, deployed
from bench.steps.systems import ROTA, Setup

STEPS: Final = 10
SETTLE_S: Final = 0.05
"""The share of an idle measurement's duration that is waited before it."""
TRANSACTIONS: Final = "SELECT xact_commit + xact_rollback FROM pg_stat_database WHERE datname = current_database()"
CONNECTIONS: Final = """
SELECT count(*) FROM pg_stat_activity
WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()
"""

Figures = dict[str, float]


async def throughput(server: Server, setup: Setup, jobs: int) -> Figures:
    """Drains a queue of ten-step jobs."""
    async with deployed(server, setup, "chain", jobs, STEPS) as deployment:
        return {"rate": records.rate(await deployment.finish(jobs, STEPS, stored=STEPS))}


async def signal(server: Server, setup: Setup, jobs: int, idle_s: float) -> Figures:
    """Lets all jobs wait, measures what that costs, and then signals them one by one."""
    async with deployed(server, setup, "waiter", jobs) as deployment:
        await deployment.wait_for_count(setup.system.waiting, jobs, "wait")
        ((worker_ms, database_ms),) = await _cpu_ms_per_s([deployment], idle_s)
        await deployment.run("signal", jobs)
        delays_s = records.signal_delays_s(await deployment.finish(jobs, 3, stored=1))
    return _latencies(delays_s) | {"idle": worker_ms + database_ms}


async def message(server: Server, setup: Setup, jobs: int) -> Figures:
    """Lets all jobs wait, and then sends each a message. The signals of DBOS are messages."""
    async with deployed(server, setup, "receiver" if setup.system == ROTA else "waiter", jobs) as deployment:
        await deployment.wait_for_count(setup.system.waiting, jobs, "wait")
        await deployment.run("message", jobs)
        return _latencies(records.signal_delays_s(await deployment.finish(jobs, 3, stored=1)))


async def stream(server: Server, setup: Setup, items: int) -> Figures:
    """Reads the items that a step emits, in another process."""
    async with deployed(server, setup, "streamer", 1, items) as deployment:
        await deployment.wait_for_count(setup.system.waiting, 1, "wait")
        await deployment.run("read")
        return _latencies(records.item_delays_s(await deployment.finish(1, 2 * items, stored=0)))


def _latencies(delays_s: Sequence[float]) -> Figures:
    return {"p50": 1000 * quantile(delays_s, 0.5), "p99": 1000 * quantile(delays_s, 0.99)}


async def length(server: Server, setup: Setup, jobs: int, steps: int) -> Figures:
    """Runs long jobs one at a time."""
    async with deployed(server, setup, "chain", jobs, steps) as deployment:
        durations_s = records.durations_s(await deployment.finish(jobs, steps, stored=steps))
    return {"cost": 1e6 * statistics.median(durations_s) / (steps - 1)}


async def children(server: Server, setup: Setup, count: int) -> Figures:
    """Runs a parent from before its first spawn until its join has returned."""
    async with deployed(server, setup, "parent", 1, count) as deployment:
        (duration_s,) = records.durations_s(await deployment.finish(1, count + 2, stored=1, children=count))
    return {"cost": 1e6 * duration_s / count}


async def semaphore(server: Server, setup: Setup, count: int) -> Figures:
    """Counts all transactions of a parent that spawns and joins each child behind a semaphore."""
    async with deployed(server, setup, "bounded_parent", 1, count) as deployment:
        (duration_s,) = records.durations_s(await deployment.finish(1, count + 2, stored=1, children=count))
    # A connection reports its statistics at the latest when it closes.
    deployment.workers.clear()
    await deployment.wait_for_count(CONNECTIONS, 0, "connections have closed")
    return {"transactions": await deployment.count(TRANSACTIONS) / count, "cost": 1000 * duration_s / count}


async def loop(server: Server, setup: Setup, turns: int) -> Figures:
    """Runs a loop that sleeps in each turn."""
    async with deployed(server, setup, "looper", 1, turns) as deployment:
        (duration_s,) = records.durations_s(await deployment.finish(1, turns, stored=turns))
        if (sleeps := await deployment.count("SELECT count(*) FROM rota.steps WHERE type = 'sleep'")) != turns:
            raise NotMeasured(f"{turns:,} turns stored {sleeps:,} sleeps")
    return {"cost": 1000 * duration_s / (turns - 1)}


async def plain(server: Server, setup: Setup, kind: str, jobs: int) -> Figures:
    """Drains a queue of jobs without steps."""
    async with deployed(server, setup, kind, jobs) as deployment:
        return {"rate": records.rate(await deployment.finish(jobs, 1, stored=0))}


async def sleeping(setup: Setup, jobs: int, idle_s: float) -> Figures:
    """Measures two idle workers at the same time, each with its own server: with many sleeping jobs, and with one."""
    async with contextlib.AsyncExitStack() as stack:
        deployments = []
        for count in (jobs, 1):
            server = stack.enter_context(private_server(None))
            deployment = await stack.enter_async_context(deployed(server, setup, "sleeper", count))
            await deployment.wait_for_count(setup.system.waiting, count, "sleep")
            await server.run("VACUUM ANALYZE", "CHECKPOINT", database=deployment.database)
            deployments.append(deployment)
        # Warm up: the first minute includes a new server's autovacuum and the worker's first count of the queue.
        await asyncio.sleep(idle_s)
        (worker, database), (base_worker, base_database) = await _cpu_ms_per_s(deployments, idle_s)
    return {"worker": worker, "database": database, "base_worker": base_worker, "base_database": base_database}


async def _cpu_ms_per_s(deployments: Sequence[Deployment], seconds: float) -> list[tuple[float, float]]:
    """Returns the CPU that the workers and the server of each deployment use."""

    def read(deployment: Deployment) -> tuple[float, float]:
        workers = usage.trees(worker.pid for worker in deployment.workers.values())
        return usage.cpu_s(workers), usage.cpu_s(usage.trees([deployment.server.pid]))

    await asyncio.sleep(SETTLE_S * seconds)
    before, started_at = [read(deployment) for deployment in deployments], time.monotonic()
    await asyncio.sleep(seconds)
    after, scale = [read(deployment) for deployment in deployments], 1000 / (time.monotonic() - started_at)
    return [
        (scale * (end[0] - start[0]), scale * (end[1] - start[1])) for start, end in zip(before, after, strict=True)
    ]
