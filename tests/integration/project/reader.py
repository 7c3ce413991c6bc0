"""Follows a page of the manual as a reader does: writes its files and runs its commands."""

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

from tests.pages import Block

COMMAND_S_MAX: Final = 60.0
SETTLE_S_MAX: Final = 60.0


@dataclass
class Place:
    """A folder with programs and a database, as a reader has them, and the workers that were started there."""

    folder: Path
    dsn: str
    workers: list[subprocess.Popen[bytes]] = field(default_factory=list)
    said: str = ""

    @property
    def environ(self) -> dict[str, str]:
        """The reader's environment: this interpreter's commands first, and no setting but the database."""
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("ROTA_", "PG", "SSL_CERT_"))}
        kept["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), kept.get("PATH", os.defpath)])
        return {**kept, "ROTA_DSN": self.dsn, "PYTHONDONTWRITEBYTECODE": "1"}

    def run(self, line: str) -> str:
        """Runs one command, which has to succeed, and gives what it prints."""
        done = subprocess.run(
            shlex.split(line), cwd=self.folder, env=self.environ, capture_output=True, text=True, timeout=COMMAND_S_MAX,
            check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start_worker(self, line: str) -> None:
        """Starts a worker beside what follows."""
        log = (self.folder / f"worker{len(self.workers)}.log").open("wb")
        with log:
            self.workers.append(
                subprocess.Popen(shlex.split(line), cwd=self.folder, env=self.environ, stdout=log, stderr=log)
            )

    def settle(self) -> None:
        """Waits until no job is open."""
        give_up_at = time.monotonic() + SETTLE_S_MAX
        while self.ask("SELECT count(*) FROM rota.jobs WHERE state IN ('queued', 'leased')"):
            assert time.monotonic() < give_up_at, f"jobs do not end\n{self.logs()}"
            time.sleep(0.1)

    def ask(self, question: str) -> object:
        """The one value that a statement gives."""

        async def ask() -> object:
            connection = await asyncpg.connect(self.dsn)
            try:
                return await connection.fetchval(question)
            finally:
                await connection.close()

        return asyncio.run(ask())

    def logs(self) -> str:
        """What the workers wrote."""
        return "".join(log.read_text() for log in sorted(self.folder.glob("worker*.log")))

    def stop(self) -> None:
        """Stops the workers, which have to end well."""
        for worker in self.workers:
            worker.send_signal(signal.SIGTERM)
        try:
            statuses = [worker.wait(COMMAND_S_MAX) for worker in self.workers]
        finally:
            for worker in self.workers:
                worker.kill()
        assert not any(statuses), f"{statuses}\n{self.logs()}"

    def walk(self, blocks: list[Block]) -> list[str]:
        """Does what a reader does who follows a page: writes the files, runs the commands and the SQL.

        Returns: the commands that were met.
        """
        met = []
        for block in blocks:
            if block.program is not None:
                (self.folder / block.program).write_text(block.text)
            elif block.language == "sql":
                self.ask(block.text)
                if self.workers:
                    self.settle()
            elif block.language == "sh":
                for line in filter(None, (line.partition("#")[0].strip() for line in block.text.splitlines())):
                    met.append(line)
                    if line.startswith("export "):
                        assert line.startswith("export ROTA_DSN=postgresql://"), line
                    elif line.startswith("rota worker "):
                        self.start_worker(line)
                        self.settle()
                    else:
                        self.said += self.run(line)
        return met


@contextmanager
def place(folder: Path, dsn: str) -> Iterator[Place]:
    """A reader's place; its workers are stopped at the end."""
    here = Place(folder, dsn)
    try:
        yield here
    except BaseException:
        for worker in here.workers:
            worker.kill()
            worker.wait()
        raise
    else:
        here.stop()
