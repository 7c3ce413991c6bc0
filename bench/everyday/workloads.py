"""The measurements: a drain by one worker, and enqueueing one job at a time. Each checks that the work was done."""

import asyncio
import contextlib
import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from bench import processes
from bench.everyday import host, relay, runs
from bench.everyday.job import PROCESSES, RECORD, SLOTS
from bench.everyday.redis_server import Redis
from bench.everyday.systems import SYSTEMS, System
from bench.machine import BackgroundLoad
from bench.report import NotMeasured, Sample
from bench.server import Server

TIMEOUT_S: Final = 120.0
"""How long a step may take. On a quiet machine, each takes a few seconds."""
POLL_S: Final = 0.05
ENQUEUES: Final = 2000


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
    """Runs measurements on the servers. `jobs` replaces the usual number of jobs in each."""

    server: Server
    redis: Redis | None
    load: BackgroundLoad
    jobs: int | None
    _database: str = field(default="", init=False)

    async def drain(self, workload: str, name: str, drain: Drain) -> list[Sample]:
        """Fills a queue, and lets one worker empty it."""
        system = SYSTEMS[name]
        jobs = self.jobs or min(system.jobs, drain.jobs_max)
        address = await self._fill(system, jobs)
        records = self.server.folder / "records"
        records.write_bytes(b"")
        command = system.worker_command(PROCESSES if drain.style == "process" else SLOTS)
        settings = {"STYLE": drain.style, "SLEEP_S": str(drain.sleep_s), "RECORDS": str(records)}
        deadline, since = time.monotonic() + TIMEOUT_S, self.load.reading()
        with relay.delayed(address, self.server.folder) if drain.remote else contextlib.nullcontext(address) as address:
            async with self._running(command, system, address, settings) as worker:
                while records.stat().st_size < jobs * RECORD.size or await self._queued(system):
                    if worker.returncode is not None or time.monotonic() > deadline:
                        done = records.stat().st_size // RECORD.size
                        raise NotMeasured(f"{workload}: {name} ran {done:,} of {jobs:,} jobs: {self._log_tail()}")
                    await asyncio.sleep(POLL_S)
                others = self.load.share(since)
        try:
            return [Sample(f"{workload}.{name}", _result(records.read_bytes(), jobs, drain), others)]
        except NotMeasured as error:
            raise NotMeasured(f"{workload}: {name}: {error}") from None

    async def enqueue(self, name: str) -> list[Sample]:
        """Adds jobs one by one from synchronous code, while no worker runs."""
        system, jobs = SYSTEMS[name], self.jobs or ENQUEUES
        address = await self._fill(system, 0)
        since = self.load.reading()
        seconds, cpu_s = json.loads(await self._step(system, "enqueue", jobs, address))
        others = self.load.share(since)
        if (stored := await self._queued(system)) != jobs + host.WARM_UP:
            raise NotMeasured(f"enqueue: {name} stored {stored:,} of {jobs + host.WARM_UP:,} jobs")
        return [
            Sample(f"enqueue.{name}", jobs / seconds, others),
            Sample(f"enqueue_cpu.{name}", 1e6 * cpu_s / jobs, others),
        ]

    async def _fill(self, system: System, jobs: int) -> str:
        """Replaces the system's queue with one that holds these jobs, and returns its address."""

        async def fill(address: str) -> None:
            await self._step(system, "fill", jobs, address)

        if system.on_redis:
            assert self.redis is not None
            self.redis.call("FLUSHALL")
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

    async def _step(self, system: System, step: str, jobs: int, address: str) -> str:
        """Runs a step of `host.py` and returns the end of its output."""
        async with self._running(system.step(step, jobs), system, address, {}) as process:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), TIMEOUT_S)
            if process.returncode != 0:
                raise NotMeasured(f"{step} with {system.program} failed or timed out: {self._log_tail()}")
        return self._log_tail().rpartition("\n")[2]

    def _running(
        self, command: Sequence[str], system: System, address: str, settings: Mapping[str, str]
    ) -> contextlib.AbstractAsyncContextManager[asyncio.subprocess.Process]:
        settings = {**settings, "ADDRESS": address, "VARIANT": system.variant}
        return processes.running(command, settings, log=self.server.folder / "log")

    def _log_tail(self) -> str:
        return processes.tail(self.server.folder / "log")


def _result(records: bytes, jobs: int, drain: Drain) -> float:
    """Returns the jobs per second, or for handlers that sleep, the percentage of the slots that was busy."""
    done = runs.parse(records, jobs)
    if not drain.sleep_s:
        return runs.rate(done)
    if (most := runs.most_at_once(done)) > SLOTS:
        raise NotMeasured(f"{most} jobs ran at once in {SLOTS} slots")
    return 100 * runs.busy_slots(done) / SLOTS
