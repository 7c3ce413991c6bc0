"""Runs the program's exit hooks in a process that ends with `os._exit` or `exec`, which would skip them.

A hook that the import has registered runs in every process, because each may hold data of its own jobs. It may also be
meant to clean up, so `exit_guard` keeps it from what other processes still use.
"""

import asyncio
import atexit
import contextlib
import faulthandler
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Final, NoReturn

from rota.io.process.cleanup import buffered_files, exit_guard, flush, own_files

HOOKS_S: Final = 5.0
"""How long all hooks of a process may take before the running one is interrupted."""
LATE_HOOK_S: Final = 0.25
"""How long each of the remaining hooks may take after that."""
GIVE_UP_S: Final = 1.0
"""How long after `HOOKS_S` the process ends, if a hook cannot be interrupted. It is twice that if it holds the GIL."""
LONGEST_S: Final = HOOKS_S + 2 * GIVE_UP_S

_deadlines: Final[list[float]] = []


class HookTimeout(BaseException):
    """Interrupts an exit hook. Python prints it with the hook's traceback, and runs the next hook."""


def finish_within(seconds: float) -> None:
    """Shortens the time for hooks, in a process that would otherwise be ended by force."""
    _deadlines.append(time.monotonic() + seconds)


def allowed_s(wanted_s: float, *, share: float = 0.5) -> float:
    """Returns how long a phase of the exit may take: at most a share of what `finish_within` has left."""
    return min([wanted_s, *(max(0.001, share * (deadline - time.monotonic())) for deadline in _deadlines)])


def exit_with(status: int, *, ran_jobs: bool = True, frozen: bool = True) -> NoReturn:
    """Runs the hooks and exits, without waiting for threads. See `run_before` for the options."""
    run_before(lambda: os._exit(status), ran_jobs=ran_jobs, frozen=frozen)


async def outside_task(end: Callable[[], NoReturn]) -> None:
    """Ends the process from a callback of the event loop.

    Python allows one current task per thread, so inside a task a hook's `asyncio.run` would hang.
    """
    loop = asyncio.get_running_loop()
    failed = loop.create_future()

    def call() -> None:
        try:
            end()
        except Exception as error:  # An exec has failed.
            asyncio._set_running_loop(loop)
            failed.set_exception(error)

    loop.call_soon(call)
    await failed


def exit_after_import() -> NoReturn:
    """Ends a process that has only imported the program. The hooks run if they may have files to delete."""
    if own_files.owns_any():
        exit_guard.protect_parent()
        exit_with(0, ran_jobs=False)
    os._exit(0)


def run_before(end: Callable[[], NoReturn], *, ran_jobs: bool = True, frozen: bool = True) -> NoReturn:
    """Flushes files, and runs the hooks of `atexit` and `weakref.finalize`. Call it in the main thread.

    Args:
        end: Ends or replaces the process. Another thread calls it if a hook cannot be interrupted.
        ran_jobs: False for a process such as a supervisor, which must not overwrite what the others have written.
        frozen: False if all files among the frozen objects have been found, as in a child process.
    """

    def leave() -> NoReturn:
        signal.setitimer(signal.ITIMER_REAL, 0)  # It would survive an exec.
        end()

    try:
        _limit_time(leave)
        # A hook may call `asyncio.run` or Django's ORM, and the event loop never runs again.
        asyncio._set_running_loop(None)
        if hook := getattr(sys.modules.get("multiprocessing.util"), "_exit_function", None):
            atexit.unregister(hook)  # It would wait for the processes that jobs have left running.
        buffered_files.find(frozen=frozen)
        if ran_jobs:
            buffered_files.flush()
        with contextlib.suppress(HookTimeout):
            flush.flush(wait_s=flush.AT_EXIT_S)
        if not ran_jobs:
            exit_guard.protect_output(buffered_files.descriptors())
        with contextlib.suppress(HookTimeout):
            atexit._run_exitfuncs()
        signal.setitimer(signal.ITIMER_REAL, 0)
        buffered_files.finish()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        leave()


def _limit_time(leave: Callable[[], object]) -> None:
    hooks_s = allowed_s(HOOKS_S)

    def interrupt(*_: object) -> None:
        raise HookTimeout(f"The exit hooks took more than {hooks_s:.2g} s. Move slow work into a lifespan hook.")

    signal.signal(signal.SIGALRM, interrupt)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGALRM})
    signal.setitimer(signal.ITIMER_REAL, hooks_s, LATE_HOOK_S)
    with contextlib.suppress(RuntimeError):  # No thread can be started.
        timer = threading.Timer(allowed_s(HOOKS_S + GIVE_UP_S, share=0.8), leave)
        timer.daemon = True
        timer.start()
        faulthandler.dump_traceback_later(LONGEST_S, exit=True, file=2)
