"""A fresh database with `rota worker` processes on it, and readings of what they have used."""

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import asyncpg
import psutil

import rota
from bench.fleet import program, usage
from bench.report import NotMeasured
from bench.server import Server
from rota.io.postgres import migrate

REPOSITORY: Final = Path(__file__).parents[2]
TIMEOUT_S: Final = 300.0
"""How long a step may take. On a quiet machine, each takes seconds."""
POLL_S: Final = 0.1
STARTS_AT_ONCE: Final = 4
"""More workers that start together would exceed `start_s` on a small machine."""


@dataclass(frozen=True, slots=True)
class Used:
    """Totals at one moment, or the difference between two moments.

    Attributes:
        wall_s: The monotonic clock.
        producer_s: The CPU time of this process.
        workers_s: The CPU time of the workers, with their supervisors and watchdogs.
        database_s: The CPU time of the whole server, except for the connection that takes the readings.
        wal_bytes: The position in the WAL.
    """

    wall_s: float
    producer_s: float
    workers_s: float
    database_s: float
    wal_bytes: int

    def __sub__(self, earlier: Used) -> Used:
        """Returns what was used since an earlier reading."""
        return Used(
            self.wall_s - earlier.wall_s,
            self.producer_s - earlier.producer_s,
            self.workers_s - earlier.workers_s,
            self.database_s - earlier.database_s,
            self.wal_bytes - earlier.wal_bytes,
        )


class Deployment:
    """The workers on one database.

    Attributes:
        dsn: The database's address.
        app: The program in this process, for enqueueing.
        observer: The connection for readings.
        workers: The running `rota worker` commands.
    """

    def __init__(self, server: Server, app: rota.App, observer: asyncpg.Connection, dsn: str) -> None:
        self._server = server
        self.dsn = dsn
        self.app = app
        self.observer = observer
        self.workers: list[subprocess.Popen[bytes]] = []
        self._log = server.folder / "workers.log"
        self._log.write_bytes(b"")

    async def grow(self, size: int, module: str = program.__name__, /, **settings: str) -> None:
        """Starts workers of a module's `app` until there are `size`, and waits until they are idle.

        `settings` are environment variables for them.
        """
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ROTA_")}
        environment |= {"ROTA_DSN": self.dsn, "PYTHONPATH": str(REPOSITORY), **settings}
        command = [sys.executable, "-P", "-m", "rota.cli.main", "worker", f"{module}:app"]

        # A worker that only polls never subscribes to notifications.
        table = "servers" if settings.get("ROTA_POOLER") == "transaction" else "waiting"

        async def all_idle() -> bool:
            return bool(await self.observer.fetchval(f"SELECT count(*) FROM rota.{table}") == len(self.workers))

        while len(self.workers) < size:
            with self._log.open("ab") as log:
                self.workers += [
                    subprocess.Popen(  # noqa: ASYNC220 - nothing is measured meanwhile
                        command, cwd=self._server.folder, env=environment, stdout=log, stderr=log, process_group=0
                    )
                    for _ in range(min(STARTS_AT_ONCE, size - len(self.workers)))
                ]
            await self.wait(all_idle, "the workers did not start")

    def kill_workers(self) -> None:
        """Kills the workers with their child processes."""
        for process in self.worker_processes():
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        while self.workers:
            self.workers.pop().wait()

    def worker_processes(self) -> list[psutil.Process]:
        """Returns all processes of the workers."""
        return usage.trees(worker.pid for worker in self.workers if worker.returncode is None)

    async def worker_backends(self) -> list[psutil.Process]:
        """Returns the server's processes for the connections of the workers."""
        query = "SELECT array_agg(pid) FROM pg_stat_activity WHERE application_name LIKE 'rota%'"
        pids = set(await self.observer.fetchval(query) or ())
        return [process for process in usage.trees([self._server.pid]) if process.pid in pids]

    async def reading(self) -> Used:
        """Returns the current totals."""
        wal_bytes = int(await self.observer.fetchval("SELECT pg_current_wal_insert_lsn() - '0/0'"))
        own = self.observer.get_server_pid()
        database = [process for process in usage.trees([self._server.pid]) if process.pid != own]
        return Used(
            time.monotonic(),
            time.process_time(),
            usage.cpu_s(self.worker_processes()),
            usage.cpu_s(database),
            wal_bytes,
        )

    async def vacuum(self) -> None:
        """Vacuums the job tables, on a connection whose CPU time is counted."""
        await (await self.app._database()).fetch("VACUUM rota.open_jobs, rota.ended_jobs")

    async def drained(self) -> bool:
        """Returns whether all jobs have ended."""
        return await self.observer.fetchval("SELECT id FROM rota.open_jobs ORDER BY id DESC LIMIT 1") is None

    async def wait(self, condition: Callable[[], Awaitable[bool]], failure: str) -> None:
        """Waits for a condition.

        Raises:
            NotMeasured: It took too long, or a worker exited.
        """
        deadline = time.monotonic() + TIMEOUT_S
        while not await condition():
            if time.monotonic() > deadline or any(worker.poll() is not None for worker in self.workers):
                raise NotMeasured(f"{failure}: {self._log.read_text(errors='replace').strip()[-600:]}")
            await asyncio.sleep(POLL_S)


@contextlib.asynccontextmanager
async def deployed(server: Server) -> AsyncIterator[Deployment]:
    """Provides a migrated database without workers, and kills the workers at the end."""

    async def install(dsn: str) -> None:
        await migrate.up(rota.App(dsn=dsn).target)

    dsn = server.dsn(await server.fresh(await server.template("fleet", base="template0", fill=install)))
    app = rota.App(dsn=f"{dsn}{'&' if '?' in dsn else '?'}application_name=producer")
    observer = await asyncpg.connect(dsn)
    deployment = Deployment(server, app, observer, dsn)
    try:
        async with app:
            yield deployment
    finally:
        deployment.kill_workers()
        await observer.close()
