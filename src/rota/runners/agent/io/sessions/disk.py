"""Measures free disk space and the disk usage of a runner's sessions.

Usage is counted in allocated blocks, not file sizes, so a sparse file counts only for what it occupies. Each directory
entry adds a fixed amount, because a disk can also run out of inodes. Files that disappear during the scan are skipped.
"""

import contextlib
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.io.native import files
from rota.io.tree import opened_folder, walk

MIB: Final = 1024 * 1024
FULL_BYTES: Final = 256 * 1024
"""A disk with less free space counts as full, because writes start to fail before the last block is used."""
NAME_BYTES: Final = 4096
"""The amount added for each file or folder: one block of the usual size."""


@dataclass(frozen=True, slots=True)
class DiskShortage:
    """The reason why the runner cannot accept work at the moment.

    Attributes:
        why: A description for the operator.
        over_quota: True if the sessions exceed their quota, false if the disk is short of space for another reason.
    """

    why: str
    over_quota: bool


@dataclass(frozen=True, slots=True)
class DiskQuota:
    """The disk limits for a runner's sessions.

    Attributes:
        floor_bytes: The runner accepts no work while less space than this is free.
        quota_bytes: The most that all sessions may use together.
    """

    floor_bytes: int
    quota_bytes: int

    def shortage(self, folder: Path) -> DiskShortage | None:
        """Returns the current shortage, or `None` if there is enough space. This blocks, so call it in a thread.

        Args:
            folder: The folder that contains all sessions.

        Raises:
            OSError: The folder cannot be read.
        """
        used = used_bytes(folder)
        if used >= self.quota_bytes:
            return DiskShortage(
                f"the sessions use {used // MIB:,} MiB of disk; the quota is {self.quota_bytes // MIB:,} MiB", True
            )
        free = shutil.disk_usage(folder).free
        if free < self.floor_bytes:
            return DiskShortage(
                f"only {free // MIB:,} MiB of disk are free; the minimum is {self.floor_bytes // MIB:,} MiB", False
            )
        return None


def is_full(folder: Path) -> bool:
    """Returns whether the folder's file system is out of space or inodes. May raise `OSError`."""
    return files.free_bytes(folder) < FULL_BYTES


def usage_of(status: os.stat_result) -> int:
    """Returns the disk usage of one file or folder, without a folder's content."""
    return files.allocated_bytes(status) + NAME_BYTES


def used_bytes(folder: Path | str) -> int:
    """Returns the disk usage of everything below a folder."""
    with contextlib.suppress(OSError), opened_folder(folder) as root:
        return sum(usage_of(entry.status) for entry in walk(root, ignore_errors=True))
    return 0
