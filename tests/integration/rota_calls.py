"""Helpers for tests that run the `rota` command in a folder with a program, on a fresh database."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store
from tests.integration.programs import (
    ROTA,
    Done,
    nothing_runs,
    run_rota,
    running,
)

SHOP = """
import os
import time
import rota

app = rota.App()

@app.job()
async def hello(ctx, payload):
    return {"hello": payload["name"], "pid": os.getpid()}

@app.job()
def forever(ctx):
    while not ctx.should_stop:
        time.sleep(0.01)
"""


@dataclass(frozen=True, slots=True)
class Rota:
    """Runs the `rota` command in a folder, with `ROTA_DSN` set."""

    folder: Path
    dsn: str

    def __call__(self, *args: str, environ: Mapping[str, str] | None = None) -> Done:
        """Runs the command to completion."""
        return run_rota(args, folder=self.folder, environ={"ROTA_DSN": self.dsn, **(environ or {})})

    def each(self, *calls: tuple[str, ...]) -> list[Done]:
        """Runs several commands concurrently."""
        with ThreadPoolExecutor(4) as pool:
            return list(pool.map(lambda args: self(*args), calls))

    def json(self, *args: str) -> Any:
        """Runs the command with `--json`, and returns the parsed output."""
        done = self(*args, "--json")
        assert done.err == ""
        return json.loads(done.out)

    def start(self, *args: str, environ: Mapping[str, str] | None = None, name: str = "rota") -> Any:
        """Returns a context manager that runs the command in the background."""
        environ = {"ROTA_DSN": self.dsn, **(environ or {})}
        return running([*ROTA, *args], folder=self.folder, environ=environ, name=name)


@contextmanager
def shop_in(parent: Path, program: str) -> Iterator[Path]:
    """Creates a working folder with this `shop.py`. The test fails if a process is still running there afterwards."""
    working_folder = parent / "shop"
    working_folder.mkdir()
    (working_folder / "shop.py").write_text(program)
    yield working_folder
    nothing_runs(working_folder)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    with shop_in(tmp_path, SHOP) as working_folder:
        yield working_folder


@pytest.fixture
def rota(folder: Path, migrated_dsn: str) -> Rota:
    return Rota(folder, migrated_dsn)


def at[T](dsn: str, work: Callable[[Store], Awaitable[T]]) -> T:
    """Runs a coroutine function with a `Store` on this database, in this process."""

    async def run() -> T:
        database = Database(Target(dsn))
        try:
            return await work(Store(database))
        finally:
            await database.stop()

    return asyncio.run(run())


def refused(done: Done, *words: str, status: int) -> None:
    """Asserts that the command failed with this status and one line on standard error that contains all `words`.

    A service may first log where its settings came from.
    """
    assert (done.status, done.out) == (status, ""), done
    assert "Traceback" not in done.err
    lines = [line for line in done.err.splitlines() if "settings are read" not in line]
    message = lines[0].removeprefix("rota: ") if lines and lines[0].startswith("rota: ") else done.err
    assert len(lines) == 1 or lines[0].startswith("Usage: "), done.err
    for word in words:
        assert word in message, f"{word!r} in {message!r}"
