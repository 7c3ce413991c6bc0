"""Files that only their owner can read."""

import os
import tempfile
from pathlib import Path
from typing import Final

MODE: Final = 0o600
HOW_TO_PROTECT: Final = "set the file's mode to 0600"


def create(folder: Path, *, prefix: str) -> tuple[int, str]:
    """Creates a private file with a new name, and returns a descriptor for writing and its path."""
    descriptor, path = tempfile.mkstemp(prefix=prefix, dir=folder)
    try:
        os.fchmod(descriptor, MODE)  # The umask may have removed some of these permissions.
    except OSError:
        os.close(descriptor)
        os.unlink(path)
        raise
    return descriptor, path


def is_private(descriptor: int) -> bool:
    """Returns whether other users have no access to an open file."""
    return not os.fstat(descriptor).st_mode & 0o077


def is_own(path: Path) -> bool:
    """Returns whether a file, folder or link belongs to this user."""
    return path.lstat().st_uid == os.geteuid()
