"""The measurements: drains, single enqueues, and calls that wait for a result. Each checks that the work was done."""

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bench import processes
from bench.everyday import host, relay, runs, tasks
from bench.everyday.job import PROCESSES, RECORD, SLOTS
from bench.everyday.redis_server import Redis
from bench.everyday.systems import SYSTEMS, System
from bench.fleet import usage
from bench.machine import BackgroundLoad
from bench.report import NotMeasured, Sample
from bench.server import Server

TIMEOUT_S: Final = 120.0
"""How long a step may take. On a quiet machine, each takes a few seconds."""
POLL_S: Final = 0.05
ENQUEUES: Final = {"enqueue": 2000, "delay": 500}
CALLS: Final = {"get": 100, "chain": 100, "chord": 500}
"""The jobs in each workload that waits for results."""
STEP_LOG: Final = "step.log"
WORKER_LOG: Final = "worker.log"


@dataclass(frozen=True, slots=True)
class Drain:
    """The settings of a drain.

    Attributes:
        style: Where handlers run: `async`, `thread` or `process`.
        remote: Whether the database is a millisecond away.
        sleep_s: How long each handler sleeps. If it does, the busy slots are measured instead of the rate.
        jobs_max: Shortens the drain of a slow workload.
    """

    style: str
    remote: bool = False
    sleep_s: float = 0.0
    jobs_max: int = 20_000


