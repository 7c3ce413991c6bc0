"""Fills a system's queue, lets one worker drain it, and checks that the work was done."""

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bench import processes
from bench.chunks import call
from bench.chunks.systems import PEER, System
from bench.everyday import runs
from bench.everyday.job import RECORD
from bench.everyday.redis_server import Redis
from bench.fleet import usage
from bench.machine import BackgroundLoad
from bench.report import NotMeasured, Sample
from bench.server import Server

TIMEOUT_S: Final = 120.0
"""How long a fill or a drain may take. On a quiet machine, each takes a few seconds."""
POLL_S: Final = 0.05


@dataclass(slots=True)
class Workloads:
    """Runs measurements on the servers, with `calls` at once. `items` replaces the usual size of each backlog."""

    server: Server
    redis: Redis | None
    load: BackgroundLoad
    calls: int
    items: int | None
    _database: str = field(default="", init=False)

    async def drain(self, workload: str, system: System) -> list[Sample]:
        """Measures one system in one workload."""
        try:
            return await self._drain(workload, system, self.items or system.items[workload])
        except NotMeasured as error:
            raise NotMeasured(f"{workload}: {system.name}: {error}") from None

    async def _drain(self, workload: str, system: System, items: int) -> list[Sample]:
        await self._fill(system, items)
        await self._create_documents(items)
        self._records.write_bytes(b"")
        since = self.load.reading()
        dsn = self.server.dsn(self._database)
        async with self._running(system.worker_command(self.calls), dsn, workload) as worker:
            cpu_s = await self._wait_until_drained(system, worker, items)
            others = self.load.share(since)
        done = runs.parse(self._records.read_bytes(), items)
        await self._check(workload, system, items)
        values = {
            workload: runs.rate(done),
            f"{workload}_size": items / self._count_calls(done),
            **{f"{workload}_{name}": 1e6 * seconds / items for name, seconds in cpu_s.items()},
        }
        return [Sample(f"{key}.{system.name}", value, others) for key, value in values.items()]

    async def _fill(self, system: System, items: int) -> None:
        """Gives the system a fresh database and a copy of its backlog, which is created only once."""

        async def fill(dsn: str) -> None:
            async with self._running(system.fill_command(items), dsn) as process:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(process.wait(), TIMEOUT_S)
                if process.returncode != 0:
                    raise NotMeasured(f"the backlog was not created: {processes.tail(self._log)}")
            if system.name == PEER:
                self._redis("RENAME celery backlog")

        template = await self.server.template(f"{system.name}_{items}", base="template0", fill=fill)
        self._database = await self.server.fresh(template)
        if system.name == PEER:
            self._redis("DEL celery unacked unacked_index")
            self._redis("COPY backlog celery")

    async def _create_documents(self, items: int) -> None:
        """Creates the table of the upsert, with a row for every other item."""
        await self.server.run(
            "CREATE TABLE documents (id int PRIMARY KEY, text text NOT NULL)",
            f"INSERT INTO documents SELECT id, 'old' FROM generate_series(0, {items - 1}, 2) AS id",
            "VACUUM ANALYZE documents",
            "CHECKPOINT",
            database=self._database,
        )

    async def _wait_until_drained(
        self, system: System, worker: asyncio.subprocess.Process, items: int
    ) -> dict[str, float]:
        """Returns the CPU seconds of the worker and of PostgreSQL, from the last poll before a call has ended."""

        def cpu_s() -> dict[str, float]:
            pids = {"cpu": worker.pid, "database_cpu": self.server.pid}
            return {name: usage.cpu_s(usage.trees([pid])) for name, pid in pids.items()}

        deadline, before = time.monotonic() + TIMEOUT_S, cpu_s()
        while (done := self._records.stat().st_size // RECORD.size) < items or await self._unfinished(system):
            if worker.returncode is not None or time.monotonic() > deadline:
                raise NotMeasured(f"handled {done:,} of {items:,} items: {processes.tail(self._log)}")
            if not done:
                before = cpu_s()
            await asyncio.sleep(POLL_S)
        return {name: seconds - before[name] for name, seconds in cpu_s().items()}

    async def _unfinished(self, system: System) -> int:
        if system.unfinished is None:
            return int(self._redis("LLEN celery")) + int(self._redis("HLEN unacked"))
        return await self._count(system.unfinished)

    async def _check(self, workload: str, system: System, items: int) -> None:
        if system.failed is not None and (failed := await self._count(system.failed)):
            raise NotMeasured(f"{failed:,} jobs did not succeed on their first try")
        if workload == "upsert":
            stored = await self._count("SELECT count(*) FROM documents WHERE text LIKE '% ' || id || '.'")
            if stored != items:
                raise NotMeasured(f"{stored:,} of {items:,} rows have their new text")

    def _count_calls(self, done: Sequence[runs.Run]) -> int:
        """Returns the number of calls, after checking their sizes and their concurrency."""
        sizes = Counter(runs.Run(0, run.started_at, run.ended_at) for run in done)
        if (largest := max(sizes.values())) > call.SIZE:
            raise NotMeasured(f"a call had {largest} items")
        if (most := runs.most_at_once(list(sizes))) > self.calls:
            raise NotMeasured(f"{most} calls ran at once")
        return len(sizes)

    async def _count(self, query: str) -> int:
        return int(await self.server.fetchval(query, database=self._database))

    def _redis(self, command: str) -> str:
        assert self.redis is not None
        return self.redis.call(command)

    def _running(
        self, command: Sequence[str], dsn: str, workload: str = ""
    ) -> contextlib.AbstractAsyncContextManager[asyncio.subprocess.Process]:
        settings = {"DSN": dsn, "WORKLOAD": workload, "CALLS": str(self.calls), "RECORDS": str(self._records)}
        if self.redis is not None:
            settings["REDIS"] = str(self.redis.path)
        return processes.running(command, settings, log=self._log)

    @property
    def _records(self) -> Path:
        return self.server.folder / "records"

    @property
    def _log(self) -> Path:
        return self.server.folder / "program.log"
