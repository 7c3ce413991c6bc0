"""The lock file by which a worker learns that its predecessor has died together with its watchdog.

That happens when a whole container is killed. Each worker has one such file in the temporary folder, and shares its
lock with its watchdog. Whichever of them ends the worker's leases deletes it. So a file that is not locked belongs to a
dead worker whose jobs are still leased.

If the file cannot be written, or does not survive the restart, the leases expire by themselves.
"""

import contextlib
import fcntl
import hashlib
import os
import socket
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from rota.io.postgres.database import Target
from rota.model.ids import Holder, JobId
from rota.worker.io.leases.orphans import has_orphans

PREFIX: Final = "rota-worker-"
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
KEEP_S: Final = 86_400.0
"""How long an unlocked file is kept for a worker of its own database."""


class Record(msgspec.Struct):
    """The first line of a lock file, as JSON.

    Attributes:
        holder: The name under which the worker holds leases.
        pid: Its process ID.
        inode: That of the file. A copy of the file is unlocked although its worker may be alive.
        worker_mib: The worker's memory at the last sample.
        jobs_mib: The memory of each job that had lost a lease before, and was running in a child process.
    """

    holder: Holder
    pid: int
    inode: int = 0
    worker_mib: int = 0
    jobs_mib: dict[JobId, int] = {}


class LockFile:
    """The lock file of one worker. `descriptor` and `path` are None while there is no file."""

    def __init__(self, target: Target, holder: Holder) -> None:
        self._target = target
        self._record = Record(holder, os.getpid())
        self.descriptor: int | None = None
        self.path: str | None = None

    def create(self) -> None:
        """Creates and locks the file, if the temporary folder allows that."""
        try:
            self.descriptor, self.path = tempfile.mkstemp(".lock", _prefix_of(self._target))
            fcntl.flock(self.descriptor, fcntl.LOCK_EX)
            self._record.inode = os.fstat(self.descriptor).st_ino
        except OSError:
            self.delete()
        self._write()

    def record_memory(self, worker_mib: int, jobs_mib: dict[JobId, int]) -> None:
        """Stores a sample, from which a successor can tell which job has exhausted the memory."""
        if (worker_mib, jobs_mib) != (self._record.worker_mib, self._record.jobs_mib):
            self._record.worker_mib, self._record.jobs_mib = worker_mib, jobs_mib
            self._write()

    def delete(self) -> None:
        """Deletes the file. Idempotent, and safe before `create`."""
        if self.descriptor is not None and self.path is not None:
            with contextlib.suppress(OSError):
                os.unlink(self.path)
            os.close(self.descriptor)
        self.descriptor = self.path = None

    def _write(self) -> None:
        if self.descriptor is not None:
            # The file is not truncated, because the process could be killed between two calls.
            with contextlib.suppress(OSError):
                os.pwrite(self.descriptor, msgspec.json.encode(self._record) + b"\n", 0)


@contextlib.contextmanager
def dead_workers(target: Target) -> Iterator[list[Record]]:
    """Provides the records of this database's dead workers, and deletes their files unless the block raises."""
    found: dict[Path, Record] = {}
    prefix = _prefix_of(target)
    with contextlib.ExitStack() as locks:
        for path in _lock_files():
            with contextlib.suppress(OSError, msgspec.DecodeError):
                status, is_ours = path.lstat(), path.name.startswith(prefix)
                if status.st_uid != os.geteuid() or not (is_ours or time.time() > status.st_mtime + KEEP_S):
                    continue
                file = locks.enter_context(path.open("r+b"))
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                if not is_ours:
                    file.close()
                    path.unlink()
                    continue
                record = msgspec.json.decode(file.readline(), type=Record)
                if record.inode == status.st_ino and not has_orphans(record.pid):
                    found[path] = record
        yield list(found.values())
        for path in found:
            path.unlink(missing_ok=True)


def _lock_files() -> list[Path]:
    try:
        return list(Path(tempfile.gettempdir()).glob(f"{PREFIX}*.lock"))
    except OSError:  # No temporary folder is writable.
        return []


def _prefix_of(target: Target) -> str:
    """Identifies the database, and also the kernel, because a shared folder need not show another machine's locks."""
    machine = socket.gethostname()
    with contextlib.suppress(OSError):
        machine += BOOT_ID.read_text()
    return f"{PREFIX}{hashlib.sha256(ascii((machine, target.shown, target.schema)).encode()).hexdigest()[:16]}-"
