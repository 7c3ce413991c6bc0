"""The measurements. Each checks that the work was done, and returns its figures by name."""

import asyncio
import contextlib
import statistics
import time
from collections.abc import Sequence
from typing import Final

from bench.fleet import usage
from bench.report import quantile
from bench.server import Server, private_server
from bench.steps import records
from bench.steps.deployment import Deployment, deployed
from bench.steps.systems import Setup

STEPS: Final = 10
SETTLE_S: Final = 0.05
"""The share of an idle measurement's duration that is waited before it."""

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
    return {
        "p50": 1000 * quantile(delays_s, 0.5),
        "p99": 1000 * quantile(delays_s, 0.99),
        "idle": worker_ms + database_ms,
    }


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
