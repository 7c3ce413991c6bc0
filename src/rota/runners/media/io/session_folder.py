"""Gives the argv gate a read-only view of a session's folder.

A symlink is reported as such and not followed, so that the gate can decide. Anything that is not a regular file is
never opened, so that a FIFO cannot block the gate.
"""

import os
import stat
from collections.abc import Sequence
from pathlib import Path

from rota.io.native import dir_fd, files
from rota.runners.argv.files import HEAD_BYTES, PROBED_BYTES, TEXT_BYTES_MAX, Entry

NAMES_MAX = 100_000


class SessionFolder:
    """A view of a folder on disk. Nothing is cached."""

    def __init__(self, folder: Path) -> None:
        self._folder = files.unlimited_path(folder)

    def entry(self, path: str) -> Entry | None:
        """Describes a path without following a final symlink. Returns None if it does not exist."""
        real = self._folder / path
        try:
            status = dir_fd.status(real, None)
        except OSError, ValueError:
            return None
        if stat.S_ISLNK(status.st_mode):
            return Entry(kind="link", target=dir_fd.link_target(real))
        if stat.S_ISDIR(status.st_mode):
            return Entry(kind="folder")
        # A file with several hard links may also be a file outside the session, so no op reads or writes it.
        if not stat.S_ISREG(status.st_mode) or status.st_nlink > 1:
            return Entry(kind="other")
        return Entry(kind="file", size=status.st_size, head=self._read(real, HEAD_BYTES))

    def paths(self) -> Sequence[str]:
        """Returns the relative paths of everything except folders, at most `NAMES_MAX` of them."""
        names: list[str] = []
        for folder, folders, others in os.walk(self._folder):
            links = {name for name in folders if _is_link(os.path.join(folder, name))}
            folders[:] = [name for name in folders if name not in links]
            names += [os.path.relpath(os.path.join(folder, name), self._folder) for name in (*others, *sorted(links))]
            if len(names) > NAMES_MAX:
                break
        return [name.replace(os.sep, "/") for name in names[:NAMES_MAX]]

    def text(self, path: str) -> str | None:
        """Returns the text of a file, or None if it is too long or is not UTF-8."""
        raw = self._read(self._folder / path, TEXT_BYTES_MAX + 1)
        if raw is None or len(raw) > TEXT_BYTES_MAX:
            return None
        try:
            return raw.decode()
        except UnicodeDecodeError:
            return None

    def probed(self, path: str) -> bytes | None:
        """Returns the first `PROBED_BYTES` of a file."""
        return self._read(self._folder / path, PROBED_BYTES)

    @staticmethod
    def _read(path: Path, size: int) -> bytes | None:
        try:
            descriptor = dir_fd.open_to_read(path, None)
        except OSError:
            return None
        with os.fdopen(descriptor, "rb") as file:
            return file.read(size)


def _is_link(path: str) -> bool:
    try:
        return stat.S_ISLNK(dir_fd.status(path, None).st_mode)
    except OSError:
        return False
