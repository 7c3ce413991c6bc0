"""Finds what a command changed in a workspace, and packs it into an archive. Everything here blocks.

A program can keep a file's size and modification time, but not its ctime, so no unchanged file is read.
"""

import collections
import contextlib
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from msgspec.structs import replace

from rota.io.native import dir_fd
from rota.io.tree import opened_folder, walk
from rota.objects.store import CHUNK_BYTES
from rota.runners.agent.io.sessions.dispatch import Checkpoint
from rota.runners.agent.io.sessions.files import failure_for, parent_of
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.journal.changes import PARTED_HEADER_BYTES_MAX, PATH_BYTES_MAX, Change, Kind, header_of

CACHES: Final = (b"node_modules/.cache/", b"node_modules/.vite/", b"node_modules/.vite-temp/")
"""Build tools fill these again, and they are often larger than all other files."""
SCAN_BYTES_MAX: Final = 128 * 1024 * 1024
"""The memory for one scan, in which a path takes its length and `VERSION_BYTES`."""
VERSION_BYTES: Final = 320
TICK_S: Final = 2.5
"""Longer than the coarsest resolution of a file system's times."""
_KINDS: Final[dict[int, Kind]] = {
    stat.S_IFREG: "file",
    stat.S_IFDIR: "dir",
    stat.S_IFLNK: "symlink",
    stat.S_IFIFO: "fifo",
}


class _Version(NamedTuple):
    mode: int
    inode: int = 0
    links: int = 0
    size: int = 0
    mtime_ns: int = 0
    ctime_ns: int = 0


class _Archive(NamedTuple):
    omit: str | None
    header: bytes
    changes: list[Change]


