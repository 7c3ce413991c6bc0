"""Opens a session's files safely: one path component at a time, relative to a descriptor, without following links.

A concurrent rename or replacement therefore cannot redirect a read or write out of the session. Anything other than a
regular file, such as a FIFO, is rejected immediately instead of blocking. Symbolic links are never followed, and a file
that may have a hard link outside the session cannot be read. New files and folders get the owner of the session's
folder, which may be a container's user.
"""

import contextlib
import errno
import os
import secrets
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from rota.errors import PathNotAllowed
from rota.io.native import dir_fd, files
from rota.io.tree import open_folder
from rota.runners.agent.io.sessions.hard_links import HardLinks
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.paths import existing_spelling, session_path

PART_PREFIX: Final = ".part-"
"""The start of an incomplete file's name. The dot hides it from the glob patterns of a running command."""


def canonical_path(path: str) -> str:
    """Returns the canonical form of a session path. Raises `OpFailure` (`invalid_path`) if it is not allowed."""
    try:
        return session_path(path)
    except PathNotAllowed as error:
        raise _invalid(path, str(error)) from None


def spelling_in(root: Path, name: str) -> str:
    """Returns the name under which to read a canonical path. See `existing_spelling`."""

    def exists(candidate: str) -> bool:
        with contextlib.suppress(OSError), parent_of(root, candidate) as (folder, last):
            dir_fd.status(last, folder)
            return True
        return False

    return existing_spelling(name, exists)


def open_to_read(root: Path, path: str, links: HardLinks | None = None) -> BinaryIO:
    """Opens a regular file of the session for reading.

    Args:
        root: The session's folder.
        path: The path as received, not yet validated.
        links: The session's hard links, if its programs can create any. Without it, a file must have only one name.

    Raises:
        OpFailure: The file is missing, is not a regular file, or might be outside the session (`invalid_path`).
    """
    name = spelling_in(root, canonical_path(path))
    try:
        with parent_of(root, name) as (folder, last):
            try:
                descriptor = dir_fd.open_to_read(last, folder)
            except PermissionError:
                dir_fd.grant_owner(last, folder, stat.S_IRUSR)
                descriptor = dir_fd.open_to_read(last, folder)
    except OSError as error:
        raise _invalid(path, _describe(error)) from None
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise _invalid(path, "it is not a regular file")
        if status.st_nlink > 1 and not (links is not None and links.are_inside(status)):
            raise _invalid(path, "the file has another hard link, which may be outside the session")
    except BaseException:
        os.close(descriptor)
        raise
    return os.fdopen(descriptor, "rb", buffering=0)


def size_of(root: Path, path: str) -> int | None:
    """Returns the size of a regular file of the session, or `None` if it does not exist.

    Raises:
        OpFailure: The path is invalid or does not name a regular file (`invalid_path`).
    """
    name = spelling_in(root, canonical_path(path))
    try:
        with parent_of(root, name) as (folder, last):
            status = dir_fd.status(last, folder)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise _invalid(path, _describe(error)) from None
    if not stat.S_ISREG(status.st_mode):
        raise _invalid(path, "it is not a regular file")
    return status.st_size


def make_folders(root: Path, path: str) -> list[str]:
    """Creates the parent folders of a file and returns the new ones. Raises `OpFailure` like `NewFile`."""
    made: list[str] = []
    try:
        with parent_of(root, canonical_path(path), made=made):
            return made
    except OSError as error:
        raise failure_for(path, error) from None


