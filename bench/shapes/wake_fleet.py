"""Single jobs that one worker could run alone, arriving at a fleet that is mostly idle."""

from collections.abc import Mapping
from typing import Final

from bench.fleet import workloads
from bench.fleet.deployment import deployed
from bench.report import Line, Target
from bench.server import Server

WORKERS: Final = 50
SECONDS: Final = 10.0
WARM_UP_S: Final = 3.0
"""New connections plan their statements first, which is not a cost per job."""

LINES: Final = [
    Line(
        "spare",
        f"{WORKERS} workers : one, database CPU per job",
        "spare.many.database_ms",
        "spare.one.database_ms",
        "ms",
        digits=1,
        target=Target("spare workers CPU", 2, below=True),
    ),
    Line("spare", "wait, p50", "spare.many.wait_p50_ms", "spare.one.wait_p50_ms", "ms", digits=1),
    Line("spare", "wait, p99", "spare.many.wait_p99_ms", "spare.one.wait_p99_ms", "ms", digits=1),
]


async def arrivals(server: Server, *, workers: int, quick: bool) -> Mapping[str, float]:
    """Returns the values of the fleet benchmark's `arrivals`. They include the regular polls of all workers."""
    async with deployed(server) as deployment:
        await deployment.grow(min(workers, 2) if quick else workers)
        if not quick:
            await workloads.arrivals(deployment, WARM_UP_S)
        return await workloads.arrivals(deployment, SECONDS / 20 if quick else SECONDS)
