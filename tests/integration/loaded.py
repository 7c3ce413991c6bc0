"""The `rota` command, forked from a process that has loaded it: nine tenths of a short command are its imports.

Each call is a process of its own, with its folder, environment, outputs and exit status. What depends on a fresh
interpreter (what is imported, encodings, servers) is tested by `programs.run`.
"""

import atexit
import functools
import gc
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

LOADED = ("jobs", "why", "passes", "pause", "admin", "doctor")
SHORT = frozenset({"jobs", "passes", "pause", "resume", "admin", "doctor"})
"""Commands that ask the database, print, and end."""

_one_at_a_time = threading.Lock()


def call(args: Sequence[str], *, folder: Path, environ: Mapping[str, str], timeout_s: float) -> tuple[int, str, str]:
    """Runs one of SHORT to its end, in just this environment. Returns: its status, output and errors."""
    with _one_at_a_time, tempfile.TemporaryDirectory() as outputs:
        parent = _parent(environ["PYTHONWARNINGS"])
        print(json.dumps([args, str(folder), environ, outputs, timeout_s]), file=parent.stdin, flush=True)
        status = int(parent.stdout.readline())
        return status, Path(outputs, "1").read_bytes().decode(), Path(outputs, "2").read_bytes().decode()


@functools.cache
def _parent(warnings: str) -> subprocess.Popen[str]:
    """It ends with its input, so also when the tests are killed."""
    parent = subprocess.Popen(
        [sys.executable, "-P", __file__], env={"PYTHONWARNINGS": warnings}, cwd="/", text=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
    )  # fmt: skip
    atexit.register(parent.communicate)
    return parent


def _serve() -> None:
    import typer

    from rota.cli.main import main

    for name in LOADED:
        __import__(f"rota.cli.{name}")
    # Typer loads more of itself with the first options that it reads.
    typer.main.get_command(sys.modules["rota.cli.jobs"].app)
    gc.freeze()
    while line := sys.stdin.readline():
        if pid := os.fork():
            print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), flush=True)
            continue
        args, folder, environ, outputs, timeout_s = json.loads(line)
        signal.setitimer(signal.ITIMER_REAL, timeout_s)
        for number, path in enumerate((os.devnull, f"{outputs}/1", f"{outputs}/2")):
            os.dup2(os.open(path, os.O_RDWR | os.O_CREAT), number)
        os.chdir(folder)
        os.environ.update(environ)
        sys.argv = ["rota", *args]
        main()
        return


if __name__ == "__main__":
    _serve()
