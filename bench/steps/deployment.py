"""One system's database and workers during a measurement."""

import asyncio
import contextlib
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bench import processes
from bench.report import NotMeasured
from bench.server import Server
from bench.steps import records
from bench.steps.job import RECORD
from bench.steps.systems import Setup

TIMEOUT_S: Final = 300.0
"""How long a phase of a measurement may take. On a quiet machine, each takes seconds."""
POLL_S: Final = 0.05
QUERY_S: Final = 0.3
"""The interval of the benchmark's own queries, each of which opens a connection."""


@dataclass(slots=True)
class Deployment:
    """A fresh database with jobs, and the worker processes by the paths of their logs."""

    server: Server
    setup: Setup
    folder: Path
    database: str = ""
    workers: dict[Path, asyncio.subprocess.Process] = field(default_factory=dict)

    async def run(self, *role: object, address: str | None = None) -> None:
        """Runs a role of `host.py` to its end."""
        log = self.folder / "role.log"
        async with self.running(*role, log=log, address=address) as process:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), TIMEOUT_S)
            if process.returncode != 0:
                raise NotMeasured(f"{role[0]} failed or timed out: {processes.tail(log)}")

    def running(
        self, *role: object, log: Path, address: str | None = None
    ) -> contextlib.AbstractAsyncContextManager[asyncio.subprocess.Process]:
        """Runs a role of `host.py` during a block."""
        settings = {
            "ADDRESS": address or self.server.dsn(self.database),
            "RECORDS": str(self.folder / "records"),
            "STYLE": self.setup.style,
            "CONCURRENCY": str(self.setup.concurrency),
            "POLL_S": str(self.setup.poll_s),
            "NOTIFY_S": str(self.setup.notify_s),
        }
        return processes.running(self.setup.system.command(*role), settings, log=log, source=self.setup.source)

    async def count(self, query: str) -> int:
        """Runs one of the system's queries."""
        return int(await self.server.fetchval(query, database=self.database))

    async def wait_for_count(self, query: str, expected: int, what: str) -> None:
        """Waits until one of the system's queries returns a number."""

        async def reached() -> bool:
            return await self.count(query) == expected

        await self.wait(reached, f"not all of {expected:,} jobs {what}", every_s=QUERY_S)

    async def finish(self, jobs: int, steps: int, *, stored: int, children: int = 0) -> records.Times:
        """Waits until all jobs have succeeded, checks that each step ran once, and returns the times of the steps.

        Args:
            jobs: The number of jobs that were added.
            steps: The number of records for each of them.
            stored: How many results of steps the database must hold for each of them.
            children: The number of children of each of them.
        """
        path, system = self.folder / "records", self.setup.system

        async def all_ran() -> bool:
            return path.stat().st_size >= jobs * steps * RECORD.size

        await self.wait(all_ran, f"not all of {jobs * steps:,} steps ran")
        await self.wait_for_count(system.done, jobs * (1 + children), "succeeded on their first try")
        if stored and (found := await self.count(system.stored)) != jobs * stored:
            raise NotMeasured(f"{found:,} of {jobs * stored:,} steps are stored")
        return records.parse(path.read_bytes(), jobs, steps)

    async def wait(self, condition: Callable[[], Awaitable[bool]], failure: str, *, every_s: float = POLL_S) -> None:
        """Waits for a condition, and raises `NotMeasured` if that takes too long or a worker exits."""
        deadline = time.monotonic() + TIMEOUT_S
        while not await condition():
            for log, worker in self.workers.items():
                if worker.returncode is not None or time.monotonic() > deadline:
                    raise NotMeasured(f"{failure}: {processes.tail(log)}")
            await asyncio.sleep(every_s)


@contextlib.asynccontextmanager
async def deployed(server: Server, setup: Setup, kind: str, jobs: int, size: int = 0) -> AsyncIterator[Deployment]:
    """Fills a fresh database with jobs of one kind, and starts all workers together."""
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=server.folder)))
        (folder / "records").touch()
        deployment = Deployment(server, setup, folder)

        async def fill(address: str) -> None:
            await deployment.run("fill", kind, jobs, size, address=address)

        async def all_ready() -> bool:
            return all(log.with_suffix(".ready").exists() for log in deployment.workers)

        version = setup.source.parent.name if setup.source else setup.system.program
        template = await server.template(f"{version}_{setup.style}_{kind}_{jobs}_{size}", base="template0", fill=fill)
        deployment.database = await server.fresh(template)
        for number in range(setup.workers):
            log = folder / f"{number}.log"
            deployment.workers[log] = await stack.enter_async_context(deployment.running("work", number, log=log))
        await deployment.wait(all_ready, "the workers did not start")
        (folder / "start").touch()
        yield deployment
