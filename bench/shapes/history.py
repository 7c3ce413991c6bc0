"""The queries of `rota jobs list --older` and `--since`, in a week's history and in one with ten times the jobs."""

import statistics
import time
from collections.abc import Mapping
from typing import Final

from bench.fleet.deployment import deployed
from bench.report import Line, NotMeasured, Target
from bench.server import Server
from rota.queue.io.store import Store
from rota.queue.job import JobFilter
from rota.queue.monitor.io.listing import list_page

JOBS: Final = 50_000
QUICK_SHARE: Final = 0.02
REPEATS: Final = 15
HISTORY: Final = """
    INSERT INTO rota.ended_jobs (id, created_at, run_after, finished_at, lease_epoch, priority, tries, place, state,
                                 kind, payload)
    SELECT (rota.uuid_v7_head(at, 0) || rota.uuid_v7_tail())::uuid, at, at, at, 1, n, 1, 'worker', 'done',
           CASE WHEN n <= 3 THEN 'rare' ELSE 'mail' END, '1'
    FROM generate_series(1, {jobs}) AS n,
         LATERAL (SELECT now() - interval '169 hours' + n * interval '168 hours' / {jobs}) AS created (at)"""
"""A week of jobs that ends an hour ago. A job's priority is its number."""
FILTERS: Final = {
    "older": (JobFilter(older_s=6 * 86_400), 50),
    "newer": (JobFilter(newer_s=600), 0),
    "older_rare": (JobFilter(kinds=("rare",), older_s=86_400), 3),
}
"""Filters that skip most of the history, each with the number of jobs on its first page."""
LINES: Final = [
    Line(
        "history",
        f"jobs list --{name}, ten times the history",
        f"history.long.{name}_ms",
        f"history.short.{name}_ms",
        "ms",
        digits=1,
        target=Target(f"list {name}", 2, below=True),
    )
    for name in ("older", "newer")
]


async def list_jobs(server: Server, *, jobs: int, quick: bool) -> Mapping[str, float]:
    """Returns the median time for the first page of each filter."""
    async with deployed(server) as deployment:
        await deployment.observer.execute(HISTORY.format(jobs=int(jobs * QUICK_SHARE) if quick else jobs))
        await deployment.vacuum()
        store, medians = Store(await deployment.app._database()), {}
        for name, (wanted, expected) in FILTERS.items():
            times = []
            for _ in range(REPEATS):
                began = time.perf_counter()
                page = await list_page(store, wanted, (), limit=50, below=None, examined_max=0)
                times.append(time.perf_counter() - began)
                if len(page.jobs) != expected:
                    raise NotMeasured(f"the filter {name} found {len(page.jobs)} jobs instead of {expected}")
            medians[f"{name}_ms"] = statistics.median(times) * 1000
        return medians
