"""Counts the buffers of shapes in virtual time. It reads one case from each line, and prints its costs as JSON."""

import asyncio
import json
import random
import sys
from collections.abc import Mapping

import psycopg

from tests.budgets.shapes.catalogue import OWN_JOBS, SHAPES, SIZES, Shape
from tests.budgets.shapes.statements import POLL, RELATIONS, StatementCounts
from tests.budgets.virtual_time import TICK_S, VirtualTime

COUNT_S = 3.5
"""The worker finds its jobs with its first poll, runs them, and then polls while it is idle."""
WARM_S = 1.5
WARM_JOBS = 8
RUN_S = 0.03
BUFFER_S = 0.00005
"""The virtual time that a statement takes for each buffer, because a worker adapts to slow statements."""
ENQUEUED_AT = "now() - interval '1 hour' + i * interval '1 ms'"
JOB = {
    "id": f"(rota.uuid_v7_head({ENQUEUED_AT}, 0) || rota.uuid_v7_tail())::uuid",
    "kind": "'send'",
    "payload": "'{}'::jsonb",
    "priority": "0",
    "created_at": ENQUEUED_AT,
    "run_after": ENQUEUED_AT,
}
CELERY_JOB = JOB | {"queue": "'default'", "execution_id": "gen_random_uuid()::text"}


def insert(conn: psycopg.Connection, table: str, columns: Mapping[str, str], *, first: int, last: int) -> None:
    """Adds rows without a notification, which would arrive in real time."""
    names, values = ", ".join(columns), ", ".join(columns.values())
    conn.execute(f"INSERT INTO rota.{table} ({names}) SELECT {values} FROM generate_series({first}, {last}) AS i")


async def count(
    clock: VirtualTime, statements: StatementCounts, dsn: str, shape: Shape, worker: str, *, analyzes: bool
) -> list[dict[str, dict[str, float]]]:
    """Returns for each size the buffers of a job and of a poll, by statement."""
    from tests.budgets.shapes.workers import WORKERS  # Rota must find the virtual clocks.

    costs, done, rows = [], 0, 0
    defaults = CELERY_JOB if worker == "celery" else JOB

    async def job() -> None:
        nonlocal done
        await asyncio.sleep(RUN_S)
        done += 1

    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute("ANALYZE rota.open_jobs, rota.ended_jobs")
        if shape.setup:
            conn.execute(shape.setup)
        async with WORKERS[worker](dsn, shape, job):
            statements.polls.clear()
            statements.keeps_polls = clock.skips = True
            await asyncio.sleep(WARM_S)
            for size in SIZES:
                insert(conn, shape.table, defaults | shape.others, first=rows + 1, last=size)
                rows = size
                if shape.settle_s:
                    await asyncio.sleep(shape.settle_s)
                    conn.execute("VACUUM (INDEX_CLEANUP on) rota.open_jobs")
                if analyzes:
                    conn.execute("ANALYZE rota.open_jobs, rota.ended_jobs")
                statements.relations = conn.execute(RELATIONS).fetchone()[0]
                # Planning reads buffers too, so the first jobs are not counted.
                insert(conn, "open_jobs", defaults | shape.own, first=size + 1, last=size + WARM_JOBS)
                await asyncio.sleep(WARM_S)
                insert(conn, "open_jobs", defaults | shape.own, first=size + 1, last=size + OWN_JOBS)
                statements.keeps_polls = False
                statements.buffers.clear()
                done = 0
                await asyncio.sleep(COUNT_S)
                statements.relations = None
                assert done >= OWN_JOBS, f"the worker ran only {done} jobs"
                costs.append(divided(statements, jobs=done))
            clock.skips = False
    return costs


def divided(statements: StatementCounts, *, jobs: int) -> dict[str, dict[str, float]]:
    """Every statement but the poll counts towards the jobs. The cheapest poll is the one that needed no planning."""
    cost = {"job": {}, "poll": {}}
    for name, buffers in statements.buffers.items():
        if name == POLL:
            cost["poll"][name] = min(buffers)
        else:
            cost["job"][name] = round(sum(buffers) / jobs, 1)
    return cost


def main() -> None:
    seed = random.Random.seed
    random.Random.seed = lambda self, *_: seed(self, 0)
    statements = StatementCounts()
    clock = VirtualTime()
    statements.on_counted = lambda buffers: clock.advance(buffers * BUFFER_S)
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner:
        # The default is lost in rounding, so a timer for the present moment would never fire.
        runner.get_loop()._clock_resolution = TICK_S
        for line in sys.stdin:
            dsn, shape, worker, statistics = json.loads(line)
            costs = runner.run(count(clock, statements, dsn, SHAPES[shape], worker, analyzes=statistics == "fresh"))
            print(json.dumps(costs), flush=True)


if __name__ == "__main__":
    main()
