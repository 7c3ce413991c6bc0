"""At a worker's start, releases the jobs of the workers that were killed together with their watchdogs.

The usual cause is a container's memory limit, and each further kill delays the container's restart for longer. So the
jobs become suspects at once, and run in child processes, whose memory is sampled. After a second kill, those samples
show which jobs must run solo.
"""

from collections.abc import Collection

import asyncpg

from rota.errors import RotaError
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database
from rota.queue.io.statements import queue_statements
from rota.worker.io.leases.lock_file import dead_workers
from rota.worker.io.leases.watchdog_release import expire
from rota.worker.recovery.suspects import largest_jobs

log = get_logger("rota.worker")


async def release_predecessors(database: Database, *, movable: Collection[str]) -> None:
    """Makes their leases expire. `movable` are the kinds whose suspects can move to child processes."""
    try:
        with dead_workers(database.target) as workers:
            jobs_mib = {job_id: mib for worker in workers for job_id, mib in worker.jobs_mib.items()}
            largest = largest_jobs(jobs_mib, workers_mib=[worker.worker_mib for worker in workers if worker.jobs_mib])
            # A single culprit keeps its lease, which gives the other jobs time to finish.
            kept = largest if len(largest) == 1 < len(jobs_mib) else []
            for job_id in kept:
                log.warning("job may have exhausted the memory", job_id=str(job_id), memory_mib=jobs_mib[job_id])
            for worker in workers:
                await queue_statements(database).fetch("mark_suspects.sql", worker.holder, list(movable), largest)
                if count := await expire(database.target, worker.holder, kept=kept):
                    log.warning("the jobs of a dead worker were released", holder=worker.holder, jobs=count)
    except (RotaError, OSError, asyncpg.exceptions.PostgresError) as error:
        log.error("the jobs of a dead worker could not be released", error=str(error) or "no answer")
