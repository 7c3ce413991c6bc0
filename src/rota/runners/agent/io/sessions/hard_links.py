"""Finds out whether every name of a hard-linked file is in one workspace. Only then is it the workspace's own file."""

import os
import stat
import threading
from collections import defaultdict
from pathlib import Path

from rota.io.tree import opened_folder, walk

_Version = tuple[int, int, int]
"""The device, inode and change time of a file. Adding, removing or renaming one of its names changes that time."""


class HardLinks:
    """The hard links of a folder, for one op. The folder is searched at most once. Thread-safe."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._lock = threading.Lock()
        self._names: dict[_Version, set[tuple[int, str]]] | None = None

    def are_inside(self, status: os.stat_result) -> bool:
        """Returns whether the folder has all names of the open file with this status. This blocks."""
        with self._lock:
            if self._names is None:
                self._names = self._search()
            return len(self._names.get(_version(status), ())) == status.st_nlink

    def _search(self) -> dict[_Version, set[tuple[int, str]]]:
        names = defaultdict(set)
        with opened_folder(self._root) as root:
            for entry in walk(root, ignore_errors=True):
                if stat.S_ISREG(entry.status.st_mode) and entry.status.st_nlink > 1:
                    # A folder that moves during the search is seen under two paths, but has one inode.
                    names[_version(entry.status)].add((os.fstat(entry.parent).st_ino, entry.name))
        return names


def _version(status: os.stat_result) -> _Version:
    return status.st_dev, status.st_ino, status.st_ctime_ns