class CommandChanges:
    """Compares a workspace with its state before the latest command.

    Attributes:
        output: The file that the command rendered, if it did.
    """

    def __init__(self, folder: Path) -> None:
        self.output: str | None = None
        self._folder = folder
        self._before: dict[bytes, _Version] | OpFailure | None = None
        self._archive: _Archive | None = None

    def forget(self) -> None:
        """Drops the latest command, when another op starts."""
        self._before = self._archive = self.output = None

    def begin(self, checkpoint: Checkpoint) -> None:
        """Records the state before a command. If that is impossible, the command may still run, and saving fails."""
        try:
            self._before = self._scan(checkpoint)
            self._await_tick({version.ctime_ns for version in self._before.values()}, checkpoint)
        except OpFailure as failure:
            self.forget()
            checkpoint()
            self._before = failure

    def exist(self, checkpoint: Checkpoint) -> bool:
        """Returns whether the command may have changed anything."""
        try:
            return self._scan(checkpoint) != self._before
        except OpFailure:
            return True

    def archive_bytes(self, checkpoint: Checkpoint, *, omit: str | None) -> int:
        """Returns the size of the archive without the content of `omit`, which is 0 if nothing has changed.

        Raises:
            OpFailure: The changes are too many (`output_too_large`) or unreadable (`invalid_path`).
        """
        if self._archive is None or self._archive.omit != omit:
            with _reported():
                changes = sorted(self._changes(omit, checkpoint), key=lambda change: change.path)
            self._archive = _Archive(omit, header_of(changes) if changes else b"", changes)
        _, header, changes = self._archive
        if len(header) > PARTED_HEADER_BYTES_MAX:
            raise OpFailure(OpCode.OUTPUT_TOO_LARGE, f"The command changed too many paths ({len(changes):,}).")
        return len(header) + sum(change.size for change in changes)

    def pack(self, part: BinaryIO, checkpoint: Checkpoint, *, start: int, end: int) -> None:
        """Writes a range of the archive that `archive_bytes` has measured. Raises `OpFailure`."""
        assert self._archive is not None, "the archive has been measured"
        _, header, changes = self._archive
        with _reported():
            part.write(header[start:end])
            at = len(header)
            for change in changes:
                if (size := min(end, at + change.size) - max(start, at)) > 0:
                    with self._open(change) as file:
                        file.seek(max(0, start - at))
                        part.writelines(read_exactly(file, size, checkpoint))
                at += change.size
            part.flush()

    def _scan(self, checkpoint: Checkpoint) -> dict[bytes, _Version]:
        found, room = {}, SCAN_BYTES_MAX
        with _reported(), opened_folder(self._folder) as root, contextlib.closing(walk(root)) as entries:
            for entry in entries:
                checkpoint()
                path, status = os.fsencode(entry.path), entry.status
                if stat.S_IFMT(status.st_mode) not in _KINDS or (path + b"/").startswith(CACHES):
                    continue
                room -= len(path) + VERSION_BYTES
                if room < 0 or len(path) > PATH_BYTES_MAX:
                    raise OpFailure(OpCode.OUTPUT_TOO_LARGE, "The workspace's paths are too many or too long.")
                found[path] = _version_of(status)
        return found

    def _await_tick(self, ctimes_ns: set[int], checkpoint: Checkpoint) -> None:
        """Waits until the file system's clock has moved, because a change in the same tick keeps a file's ctime."""
        give_up_at = time.monotonic() + TICK_S
        with _reported(), opened_folder(self._folder) as root:
            while True:
                is_late = time.monotonic() > give_up_at
                os.utime(root)
                if os.fstat(root).st_ctime_ns not in ctimes_ns:
                    return
                if is_late:
                    raise OpFailure(OpCode.UNSUPPORTED_OP, "The file system (runner_scratch) keeps no change times.")
                checkpoint()
                time.sleep(0.001)

    def _changes(self, omit: str | None, checkpoint: Checkpoint) -> Iterator[Change]:
        if (before := self._before) is None:
            return
        if isinstance(before, OpFailure):
            raise before
        after = self._scan(checkpoint)
        folders = {b"", *(path for path, version in after.items() if stat.S_ISDIR(version.mode))}
        yield from (Change(path, "delete") for path in before if path not in after and _parent(path) in folders)
        changed = {path for path, version in after.items() if before.get(path) != version}
        # Renaming a folder changes only some names of a file with hard links, and all are needed to link them again.
        shared = {after[path].inode for path in changed if after[path].links > 1}
        changed.update(path for path, version in after.items() if version.inode in shared)
        names = self._count_names(checkpoint) if shared else {}
        first_names: dict[int, bytes] = {}
        for path in sorted(changed):
            checkpoint()
            version, name = after[path], os.fsdecode(path)
            change = Change(path, _KINDS[stat.S_IFMT(version.mode)], version.mode & 0o777, version.mtime_ns)
            if change.kind == "symlink":
                with parent_of(self._folder, name) as (parent, last):
                    change = replace(change, target=os.fsencode(os.readlink(last, dir_fd=parent)))
            elif change.kind == "file":
                if version.links > names.get(version.inode, 1):
                    raise OpFailure(OpCode.INVALID_PATH, f"{path[:200]!r} has a hard link outside the workspace.")
                if version.links > 1 and first_names.setdefault(version.inode, path) != path:
                    change = replace(change, kind="hardlink", target=first_names[version.inode])
                elif name == omit and version.links == 1:
                    change = replace(change, kind="attributes")
                else:
                    change = replace(change, size=version.size)
            yield change

    def _count_names(self, checkpoint: Checkpoint) -> dict[int, int]:
        names = collections.Counter[int]()
        with opened_folder(self._folder) as root:
            for entry in walk(root):
                checkpoint()
                names[entry.status.st_ino] += 1
        return names

    def _open(self, change: Change) -> BinaryIO:
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
        with parent_of(self._folder, os.fsdecode(change.path)) as (parent, last):
            try:
                descriptor = os.open(last, flags, dir_fd=parent)
            except PermissionError:
                dir_fd.grant_owner(last, parent, stat.S_IRUSR)
                descriptor = os.open(last, flags, dir_fd=parent)
                os.fchmod(descriptor, change.mode)
        return os.fdopen(descriptor, "rb", buffering=0)


def read_exactly(file: BinaryIO, size: int, checkpoint: Checkpoint) -> Iterator[bytes]:
    """Yields the next `size` bytes of a file."""
    while size:
        checkpoint()
        if not (chunk := file.read(min(size, CHUNK_BYTES))):
            raise OpFailure(OpCode.INVALID_PATH, "A file became shorter while it was read.")
        size -= len(chunk)
        yield chunk


def _version_of(status: os.stat_result) -> _Version:
    if stat.S_ISDIR(status.st_mode):
        return _Version(status.st_mode)
    mtime_ns = max(-(2**63), min(status.st_mtime_ns, 2**63 - 1))
    return _Version(status.st_mode, status.st_ino, status.st_nlink, status.st_size, mtime_ns, status.st_ctime_ns)


def _parent(path: bytes) -> bytes:
    return path.rpartition(b"/")[0]


@contextlib.contextmanager
def _reported() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise failure_for(".", error) from None
