"""An idle worker beside many stored schedules that are not due, and beside none."""

import asyncio
from typing import Final

from bench.fleet.deployment import deployed
from bench.report import Line, Target
from bench.server import Server
from bench.shapes.drains import IDLE_S, PROGRAM, QUICK_SHARE

SCHEDULES: Final = 100_000
STORE: Final = """
    SELECT count(rota.set_schedule('report' || i, 'task0', every_s => 86400 + i, tenant => (i % 1000)::text))
    FROM generate_series(1, $1) AS i"""
WAITING: Final = "SELECT true FROM rota.due_schedules() LIMIT 1"
LINES: Final = [
    Line(
        "schedules",
        f"100,000 schedules : none, {part} CPU when idle",
        f"schedules.many.{part}_ms",
        f"schedules.none.{part}_ms",
        "ms/s",
        digits=1,
        target=Target(f"idle schedules {part} CPU", 1.5, below=True),
    )
    for part in ("database", "worker")
]


async def idle(server: Server, *, schedules: int, quick: bool) -> dict[str, float]:
    """Returns the CPU time per second, once the worker has computed the due time of every schedule."""
    async with deployed(server) as deployment:
        await deployment.grow(1, PROGRAM)
        await deployment.observer.execute(STORE, int(schedules * QUICK_SHARE) if quick else schedules)
        async with asyncio.timeout(600):
            while await deployment.observer.fetchval(WAITING):  # noqa: ASYNC110 - another process does the work
                await asyncio.sleep(0.5)
        await deployment.observer.execute("VACUUM ANALYZE rota.schedules")
        await deployment.vacuum()
        await asyncio.sleep(0 if quick else 2)
        before = await deployment.reading()
        await asyncio.sleep(1 if quick else IDLE_S)
        used = await deployment.reading() - before
        return {"database_ms": used.database_s / used.wall_s * 1e3, "worker_ms": used.workers_s / used.wall_s * 1e3}
