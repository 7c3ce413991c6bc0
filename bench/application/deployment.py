"""Runs the application on one system: fills a fresh queue, starts one worker, and watches it until the jobs end."""

import asyncio
import contextlib
import json
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import asyncpg
import psutil

from bench import processes
from bench.application import plan, producer, records
from bench.application.measures import Observed
from bench.application.systems import SYSTEMS, System
from bench.everyday.job import RECORD
from bench.everyday.redis_server import Redis
from bench.everyday.runs import Run
from bench.fleet import usage
from bench.machine import BackgroundLoad
from bench.report import NotMeasured
from bench.server import Server

POLL_S: Final = 0.2
MEMORY_POLL_S: Final = 1.0
STALL_S: Final = 60.0
"""If no run ends for this long, the remaining jobs count as failed."""
CONNECTIONS: Final = """
    SELECT count(*) FROM pg_stat_activity
    WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND application_name <> 'producer'
"""


@dataclass(frozen=True, slots=True)
class Deployment:
    """The servers and the interpreter. Each run gets a new directory in `logs`."""

    server: Server
    redis: Redis | None
    load: BackgroundLoad
    python: Path
    with_pandas: bool
    logs: Path

    async def run(self, name: str, jobs: Sequence[plan.Job], *, label: str, linger_s: float = 0.0) -> Observed:
        """Runs the jobs on a system, and reads the worker's CPU time and memory `linger_s` after the last one."""
        system, observed = SYSTEMS[name], Observed(jobs)
        folder = Path(tempfile.mkdtemp(prefix=f"{label}-{name}-", dir=self.logs))
        async with self._filled(name, jobs, folder) as dsn, contextlib.AsyncExitStack() as stack:
            connection = await asyncpg.connect(dsn)
            stack.push_async_callback(connection.close)
            await connection.execute("ANALYZE; CHECKPOINT")
            since, database_cpu_s = self.load.reading(), usage.cpu_s(usage.trees([self.server.pid]))
            for start in range(1 + plan.TRIES if system.needs_restarts else 1):
                log = folder / f"worker-{start}.log"
                worker = await stack.enter_async_context(self._running(system.worker, name, dsn, log))
                with contextlib.suppress(psutil.NoSuchProcess):
                    if await _watch(system, worker, connection, folder, observed):
                        break
            else:
                raise NotMeasured(f"the worker exited: {processes.tail(log)}")
            await asyncio.sleep(linger_s)
            observed.others = self.load.share(since)
            observed.database_cpu_s = usage.cpu_s(usage.trees([self.server.pid])) - database_cpu_s
            tree = usage.trees([worker.pid])
            observed.cpu_s, observed.last_mb = usage.cpu_s(tree), usage.memory_mb(tree)[1]
            observed.results = [tuple(row) for row in await connection.fetch("SELECT number, total FROM shop_result")]
            if system.succeeded:
                observed.succeeded = {row[0] for row in await connection.fetch(system.succeeded)}
        observed.runs, observed.enqueues = _read(folder / records.RUNS), _read(folder / records.ENQUEUES)
        if not observed.runs:
            raise NotMeasured(f"no job ran: {processes.tail(log)}")
        return observed

    @contextlib.asynccontextmanager
    async def _filled(self, name: str, jobs: Sequence[plan.Job], folder: Path) -> AsyncIterator[str]:
        """Yields a fresh database once the backlog is queued. The urgent jobs follow during the block."""
        log, system = folder / "producer.log", SYSTEMS[name]

        async def migrate(dsn: str) -> None:
            for command in (f"{producer.__name__} migrate", *["rota migrate up"] * system.switched):
                async with self._running(command, name, dsn, log) as process:
                    if await process.wait():
                        raise NotMeasured(f"migrating failed: {processes.tail(log)}")

        (folder / producer.JOBS).write_text(json.dumps(jobs))
        (folder / records.RUNS).touch()
        (folder / records.ENQUEUES).touch()
        if self.redis is not None:
            self.redis.call("FLUSHALL")
        dsn = self.server.dsn(
            await self.server.fresh(
                await self.server.template(
                    f"shop_{name if system.switched else system.queue}", base="template0", fill=migrate
                )
            )
        )
        async with self._running(f"{producer.__name__} enqueue", name, dsn, log) as process:
            while not (folder / producer.FILLED).exists():
                if process.returncode is not None:
                    raise NotMeasured(f"enqueueing failed: {processes.tail(log)}")
                await asyncio.sleep(POLL_S)
            yield dsn
            if process.returncode:
                raise NotMeasured(f"enqueueing an urgent job failed: {processes.tail(log)}")

    @contextlib.asynccontextmanager
    async def _running(self, module: str, name: str, dsn: str, log: Path) -> AsyncIterator[asyncio.subprocess.Process]:
        command = ["env", "DJANGO_SETTINGS_MODULE=bench.application.shop.settings", str(self.python), "-m"]
        if SYSTEMS[name].switched:
            # The project's own URL, redis+socket://, would override the transport.
            command[1:1] = ["CELERY_CONFIG_MODULE=bench.application.switch", "CELERY_BROKER_URL=redis://"]
        settings = {"SYSTEM": name, "QUEUE": SYSTEMS[name].queue, "DSN": dsn, "PANDAS": "1" if self.with_pandas else ""}
        settings["PERSISTENT"] = "1" if SYSTEMS[name].persistent else ""
        if self.redis is not None:
            settings["REDIS"] = str(self.redis.path)
        source = processes.REPOSITORY / "src"
        async with processes.running([*command, *module.split()], settings, log=log, source=source) as process:
            try:
                yield process
            finally:
                if process.returncode is None:
                    processes.kill_tree(process.pid)


async def _watch(
    system: System, worker: asyncio.subprocess.Process, connection: asyncpg.Connection, folder: Path, observed: Observed
) -> bool:
    """Records the peaks until the jobs have ended or stalled. Returns False if the worker exits first."""
    ran, progress_at, memory_at = 0, time.monotonic(), 0.0
    while worker.returncode is None:
        now = time.monotonic()
        observed.peak_connections = max(observed.peak_connections, await connection.fetchval(CONNECTIONS))
        if now - memory_at >= MEMORY_POLL_S:
            observed.peak_mb, memory_at = max(observed.peak_mb, usage.memory_mb(usage.trees([worker.pid]))[1]), now
        if (count := records.count(folder / records.RUNS)) > ran:
            ran, progress_at = count, now
        elif now - progress_at > STALL_S or await _has_ended(system, connection, folder, observed.jobs):
            return True
        elif not ran:
            observed.start_cpu_s = usage.cpu_s(usage.trees([worker.pid]))
        await asyncio.sleep(POLL_S)
    return False


async def _has_ended(system: System, connection: asyncpg.Connection, folder: Path, jobs: Sequence[plan.Job]) -> bool:
    if records.count(folder / records.ENQUEUES) < sum(job.number >= plan.FIRST_URGENT for job in jobs):
        return False
    if system.unfinished:
        return not await connection.fetchval(system.unfinished)
    stored = await connection.fetchval("SELECT count(DISTINCT number) FROM shop_result")
    return stored == sum(job.is_healthy for job in jobs)


def _read(path: Path) -> list[Run]:
    return [Run(*record) for record in RECORD.iter_unpack(path.read_bytes())]
