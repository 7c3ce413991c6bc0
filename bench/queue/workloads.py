"""The queue workloads. Each method measures one adapter on a fresh database and returns samples.

Rates are in jobs per second and latencies in milliseconds. docs/BENCHMARKING.md describes the workloads.
"""

import asyncio
import json
import tempfile
import time
from asyncio.subprocess import Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import asyncpg
import psutil

from bench.machine import BackgroundLoad
from bench.queue import meter
from bench.queue.peers import PEERS, command
from bench.report import NotMeasured, Sample, quantile
from bench.server import Server

REPOSITORY: Final = Path(__file__).parents[2]
WARMUP: Final = 100
WAKE_EVERY_S: Final = 0.02
WAKE_WARMUP: Final = 20
IDLE_S: Final = 0.5
"""Long enough for a worker that found no jobs to register as waiting for a notification."""
POLL_S: Final = 0.002
START_S_MAX: Final = 30.0
DRAIN_S_MAX: Final = 120.0
STOP_S_MAX: Final = 10.0
FILL_S_MAX: Final = 600.0
SHARED_TEMPLATE_ADAPTERS: Final = ("rota", "raw")
"""These adapters share a database template, because the raw baseline also copies into Rota's table."""
TEMPLATE: Final = "empty"


@dataclass(frozen=True, slots=True)
class Sizes:
    """The number of jobs in each workload. Each field is also a command-line option."""

    jobs: int
    singles: int
    wakeups: int
    finished: int
    future: int
    behind: int
    """Jobs completed under a held snapshot before timing starts. Vacuum cannot remove their dead rows."""


