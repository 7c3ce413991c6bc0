"""Starts a program by forking a process that has already imported Rota, because imports dominate its cost.

This applies to `rota`, `celery`, and Python programs that are given a database or Django's settings. Only Rota and
libraries are preloaded, never the program. The new process is an ordinary child of the test process, with its own
session, folder, environment, streams and exit status. Only the arguments and environment that /proc shows are those of
the preloaded process.

A test of imports adds `FRESH` to the program's environment. Code after `-c` that names `sys.modules` or gevent always
gets a fresh interpreter.
"""

import atexit
import ctypes
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from rota.cli.main import COMMANDS
from tests.integration import preloader

FRESH = {"TESTS_FRESH_INTERPRETER": "1"}
SERVICE = ("structlog", "uvloop", "rota.io.logs.output")
WORKER = (
    *SERVICE,
    "rota.app.before_fork",
    "rota.app.worker_setup",
    "rota.runners.journal.io.worker",
    "rota.runners.journal.io.from_settings",
)
ON_THEIR_OWN = {
    "worker": WORKER,
    **dict.fromkeys(("dev", "console", "execserver", "gateway", "runner"), SERVICE),
    **dict.fromkeys(("exec", "slots", "config", "objects", "demo"), ()),
}
"""The commands that each have a preloaded process, and what they import later. All other commands share one."""
APPLICATION = ("rota.app", "rota.app.before_fork")
DJANGO = (*APPLICATION, "psycopg", "django.core.management", "django.db.models", "django.db.migrations", "django.urls")
CELERY = (
    "celery.bin.celery",
    "celery.apps.worker",
    "celery.app.amqp",
    "celery.app.control",
    "celery.concurrency.prefork",
    "celery.worker.consumer",
    "kombu.transport.redis",
    *APPLICATION,
)
"""Without Rota's transport, whose import must stay where Celery triggers it."""
READ_AT_STARTUP = (
    "PYTHON", "LANG", "LC_", "TZ", "LD_", "SSL", "OPENSSL_", "AIOHTTP_", "WEBSOCKETS_", "PROMETHEUS_", "COVERAGE_",
    "REMAP_SIGTERM",
)  # fmt: skip
"""Prefixes of the variables that the interpreter or an import reads, which a fork cannot change."""
PRELOADED_MAX = 20
PR_SET_CHILD_SUBREAPER, PR_GET_CHILD_SUBREAPER = 36, 37

_one_at_a_time = threading.Lock()
_preloaded: dict[object, "_Preloaded"] = {}
"""The least recently used comes first."""


class Process(subprocess.Popen[bytes]):
    """A program in its own session, which is forked from a preloaded process if possible."""

    def __init__(
        self,
        argv: Sequence[str | Path],
        *,
        cwd: Path,
        env: Mapping[str, str],
        stdin: Any = subprocess.DEVNULL,
        stdout: Any = subprocess.PIPE,
        stderr: Any = subprocess.PIPE,
    ) -> None:
        words = [str(word) for word in argv]
        self._modules = () if FRESH.keys() & env.keys() else _modules_of(words, env)
        self._startup = {name: str(value) for name, value in env.items() if value and name.startswith(READ_AT_STARTUP)}
        self._request = None
        if self._modules and _may_share(self._startup):
            self._request = json.dumps([words[1:], os.path.abspath(cwd), dict(env), _umask()], default=str).encode()
        super().__init__(argv, cwd=cwd, env=env, stdin=stdin, stdout=stdout, stderr=stderr, start_new_session=True)

    def _execute_child(self, *args: Any) -> None:
        """Replaces the step of `Popen` that creates the process."""
        if self._request is None or len(self._request) > preloader.REQUEST_BYTES_MAX:
            super()._execute_child(*args)
            return
        stdin, _, _, stdout, _, stderr = pipes = args[10:16]
        with _one_at_a_time:
            self.pid = _preloaded_with(self._modules, self._startup).fork(self._request, [stdin, stdout, stderr])
        self._child_created = True
        self._close_pipe_fds(*pipes)


def start(
    argv: Sequence[str | Path], *, folder: Path, environ: Mapping[str, str], output: Path, errors: Path
) -> Process:
    """Starts a program without input.

    Args:
        argv: The command.
        folder: Its working folder.
        environ: Its whole environment.
        output: The file for its standard output, which is truncated first.
        errors: The same for its standard error. It may be the same file.
    """
    for path in (output, errors):
        path.write_bytes(b"")
    with output.open("ab") as out, errors.open("ab") as err:
        return Process(argv, cwd=folder, env=environ, stdout=out, stderr=err)