class NewFile:
    """A session file that is written under a temporary name and appears only when it is complete.

    Attributes:
        replaced: The status of what has the file's name so far, if anything does.
        made_folders: The folders that were created for the file.
        folder_growth_bytes: How much the file's folder has grown on the disk, once the file is committed.

    Raises:
        OpFailure: The file cannot be created (`invalid_path` or `disk_full`).
    """

    def __init__(self, root: Path, path: str) -> None:
        self.replaced: os.stat_result | None = None
        self.made_folders: list[str] = []
        self._root, self._path, self._name = root, path, canonical_path(path)
        self._temporary_name = PART_PREFIX + secrets.token_hex(8)
        self.folder_growth_bytes = 0
        self._ended = False
        try:
            with parent_of(root, self._name, made=self.made_folders) as (folder, last):
                self._folder_bytes = files.allocated_bytes(os.fstat(folder))
                with contextlib.suppress(FileNotFoundError):
                    self.replaced = dir_fd.status(last, folder)
                replaced_mode = 0 if self.replaced is None else self.replaced.st_mode
                if stat.S_ISDIR(replaced_mode):
                    raise _invalid(path, "it is a folder")
                mode = 0o700 if stat.S_ISREG(replaced_mode) and replaced_mode & stat.S_IXUSR else 0o600
                self._file = os.fdopen(dir_fd.create(self._temporary_name, folder, mode=mode), "wb", buffering=0)
                dir_fd.inherit_owner(self._file.fileno(), folder)
        except OSError as error:
            raise failure_for(path, error) from None

    def status(self) -> os.stat_result:
        """Returns the status of the incomplete file."""
        return os.fstat(self._file.fileno())

    def write(self, data: bytes) -> None:
        """Appends all of `data`. Raises `OpFailure` (`disk_full`) if there is no space."""
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[self._file.write(rest) :]
        except OSError as error:
            raise failure_for(self._path, error) from None

    def commit(self) -> None:
        """Renames the complete file to its final name, replacing any existing file. Raises like the constructor."""
        self._file.close()
        try:
            with parent_of(self._root, self._name) as (folder, last):
                dir_fd.replace(self._temporary_name, last, folder)
                self.folder_growth_bytes = files.allocated_bytes(os.fstat(folder)) - self._folder_bytes
        except OSError as error:
            raise failure_for(self._path, error) from None
        self._ended = True

    def discard(self) -> None:
        """Deletes the file and the empty folders that were made for it, unless it is committed. Safe to repeat."""
        if self._ended:
            return
        self._ended = True
        self._file.close()
        with contextlib.suppress(OSError):
            with parent_of(self._root, self._name) as (folder, _):
                dir_fd.remove_file(self._temporary_name, folder)
            for made in reversed(self.made_folders):
                with parent_of(self._root, made) as (folder, last):
                    dir_fd.remove_folder(last, folder)


@contextlib.contextmanager
def parent_of(root: Path, name: str, *, made: list[str] | None = None) -> Iterator[tuple[int, str]]:
    """Yields the descriptor of the folder that contains a canonical path, and the path's last component.

    Args:
        root: The session's folder.
        name: The path.
        made: If this is given, missing folders are created, and their paths are appended to it.

    Raises:
        OSError: A folder is missing, or is not a folder.
    """
    *folders, last = name.split("/")
    current = open_folder(root)
    try:
        for index, folder in enumerate(folders):
            is_new = False
            if made is not None:
                with contextlib.suppress(FileExistsError):
                    dir_fd.make_folder(folder, current)
                    made.append("/".join(folders[: index + 1]))
                    is_new = True
            child = _open_child(folder, current)
            if is_new:
                dir_fd.inherit_owner(child, current)
            os.close(current)
            current = child
        yield current, last
    finally:
        os.close(current)


def _open_child(name: str, parent: int) -> int:
    try:
        return open_folder(name, parent)
    except NotADirectoryError:
        if stat.S_ISLNK(dir_fd.status(name, parent).st_mode):
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP)) from None
        raise


def failure_for(path: str, error: OSError) -> OpFailure:
    """Returns the failure of an op that could not use a path: `disk_full` or `invalid_path`."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return OpFailure(OpCode.DISK_FULL, "The disk is full (runner_scratch).", retryable=True)
    return _invalid(path, _describe(error))


def _describe(error: OSError) -> str:
    if error.errno in (errno.ELOOP, errno.EMLINK):
        return "the path contains a symbolic link"
    if error.errno == errno.ENXIO:
        return "it is not a regular file"
    return (error.strerror or "it cannot be opened").lower()


def _invalid(path: str, reason: str) -> OpFailure:
    return OpFailure(OpCode.INVALID_PATH, f"{path[:200]!r}: {reason}.")
