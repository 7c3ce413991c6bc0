"""Times the console's pages and the operators' commands on one data set."""

import asyncio
import json
import sys
import time
from pathlib import Path
from typing import Final

import asyncpg

from bench.console import dataset
from bench.console.dataset import COMMON_KIND, LARGE_TENANT, RARE_KIND, RARE_TENANT
from bench.console.site import running_site
from bench.machine import BackgroundLoad
from bench.report import NotMeasured, Sample
from bench.server import Server
from rota.console.io.call import CACHE_S
from rota.io.postgres.database import Database, Target
from rota.queue.monitor.io.statistics import Statistics

SWEEPS: Final = 5
"""How often each page is requested. Between two sweeps, the console's cache expires."""
PAGES: Final = (
    *((path, None) for path in (
        "/", "/?period=day", "/?period=week", "/api/admin/jobs", "/jobs", f"/jobs?kind={RARE_KIND}",
        f"/jobs?kind={COMMON_KIND}&state=failed", f"/jobs?tenant={RARE_TENANT}", "/jobs?tenant=tenant-50&state=queued",
        "/jobs?state=running", "/jobs?until=5d", "/jobs?payload=order.id=0", "/jobs?fingerprint={fingerprint}",
        "/jobs/{queued}", "/jobs/{failed}", "/jobs/new", "/bulk-actions/new?action=retry&state=failed", "/errors",
        "/errors/{fingerprint}", "/periodic", f"/periodic/task?name={RARE_KIND}", "/pause", "/slots", "/runners",
        "/webhooks", "/accounts", "/audit",
    )),
    *((path, tenant) for tenant in (LARGE_TENANT, RARE_TENANT) for path in ("/", "/jobs", "/errors")),
)  # fmt: skip
"""Each page's path, and the tenant of the user who requests it."""
_EXAMPLES: Final = f"""
    SELECT (SELECT id::text FROM rota.open_jobs WHERE kind = '{COMMON_KIND}' AND run_after < now()
            ORDER BY open_jobs.id DESC LIMIT 1) AS queued,
           job_id::text AS failed, fingerprint
    FROM rota.job_errors ORDER BY job_id DESC LIMIT 1"""


def page_name(path: str, tenant: str | None) -> str:
    """Returns the name of a page in the report."""
    return path if tenant is None else f"{path} as {tenant}"


async def measure(server: Server, load: BackgroundLoad, size: str, *, ended: int, queued: int) -> list[Sample]:
    """Loads a data set and measures everything on it. The samples' keys end with `size`."""
    dsn = server.dsn(await server.fresh("migrated"))
    await dataset.fill(dsn, ended=ended, queued=queued)
    await server.run("CHECKPOINT")
    await load.wait()
    since = load.reading()
    print("measuring the rollup, the commands and the pages", file=sys.stderr)
    times = {"first rollup": [1000 * await roll_up_s(dsn)]}
    conn = await asyncpg.connect(dsn)
    try:
        await conn.execute("VACUUM ANALYZE rota.ended_counts, rota.ended_series, rota.error_counts")
        examples = dict(await conn.fetchrow(_EXAMPLES))
        began = time.perf_counter()
        await conn.execute("SELECT rota.count_queued()")
        times["queue count"] = [1000 * (time.perf_counter() - began)]
    finally:
        await conn.close()
    times |= await _commands(dsn, examples["queued"], server.folder / "commands.json")
    times |= await _pages(dsn, examples)
    others = load.share(since)
    return [Sample(f"{name}.{size}", value, others) for name, values in times.items() for value in values]


async def roll_up_s(dsn: str) -> float:
    """Brings the rollup up to date, and returns the seconds that it took."""
    database = Database(Target(dsn), size=1)
    try:
        await database.start()
        began = time.perf_counter()
        await Statistics(database).roll_up()
        return time.perf_counter() - began
    finally:
        await database.stop()


async def _commands(dsn: str, job_id: str, result_file: Path) -> dict[str, list[float]]:
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "bench.console.commands",
        dsn,
        job_id,
        result_file,
        cwd=Path(__file__).parents[2],
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    _, errors = await process.communicate()
    if process.returncode:
        raise NotMeasured(f"a command failed: {errors.decode()[-1500:]}")
    times: dict[str, list[float]] = json.loads(await asyncio.to_thread(result_file.read_text))
    return times


async def _pages(dsn: str, examples: dict[str, str]) -> dict[str, list[float]]:
    times: dict[str, list[float]] = {page_name(*page): [] for page in PAGES}
    async with running_site(dsn) as site:
        for tenant in (None, LARGE_TENANT, RARE_TENANT):
            await site.log_in(tenant)
        for sweep in range(1 + SWEEPS):
            await asyncio.sleep(CACHE_S if sweep else 0)
            for path, tenant in PAGES:
                times[page_name(path, tenant)].append(await site.get(path.format(**examples), tenant=tenant))
    # The first sweep compiles the templates.
    return {name: values[1:] for name, values in times.items()}
