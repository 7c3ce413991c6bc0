"""Reads, locks and measures open files, sockets and disks."""

import contextlib
import fcntl
import os
import termios
from pathlib import Path


def read_at(descriptor: int, size: int, offset: int) -> bytes:
    """Reads up to `size` bytes at an offset. Several threads may read one descriptor."""
    return os.pread(descriptor, size, offset)


def lock(descriptor: int, *, wait: bool) -> None:
    """Locks a file until it is closed, or this process ends.

    Raises:
        BlockingIOError: Another descriptor has the lock, and `wait` is false.
    """
    fcntl.flock(descriptor, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)


def open_lock_file(path: Path) -> int:
    """Opens or creates a file to `lock`, which the processes of several users may share."""
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o666)
    except PermissionError:
        # Another user's file. Only NFS needs write access for a lock.
        return os.open(path, os.O_RDONLY | os.O_CREAT | os.O_NOFOLLOW, 0o666)


def remove_lock_file(path: Path, descriptor: int) -> None:
    """Removes and closes a locked file. The next holder must check that its own file is still at the path."""
    with contextlib.suppress(OSError):
        path.unlink()
    os.close(descriptor)


def is_plain_name(name: str) -> bool:
    """Returns whether one part of a POSIX path means an ordinary file of its folder here, as it always does."""
    return True


def allocated_bytes(status: os.stat_result) -> int:
    """Returns how much of the disk a file's content occupies."""
    return status.st_blocks * 512


def free_bytes(folder: Path) -> int:
    """Returns how much this user can still write to a folder's disk, which is nothing if it has no inode left."""
    disk = os.statvfs(folder)
    if disk.f_files > 0 and disk.f_favail == 0:
        return 0
    return disk.f_bavail * disk.f_frsize


def unlimited_path(path: Path) -> Path:
    """Returns a spelling of a path that may be extended to the greatest length that the system supports."""
    return path


def unsent(socket: int) -> bytes:
    """Returns a value that changes while the kernel sends what it has buffered for a socket. May raise `OSError`."""
    return fcntl.ioctl(socket, termios.TIOCOUTQ, bytes(4))
