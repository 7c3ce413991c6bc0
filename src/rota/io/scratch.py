"""Scratch folders: each command or session gets an empty folder, which is cleared away afterwards.

They are all inside one folder on which this process holds a lock. The folder of a killed process is recognised by its
free lock, and is removed by the next process that starts. If a temp cleaner removes a folder, a new one is created.
"""

import asyncio
import contextlib
import errno
import os
import stat
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from rota.io.native import files
from rota.io.tree import remove_tree

LOCK: Final = "lock"
MODE: Final = 0o700
SETTLED_S: Final = 0.1
"""Once a folder's ctime is this old, any further change produces a different ctime. File systems with sub-second
timestamps have a finer resolution than this.
"""
SECOND_NS: Final = 1_000_000_000


class Scratch:
    """The scratch folders of one process.

    Args:
        root: Where to create them. Any user who can write there is trusted. The default is a private folder of this
            user in the system's temp folder.
        prefix: The start of the name of each process's folder.
        left: Called with each folder that could not be removed. Removal is tried again after this process has exited.
    """

    def __init__(
        self, root: Path | None, *, prefix: str = "commands-", left: Callable[[str], None] | None = None
    ) -> None:
        # Absolute, because the processes that enter these folders have other working directories.
        self._root = (root or Path(tempfile.gettempdir()) / f"rota-scratch-{os.getuid()}").absolute()
        self._root_is_default = root is None
        self._prefix = prefix
        self._on_leftover = left
        self._folder: Path | None = None
        self._lock = -1
        self._count = 0
        self._spare: list[str] = []
        # For each empty folder: its ctime, and when that was first seen.
        self._known: dict[str, tuple[int, float]] = {}
        # For each folder in use: the ctime that it still has if nothing touched it.
        self._unchanged: dict[str, int] = {}
        self._removals: set[asyncio.Future[None]] = set()

    def open(self) -> Path:
        """Removes the folders of dead processes, and returns the folder of this process. Safe to repeat.

        Raises:
            OSError: For example, the disk is full, or another user controls the default root folder.
        """
        if self._folder is not None:
            if self._folder.is_dir():
                return self._folder
            self._forget()
        return self._open()

    def take(self) -> str:
        """Returns an empty folder.

        Raises:
            OSError: For example, the disk is full.
        """
        while self._spare:
            path = self._spare.pop()
            changed_ns, since = self._known[path]
            if not os.path.lexists(path):
                del self._known[path]
                continue
            if changed_ns % SECOND_NS and time.monotonic() - since > SETTLED_S:
                self._unchanged[path] = changed_ns
            return path
        folder = self.open()
        self._count += 1
        path = f"{folder}/{self._count}"
        os.mkdir(path, MODE)
        return path

    def give_back(self, path: str) -> None:
        """Takes a folder back. An untouched one is reused, at a quarter of the cost of a new one. Others are
        removed.
        """
        unchanged_ns = self._unchanged.pop(path, None)
        try:
            # Not `stat`: the command may have replaced the folder with a symlink, to redirect the next command.
            status = os.lstat(path)
            changed_ns = status.st_ctime_ns
            if changed_ns == unchanged_ns:  # It was not touched, so there is no need to list it.
                self._spare.append(path)
                return
            reusable = status.st_mode == stat.S_IFDIR | MODE and status.st_uid == os.geteuid() and not os.listdir(path)
        except OSError:
            reusable = False
        known = self._known.pop(path, None)
        if reusable:
            same = known is not None and known[0] == changed_ns
            self._known[path] = known if known is not None and same else (changed_ns, time.monotonic())
            self._spare.append(path)
            return
        removal = asyncio.get_running_loop().run_in_executor(None, remove_tree, path)
        self._removals.add(removal)
        removal.add_done_callback(lambda done: self._removed(done, path))

    def _removed(self, removal: asyncio.Future[None], path: str) -> None:
        self._removals.discard(removal)
        if self._on_leftover is not None and os.path.lexists(path):
            self._on_leftover(path)

    async def close(self) -> None:
        """Removes all folders of this process. Safe to repeat."""
        while self._removals:
            await asyncio.wait(set(self._removals))
        if self._folder is not None:
            folder = str(self._folder)
            await asyncio.to_thread(remove_tree, folder)
            self._forget()
            _remove_rest(folder)

    def _forget(self) -> None:
        self._folder = None
        self._spare.clear()
        self._known.clear()
        self._unchanged.clear()
        os.close(self._lock)

    def _open(self) -> Path:
        self._root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if self._root_is_default:
            _check_private(self._root)
        for left in self._root.glob(f"{self._prefix}*"):
            _remove_if_abandoned(left)
        while True:
            folder = Path(tempfile.mkdtemp(prefix=self._prefix, dir=self._root))
            self._lock = os.open(folder / LOCK, os.O_CREAT | os.O_RDWR, 0o600)
            files.lock(self._lock, wait=True)
            if (folder / LOCK).exists():
                self._folder = folder
                return folder
            # Another process that was starting found the folder still unlocked, and removed it as abandoned.
            os.close(self._lock)


def _check_private(root: Path) -> None:
    """Raises `OSError` if other users could replace the folders in `root`. In a temp folder, any user could have
    created it first.
    """
    status = os.lstat(root)
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o022:
        raise OSError(errno.EPERM, "The scratch folder exists and other users can write to it; remove it", str(root))


def _remove_if_abandoned(folder: Path) -> None:
    """Removes a process's folder if that process has exited."""
    with contextlib.suppress(OSError):
        lock = os.open(folder / LOCK, os.O_RDWR)
        try:
            files.lock(lock, wait=False)
            remove_tree(str(folder))
        finally:
            os.close(lock)
        _remove_rest(str(folder))


def _remove_rest(folder: str) -> None:
    """Removes an emptied folder after its lock has been closed. Windows does not remove a file that is open."""
    with contextlib.suppress(OSError):
        if os.listdir(folder) == [LOCK]:
            remove_tree(folder)
