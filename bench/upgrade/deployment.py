"""Runs producers and workers of a release, whose source comes from the git history, beside this checkout's."""

import asyncio
import itertools
import os
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import psycopg

from bench.console import dataset
from bench.report import NotMeasured
from bench.upgrade import program

RELEASES: Final = {
    "0.1.0": "04737ad477ae1085390efce1b254ef7019609858",
    "0.2.0": "d9fb160707b43ee845c291ce3b516f55f8c916ca",
    "0.3.0": "ae18cbd44126cb872bc45529e9ece9aa28b78484",
    "0.4.0": "2677af42a9255125b027a21ca7f464c7d4e86366",
    "0.5.0": "cb7427a0cd6b64b9dc9aae7927c3ff9be53a63f7",
    "0.6.0": "9cbb3e6248b6b4aa8a50858bad85035c6ecbeaf3",
    "0.7.0": "76b8697871fd9933f9592fa346b5d27570453500",
}
"""The commit of each release before the version of this checkout, which is added when the next version starts."""
LAST_RELEASE: Final = list(RELEASES)[-1]
"""The only release that runs beside this checkout."""
ROTA: Final = ("-m", "rota.cli.main")
PATIENCE_S: Final = 600.0
"""The longest wait for a process or a condition."""
PRODUCERS: Final = 2
WORKERS: Final = 2


def extract_release(folder: Path, commit: str) -> Path:
    """Writes the source of a commit into a folder, and returns the entry for PYTHONPATH."""
    try:
        archive = subprocess.run(
            ["git", "archive", commit, "src"], cwd=Path(__file__).parents[2], capture_output=True, check=True
        )
    except (OSError, subprocess.CalledProcessError) as error:
        raise NotMeasured(f"the older source needs git and a clone that contains the commit {commit}") from error
    folder.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder / "src"


class Process:
    """A process whose output goes to two files."""

    def __init__(self, argv: list[str], *, name: str, folder: Path, environ: dict[str, str]) -> None:
        self.name, self.out, self.err = name, folder / f"{name}.out", folder / f"{name}.err"
        with self.out.open("w") as out, self.err.open("w") as err:
            self.popen = subprocess.Popen(argv, cwd=folder, env=environ, stdout=out, stderr=err, start_new_session=True)

    def wait(self) -> None:
        """Waits until it has exited successfully."""
        if status := self.popen.wait(PATIENCE_S):
            raise NotMeasured(f"{self.name} exited with status {status}: {self.err.read_text()[-2000:]}")

    def stop(self) -> None:
        """Stops it gracefully."""
        self.popen.terminate()
        self.wait()

    def kill(self) -> None:
        """Kills it and its children, if it still runs."""
        if self.popen.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.popen.pid, signal.SIGKILL)
            self.popen.wait()


