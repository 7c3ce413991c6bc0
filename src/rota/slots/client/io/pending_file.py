"""A local output file that appears under its name only once it is complete."""

import contextlib
import os
import secrets
from pathlib import Path

from rota.io.native import file_access


class PendingFile:
    """A temporary file beside `target`. It gets the owner and the permissions of the file that it replaces.

    Raises:
        OSError: The file cannot be created.
    """

    def __init__(self, target: Path) -> None:
        self._target = target
        self._path = target.with_name(f".rota-{secrets.token_hex(8)}")
        mode = target.stat().st_mode & 0o777 if target.exists() else 0o666
        descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
        self._file = os.fdopen(descriptor, "wb")

    def write(self, chunk: bytes) -> None:
        """Appends a chunk."""
        self._file.write(chunk)
        self._file.flush()

    def commit(self) -> None:
        """Replaces the target with the file."""
        file_access.copy_access(self._target, self._file.fileno())
        self._file.close()
        self._path.replace(self._target)

    def discard(self) -> None:
        """Removes the file, unless it was committed. Idempotent."""
        # After a failed write, closing fails for the same reason.
        with contextlib.suppress(OSError):
            self._file.close()
        self._path.unlink(missing_ok=True)  # Windows does not remove an open file.
