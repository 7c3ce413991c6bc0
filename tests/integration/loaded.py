"""The `rota` command, forked from a process that has loaded it: imports are most of what a program of a test costs.

Each is a child of the tests like any other, with its session, folder, environment, outputs and exit status, and has
loaded what its command would. Only what /proc says of its arguments and environment is that of the process it came
from. What depends on a fresh interpreter (what is imported, encodings, pipes) is tested by `programs.run`.
"""

import atexit
import ctypes
import functools
import gc
import importlib
import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

ENTRIES = {"rota.cli.main": "main", "tests.faults.rota_program": "run"}
"""The modules that can be run so, and their functions."""
SHORT = (
    "rota.cli.queue.jobs",
    "rota.cli.queue.why",
    "rota.cli.queue.passes",
    "rota.cli.queue.pause",
    "rota.cli.queue.admin",
    "rota.cli.doctor",
)
LOADS = {
    **dict.fromkeys(("jobs", "passes", "pause", "resume", "admin", "doctor", "migrate"), (*SHORT, "rota.cli.migrate")),
    **{
        module.rpartition(".")[2]: (f"rota.cli.{module}", "structlog", "uvloop")
        for module in ("worker", "slots.execserver", "runners.gateway", "runners.runner")
    },
    "exec": ("rota.cli.slots.exec",),
}
"""The commands, and what each loads."""
OWN = ("ROTA_", "FAULTS_", "PYTEST_")
"""Variables that no import reads."""
PR_SET_CHILD_SUBREAPER, PR_GET_CHILD_SUBREAPER = 36, 37

_one_at_a_time = threading.Lock()


class Forked:
    """A child process, as far as the tests use a Popen."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._reaping = threading.Lock()

    def poll(self) -> int | None:
        with self._reaping:
            if self.returncode is None and (ended := os.waitpid(self.pid, os.WNOHANG))[0]:
                self.returncode = os.waitstatus_to_exitcode(ended[1])
            return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        began = time.monotonic()
        while (status := self.poll()) is None:
            if timeout is not None and time.monotonic() - began > timeout:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
            time.sleep(0.01)
        return status

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


Process = Forked | subprocess.Popen[bytes]


def start(
    argv: Sequence[str | Path], *, folder: Path, environ: Mapping[str, str], output: Path, errors: Path
) -> Process:
    """Starts a program in a session of its own, without input; one of LOADS is loaded already.

    Args:
        argv: what to run.
        folder: its working folder.
        environ: all of its environment.
        output, errors: files that are written anew; they may be one.
    """
    for path in (output, errors):
        path.write_bytes(b"")
    match [str(word) for word in argv]:
        case [sys.executable, "-P", "-m", module, command, *args] if module in ENTRIES and command in LOADS:
            common = tuple(sorted((name, value) for name, value in environ.items() if not name.startswith(OWN)))
            if _may_share(common):
                with _one_at_a_time, _adopting():
                    parent = _parent((module, *LOADS[command]), common)
                    order = [[command, *args], str(folder), dict(environ), str(output), str(errors)]
                    print(json.dumps(order), file=parent.stdin, flush=True)
                    return Forked(int(parent.stdout.readline()))
    with output.open("ab") as out, errors.open("ab") as err:
        return subprocess.Popen(
            argv, cwd=folder, env=environ, stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True
        )


def _may_share(environ: Sequence[tuple[str, str]]) -> bool:
    """A parent that has a test's folder in its environment, or is below `nohup` for it, would serve that test alone."""
    own = any("/pytest-of-" in value for _, value in environ) or signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return sys.platform == "linux" and not own


@contextmanager
def _adopting() -> Iterator[None]:
    """Meanwhile, what loses its parent below this process becomes its child."""
    prctl, before = ctypes.CDLL(None).prctl, ctypes.c_int()
    prctl(PR_GET_CHILD_SUBREAPER, ctypes.byref(before), 0, 0, 0)
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, before.value, 0, 0, 0)


@functools.cache
def _parent(modules: tuple[str, ...], environ: tuple[tuple[str, str], ...]) -> subprocess.Popen[str]:
    """It ends with its input, so also when the tests are killed."""
    parent = subprocess.Popen(
        [sys.executable, "-P", __file__, *modules], env=dict(environ), cwd="/", text=True, stdin=subprocess.PIPE,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    )  # fmt: skip
    atexit.register(parent.communicate)
    if (said := parent.stdout.readline()) != "loaded\n":
        raise AssertionError(f"{modules} cannot be loaded: {said}{parent.communicate()[0]}")
    return parent


def _serve(modules: Sequence[str]) -> None:
    import typer

    entry, *_ = map(importlib.import_module, modules)
    # Typer loads more of itself with the first options that it reads.
    typer.main.get_command(sys.modules["rota.cli.main"].app)
    gc.freeze()
    print("loaded", flush=True)
    while line := sys.stdin.readline():
        told, tells = os.pipe()
        if between := os.fork():
            os.close(tells)
            os.waitpid(between, 0)
            with open(told) as pid:
                print(pid.read(), flush=True)
            continue
        os.close(told)
        _become(*json.loads(line), tells=tells)
        getattr(entry, ENTRIES[modules[0]])()
        return


def _become(args: list[str], folder: str, environ: dict[str, str], output: str, errors: str, *, tells: int) -> None:
    """Forks once more and ends, so that the tests adopt what goes on; that says its process id when it is in place."""
    between = os.getpid()
    if os.fork():
        os._exit(0)
    while os.getppid() == between:
        os.sched_yield()
    os.setsid()
    for number, path in enumerate((os.devnull, output, errors)):
        opened = os.open(path, os.O_RDWR | os.O_APPEND)
        os.dup2(opened, number)
        os.close(opened)
    os.chdir(folder)
    os.environ.update(environ)
    sys.argv = ["rota", *args]
    with open(tells, "w") as pid:
        pid.write(str(os.getpid()))


if __name__ == "__main__":
    _serve(sys.argv[1:])