class Workloads:
    """Runs the workloads on one PostgreSQL server."""

    def __init__(self, server: Server, load: BackgroundLoad, sizes: Sizes) -> None:
        self._server = server
        self._load = load
        self._sizes = sizes

    async def one_at_a_time(self, adapter: str) -> list[Sample]:
        """Measures the rate of enqueueing jobs one at a time."""
        database = await self._fresh(adapter)
        await self._load.wait()
        since = self._load.reading()
        result = await self._role(adapter, "one", database, self._sizes.singles, WARMUP)
        rate = self._sizes.singles / result["seconds"]
        return [Sample(f"one.{adapter}", rate, self._load.share(since))]

    async def bulk(self, adapter: str, method: str) -> list[Sample]:
        """Measures the rate of bulk enqueueing, with one of the methods in the adapter's `bulks`."""
        database = await self._fresh(adapter)
        await self._load.wait()
        since = self._load.reading()
        result = await self._role(adapter, "bulk", database, method, self._sizes.jobs, WARMUP)
        rate = self._sizes.jobs / result["seconds"]
        return [Sample(f"bulk.{adapter}.{method}", rate, self._load.share(since))]

    async def drain(
        self, adapter: str, key: str, *, workers: int = 1, history: tuple[str, ...] = (), under_snapshot: bool = False
    ) -> list[Sample]:
        """Measures how fast workers empty a full queue, and the CPU, WAL and commits per job.

        Timing runs from the start of the first handler until no due job is left unfinished.

        Args:
            adapter: The adapter to measure.
            key: The prefix of the samples' keys.
            workers: The number of worker processes.
            history: Keys of the adapter's `HISTORY`, which select extra rows to put into the database.
            under_snapshot: Holds a snapshot open, and starts timing only after `Sizes.behind` additional jobs have
                started, so that claims have to get past their dead rows.
        """
        module = import_module(f"bench.queue.adapters.{adapter}")
        database = await self._fresh(adapter, history)
        untimed = self._sizes.behind if under_snapshot else 0
        jobs, done_before = self._sizes.jobs + untimed, await self._done(module, database)
        await self._role(adapter, "bulk", database, "own" if adapter.startswith("raw") else "described", jobs, 0)
        await self._server.run("VACUUM ANALYZE", "CHECKPOINT", database=database)
        async with (
            self._snapshot(database, held=under_snapshot),
            self._workers(adapter, database, count=workers) as (folder, processes),
            self._observer(database, module.PENDING) as observer,
        ):
            await self._load.wait()
            wal_bytes, commits = await self._wal_position(), await self._commits(database)
            since = self._load.reading()
            (folder / "start").touch()
            started_at, skipped = await self._until_started(folder, untimed + 1, processes)
            if untimed:
                started_at = time.monotonic()
            else:
                skipped = 0
            cpu_s = _cpu_s(processes)
            await self._until_started(folder, jobs, processes)
            finished_at, queries = await self._until_finished(module.PENDING, observer)
            others = self._load.share(since)
            cpu_s = _cpu_s(processes) - cpu_s
            wal_bytes = await self._wal_position() - wal_bytes
        await self._until_disconnected(database)
        commits = await self._commits(database) - commits - queries
        done = await self._done(module, database) - done_before
        if done != jobs and hasattr(module, "DONE"):
            raise NotMeasured(f"the queue is empty, but {done:,} of {jobs:,} jobs are done")
        return [
            Sample(f"{key}.{adapter}", (jobs - skipped) / (finished_at - started_at), others),
            Sample(f"{key}_cpu.{adapter}", 1e6 * cpu_s / (jobs - skipped), others),
            Sample(f"{key}_wal.{adapter}", wal_bytes / jobs, others),
            Sample(f"{key}_commits.{adapter}", commits / jobs, others),
        ]

    @asynccontextmanager
    async def _snapshot(self, database: str, *, held: bool) -> AsyncIterator[None]:
        """If `held` is true, keeps a snapshot open, so that vacuum cannot remove rows that die in the meantime."""
        if not held:
            yield
            return
        connection = await asyncpg.connect(self._server.dsn(database))
        try:
            async with connection.transaction(isolation="repeatable_read"):
                await connection.fetchval("SELECT 1")
                yield
        finally:
            await connection.close()

    async def _done(self, module: Any, database: str) -> int:
        return int(await self._server.fetchval(module.DONE, database=database)) if hasattr(module, "DONE") else 0

    async def wake(self, adapter: str) -> list[Sample]:
        """Measures the latency from the enqueue call to the start of the handler in an idle worker process."""
        database = await self._fresh(adapter)
        count = self._sizes.wakeups
        async with self._workers(adapter, database, count=1, waits=count) as (folder, processes):
            (folder / "start").touch()
            await asyncio.sleep(IDLE_S)
            await self._load.wait()
            since = self._load.reading()
            await self._role(adapter, "wake", database, count, WAKE_EVERY_S, WAKE_WARMUP)
            await self._until_started(folder, count + WAKE_WARMUP, processes)
            others = self._load.share(since)
            waits = _waits(folder)
        if len(waits) != count:
            raise NotMeasured(f"only {len(waits)} of {count} jobs recorded their waiting time")
        return [
            Sample(f"wake_p50.{adapter}", 1000 * quantile(waits, 0.5), others),
            Sample(f"wake_p99.{adapter}", 1000 * quantile(waits, 0.99), others),
        ]

    # Databases

    async def _fresh(self, adapter: str, history: tuple[str, ...] = ()) -> str:
        return await self._server.fresh(await self._template(adapter, history))

    async def _template(self, adapter: str, history: tuple[str, ...]) -> str:
        name = TEMPLATE if adapter not in PEERS else f"{TEMPLATE}_{adapter}"
        if not history:

            async def set_up(dsn: str) -> None:
                for member in (adapter,) if adapter in PEERS else SHARED_TEMPLATE_ADAPTERS:
                    await self._run(member, "setup", dsn)

            return await self._server.template(name, base="template1", fill=set_up)
        base = await self._template(adapter, history[:-1])

        async def fill(dsn: str) -> None:
            statements = import_module(f"bench.queue.adapters.{adapter}").HISTORY
            connection = await asyncpg.connect(dsn)
            try:
                rows = getattr(self._sizes, history[-1])
                await connection.execute(statements[history[-1]], rows, timeout=FILL_S_MAX)
            finally:
                await connection.close()

        return await self._server.template("_".join((name, *history)), base=base, fill=fill)

    async def _wal_position(self) -> int:
        return int(await self._server.fetchval("SELECT pg_current_wal_insert_lsn() - '0/0'::pg_lsn"))

    async def _commits(self, database: str) -> int:
        return int(await self._server.fetchval("SELECT xact_commit FROM pg_stat_database WHERE datname = $1", database))

    async def _until_disconnected(self, database: str) -> None:
        """Waits for all sessions to disconnect, because a session may not report its commits until it ends."""
        deadline = time.monotonic() + STOP_S_MAX
        query = "SELECT count(*) FROM pg_stat_activity WHERE datname = $1 AND backend_type = 'client backend'"
        while time.monotonic() < deadline:
            if not await self._server.fetchval(query, database):
                return
            await asyncio.sleep(0.05)

    # Processes

    async def _role(self, adapter: str, role: str, database: str, *args: object) -> dict[str, float]:
        output = await self._run(adapter, role, self._server.dsn(database), *args)
        return json.loads(output) if output.strip() else {}

    async def _run(self, adapter: str, role: str, dsn: str, *args: object) -> str:
        pipe = asyncio.subprocess.PIPE
        process = await _start_host(adapter, role, dsn, *args, stdout=pipe, stderr=pipe)
        try:
            output, errors = await process.communicate()
        finally:
            await _stop(process)
        if process.returncode:
            raise NotMeasured(f"{adapter} {role} failed: {errors.decode()[-1500:]}")
        return output.decode()

    @asynccontextmanager
    async def _workers(
        self, adapter: str, database: str, *, count: int, waits: int = 0
    ) -> AsyncIterator[tuple[Path, list[Process]]]:
        """Starts worker processes, yields once all of them are waiting for the start file, and stops them on exit."""
        with tempfile.TemporaryDirectory(prefix="run-", dir=self._server.folder) as path:
            folder, processes = Path(path), []
            try:
                for _ in range(count):
                    with (folder / "log").open("ab") as log:
                        processes.append(
                            await _start_host(
                                adapter, "worker", self._server.dsn(database), folder, waits, stdout=log, stderr=log
                            )
                        )
                deadline = time.monotonic() + START_S_MAX
                while _ready(folder) < count:
                    _check_workers(folder, processes, deadline=deadline)
                    await asyncio.sleep(POLL_S)
                yield folder, processes
            finally:
                await asyncio.gather(*map(_stop, processes))

    async def _until_started(self, folder: Path, jobs: int, processes: list[Process]) -> tuple[float, int]:
        """Waits until `jobs` jobs have started. Returns the start time of the first and the number started."""
        deadline = time.monotonic() + DRAIN_S_MAX
        meters = _meters(folder)
        while True:
            count, started_at = meter.started(meters)
            if count >= jobs:
                return started_at, count
            _check_workers(folder, processes, deadline=deadline)
            await asyncio.sleep(POLL_S)

    @asynccontextmanager
    async def _observer(self, database: str, pending: str) -> AsyncIterator[asyncpg.Connection]:
        """Opens the connection that polls for the end of a drain.

        It runs its query once in advance, so that connecting and planning are not timed as part of the drain.
        """
        # A disabled scan that the planner cannot avoid gets a huge cost, which would trigger JIT at every poll.
        settings = {"enable_seqscan": "off", "enable_bitmapscan": "off", "jit": "off"}
        connection = await asyncpg.connect(self._server.dsn(database), server_settings=settings)
        try:
            await connection.fetchval(pending)
            yield connection
        finally:
            await connection.close()

    async def _until_finished(self, pending: str, observer: asyncpg.Connection) -> tuple[float, int]:
        """Waits until no due job is left unfinished.

        Returns:
            The time at which the last query was sent, and the number of queries. A query describes the moment at
            which it started, however long it then spends scanning dead rows.
        """
        deadline = time.monotonic() + DRAIN_S_MAX
        queried_at, queries = time.monotonic(), 1
        while await observer.fetchval(pending):
            if time.monotonic() > deadline:
                raise NotMeasured("timed out waiting for the started jobs to finish")
            await asyncio.sleep(POLL_S)
            queried_at, queries = time.monotonic(), queries + 1
        return queried_at, queries