def _modules_of(argv: list[str], environ: Mapping[str, str]) -> tuple[str, ...]:
    """Returns the modules to preload for a program, or none if it needs a new process."""
    if argv[0] != sys.executable:
        return ()
    match argv[2:] if argv[1] == "-P" else argv[1:]:
        case ["-m", module, *words] if module in preloader.ENTRIES:
            # Without -P, the module may come from the working folder.
            return (module, *_command_modules(words[0] if words else "")) if argv[1] == "-P" else ()
        case ["-c", code, *_] if "sys.modules" in code or "gevent" in code:
            return ()
        case ["-m", "celery", *words]:
            # These pools patch the standard library before anything else is imported.
            return () if any("gevent" in word or "eventlet" in word for word in words) else CELERY
        case ["-m", "django" | "unittest" | "uvicorn", *_] | ["-c", *_]:
            pass
        case [script, *_] if script.endswith(".py"):
            pass
        case _:
            return ()
    if "DJANGO_SETTINGS_MODULE" in environ or argv[1].endswith("manage.py"):
        return DJANGO
    return APPLICATION if "ROTA_DSN" in environ else ()


def _command_modules(command: str) -> list[str]:
    if command in ON_THEIR_OWN:
        return [f"rota.cli.{COMMANDS[command].module}", *ON_THEIR_OWN[command]]
    entries = [entry for name, entry in COMMANDS.items() if name not in ON_THEIR_OWN]
    return [*APPLICATION, *(f"rota.cli.{one.module}" for entry in entries for one in (entry, *entry.adds.values()))]


def _may_share(startup: Mapping[str, str]) -> bool:
    """Whether other tests could use the same preloaded process: not with one test's folder, or its `nohup`."""
    per_test = any("/pytest-of-" in value for value in startup.values())
    relative = not all(map(os.path.isabs, startup.get("PYTHONPATH", "/").split(os.pathsep)))
    return sys.platform == "linux" and not (per_test or relative or signal.getsignal(signal.SIGHUP) is signal.SIG_IGN)


def _umask() -> int:
    """`os.umask` would change it for a moment, also for other threads."""
    return int(Path("/proc/self/status").read_text().partition("Umask:")[2].split()[0], 8)


class _Preloaded:
    """A process that runs `preloader.py`."""

    def __init__(self, modules: Sequence[str], environ: Mapping[str, str]) -> None:
        self._requests, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            self.popen = subprocess.Popen(
                [sys.executable, "-P", preloader.__file__, str(theirs.fileno()), *modules],
                env=environ,
                cwd="/",
                pass_fds=[theirs.fileno()],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
        assert self._requests.recv(100) == b"loaded", f"{modules} cannot be loaded: {self.stop()}"

    def fork(self, request: bytes, streams: Sequence[int]) -> int:
        with _adopting():
            socket.send_fds(self._requests, [request], streams)
            return int(self._requests.recv(100))

    def stop(self) -> str:
        """Ends the process, but not its forks, and returns its output."""
        self._requests.shutdown(socket.SHUT_RDWR)
        self._requests.close()
        return self.popen.communicate()[0].decode()


def _preloaded_with(modules: tuple[str, ...], environ: Mapping[str, str]) -> _Preloaded:
    key = modules, frozenset(environ.items())
    # A supervisor that runs in the test process may have killed it as an orphan.
    if key in _preloaded and _preloaded[key].popen.poll() is not None:
        _preloaded.pop(key).stop()
    _preloaded[key] = _preloaded.pop(key, None) or _Preloaded(modules, environ)
    if len(_preloaded) > PRELOADED_MAX:
        _preloaded.pop(next(iter(_preloaded))).stop()
    return _preloaded[key]


@atexit.register
def _stop_all() -> None:
    for process in _preloaded.values():
        process.stop()


@contextmanager
def _adopting() -> Iterator[None]:
    """Makes this process a subreaper during the block, so that it adopts orphaned descendants."""
    prctl, before = ctypes.CDLL(None).prctl, ctypes.c_int()
    prctl(PR_GET_CHILD_SUBREAPER, ctypes.byref(before), 0, 0, 0)
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, before.value, 0, 0, 0)