@dataclass(slots=True)
class Workloads:
    """Runs measurements on the servers.

    `jobs` replaces the usual number of jobs in each, and `source` the directory from which the programs import Rota.
    """

    server: Server
    redis: Redis | None
    load: BackgroundLoad
    jobs: int | None
    source: Path | None = None
    _database: str = field(default="", init=False)

    async def drain(self, workload: str, name: str, drain: Drain) -> list[Sample]:
        """Fills a queue, and lets one worker empty it."""
        system = SYSTEMS[name]
        jobs = self.jobs or min(system.jobs, drain.jobs_max)
        address = await self._fill(system, jobs)
        slots = PROCESSES if drain.style == "process" else SLOTS
        settings = {"STYLE": drain.style, "SLEEP_S": str(drain.sleep_s)}
        since = self.load.reading()
        with relay.delayed(address, self.server.folder) if drain.remote else contextlib.nullcontext(address) as address:
            async with self._worker(system, slots, address, settings) as worker:
                async for _ in self._progress(system, worker, jobs):
                    pass
                others = self.load.share(since)
        return [Sample(f"{workload}.{name}", _result(self._records.read_bytes(), jobs, drain), others)]

    async def drain_tasks(self, name: str) -> list[Sample]:
        """Drains the jobs of 40 tasks. The CPU time counts from the last poll before a job has run."""
        system, jobs = SYSTEMS[name], self.jobs or tasks.JOBS
        address = await self._fill(system, jobs)
        since = self.load.reading()
        async with self._worker(system, tasks.CONCURRENCY, address, {}) as worker:
            pids = {"tasks_cpu": worker.pid} | ({} if system.on_redis else {"tasks_database_cpu": self.server.pid})
            before = _cpu_s(pids)
            async for done in self._progress(system, worker, jobs):
                if not done:
                    before = _cpu_s(pids)
            cpu_ms = {key: 1000 * (cpu_s - before[key]) / jobs for key, cpu_s in _cpu_s(pids).items()}
            others = self.load.share(since)
        values = {"tasks": runs.overall_rate(runs.parse(self._records.read_bytes(), jobs)), **cpu_ms}
        return [Sample(f"{key}.{name}", value, others) for key, value in values.items()]

    async def enqueue(self, workload: str, name: str) -> list[Sample]:
        """Adds jobs one by one from synchronous code, while no worker runs."""
        system, jobs = SYSTEMS[name], self.jobs or ENQUEUES[workload]
        address = await self._fill(system, 0)
        since = self.load.reading()
        seconds, cpu_s = json.loads(await self._step(system, "enqueue", jobs, address))
        others = self.load.share(since)
        if (stored := await self._queued(system)) != jobs + host.WARM_UP:
            raise NotMeasured(f"stored {stored:,} of {jobs + host.WARM_UP:,} jobs")
        return [
            Sample(f"{workload}.{name}", jobs / seconds, others),
            Sample(f"{workload}_cpu.{name}", 1e6 * cpu_s / jobs, others),
        ]

    async def call(self, workloads: Sequence[str], name: str) -> list[Sample]:
        """Sends Celery tasks to a running worker, and waits for their results, which the caller checks."""
        system, jobs = SYSTEMS[name], {workload: self.jobs or CALLS[workload] for workload in workloads}
        address = await self._fill(system, 0)
        since, settings = self.load.reading(), {"CALLS": json.dumps(jobs)}
        async with self._worker(system, tasks.CONCURRENCY, address, settings):
            try:
                rates = json.loads(await self._step(system, "call", 0, address, **settings))
            except NotMeasured as error:
                raise NotMeasured(f"{error}\nThe worker's log: {self._log_tail(WORKER_LOG)}") from None
            others = self.load.share(since)
        runs.parse(self._records.read_bytes(), sum(jobs.values()) + host.WARM_UP)
        return [Sample(f"{workload}.{name}", rate, others) for workload, rate in rates.items()]

    @property
    def _records(self) -> Path:
        return self.server.folder / "records"

    def _worker(
        self, system: System, slots: int, address: str, settings: Mapping[str, str]
    ) -> contextlib.AbstractAsyncContextManager[asyncio.subprocess.Process]:
        self._records.write_bytes(b"")
        settings = {**settings, "RECORDS": str(self._records)}
        return self._running(system.worker_command(slots), system, address, settings, WORKER_LOG)

    async def _progress(self, system: System, worker: asyncio.subprocess.Process, jobs: int) -> AsyncIterator[int]:
        """Yields the number of runs at each poll, until all jobs have run and the queue is empty."""
        deadline = time.monotonic() + TIMEOUT_S
        while (done := self._records.stat().st_size // RECORD.size) < jobs or await self._queued(system):
            if worker.returncode is not None or time.monotonic() > deadline:
                raise NotMeasured(f"ran {done:,} of {jobs:,} jobs: {self._log_tail(WORKER_LOG)}")
            yield done
            await asyncio.sleep(POLL_S)

    async def _fill(self, system: System, jobs: int) -> str:
        """Replaces the system's queue with one that holds these jobs, and returns its address."""

        async def fill(address: str) -> None:
            await self._step(system, "fill", jobs, address)

        if self.redis is not None:
            self.redis.call("FLUSHALL")
        if system.on_redis:
            assert self.redis is not None
            if jobs:
                await fill(str(self.redis.path))
            return str(self.redis.path)
        template = await self.server.template(f"{system.program}_{jobs}", base="template0", fill=fill)
        self._database = await self.server.fresh(template)
        return self.server.dsn(self._database)

    async def _queued(self, system: System) -> int:
        if system.on_redis:
            assert self.redis is not None
            return int(self.redis.call(system.queued))
        return int(await self.server.fetchval(system.queued, database=self._database))

    async def _step(self, system: System, step: str, jobs: int, address: str, **settings: str) -> str:
        """Runs a step of `host.py` and returns the end of its output."""
        async with self._running(system.step(step, jobs), system, address, settings, STEP_LOG) as process:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), TIMEOUT_S)
            if process.returncode != 0:
                raise NotMeasured(f"{step} with {system.program} failed or timed out: {self._log_tail(STEP_LOG)}")
        return self._log_tail(STEP_LOG).rpartition("\n")[2]

    def _running(
        self, command: Sequence[str], system: System, address: str, settings: Mapping[str, str], log: str
    ) -> contextlib.AbstractAsyncContextManager[asyncio.subprocess.Process]:
        settings = {**settings, "ADDRESS": address, "VARIANT": system.variant}
        if self.redis is not None:
            settings["REDIS"] = str(self.redis.path)
        return processes.running(command, settings, log=self.server.folder / log, source=self.source)

    def _log_tail(self, log: str) -> str:
        return processes.tail(self.server.folder / log)


def _cpu_s(pids: Mapping[str, int]) -> dict[str, float]:
    """Returns the CPU seconds of each process with its descendants."""
    return {key: usage.cpu_s(usage.trees([pid])) for key, pid in pids.items()}


def _result(records: bytes, jobs: int, drain: Drain) -> float:
    """Returns the jobs per second, or for handlers that sleep, the percentage of the slots that was busy."""
    done = runs.parse(records, jobs)
    if not drain.sleep_s:
        return runs.rate(done)
    if (most := runs.most_at_once(done)) > SLOTS:
        raise NotMeasured(f"{most} jobs ran at once in {SLOTS} slots")
    return 100 * runs.busy_slots(done) / SLOTS
