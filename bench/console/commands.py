"""Times the operators' commands: `python -m bench.console.commands DSN JOB_ID RESULT_FILE`.

They run inside this process. Each one connects anew, but Python's startup, which would hide their growth, is left out.
"""

import asyncio
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import rota
from bench.console.dataset import COMMON_KIND, LARGE_TENANT, RARE_KIND, RARE_TENANT
from rota.cli.main import app
from rota.queue.io.store import Store
from rota.queue.monitor.io.queries import MonitorQueries

REPEATS: Final = 5
COMMANDS: Final = (
    "admin jobs",
    f"admin jobs --tenant {LARGE_TENANT}",
    f"admin jobs --tenant {RARE_TENANT}",
    "jobs list",
    f"jobs list --task {RARE_KIND}",
    f"jobs list --task {COMMON_KIND} --state failed",
    f"jobs list --tenant {RARE_TENANT}",
    f"jobs list --tenant {LARGE_TENANT} --task {RARE_KIND}",
    "jobs list --state running",
    "jobs list --older 5d",
    "jobs list --since 1s",
    "jobs list --payload order.id=0",
    "jobs show ID",
    "jobs why ID",
    "top --once",
    "doctor",
    "schedules list --in-code",
)
GAUGES: Final = "the metrics' gauges"
ADMIN_JOBS: Final = "app.admin_jobs()"
NAMES: Final = (*(f"rota {command}" for command in COMMANDS), GAUGES, ADMIN_JOBS)


def _times_ms(run: Callable[[], object]) -> list[float]:
    """Times `run`, after a first call that imports its modules."""
    times = []
    for _ in range(1 + REPEATS):
        began = time.perf_counter()
        run()
        times.append(1000 * (time.perf_counter() - began))
    return times[1:]


async def _gauges(dsn: str) -> None:
    async with rota.App(settings=rota.Settings(dsn=dsn)) as program:
        database = await program._database()
        await Store(database).orphan_kinds()
        await MonitorQueries(database).counts(ended=True)


async def _admin_jobs(dsn: str) -> None:
    async with rota.App(settings=rota.Settings(dsn=dsn)) as program:
        await program.admin_jobs(rota.Viewer.everything())


def main(dsn: str, job_id: str, result_file: str) -> None:
    """Writes the times in milliseconds, by name, as JSON."""
    times = {}
    for command in COMMANDS:
        args = [*command.replace("ID", job_id).split(), "--dsn", dsn]
        times[f"rota {command}"] = _times_ms(lambda args=args: app(args, standalone_mode=False))
    times[GAUGES] = _times_ms(lambda: asyncio.run(_gauges(dsn)))
    times[ADMIN_JOBS] = _times_ms(lambda: asyncio.run(_admin_jobs(dsn)))
    Path(result_file).write_text(json.dumps(times), encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
