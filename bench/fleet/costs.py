"""Measures what one job costs in CPU, WAL and disk at each step of its life, with a handler that does nothing."""

from collections.abc import Mapping
from random import Random
from typing import Any, Final

from bench.fleet.deployment import Deployment, Used
from bench.fleet.workloads import ended_jobs
from bench.report import NotMeasured
from rota.retention.io.stored import StoredPeriods
from rota.worker.io.pruner import Pruner, wishes_of

BATCH: Final = 1000
PAYLOADS: Final = {"small": 0, "large": 1000}
"""The number of random characters in each payload, beside its number."""
TABLES_SIZE: Final = """
SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class
WHERE relnamespace = 'rota'::regnamespace AND relkind = 'r' AND (relname = 'open_jobs') = $1
"""


async def life(deployment: Deployment, kind: str, payload: str, jobs: int) -> Mapping[str, float]:
    """Enqueues, runs and deletes jobs of the kind `batched` or `single`, in an empty database."""
    app, observer, random = deployment.app, deployment.observer, Random(0)
    payloads = [_payload(number, PAYLOADS[payload], random) for number in range(jobs)]
    since = await observer.fetchval("SELECT now()")
    empty_open, empty_rest = [await observer.fetchval(TABLES_SIZE, is_open) for is_open in (True, False)]

    before = await deployment.reading()
    if kind == "single":
        for one in payloads:
            await app.enqueue(kind, one)
    else:
        for start in range(0, jobs, BATCH):
            await app.enqueue_many([app.new(kind, one) for one in payloads[start : start + BATCH]])
    enqueue = await deployment.reading() - before
    queued_bytes = await observer.fetchval(TABLES_SIZE, True) - empty_open

    # The pause keeps the worker's startup out of the measurement.
    await app.pause(kind=kind)
    await deployment.grow(1, ROTA_PREFETCH=str(kind != "single"))
    before = await deployment.reading()
    await app.resume(kind=kind)
    await deployment.wait(deployment.drained, "the jobs did not end")
    run = await deployment.reading() - before
    deployment.kill_workers()
    await ended_jobs(deployment, "finished_at", since=since, expected=jobs)
    ended_bytes = await observer.fetchval(TABLES_SIZE, False) - empty_rest

    store = await app._store()
    before = await deployment.reading()
    periods = StoredPeriods(store.database, lambda: wishes_of({"keep_days": 0, "keep_failed_days": 0}))
    if (deleted := await Pruner(store, periods, random=random).prune()) != jobs:
        raise NotMeasured(f"retention deleted {deleted:,} of {jobs:,} jobs")
    await deployment.vacuum()
    delete = await deployment.reading() - before

    return {
        **_per_job("enqueue", enqueue, enqueue.producer_s, jobs),
        **_per_job("run", run, run.workers_s, jobs),
        **_per_job("delete", delete, None, jobs),
        "enqueue.disk_bytes": queued_bytes / jobs,
        "run.disk_bytes": ended_bytes / jobs,
    }


def _payload(number: int, characters: int, random: Random) -> dict[str, Any]:
    return {"number": number} | ({"text": random.randbytes(characters // 2).hex()} if characters else {})


def _per_job(step: str, used: Used, python_s: float | None, jobs: int) -> dict[str, float]:
    costs = {f"{step}.database_us": 1e6 * used.database_s / jobs, f"{step}.wal_bytes": used.wal_bytes / jobs}
    return costs if python_s is None else costs | {f"{step}.python_us": 1e6 * python_s / jobs}
