"""Decides whether a process that has imported a program may be forked.

A fork has none of its parent's threads, though it has their locks, and it shares its parent's connections.
"""

import contextlib
import fcntl
import os
import re
import signal
import stat
import sys
import threading
import time
from pathlib import Path
from typing import Final

from rota.io import gevent_support
from rota.io.process.forks.forking import connections, open_descriptors, plain_fork
from rota.io.process.forks.import_watch import watch
from rota.io.process.trees.tree import children_of
from rota.settings.fields import ForkMode

TURNED_OFF: Final = "the setting fork is off"
SAFE_THREADS: Final = ("rota-health", "sentry.monitor", "sentry.profiler", "OtelBatch", "OtelPeriodic", "jemalloc_bg")
"""How the names of threads begin that a fork does not need, or that their library starts again there."""
THREAD_EXIT_S: Final = 0.1
"""How long the kernel may still list a thread that has been joined."""


def why_never(mode: ForkMode) -> str | None:
    """Returns why no program is forked with this value of the setting `fork`, or None."""
    if mode is True and sys.platform != "linux":
        return "the system libraries of this platform do not support forking"
    return None if mode else TURNED_OFF


def why_unsafe(mode: ForkMode = True) -> str | None:
    """Returns why a fork of this process could not run the program correctly, or None if it can.

    Call it in the main thread, after the import and before an event loop is created. It ends the `import_watch`.
    `mode` is the setting `fork`.
    """
    observed = watch().end()
    if (reason := why_never(mode)) or mode == "always":
        return reason
    if gevent_support.is_patched() or "eventlet.green.thread" in sys.modules:
        return "the program uses gevent or eventlet"
    try:
        done = _python_thread() or _shared_descriptor() or observed or _shared_memory() or _native_thread()
    except OSError as error:
        return f"the process cannot be inspected ({error})"
    return done and f"importing the program {done}"


def has_threads() -> bool:
    """Returns whether a fork may lack a thread that the program needs."""
    try:
        return gevent_support.is_patched() or bool(_python_thread() or _native_thread())
    except OSError:
        return True


def _python_thread() -> str | None:
    for thread in threading.enumerate():
        if thread is not threading.current_thread() and not thread.name.startswith(SAFE_THREADS):
            return f"started the thread {thread.name!r}"
    return None


def _native_thread() -> str | None:
    if _native_threads() == {_thread_name(os.getpid())}:
        # Unnamed threads need a trial: OpenBLAS stops its own before a fork, while OpenMP would hang after one.
        if (pid := plain_fork()) == 0:
            os._exit(0)
        with contextlib.suppress(ProcessLookupError, ChildProcessError):
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
        deadline = time.monotonic() + THREAD_EXIT_S
        while _native_threads() and time.monotonic() < deadline:
            time.sleep(THREAD_EXIT_S / 20)
    names = _native_threads()
    return f"started the native thread {min(names)!r}" if names else None


def _native_threads() -> set[str]:
    # Python may keep the parent's ID for the main thread of a fork.
    known = {os.getpid(), *(thread.native_id for thread in threading.enumerate())}
    names = {_thread_name(one) for one in map(int, os.listdir("/proc/self/task")) if one not in known}
    return {name for name in names if name is not None and not name.startswith(SAFE_THREADS)}


def _thread_name(thread: int) -> str | None:
    try:
        return Path(f"/proc/self/task/{thread}/comm").read_text(encoding="utf-8", errors="replace").strip()
    except FileNotFoundError, ProcessLookupError:
        return None


def _shared_descriptor() -> str | None:
    descriptors = open_descriptors()
    if any("eventpoll" in target for target in descriptors.values()):
        return "created an event loop"
    for child in children_of(os.getpid()):
        with contextlib.suppress(OSError):
            if (output := os.readlink(f"/proc/{child}/fd/1")).startswith("pipe:") and output in descriptors.values():
                return f"opened a pipe from process {child}"
    for fd, target in descriptors.items():
        with contextlib.suppress(OSError):
            # Such as a SQLite database. Log files are only written, and `forking.fork` reopens what is only read.
            if stat.S_ISREG(os.fstat(fd).st_mode) and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_RDWR:
                return f"opened {target} for reading and writing"
    pipes = [target for target in descriptors.values() if target.startswith("pipe:")]
    if len(set(pipes)) < len(pipes):
        return "opened both ends of a pipe"
    return next((f"opened a connection to {peer}" for peer in connections().values()), None)


def _shared_memory() -> str | None:
    """Finds an anonymous `mmap`, or a lock, value or queue of `multiprocessing`. Any process could map a named file."""
    for line in Path("/proc/self/maps").read_text(encoding="utf-8", errors="replace").splitlines():
        if re.match(r"\S+ .w.s ", line) and not os.path.isfile(line.split(maxsplit=5)[-1]):
            return "created shared memory"
    return None
