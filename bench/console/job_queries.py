"""Times `app.jobs.list` and `count` on a long history: `python -m bench.console.job_queries [JOBS]`.

It prints the best of several calls, by the clock and as the CPU time of Python and PostgreSQL together, which depends
less on the machine's load. It needs Linux.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import rota
from bench.console import dataset
from bench.server import Server, private_server
from rota.io.postgres import migrate
from rota.io.postgres.database import Target

JOBS: Final = 1_000_000
JOBS_PER_USER: Final = 20
REPEATS: Final = 3
INDEX: Final = r"""
    CREATE INDEX CONCURRENTLY my_jobs_metadata ON rota.ended_jobs
    USING gin ((substr(trace, nullif(strpos(trace, E'\n{'), 0))::jsonb) jsonb_path_ops)"""
BY_METADATA: Final = (
    {"metadata": {"user_id": 7}},
    {"task": "invoice", "metadata": {"user_id": 7}},
    {"tenant": "tenant-50", "metadata": {"user_id": 7}},
)
FILTERS: Final = (
    {"task": dataset.COMMON_KIND, "state": "failed"},
    {"tenant": "tenant-50"},
    {"tenant": dataset.LARGE_TENANT},
    {},
    *BY_METADATA,
)


async def _best_ms(call: Callable[[], Awaitable[object]], server_pid: int) -> str:
    def cpu_s() -> float:
        return time.process_time() + int(Path(f"/proc/{server_pid}/schedstat").read_text().split()[0]) / 1e9

    elapsed, used = [], []
    for _ in range(REPEATS):
        began, before = time.perf_counter(), cpu_s()
        await call()
        elapsed.append(time.perf_counter() - began)
        used.append(cpu_s() - before)
    return f"{1000 * min(elapsed):,.0f} ms ({1000 * min(used):,.0f} ms CPU)"


async def _measure(app: rota.App, conditions: dict[str, Any]) -> None:
    ((pid,),) = await (await app._database()).fetch("SELECT pg_backend_pid()")
    page, count = (partial(method, **conditions) for method in (app.jobs.list, app.jobs.count))
    print(f"{conditions}: {await count():,} jobs, list {await _best_ms(page, pid)}, count {await _best_ms(count, pid)}")


async def main(server: Server, jobs: int) -> None:
    """Loads the jobs, of which one in a hundred is queued, and prints the times without and with the index."""
    dsn = server.dsn()
    await migrate.up(Target(dsn))
    await dataset.fill(dsn, ended=jobs - jobs // 100, queued=jobs // 100, users=jobs // JOBS_PER_USER)
    async with rota.App(settings=rota.Settings(dsn=dsn, pool_size=1)) as app:
        for conditions in FILTERS:
            await _measure(app, conditions)
        await server.run(INDEX, "ANALYZE rota.ended_jobs")
        print(
            "With the index, of", await server.fetchval("SELECT pg_size_pretty(pg_table_size('rota.my_jobs_metadata'))")
        )
        for conditions in BY_METADATA:
            await _measure(app, conditions)


if __name__ == "__main__":
    with private_server(None) as running:
        asyncio.run(main(running, int(sys.argv[1]) if sys.argv[1:] else JOBS))
