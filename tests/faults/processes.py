"""Starts, signals and cleans up the `rota worker` processes of the fault tests.

Each process writes its log, as JSON lines, to its own file.
"""

import json
import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

import psutil

from rota.worker.io.leases.lock_file import PREFIX
from rota.worker.io.leases.watchdog import PROGRAM
from rota.worker.io.leases.watchdog_process import EVENT
from tests.faults.records import Pause
from tests.integration import loaded
from tests.integration.programs import ROTA

ROOT = Path(__file__).parents[2]
RECORDS = "FAULTS_RECORDS"
"""The environment variable with the folder for recorded steps. It also identifies the processes of one test."""
WAIT_S = 60.0
"""Generous, because only a failing test waits this long."""
CAUSE_S_MAX = 4.0
"""How long a failed renewal or a pause can endanger a lease: the leases of threads are at most this long."""
LEASE_ENDINGS = (
    "heartbeats could not be written",
    "job heartbeat not written for the lease time; stopped here",
    "job stalled: the worker stopped a job that made no progress",
)
"""The log events of a lease that is running out. With leases of two seconds, a busy machine causes the last two."""


def until(
    condition: Callable[[], Any], *, what: str | Callable[[], str], timeout_s: float = WAIT_S, every_s: float = 0.02
) -> Any:
    """Waits until a condition returns a true value, and returns it. Fails with `what` after the timeout."""
    give_up_at = time.monotonic() + timeout_s
    while not (found := condition()):
        if time.monotonic() > give_up_at:
            raise AssertionError(f"not within {timeout_s:g} s: {what if isinstance(what, str) else what()}")
        time.sleep(every_s)
    return found


@dataclass(slots=True)
class WorkerProcess:
    """One `rota worker` process."""

    popen: loaded.Process
    log: Path
    stopped: bool = False

    @property
    def pid(self) -> int:
        return self.popen.pid

    @property
    def is_running(self) -> bool:
        return self.popen.poll() is None

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal."""
        self.popen.send_signal(number)

    def stop(self) -> None:
        """Suspends the process (SIGSTOP), and waits until all its threads have stopped."""
        self.signal(signal.SIGSTOP)
        self.stopped = True
        if self.popen.returncode is None:  # Sending a signal reaps a process that has just exited.
            os.waitid(os.P_PID, self.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        """Resumes the process (SIGCONT)."""
        self.stopped = False
        self.signal(signal.SIGCONT)

    def kill(self, *, machine: bool = False) -> None:
        """Kills the process (SIGKILL), and waits until it is gone. If its machine dies too, its leases remain."""
        if machine:
            self.stop()
            (lock,) = [file.path for file in psutil.Process(self.pid).open_files() if PREFIX in file.path]
            os.unlink(lock)
            for child in psutil.Process(self.pid).children():
                with suppress(psutil.Error):
                    if str(PROGRAM) in child.cmdline():
                        child.kill()
        self.signal(signal.SIGKILL)
        self.popen.wait(WAIT_S)

    def wait(self, *, timeout_s: float = WAIT_S) -> int:
        """Waits for the process to exit, and returns its status."""
        return self.popen.wait(timeout_s)

    def events(self) -> list[dict[str, Any]]:
        """Returns the JSON lines of the log."""
        found = []
        for line in self.log.read_text(errors="replace").splitlines():
            if line.startswith("{") and line.endswith("}"):
                found.append(json.loads(line))
        return found

    def logged(self, event: str) -> list[dict[str, Any]]:
        """Returns the log events whose text contains `event`."""
        return [each for each in self.events() if event in each["event"]]

    def tail(self) -> str:
        """Returns the end of the log, for failure messages."""
        return f"--- {self.log.name}\n" + "\n".join(self.log.read_text(errors="replace").splitlines()[-15:])


def ready(worker: WorkerProcess) -> WorkerProcess:
    """Waits until a worker has started."""
    until(lambda: worker.logged("worker started") or not worker.is_running, what="a worker starts")
    assert worker.is_running, worker.tail()
    return worker


def was_killed_by_its_watchdog(worker: WorkerProcess, pauses: Iterable[Pause] = ()) -> bool:
    """Returns whether the worker's watchdog has killed it, and fails if the kill was needless.

    No handler of these tests holds the GIL. So a worker can miss a check only in the last moments of a lease: while it
    is exiting, just after one of `LEASE_ENDINGS`, or just after one of these pauses.
    """
    if worker.wait() != -signal.SIGKILL or not (kills := worker.logged(EVENT)):
        return False
    times = [_time_of(event) for name in LEASE_ENDINGS for event in worker.logged(name)]
    times += [time.time() - (time.monotonic_ns() - one.to_ns) / 1e9 for one in pauses if one.pid == worker.pid]
    had_cause = worker.logged("this process ends") or any(_time_of(kills[0]) - at < CAUSE_S_MAX for at in times)
    assert had_cause, f"the watchdog killed a healthy worker\n{worker.tail()}"
    return True


def _time_of(event: dict[str, Any]) -> float:
    return datetime.fromisoformat(event["timestamp"]).timestamp()


def alive(pid: int) -> bool:
    """Returns whether a process is running. A zombie is not."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def is_suspended(pid: int) -> bool:
    """Returns whether a process is suspended."""
    try:
        return psutil.Process(pid).status() == psutil.STATUS_STOPPED
    except psutil.NoSuchProcess:
        return False


