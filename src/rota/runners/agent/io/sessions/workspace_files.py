"""Writes, lists and deletes the files of a workspace, through directory descriptors as described in `files`.

All names are canonical (`workspace_path`), and only `resolve` and `list` follow symbolic links. Everything here
blocks, so call it in a thread.
"""

import contextlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from rota.io.tree import Entry, opened_folder, walk
from rota.runners import ops
from rota.runners.agent.io.sessions.disk import NAME_BYTES, usage_of
from rota.runners.agent.io.sessions.dispatch import Checkpoint
from rota.runners.agent.io.sessions.file_ops import list_files
from rota.runners.agent.io.sessions.files import NewFile, failure_for, parent_of
from rota.runners.agent.io.sessions.workspace_quota import WorkspaceQuota
from rota.runners.failures import OpFailure
from rota.runners.workspaces.links import resolve_links
from rota.runners.workspaces.paths import as_operand, invalid_path, workspace_path

FOLDER_BYTES: Final = 2 * NAME_BYTES
"""What a new folder counts for until the workspace is measured: its name and one block."""


class WorkspaceFiles:
    """The files of one workspace. The methods raise `OpFailure` (`invalid_path`, `disk_full`) for what they cannot do.

    Attributes:
        folder: The workspace.
        quota: Its disk usage.
        written: The status of each file as it came from the template or from an op, as opposed to a command.
    """

    def __init__(self, folder: Path, quota: WorkspaceQuota) -> None:
        self.folder = folder
        self.quota = quota
        self.written: dict[str, os.stat_result] = {}

    def record_template(self, checkpoint: Checkpoint) -> None:
        """Adds all files to `written`."""
        with opened_folder(self.folder) as root:
            for entry in walk(root):
                checkpoint()
                if not stat.S_ISDIR(entry.status.st_mode):
                    self.written[entry.path] = entry.status

    def resolve(self, path: str, *, follow_last: bool = True) -> str:
        """Validates a path, and returns where it leads in the workspace. See `resolve_links`."""
        return resolve_links(workspace_path(path), self._target_of, follow_last=follow_last)

    def _target_of(self, name: str) -> str | None:
        # The op itself reports a path that cannot be reached.
        with contextlib.suppress(OSError), parent_of(self.folder, name) as (parent, last):
            return os.readlink(last, dir_fd=parent)
        return None

    def write(self, name: str, content: bytes) -> None:
        """Creates or replaces a file."""
        file = CountedFile(self, name)
        try:
            file.write(content)
            file.commit()
        finally:
            file.discard()

    def status_of(self, name: str) -> os.stat_result | None:
        """Returns the status of a path, or `None` if nothing is there. A link at its end is not followed."""
        missing = contextlib.suppress(FileNotFoundError, NotADirectoryError)
        with _reported(name), missing, parent_of(self.folder, name) as (parent, last):
            return os.stat(last, dir_fd=parent, follow_symlinks=False)
        return None

    def make_parents(self, name: str) -> None:
        """Creates the folders above a path."""
        made: list[str] = []
        with _reported(name), parent_of(self.folder, name, made=made):
            self.quota.adjust(len(made) * FOLDER_BYTES)

    def delete(self, name: str, checkpoint: Checkpoint) -> bool:
        """Deletes a file, a link or a whole folder, and returns whether there was one."""
        status = self.status_of(name)
        self.written.pop(name, None)
        if status is None:
            return False
        with _reported(name), parent_of(self.folder, name) as (parent, last):
            if stat.S_ISDIR(status.st_mode):
                with opened_folder(last, parent) as folder:
                    for entry in walk(folder):
                        checkpoint()
                        self._remove(entry)
                for path in [path for path in self.written if path.startswith(f"{name}/")]:
                    del self.written[path]
            self._remove(Entry(parent, last, status, []))
        return True

    def list(self, name: str | None, depth: int | None, checkpoint: Checkpoint) -> ops.ListFilesResult:
        """Lists the folder `name`, or the whole workspace. Raises `OpFailure` (`output_too_large`) if that is long."""
        return list_files(self.folder, name, depth, checkpoint, resolve=self.resolve)

    def _remove(self, entry: Entry) -> None:
        with contextlib.suppress(FileNotFoundError):
            entry.remove()
        self.quota.adjust(-usage_of(entry.status))


class CountedFile:
    """A `NewFile` whose bytes count towards the quota as they are written. It replaces nothing but a regular file."""

    def __init__(self, files: WorkspaceFiles, name: str) -> None:
        self._files, self._name, self._quota = files, name, files.quota
        self._file = NewFile(files.folder, as_operand(name))
        self._reserved = 0
        try:
            replaced = self._file.replaced
            if replaced is not None and not stat.S_ISREG(replaced.st_mode):
                raise invalid_path(name, "it is not a regular file. Delete it first")
            self._reserve(NAME_BYTES + len(self._file.made_folders) * FOLDER_BYTES)
        except OpFailure:
            self.discard()
            raise

    def write(self, data: bytes) -> None:
        """Appends all of `data`."""
        self._reserve(len(data))
        self._file.write(data)

    def commit(self) -> None:
        """Gives the file its final name."""
        status = self._file.status()
        used = usage_of(status) + len(self._file.made_folders) * FOLDER_BYTES
        # The new name may need further blocks in its folder.
        self._reserve(used + FOLDER_BYTES - self._reserved)
        self._file.commit()
        self._reserved = 0
        self._quota.adjust(self._file.folder_growth_bytes - FOLDER_BYTES)
        if self._file.replaced is not None:
            self._quota.adjust(-usage_of(self._file.replaced))
        self._files.written[self._name] = status

    def discard(self) -> None:
        """Deletes the file unless it has been committed. Safe to repeat."""
        self._file.discard()
        self._quota.adjust(-self._reserved)
        self._reserved = 0

    def _reserve(self, count: int) -> None:
        self._quota.reserve(count)
        self._reserved += count


@contextlib.contextmanager
def _reported(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise failure_for(name, error) from None
