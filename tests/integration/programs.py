"""Helpers that run real programs with a clean environment, wait for them, and never leave them running.

A program's output goes to files, so that it can be read while the program runs.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

import psutil

from tests.integration import loaded
from tests.polling import polling

WARNINGS = "error,ignore::ResourceWarning,ignore:Passing a key that is not a jwt.Key"
"""The gateways of earlier releases pass such a key."""
WAIT_S = 120.0
"""Generous: only a failing test waits that long."""
ROTA = (sys.executable, "-P", "-m", "rota.cli.main")


@polling()
def until(condition: Callable[[], Any], what: str, *, timeout_s: float = WAIT_S) -> Any:
    """Polls until `condition` returns a true value, and returns that. On a timeout it fails with `what`."""
    started_at = time.monotonic()
    while not (found := condition()):
        waited_s = time.monotonic() - started_at
        assert waited_s < timeout_s, f"not within {timeout_s:g} s: {what}"
        # A condition that starts a program would otherwise keep a core busy for the whole wait.
        time.sleep(min(0.02 + waited_s / 20, 0.1))
    return found


def clean_environment(more: Mapping[str, str] | None = None) -> dict[str, str]:
    """Returns this environment without the variables of Rota, PostgreSQL and Python, and with warnings as errors.

    It also hides the system's certificates, which cost every process that imports aiohttp a tenth of a second to load.
    """
    left = ("ROTA_", "_ROTA_COMMAND", "_ROTA_DJANGO", "PG", "PYTHON", "SSL_CERT_")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(left)}
    # Some libraries leave sockets and files to the garbage collector when a process ends.
    return {**kept, "PYTHONWARNINGS": WARNINGS, "SSL_CERT_FILE": os.devnull, **(more or {})}


@dataclass(slots=True)
class Program:
    """A program that is running or has exited."""

    popen: loaded.Process
    output: Path
    errors: Path

    @property
    def pid(self) -> int:
        return self.popen.pid

    @property
    def out(self) -> str:
        """Its standard output so far."""
        return self.output.read_text(encoding="utf-8", errors="replace")

    @property
    def err(self) -> str:
        """Its standard error so far."""
        return self.errors.read_text(encoding="utf-8", errors="replace")

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to this process alone."""
        self.popen.send_signal(number)

    def says(self, text: str, *, count: int = 1) -> str:
        """Waits until the program has printed `text` at least `count` times, and returns all its output."""

        def printed() -> bool:
            if self.popen.poll() is not None and (self.out + self.err).count(text) < count:
                raise AssertionError(
                    f"it exited with {self.popen.returncode} before it printed {text!r}: {self.out}{self.err}"
                )
            return (self.out + self.err).count(text) >= count

        until(printed, f"{text!r} in {self.output.parent}")
        return self.out + self.err

    def status(self, *, timeout_s: float = WAIT_S) -> int:
        """Waits for the program to exit, and returns its exit status."""
        return self.popen.wait(timeout_s)


@contextmanager
def running(
    argv: Sequence[str | Path], *, folder: Path, environ: Mapping[str, str] | None = None, name: str = "program"
) -> Iterator[Program]:
    """Runs a program in the background. At the end of the block it is killed, with all its descendants.

    Args:
        argv: The command.
        folder: Its working folder.
        environ: Variables to add to a clean environment.
        name: Names the files, beside the folder, that receive its output.
    """
    output, errors = (folder.with_name(f"{folder.name}-{name}.{end}") for end in ("out", "err"))
    popen = loaded.start(argv, folder=folder, environ=clean_environment(environ), output=output, errors=errors)
    try:
        yield Program(popen, output, errors)
    finally:
        if popen.poll() is None:
            descendants = psutil.Process(popen.pid).children(recursive=True)
            popen.kill()
            for process in descendants:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
        popen.wait()


@dataclass(frozen=True, slots=True)
class Done:
    """The exit status and the output of a finished program."""

    status: int
    out: str
    err: str


def run(
    argv: Sequence[str | Path],
    *,
    folder: Path,
    environ: Mapping[str, str] | None = None,
    timeout_s: float = WAIT_S,
    stdin: str = "",
) -> Done:
    """Runs a program to completion, with `stdin` as its input and its output going through pipes."""
    return run_in(clean_environment(environ), argv, folder=folder, timeout_s=timeout_s, stdin=stdin)


def run_in(
    environ: Mapping[str, str], argv: Sequence[str | Path], *, folder: Path, timeout_s: float = WAIT_S, stdin: str = ""
) -> Done:
    """Like `run`, with `environ` as the whole environment."""
    with loaded.Process(argv, cwd=folder, env=environ, stdin=subprocess.PIPE) as process:
        try:
            out, err = process.communicate(stdin.encode(), timeout_s)
        finally:
            process.kill()
    return Done(process.returncode, out.decode(), err.decode())


def run_rota(args: Sequence[str], *, folder: Path, environ: Mapping[str, str]) -> Done:
    """Runs the `rota` command to completion."""
    return run([*ROTA, *args], folder=folder, environ=environ)


def lives(pid: int) -> bool:
    """Whether a process is running. A zombie is not."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def mentioning(folder: Path) -> list[str]:
    """Lists the processes whose command line, environment or working folder mentions this folder."""
    names = {str(folder), quote(str(folder), safe="")}
    found = []
    for process in psutil.process_iter():
        if process.pid == os.getpid():
            continue
        with suppress(psutil.NoSuchProcess, psutil.AccessDenied):
            if process.status() == psutil.STATUS_ZOMBIE:
                continue
            texts = [*process.cmdline(), process.cwd()]
            with suppress(psutil.AccessDenied):
                texts += process.environ().values()
            if any(name in text for text in texts for name in names):
                found.append(f"{process.pid} {' '.join(process.cmdline())}")
    return found


def nothing_runs(folder: Path, *, timeout_s: float = WAIT_S) -> None:
    """Waits until no process mentions this folder, and fails with a list of those that remain."""
    left: list[str] = []

    def gone() -> bool:
        left[:] = mentioning(folder)
        return not left

    try:
        until(gone, "all is gone", timeout_s=timeout_s)
    except AssertionError:
        raise AssertionError(f"left running for {folder}: {left}") from None
