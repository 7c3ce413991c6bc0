"""Follows a page of the manual as a reader would: saves its programs and runs its commands."""

import asyncio
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import asyncpg

from tests.integration import loaded
from tests.integration.programs import ROTA, run_in
from tests.pages import Block

COMMAND_S_MAX: Final = 60.0
SETTLE_S_MAX: Final = 60.0

UNFINISHED_JOBS: Final = """
    SELECT count(*) FROM rota.jobs
    WHERE state = 'leased'
       OR state = 'queued' AND (run_after <= now() OR kind NOT IN (SELECT name FROM rota.passes))
"""
"""Counts open jobs, except the future run that a periodic task always has."""


def _argv_of(command: str) -> list[str]:
    """Splits a command, and names its program so that it can be preloaded."""
    program, *args = shlex.split(command)
    return [*{"rota": ROTA, "python": [sys.executable]}.get(program, [program]), *args]


@dataclass
class Reader:
    """A reader's working directory and database.

    Attributes:
        workers: The worker processes that were started here.
        output: The output of the commands that `follow` has run.
    """

    folder: Path
    dsn: str
    workers: list[subprocess.Popen[bytes]] = field(default_factory=list)
    output: str = ""

    @property
    def environ(self) -> dict[str, str]:
        """An environment with this interpreter first on PATH, and ROTA_DSN as its only Rota setting."""
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("ROTA_", "PG", "SSL_CERT_"))}
        kept["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), kept.get("PATH", os.defpath)])
        return {**kept, "ROTA_DSN": self.dsn, "PYTHONDONTWRITEBYTECODE": "1"}

    def run(self, command: str) -> str:
        """Runs a command, asserts that it succeeds, and returns its standard output."""
        done = run_in(self.environ, _argv_of(command), folder=self.folder, timeout_s=COMMAND_S_MAX)
        assert done.status == 0, f"{command}\n{done.out}{done.err}"
        return done.out

    def start_worker(self, command: str) -> None:
        """Starts a worker in the background."""
        log = self.folder / f"worker{len(self.workers)}.log"
        self.workers.append(
            loaded.start(_argv_of(command), folder=self.folder, environ=self.environ, output=log, errors=log)
        )

    def settle(self) -> None:
        """Waits until all jobs have finished."""
        deadline = time.monotonic() + SETTLE_S_MAX
        while self.query_value(UNFINISHED_JOBS):
            assert time.monotonic() < deadline, f"the jobs did not finish\n{self.logs()}"
            time.sleep(0.1)

    def query_value(self, query: str) -> object:
        """Runs a query and returns its single value."""

        async def fetch() -> object:
            connection = await asyncpg.connect(self.dsn)
            try:
                return await connection.fetchval(query)
            finally:
                await connection.close()

        return asyncio.run(fetch())

    def logs(self) -> str:
        """Returns the output of all workers."""
        return "".join(log.read_text() for log in sorted(self.folder.glob("worker*.log")))

    def stop(self) -> None:
        """Stops the workers and asserts that they exit with status 0."""
        for worker in self.workers:
            worker.send_signal(signal.SIGTERM)
        try:
            statuses = [worker.wait(COMMAND_S_MAX) for worker in self.workers]
        finally:
            for worker in self.workers:
                worker.kill()
        assert not any(statuses), f"{statuses}\n{self.logs()}"

    def follow(self, blocks: list[Block]) -> list[str]:
        """Saves the programs of a page and runs its shell and SQL blocks, in order.

        Returns:
            The shell commands of the blocks.
        """
        commands = []
        for block in blocks:
            if block.program is not None:
                (self.folder / block.program).write_text(block.text)
            elif block.language == "sql":
                self.query_value(block.text)
                if self.workers:
                    self.settle()
            elif block.language == "sh":
                for line in filter(None, (line.partition("#")[0].strip() for line in block.text.splitlines())):
                    commands.append(line)
                    if line.startswith("export "):
                        assert line.startswith("export ROTA_DSN=postgresql://"), line
                    elif line.startswith("rota worker "):
                        self.start_worker(line)
                        self.settle()
                    else:
                        self.output += self.run(line)
        return commands


@contextmanager
def open_reader(folder: Path, dsn: str) -> Iterator[Reader]:
    """Yields a `Reader` and stops its workers afterwards."""
    reader = Reader(folder, dsn)
    try:
        yield reader
    except BaseException:
        for worker in reader.workers:
            worker.kill()
            worker.wait()
        raise
    else:
        reader.stop()
