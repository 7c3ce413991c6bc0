"""Replaces a recycled worker process by a fresh one with the same process ID."""

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NoReturn

from rota.io.process import exit_hooks
from rota.io.process.system import signals

PENDING_SIGNALS_S: Final = 0.05
"""Lets the event loop handle the signals that it has already received."""


async def restart(argv: Callable[[], Sequence[str]], *, folder: Path, stop_requested: Callable[[], bool]) -> None:
    """Executes `argv()` in `folder`. It returns only if a signal has asked the worker to stop."""
    received: list[int] = []
    # The event loop cannot handle a signal while the exit hooks run.
    handled = [number for number in signals.STOP_SIGNALS if signal.getsignal(number) is not signal.SIG_IGN]
    for number in handled:
        signal.signal(number, lambda number, _: received.append(number))
    await asyncio.sleep(PENDING_SIGNALS_S)
    if stop_requested():
        return
    command = list(argv())

    def execute() -> NoReturn:
        # A signal may end the process from here on. A handler would lose it in the exec.
        with contextlib.suppress(ValueError):  # A hook blocks the main thread.
            for number in handled:
                signal.signal(number, signal.SIG_DFL)
        if received:
            os._exit(0)
        os.chdir(folder)
        os.execv(sys.executable, command)  # noqa: S606 - no shell is wanted

    await exit_hooks.outside_task(lambda: exit_hooks.run_before(execute))