async def _start_host(adapter: str, role: str, dsn: str, *args: object, stdout: Any, stderr: Any) -> Process:
    return await asyncio.create_subprocess_exec(
        *command(adapter),
        role,
        dsn,
        *map(str, args),
        cwd=REPOSITORY,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=stdout,
        stderr=stderr,
    )


async def _stop(process: Process) -> None:
    if process.returncode is None:
        process.terminate()
        try:
            await asyncio.wait_for(process.wait(), STOP_S_MAX)
        except TimeoutError:
            process.kill()
            await process.wait()


def _ready(folder: Path) -> int:
    return len(list(folder.glob("ready.*")))


def _meters(folder: Path) -> list[Path]:
    return list(folder.glob("meter.*"))


def _waits(folder: Path) -> list[float]:
    return [wait for path in _meters(folder) for wait in meter.waits(path)]


def _cpu_s(processes: list[Process]) -> float:
    """Returns the CPU seconds that the worker processes have used."""
    return sum(sum(psutil.Process(process.pid).cpu_times()[:2]) for process in processes)


def _check_workers(folder: Path, processes: list[Process], *, deadline: float) -> None:
    exited = any(process.returncode is not None for process in processes)
    if exited or time.monotonic() > deadline:
        log = (folder / "log").read_text(errors="replace")[-1500:]
        raise NotMeasured(f"{'a worker exited unexpectedly' if exited else 'timed out waiting for the workers'}: {log}")
