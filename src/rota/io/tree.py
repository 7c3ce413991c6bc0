"""Walks and removes folder trees that untrusted programs have written, or are still writing.

Every step is relative to a directory descriptor and follows no link, so a concurrent rename cannot lead out of the
tree. Neither recursion nor path length limits the depth. A folder gets back its owner's permissions if a program has
removed them.
"""

import contextlib
import errno
import os
import stat
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from rota.io.native import dir_fd

OPEN_LEVELS: Final = 16
"""A walk keeps this many levels of folders open. It returns to deeper ones through `..`, to save descriptors."""
_REPLACED: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})


class Entry(NamedTuple):
    """One file, link or folder. `parent` and `folders` are valid only until the walk continues.

    Attributes:
        parent: The descriptor of the folder that contains it.
        name: Its name in that folder.
        status: Its own status, not that of a link's target.
        folders: The names of the folders between the start of the walk and the entry.
    """

    parent: int
    name: str
    status: os.stat_result
    folders: list[str]

    @property
    def path(self) -> str:
        """The path from the start of the walk."""
        return "/".join((*self.folders, self.name))

    def remove(self) -> None:
        """Removes the entry. A folder must be empty. May raise `OSError`."""
        if stat.S_ISDIR(self.status.st_mode):
            dir_fd.remove_folder(self.name, self.parent)
        else:
            dir_fd.remove_file(self.name, self.parent)


@dataclass(slots=True)
class _Level:
    descriptor: int | None
    status: os.stat_result
    names: list[str]


def open_folder(name: str | Path, parent: int | None = None) -> int:
    """Returns a descriptor of a folder in which the owner may do anything. Raises `OSError` if it is a link."""
    try:
        descriptor = dir_fd.open_folder(name, parent)
    except PermissionError:
        dir_fd.grant_owner(name, parent, stat.S_IRWXU)
        descriptor = dir_fd.open_folder(name, parent)
    dir_fd.restore_access(descriptor)
    return descriptor


@contextlib.contextmanager
def opened_folder(name: str | Path, parent: int | None = None) -> Iterator[int]:
    """Like `open_folder`, but closes the descriptor at the end of the block."""
    descriptor = open_folder(name, parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def walk(
    folder: int, *, depth: int | None = None, ignore_errors: bool = False, select: Callable[[str], bool] | None = None
) -> Generator[Entry]:
    """Yields everything below a folder, each folder after its content. What moves during the walk may be left out.

    Args:
        folder: The folder's descriptor, which stays open.
        depth: The number of levels to visit. `None` visits all.
        ignore_errors: Whether to leave out what cannot be read, instead of raising `OSError`.
        select: Chooses by name which entries of the first level to visit.
    """
    levels = [_enter(".", folder)]
    levels[0].names = list(filter(select, levels[0].names))
    folders: list[str] = []
    try:
        while levels[-1].names or len(levels) > 1:
            level = levels[-1]
            assert level.descriptor is not None
            if not level.names:
                name = folders.pop()
                if (parent := _leave(levels)) is not None:
                    yield Entry(parent, name, level.status, folders)
                del folders[len(levels) - 1 :]
                continue
            name = level.names.pop()
            try:
                status = dir_fd.status(name, level.descriptor)
                if stat.S_ISDIR(status.st_mode) and (depth is None or len(levels) < depth):
                    levels.append(_enter(name, level.descriptor))
                    folders.append(name)
                    if len(folders) > OPEN_LEVELS:
                        _close(level)
                    continue
            except OSError as error:
                if ignore_errors or error.errno in _REPLACED:
                    continue
                raise
            yield Entry(level.descriptor, name, status, folders)
    finally:
        for level in levels:
            _close(level)


def remove_tree(path: str | Path) -> None:
    """Removes as much of a folder as possible. A link in its place is left alone."""
    with contextlib.suppress(OSError):
        with opened_folder(path) as folder:
            for entry in walk(folder, ignore_errors=True):
                with contextlib.suppress(OSError):
                    entry.remove()
        dir_fd.remove_folder(path, None)


def _enter(name: str, parent: int) -> _Level:
    descriptor = open_folder(name, parent)
    try:
        return _Level(descriptor, os.fstat(descriptor), dir_fd.names(descriptor))
    except OSError:
        os.close(descriptor)
        raise


def _leave(levels: list[_Level]) -> int | None:
    """Closes the deepest folder, and returns the descriptor of its parent.

    If the folder has been moved, `..` is another folder. The result is then `None`, and the walk continues with the
    deepest folder that is still open.
    """
    level, parent = levels.pop(), levels[-1]
    if parent.descriptor is None:
        with contextlib.suppress(OSError):
            parent.descriptor = dir_fd.open_folder("..", level.descriptor)
            if not os.path.samestat(os.fstat(parent.descriptor), parent.status):
                _close(parent)
    _close(level)
    while levels[-1].descriptor is None:
        levels.pop()
    return parent.descriptor


def _close(level: _Level) -> None:
    if level.descriptor is not None:
        os.close(level.descriptor)
        level.descriptor = None
