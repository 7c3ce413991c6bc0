"""Operations on a name in an open folder. None of them follows a link, and all raise `OSError`.

`parent` is the folder's descriptor. Where it may be None, `name` is a path, whose last component is not followed.
"""

import contextlib
import os
import stat
from pathlib import Path
from typing import Final

HAS_WINDOWS_NAMES: Final = False
"""Whether a file has further names, as `rota.runners.argv.windows_names` describes."""


def open_folder(name: str | Path, parent: int | None) -> int:
    """Returns a descriptor of a folder."""
    return os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)


def open_to_read(name: str | Path, parent: int | None) -> int:
    """Returns a descriptor for reading. Opening does not block, even if the name is a FIFO."""
    descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=parent)
    with contextlib.suppress(OSError):
        os.set_blocking(descriptor, True)
    return descriptor


def create(name: str, parent: int, *, mode: int) -> int:
    """Creates a file that does not exist yet, and returns a descriptor for writing."""
    return os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, mode, dir_fd=parent)


def status(name: str | Path, parent: int | None) -> os.stat_result:
    """Returns the status of a file, folder or link."""
    return os.stat(name, dir_fd=parent, follow_symlinks=False)


def link_target(path: Path) -> str:
    """Returns the target of a link, unresolved."""
    return os.readlink(path)


def names(folder: int) -> list[str]:
    """Lists a folder."""
    return os.listdir(folder)


def make_folder(name: str, parent: int) -> None:
    """Creates a private folder."""
    os.mkdir(name, 0o700, dir_fd=parent)


def replace(source: str, target: str, parent: int) -> None:
    """Renames a file within its folder, replacing any file that has the new name."""
    os.replace(source, target, src_dir_fd=parent, dst_dir_fd=parent)


def remove_file(name: str, parent: int) -> None:
    """Removes anything but a folder."""
    os.unlink(name, dir_fd=parent)


def remove_folder(name: str | Path, parent: int | None) -> None:
    """Removes an empty folder."""
    os.rmdir(name, dir_fd=parent)


def grant_owner(name: str | Path, parent: int | None, permissions: int) -> None:
    """Tries to add permissions to a folder, or to a file that has no other hard link."""
    # The last two are how Python reports a symbolic link, or a C library that would follow one.
    with contextlib.suppress(OSError, RuntimeError, ValueError):
        found = status(name, parent)
        if stat.S_ISDIR(found.st_mode) or found.st_nlink == 1:
            os.chmod(name, stat.S_IMODE(found.st_mode) | permissions, dir_fd=parent, follow_symlinks=False)


def restore_access(folder: int) -> None:
    """Tries to give an open folder's owner all permissions."""
    with contextlib.suppress(OSError):
        mode = stat.S_IMODE(os.fstat(folder).st_mode)
        if mode & stat.S_IRWXU != stat.S_IRWXU:
            os.fchmod(folder, mode | stat.S_IRWXU)


def inherit_owner(descriptor: int, parent: int) -> None:
    """Tries to give a new file or folder the owner of its folder."""
    found = os.fstat(parent)
    if found.st_uid != os.geteuid():
        # Some file systems show one fixed owner, and refuse to change it.
        with contextlib.suppress(OSError):
            os.fchown(descriptor, found.st_uid, found.st_gid)
