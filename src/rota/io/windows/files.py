"""Reads, locks and measures open files, sockets and disks. See `rota.io.posix.files`."""

import contextlib
import errno
import math
import os
import shutil
import sys
import threading
import time
from pathlib import Path
from typing import Final

assert sys.platform == "win32"

import msvcrt

import pywintypes
import win32con
import win32file
import winerror

from rota.formats import windows
from rota.io.windows.errors import as_os_error

CLUSTER_BYTES: Final = 4096
"""NTFS's default unit of allocation."""
REMOVAL_S: Final = 0.1
"""How long a file may refuse to be opened while another process removes it."""
_VERBATIM: Final = "\\\\?\\"
_position: Final = threading.Lock()


def read_at(descriptor: int, size: int, offset: int) -> bytes:
    """Reads up to `size` bytes at an offset, and leaves the descriptor's position as it was."""
    with _position:
        before = os.lseek(descriptor, 0, os.SEEK_CUR)
        try:
            os.lseek(descriptor, offset, os.SEEK_SET)
            return os.read(descriptor, size)
        finally:
            os.lseek(descriptor, before, os.SEEK_SET)


def lock(descriptor: int, *, wait: bool) -> None:
    """Locks the first byte of a file, which need not exist, until the file is closed or this process ends."""
    flags = win32con.LOCKFILE_EXCLUSIVE_LOCK
    if not wait:
        flags |= win32con.LOCKFILE_FAIL_IMMEDIATELY
    try:
        with as_os_error():
            win32file.LockFileEx(msvcrt.get_osfhandle(descriptor), flags, 1, 0, pywintypes.OVERLAPPED())
    except OSError as error:
        if error.winerror == winerror.ERROR_LOCK_VIOLATION:
            raise BlockingIOError(errno.EAGAIN, error.strerror) from None
        raise


def open_lock_file(path: Path) -> int:
    """Opens or creates a file to `lock`."""
    deadline = time.monotonic() + REMOVAL_S
    while True:
        try:
            return os.open(path, os.O_RDONLY | os.O_CREAT)
        except PermissionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(REMOVAL_S / 20)


def remove_lock_file(path: Path, descriptor: int) -> None:
    """Closes a locked file, and removes it. Windows refuses that if another process has opened it, which then does."""
    os.close(descriptor)
    with contextlib.suppress(OSError):
        path.unlink()


def is_plain_name(name: str) -> bool:
    """Returns whether one part of a POSIX path means an ordinary file of its folder here."""
    return windows.is_plain_name(name)


def allocated_bytes(status: os.stat_result) -> int:
    """Returns a file's size in whole clusters. A file is sparse only if a program asks for it, and ffmpeg does not."""
    return math.ceil(status.st_size / CLUSTER_BYTES) * CLUSTER_BYTES


def free_bytes(folder: Path) -> int:
    """Returns the free space of a folder's disk."""
    return shutil.disk_usage(folder).free


def unlimited_path(path: Path) -> Path:
    """Returns the spelling of a path that Windows does not parse: it may exceed 260 characters, and names no device."""
    text = os.path.abspath(path)
    if text.startswith(_VERBATIM):
        return Path(text)
    if text.startswith("\\\\"):
        return Path(f"{_VERBATIM}UNC{text[1:]}")
    return Path(_VERBATIM + text)


def unsent(socket: int) -> bytes:
    """Returns nothing, because Windows does not report this."""
    return b""
