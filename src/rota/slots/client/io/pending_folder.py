"""A local output folder that appears under its name only once it is complete.

Its manifest lists the files that arrived. The next run replaces exactly those, and keeps what the caller has added.
"""

import io
import os
import secrets
import shutil
import stat
import threading
from pathlib import Path

import msgspec

from rota.io.tree import opened_folder, remove_tree, walk
from rota.slots.folders import HEADER_BYTES_MAX, MANIFEST, FileHeader, check_limits, check_path


class PendingFolder:
    """A temporary folder beside `target`, for the output `name`. Its methods raise OSError or ValueError."""

    def __init__(self, target: Path, name: str) -> None:
        self._target = target
        self._name = name
        self._path = target.with_name(f".rota-{secrets.token_hex(8)}")
        self._path.mkdir(target.stat().st_mode & 0o777 if target.exists() else 0o777)
        self._lock = threading.Lock()  # A cancelled call discards the folder while a thread may be working on it.
        self._files: list[str] = []
        self._size = 0
        self._header = b""
        self._left_bytes = 0  # Of the last file.
        self._kept: dict[str, tuple[int, int]] = {}

    def write(self, chunk: bytes) -> None:
        """Unpacks the next chunk of the pipe."""
        stream = io.BytesIO(chunk)
        while stream.tell() < len(chunk):
            with self._lock:
                if self._left_bytes:
                    with (self._path / self._files[-1]).open("ab") as file:
                        self._left_bytes -= file.write(stream.read(self._left_bytes))
                else:
                    self._read_header(stream.readline())

    def prepare(self) -> None:
        """Adds the manifest and the caller's own files. The target does not change yet."""
        if self._header or self._left_bytes:
            raise ValueError("its last file is incomplete")
        self._kept = self._added_to(self._target) if self._target.exists() else {}
        with self._lock:
            with (self._path / MANIFEST).open("x", encoding="utf-8") as manifest:
                manifest.writelines(f"{line}\n" for line in (self._name, *self._files))
            for path, (_, mode) in sorted(self._kept.items()):
                self._make_parents(path)
                if stat.S_ISDIR(mode):
                    (self._path / path).mkdir(stat.S_IMODE(mode), exist_ok=True)
                else:
                    os.link(self._target / path, self._path / path, follow_symlinks=False)

    def commit(self) -> None:
        """Replaces the target with the prepared folder."""
        with self._lock:
            if not self._target.exists():
                self._path.rename(self._target)
                return
            shutil.copymode(self._target, self._path)
            previous = self._target.rename(f"{self._path}.old")
            try:
                if self._added_to(previous) != self._kept:
                    raise ValueError(f"something else is writing to {str(self._target)!r}")
                self._path.rename(self._target)
            except BaseException:
                previous.rename(self._target)
                raise
        remove_tree(previous)

    def discard(self) -> None:
        """Removes the folder, unless it was committed. Idempotent."""
        with self._lock:
            remove_tree(self._path)

    def _read_header(self, piece: bytes) -> None:
        self._header += piece
        if len(self._header) > HEADER_BYTES_MAX:
            raise ValueError("a file header is too long")
        if self._header.endswith(b"\n"):
            header = msgspec.json.decode(self._header, type=FileHeader)
            self._header, self._left_bytes = b"", header.bytes
            self._files.append(header.path)
            self._size += header.bytes
            check_path(header.path)
            check_limits(header.path, files=len(self._files), size=self._size)
            self._make_parents(header.path)
            (self._path / header.path).touch(exist_ok=False)

    def _make_parents(self, path: str) -> None:
        # Not `parents=True`, which would create a discarded folder again.
        for parent in reversed(Path(path).parents[:-1]):
            (self._path / parent).mkdir(exist_ok=True)

    def _added_to(self, folder: Path) -> dict[str, tuple[int, int]]:
        """Returns the inode and the mode of each entry that did not arrive with the earlier result."""
        files = earlier_result(folder, self._name)
        arrived = {MANIFEST, *files, *(str(parent) for path in files for parent in Path(path).parents)}
        with opened_folder(folder) as descriptor:
            added = (entry for entry in walk(descriptor) if entry.path not in arrived)
            return {entry.path: (entry.status.st_ino, entry.status.st_mode) for entry in added}


def earlier_result(folder: Path, name: str) -> list[str]:
    """Returns the files that an earlier run of the output `name` has put into a folder.

    Raises:
        ValueError: The folder must not be replaced.
    """
    if not folder.exists():
        return []
    if folder.is_mount() or folder.samefile("."):
        raise ValueError(f"{str(folder)!r} is a mount point or the working directory: name a new folder inside it")
    manifest = folder / MANIFEST
    lines = manifest.read_text("utf-8").split("\n") if manifest.is_file() else []
    if lines[:1] != [name] and any(folder.iterdir()):
        raise ValueError(f"{str(folder)!r} is not empty and not an earlier result of '{name}': name a new folder")
    return lines[1:-1]
