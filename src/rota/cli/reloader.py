"""Restarts the workers of `rota dev` when the program or its settings change.

The old workers stop before the new ones start, even if the new code is broken. Otherwise their child processes would
import the broken code, and jobs would lose tries.
"""

import asyncio
import contextlib
import importlib.util
import os
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path
from typing import Final

from rota.cli import messages
from rota.cli.source_watcher import PAUSE_MAX_S, SourceWatcher
from rota.errors import SettingsError
from rota.formats.text import visible
from rota.io import terminal
from rota.io.cancellation import cancel_and_wait
from rota.io.process.supervision.supervisor import ProcessTree

RELOAD_GRACE_S: Final = 5.0
"""How long a reload waits for running jobs. After that they are requeued without losing a try."""
LATE_CHANGE_S: Final = PAUSE_MAX_S + 1
"""How long after the first workers have failed a change may still be reported as the cause."""


class Reloader:
    """Runs workers, and replaces them after each change.

    Args:
        workers: The first workers.
        watcher: Reports the changes.
        renew: Reads the settings again and returns new workers. It may raise `SettingsError`.
    """

    def __init__(
        self, workers: ProcessTree, *, watcher: SourceWatcher, renew: Callable[[], Awaitable[ProcessTree]]
    ) -> None:
        self._workers = workers
        self._watcher = watcher
        self._renew = renew
        self._changed: set[Path] = set()
        self._stopping = False
        self._wake = asyncio.Event()
        """Set while there is a change to handle, and once `stop` has been called."""

    @property
    def pids(self) -> set[int]:
        """The process ids of the current workers."""
        return self._workers.pids

    def stop(self) -> None:
        """Starts a graceful shutdown. A second call forces it."""
        self._stopping = True
        self._wake.set()
        self._workers.stop()

    async def run(self) -> int:
        """Runs until `stop` is called, and returns the exit status. It also returns if the first workers give up."""
        watching = asyncio.create_task(self._watch())
        try:
            status = await self._run_workers()
            if not self._wake.is_set():
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._wake.wait(), LATE_CHANGE_S if status else 0)
            while self._wake.is_set() and not self._stopping:
                status = await self._reload()
                if status and not self._wake.is_set():
                    terminal.write("No workers are running, and jobs stay queued. Waiting for the next change.\n")
                    await self._wake.wait()
                    status = 0
            return status
        finally:
            await cancel_and_wait([watching])

    async def _watch(self) -> None:
        async for changed in self._watcher.changes():
            if not self._stopping:
                terminal.write(f"{_names(changed)} changed: reloading\n")
            self._changed |= changed
            self._wake.set()

    async def _reload(self) -> int:
        for path in self._changed:
            # Python reuses bytecode if the source has the same size and was saved in the same second.
            with contextlib.suppress(OSError):
                os.unlink(importlib.util.cache_from_source(str(path)))
        self._changed.clear()
        self._wake.clear()
        try:
            self._workers = await self._renew()
        except SettingsError as error:
            messages.warn(str(error), as_json=False)
            return 2
        return 0 if self._wake.is_set() else await self._run_workers()

    async def _run_workers(self) -> int:
        """Runs the workers until they exit or a change stops them. Returns their status, or 0 after a change."""
        running, woken = asyncio.create_task(self._workers.run()), asyncio.create_task(self._wake.wait())
        try:
            await asyncio.wait({running, woken}, return_when=asyncio.FIRST_COMPLETED)
            if running.done() or self._stopping:
                return await running
            self._workers.stop()
            await asyncio.wait({running}, timeout=RELOAD_GRACE_S)
            if not running.done():
                terminal.write(f"A reload waits only {RELOAD_GRACE_S:g} s for running jobs: requeuing them.\n")
                self._workers.stop()
            await running
            return 0
        finally:
            woken.cancel()
            running.cancel()
            await asyncio.wait({running})


def _names(paths: Collection[Path]) -> str:
    first, folder = min(paths), Path.cwd()
    name = visible(str(first.relative_to(folder) if first.is_relative_to(folder) else first))
    return name if len(paths) == 1 else f"{name} and {len(paths) - 1} more"