@dataclass(slots=True)
class Workers:
    """Starts worker processes for one application and one database.

    Attributes:
        program: The app, as module:attribute.
        folder: The folder for logs and recorded steps.
        environ: Environment variables for all of the workers.
        started: The workers started so far.
    """

    program: str
    folder: Path
    environ: Mapping[str, str]
    started: list[WorkerProcess] = field(default_factory=list)

    def start(self, *options: str, **environ: str) -> WorkerProcess:
        """Starts a worker.

        Args:
            *options: Options for `rota worker`. The default is `--alone`.
            **environ: Additional environment variables.
        """
        log = self.folder / f"worker-{len(self.started) + 1}.log"
        command = [*ROTA, "worker", *(options or ("--alone",)), self.program]
        plain = {name: os.environ[name] for name in ("PATH", "HOME", "TMPDIR", "PYTHONPATH") if name in os.environ}
        full_environ = {**plain, "ROTA_LOG_FORMAT": "json", **self.environ, **environ}
        made = WorkerProcess(loaded.start(command, folder=ROOT, environ=full_environ, output=log, errors=log), log)
        self.started.append(made)
        return made

    def end(self) -> None:
        """Kills all workers and their descendants, including orphaned ones."""
        for worker in self.started:
            if worker.is_running:
                worker.kill()
        while left := self.running():
            for process in left:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            psutil.wait_procs(left, timeout=WAIT_S)

    def running(self) -> list[psutil.Process]:
        """Returns the workers and descendants that are still running."""
        return [process for process in psutil.process_iter() if self._is_ours(process)]

    def _is_ours(self, process: psutil.Process) -> bool:
        try:
            if process.environ().get(RECORDS) == self.environ[RECORDS]:
                return True
            # A forked process may not expose its environment, but it still writes to its worker's log.
            return Path(os.readlink(f"/proc/{process.pid}/fd/2")) in {worker.log for worker in self.started}
        except psutil.Error, OSError:
            return False

    def tails(self) -> str:
        """Returns the ends of all logs."""
        return "\n".join(worker.tail() for worker in self.started)


@contextmanager
def workers(program: str, folder: Path, *, dsn: str, **environ: str) -> Iterator[Workers]:
    """Provides `Workers` that are killed at the end of the block."""
    records = folder / "records"
    records.mkdir(exist_ok=True)
    made = Workers(program, folder, {"ROTA_DSN": dsn, RECORDS: str(records), **environ})
    try:
        yield made
    finally:
        made.end()
