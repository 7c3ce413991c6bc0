"""Operations on a name in an open folder, for Windows, which has no `dir_fd`. See `rota.io.posix.dir_fd`.

An open folder remembers its path instead. Two rules keep a name within that folder, and to one file:

- Every reparse point, such as a junction or a symbolic link, counts as a link, and is never opened.
- A name must be spelled as it is on the disk. Another case or a short name is an error, not another way to the file.

Unlike `dir_fd`, this does not withstand a program that replaces a folder between two calls.
"""

import errno
import os
import stat
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

assert sys.platform == "win32"

import msvcrt

import win32file
import winerror

from rota.formats.windows import FORBIDDEN_CHARACTERS, with_links
from rota.io.windows.errors import as_os_error
from rota.io.windows.files import unlimited_path

HAS_WINDOWS_NAMES: Final = True
BUSY_S_MAX: Final = 2.0
"""How long to wait for a file that another program, such as a virus scanner, holds open."""
BUSY_RETRY_S: Final = 0.02
_BUSY: Final = frozenset({winerror.ERROR_ACCESS_DENIED, winerror.ERROR_SHARING_VIOLATION})
_SHARE_ALL: Final = win32file.FILE_SHARE_READ | win32file.FILE_SHARE_WRITE | win32file.FILE_SHARE_DELETE
"""As on POSIX, an open file can be read, written, renamed and removed."""
_FOLDERS_AND_LINKS: Final = win32file.FILE_FLAG_BACKUP_SEMANTICS | win32file.FILE_FLAG_OPEN_REPARSE_POINT
_FILE_NAME: Final = 8
"""The position of the name in a `WIN32_FIND_DATA` of pywin32."""


class _Folder(int):
    """The descriptor of a folder, with the path under which it was opened."""

    path: str


def open_folder(name: str | Path, parent: int | None) -> int:
    """Returns a descriptor of a folder."""
    path = _path(name, parent)
    descriptor = _Folder(_open(path))
    descriptor.path = path
    if not stat.S_ISDIR(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR))
    return descriptor


def open_to_read(name: str | Path, parent: int | None) -> int:
    """Returns a descriptor for reading."""
    return _open(_path(name, parent))


def create(name: str, parent: int, *, mode: int) -> int:
    """Creates a file that does not exist yet, and returns a descriptor for writing. It inherits its folder's ACL."""
    return os.open(_path(name, parent), os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_BINARY)


def status(name: str | Path, parent: int | None) -> os.stat_result:
    """Returns the status of a file, folder or link."""
    return with_links(os.lstat(_path(name, parent)))


def link_target(path: Path) -> str:
    """Returns an absolute path, because every link counts as leading out of its folder."""
    return "/"


def names(folder: int) -> list[str]:
    """Lists a folder."""
    return os.listdir(_path_of(folder))


def make_folder(name: str, parent: int) -> None:
    """Creates a folder, which inherits its parent's ACL."""
    os.mkdir(_path(name, parent))


def replace(source: str, target: str, parent: int) -> None:
    """Renames a file within its folder, replacing any file that has the new name."""
    _when_free(os.replace, _path(source, parent), _path(target, parent))


def remove_file(name: str, parent: int) -> None:
    """Removes anything but a folder. For a junction, Python removes only the link."""
    _when_free(os.unlink, _path(name, parent))


def remove_folder(name: str | Path, parent: int | None) -> None:
    """Removes an empty folder."""
    os.rmdir(_path(name, parent))


def grant_owner(name: str | Path, parent: int | None, permissions: int) -> None:
    """Does nothing. Only the programs of a workspace remove permissions."""


def restore_access(folder: int) -> None:
    """Does nothing, like `grant_owner`."""


def inherit_owner(descriptor: int, parent: int) -> None:
    """Does nothing. Only a container's folder has another owner."""


def _open(path: str) -> int:
    with as_os_error():
        handle = win32file.CreateFileW(
            path, win32file.GENERIC_READ, _SHARE_ALL, None, win32file.OPEN_EXISTING, _FOLDERS_AND_LINKS
        )
    descriptor = msvcrt.open_osfhandle(handle.Detach(), os.O_RDONLY | os.O_NOINHERIT)
    if stat.S_ISLNK(with_links(os.fstat(descriptor)).st_mode):
        os.close(descriptor)
        raise OSError(errno.ELOOP, "It is a link")
    return descriptor


def _path(name: str | Path, parent: int | None) -> str:
    if parent is None:
        return str(unlimited_path(Path(name)))
    folder = _path_of(parent)
    if name == ".":
        return folder
    if name == "..":
        return os.path.dirname(folder)
    if not FORBIDDEN_CHARACTERS.isdisjoint(str(name)):
        raise OSError(errno.EINVAL, 'this system allows none of < > " | ? * in a name')
    path = os.path.join(folder, name)
    with as_os_error():
        found = win32file.FindFilesW(path)
    if found and found[0][_FILE_NAME] != name:
        raise OSError(errno.EINVAL, "on this system, it is another spelling of an existing name")
    return path


def _path_of(folder: int) -> str:
    assert isinstance(folder, _Folder), "a folder is opened with open_folder"
    return folder.path


def _when_free(operation: Callable[..., None], *paths: str) -> None:
    deadline = time.monotonic() + BUSY_S_MAX
    while True:
        try:
            return operation(*paths)
        except OSError as error:
            if error.winerror not in _BUSY or time.monotonic() > deadline:
                raise
        time.sleep(BUSY_RETRY_S)
