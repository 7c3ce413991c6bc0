"""The console, the metrics and listings cost the same among ten times the jobs, whatever the statistics say."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rota.io.postgres.database import Target, connect
from tests.budgets.monitoring.jobs import Sizes, add_backlog, add_work
from tests.budgets.monitoring.plans import Session
from tests.budgets.monitoring.readers import statements_of_readers
from tests.postgres_servers import Server

pytestmark = pytest.mark.ci

SMALL = Sizes(ended=2000, queued=1000, running=100)
GROWTHS = {
    "history": replace(SMALL, ended=10 * SMALL.ended),
    "backlog": replace(SMALL, queued=10 * SMALL.queued),
    "running": replace(SMALL, running=10 * SMALL.running),
}
CONSTANT, LINEAR, QUADRATIC = 2, 15, 100
"""The factors by which the work may grow."""
NEGLIGIBLE = {"buffers": 200, "rows": 2000}
BOUNDS = {
    "rota.queue.monitor.io.statistics.QUEUED_LIVE_MAX": 500,
    "rota.queue.monitor.io.error_groups.MESSAGE_JOBS_MAX": 20,
    "rota.queue.monitor.io.search.EXAMINED_MAX": 100,
    "rota.queue.monitor.io.search.NEWEST_MIN": 100,
    "rota.queue.monitor.io.search.NEWEST_PER_CANDIDATE": 1,
    "rota.queue.monitor.io.queries.AHEAD_MAX": 100,
    "rota.queue.monitor.io.queries.FAILURES_SEARCHED": 50,
    "rota.queue.monitor.io.queries.PACE_MAX": 100,
    "rota.queue.monitor.io.waits.COUNTED_MAX": 100,
}
"""These limit the jobs that a reader examines. They are lowered, so that the small database reaches them too."""

Costs = dict[tuple[str, str, str], Counter[str]]
"""The work by the state of the statistics, the reader and the statement."""


async def measure(server: Server, sizes: Sizes) -> Costs:
    """Runs the readers' statements with each state of the statistics that a new database passes through."""
    now, costs = datetime.now(UTC), defaultdict(Counter)
    async with AsyncExitStack() as stack:

        async def open_connection(dsn: str):
            conn = await connect(Target(dsn))
            stack.push_async_callback(conn.close)
            return conn

        async def count(statistics: str, session: Session) -> None:
            for reader, statements in readers.items():
                for sent in statements:
                    costs[statistics, reader, sent.name] += await session.work(sent)

        dsn = stack.enter_context(server.database(template=server.template()))
        conn = await open_connection(dsn)
        await add_backlog(conn, sizes, now)
        await add_work(conn, sizes, now)
        await conn.execute("ANALYZE")
        readers = await statements_of_readers(dsn)
        await count("fresh statistics", Session(conn))

        for analyzed, backlog in (("empty tables", replace(sizes, queued=0)), ("the first backlog", sizes)):
            dsn = stack.enter_context(server.database(template=server.template()))
            conn = await open_connection(dsn)
            early = Session(await open_connection(dsn))
            await add_backlog(conn, backlog, now)
            await conn.execute("VACUUM ANALYZE")
            for sent in {sent.text: sent for statements in readers.values() for sent in statements}.values():
                await early.plan(sent)
            await add_backlog(conn, replace(sizes, queued=sizes.queued - backlog.queued), now)
            await add_work(conn, sizes, now)
            await count(f"plans from {analyzed}", early)
            await count(f"statistics from {analyzed}", Session(conn))
    return costs


def factor_allowed(growth: str, statement: str) -> int:
    """The exceptions are in docs/reference/limits.md."""
    match growth, statement:
        case "backlog", "candidates.sql" | "id_bounds.sql" | "wait_health.sql":
            return LINEAR
        case "running", "why.sql":
            return QUADRATIC
        case "running", _:
            return LINEAR
        case _:
            return CONSTANT


@pytest.fixture(scope="module")
def small(server: Server) -> Iterator[Costs]:
    server.template()  # It runs an event loop of its own.
    with pytest.MonkeyPatch.context() as patch:
        for name, value in BOUNDS.items():
            patch.setattr(name, value)
        yield asyncio.run(measure(server, SMALL))


@pytest.mark.parametrize("growth", GROWTHS)
def test_ten_times_the_jobs_do_not_slow_monitoring(server: Server, small: Costs, growth: str) -> None:
    faults = []
    for (statistics, reader, statement), work in asyncio.run(measure(server, GROWTHS[growth])).items():
        before = small[statistics, reader, statement]
        faults += [
            f"{statement} of {reader}, with {statistics}: {before[unit]} {unit} became {work[unit]}"
            for unit, negligible in NEGLIGIBLE.items()
            if work[unit] > factor_allowed(growth, statement) * before[unit] + negligible
        ]
    assert not faults, "\n".join(faults)
