"""Admits local sessions: a limited number at once, and one per execution, across the processes of this machine.

Slots and executions are locked files in a folder that the processes share, so the system frees them when a process
dies. File locks have no queue: each process polls for its own waiting sessions, highest priority first.
"""

import asyncio
import contextlib
import fcntl
import hashlib
import os
import shutil
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.errors import ExecutionBusy, NoRunner

POLL_S: Final = 0.05
REST_S: Final = 2 * POLL_S
"""How long a process leaves a slot that it has freed to the others, so that a busy process cannot starve them."""


@dataclass(frozen=True, slots=True)
class _Lock:
    path: Path
    descriptor: int

    def release(self) -> None:
        with contextlib.suppress(OSError):
            self.path.unlink()
        os.close(self.descriptor)


@dataclass(frozen=True, slots=True)
class _Waiter:
    execution_id: str
    priority: int
    granted: asyncio.Future[tuple[_Lock, _Lock]]


class Admission:
    """The waiting sessions of one event loop.

    Args:
        folder: The folder of the lock files. It is created when it is needed.
        slots: The number of sessions that may run at once.
        floor_bytes: No session is admitted while less disk space is free.
    """

    def __init__(self, folder: Path, *, slots: int, floor_bytes: int) -> None:
        self._folder, self._slots, self._floor_bytes = folder, slots, floor_bytes
        self._waiting: list[_Waiter] = []
        self._freed_at: dict[Path, float] = {}
        self._poll: asyncio.TimerHandle | None = None
        self._obstacle = ""
        self._busy: set[str] = set()
        self._swept = False

    def explained(self, timed_out: NoRunner, execution_id: str) -> NoRunner | ExecutionBusy:
        """Returns the error for a session that was not admitted in time."""
        if execution_id in self._busy:
            return ExecutionBusy(
                f"The execution {execution_id} has an open session in another process of this machine. An execution "
                "has one session at a time: raise wait_s, or use another execution_id.",
                job_id="",
            )
        return NoRunner(f"The local session did not start in time. {self._obstacle}", after_s=timed_out.after_s)

    @contextlib.asynccontextmanager
    async def admitted(self, execution_id: str, *, priority: int) -> AsyncIterator[None]:
        """Waits for a slot and for the execution's other session to end, and holds both during the block."""
        waiter = _Waiter(execution_id, priority, asyncio.get_running_loop().create_future())
        self._waiting.append(waiter)
        try:
            if self._poll is None:
                self._admit()
            await asyncio.shield(waiter.granted)
            yield
        finally:
            if waiter.granted.done():
                slot, execution = waiter.granted.result()
                execution.release()
                slot.release()
                self._freed_at[slot.path] = time.monotonic()
            else:
                self._waiting.remove(waiter)

    def _sweep(self) -> None:
        """Deletes the lock files that killed processes have left."""
        for path in self._folder.glob("execution-*"):
            if (lock := _try_lock(path)) is not None:
                lock.release()

    def _admit(self) -> None:
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            if not self._swept:
                self._swept = True
                self._sweep()
            self._obstacle = self._grant_all()
        except OSError as error:
            self._obstacle = f"{self._folder} cannot be used: {error.strerror}. Set runner_scratch to another folder."
        self._poll = asyncio.get_running_loop().call_later(POLL_S, self._admit) if self._waiting else None

    def _grant_all(self) -> str:
        """Admits as many sessions as possible, and returns what the others lack unless their execution is busy."""
        self._busy.clear()
        if (free := shutil.disk_usage(self._folder).free) < self._floor_bytes:
            return f"Only {free >> 20:,} MiB of disk are free. Free some space, or lower runner_floor_mib."
        for waiter in sorted(self._waiting, key=lambda waiter: -waiter.priority):
            with contextlib.ExitStack() as undo:
                if (slot := self._free_slot()) is None:
                    return f"All slots of this machine were in use (local_slots = {self._slots}). Raise it, or wait_s."
                undo.callback(slot.release)
                name = hashlib.sha256(waiter.execution_id.encode()).hexdigest()
                if (execution := _try_lock(self._folder / f"execution-{name}")) is None:
                    self._busy.add(waiter.execution_id)
                    continue
                undo.pop_all()
            self._waiting.remove(waiter)
            waiter.granted.set_result((slot, execution))
        return ""

    def _free_slot(self) -> _Lock | None:
        rested_at = time.monotonic() - REST_S
        for number in range(self._slots):
            path = self._folder / f"slot-{number}"
            if self._freed_at.get(path, rested_at) <= rested_at and (lock := _try_lock(path)) is not None:
                return lock
        return None


def _try_lock(path: Path) -> _Lock | None:
    """Locks a file, or returns None if it is locked. A holder deletes the file when it releases the lock."""
    while True:
        with contextlib.ExitStack() as undo:
            descriptor = os.open(path, os.O_CREAT | os.O_RDWR | os.O_CLOEXEC, 0o600)
            undo.callback(os.close, descriptor)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return None
            # The previous holder may have deleted the file after it was opened here.
            if os.fstat(descriptor).st_nlink > 0:
                undo.pop_all()
                return _Lock(path, descriptor)