class Deployment(ExitStack):
    """The benchmark's application on an empty database. Leaving the block kills the processes that it started.

    Args:
        dsn: The database.
        folder: An existing folder for the program and the output of its processes.
        release: The source of the old release.
    """

    def __init__(self, dsn: str, folder: Path, release: Path) -> None:
        super().__init__()
        self._dsn, self._folder, self._release = dsn, folder, release
        self._conn = self.enter_context(psycopg.connect(dsn, autocommit=True, prepare_threshold=None))
        self._installed_at = ""
        self._history: object = None
        self._numbers = itertools.count()
        self.producers: list[Process] = []
        self.workers: list[Process] = []
        shutil.copy(program.__file__, folder)

    def start(self, name: str, *args: str, old: bool) -> Process:
        """Starts Python with these arguments, on the old release or on this checkout."""
        environ = {key: value for key, value in os.environ.items() if not key.startswith(("ROTA_", "PG", "PYTHON"))}
        environ |= {"ROTA_DSN": self._dsn, "ROTA_KEEP_DAYS": "3650", "ROTA_KEEP_FAILED_DAYS": "3650"}
        if old:
            environ["PYTHONPATH"] = str(self._release)
        process = Process([sys.executable, *args], name=name, folder=self._folder, environ=environ)
        self.callback(process.kill)
        return process

    def value(self, query: str) -> Any:
        """Returns the single value of a query."""
        ((value,),) = self._conn.execute(query.encode()).fetchall()
        return value

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        """Polls a condition, while the producers and workers keep running."""
        deadline = time.monotonic() + PATIENCE_S
        while not condition():
            for process in (*self.producers, *self.workers):
                if process.popen.poll():
                    process.wait()
            if time.monotonic() > deadline:
                raise NotMeasured(f"not within {PATIENCE_S:g} s: {what}")
            time.sleep(0.1)

    def install(self, *, ended: int, queued: int, failed: int = 0) -> None:
        """Creates the old schema with a history, of which at least `failed` jobs have failed, and a backlog."""
        self.start("install", *ROTA, "migrate", "up", old=True).wait()
        asyncio.run(dataset.fill(self._dsn, ended=ended, queued=queued))
        if failed:
            self._conn.execute(
                "UPDATE rota.ended_jobs SET state = 'failed', last_error = 'OSError: no answer (shop.py:7)' "
                "WHERE id IN (SELECT id FROM rota.ended_jobs WHERE state = 'done' LIMIT %s)",
                [failed],
            )
            self._conn.execute("VACUUM ANALYZE rota.ended_jobs")
        self._installed_at = self.value("SELECT now()::text")
        self._history = self._history_digest()

    def start_traffic(self, *, producers: int = PRODUCERS, workers: int = WORKERS) -> None:
        """Starts the old producers and workers, and returns when each of them is at work."""
        for number in range(producers):
            args = ("program.py", str(number + 1), str(producers))
            self.producers.append(self.start(f"producer-{number}", *args, old=True))
        self.wait_until(lambda: all(each.out.stat().st_size for each in self.producers), "the producers enqueue")
        for _ in range(workers):
            self._start_worker(old=True)

    def replace_workers(self, *, old: bool = False) -> None:
        """Replaces one worker after the other by one of this checkout, or of the old release."""
        for _ in range(len(self.workers)):
            self._start_worker(old=old)
            self.workers.pop(0).stop()

    def _start_worker(self, *, old: bool) -> None:
        name = f"{'old' if old else 'new'}-worker-{next(self._numbers)}"
        since = self.value("SELECT now()::text")
        known = self.value("SELECT coalesce(array_agg(holder), '{}')::text FROM rota.servers")
        self.workers.append(self.start(name, *ROTA, "worker", "program:app", old=old))
        query = (
            "SELECT EXISTS (SELECT FROM rota.ended_jobs "
            f"WHERE finished_at > '{since}' AND leased_by <> ALL ('{known}'))"
        )
        self.wait_until(lambda: self.value(query), f"{name} completes a job")

    def wait_for_traffic(self, jobs: int = 20) -> None:
        """Returns when this many jobs have been enqueued and completed since the call."""
        since = self.value("SELECT now()::text")
        query = f"SELECT count(*) FROM rota.ended_jobs WHERE finished_at > '{since}' AND created_at > '{since}'"
        self.wait_until(lambda: self.value(query) >= jobs, "jobs are enqueued and completed")

    def finish(self) -> None:
        """Stops the producers, lets the workers complete the remaining jobs, and stops them."""
        for producer in self.producers:
            producer.stop()
        remaining = "SELECT count(*) FROM rota.open_jobs WHERE kind = 'numbered'"
        self.wait_until(lambda: self.value(remaining) == 0, "all jobs are completed")
        for worker in self.workers:
            worker.stop()

    def enqueues(self) -> dict[int, float]:
        """Returns when the enqueue of each number returned."""
        lines = (line.split() for each in self.producers for line in each.out.read_text().splitlines())
        return {int(number): float(at) for number, at in lines}

    def completions(self) -> list[float]:
        """Returns when each job was completed."""
        query = "SELECT array_agg(date_part('epoch', finished_at)) FROM rota.ended_jobs WHERE kind = 'numbered'"
        return list(self.value(query))

    def losses(self) -> list[str]:
        """After `finish`, describes every job that is missing, ran twice or ended wrongly, and a changed history."""
        runs = Counter(map(int, (self._folder / "runs").read_text().split()))
        rows = self._conn.execute("SELECT payload, state, result FROM rota.ended_jobs WHERE kind = 'numbered'")
        ended = {number: (state, result) for number, state, result in rows}
        found = [] if self._history_digest() == self._history else ["the history or the backlog has changed"]
        for number in self.enqueues():
            expected = ("failed", None) if number % program.FAILS_EVERY == 0 else ("done", number)
            if runs[number] != 1 or ended.get(number) != expected:
                found.append(f"job {number} ran {runs[number]} times and ended as {ended.get(number)}")
        failed, grouped = (
            self.value("SELECT count(*) FROM rota.ended_jobs WHERE state = 'failed'"),
            self.value("SELECT sum(failed) FROM rota.error_counts"),
        )
        return found if failed == grouped else [*found, f"{failed} jobs have failed, but the groups count {grouped}"]

    def _history_digest(self) -> object:
        return self.value(
            "SELECT ARRAY[count(*), sum(hashtext((id, kind, tenant, state, payload, last_error, finished_at)::text))] "
            f"FROM rota.jobs WHERE created_at <= '{self._installed_at}'"
        )
