"""The exec server's state that survives a restart: small JSON files, and the log of running commands.

A JSON file is replaced atomically. An unreadable one is renamed and logged, and the server starts without it, because
it holds only statistics.
"""

import contextlib
import fcntl
import os
import time
from pathlib import Path
from typing import Any, Final

import msgspec

from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.slots.server.poison import BEGAN, ENDED, PoisonGuard, Suspect, left_running

SUSPECTS_FILE: Final = "suspects.json"
RECORD_FILE: Final = "running.log"
RECORD_BYTES_MAX: Final = 4 * 1024 * 1024
"""The log is compacted when it exceeds this size, so that it stays small however long the server runs."""


log = get_logger("rota.execserver")


class StateFile:
    """One JSON file that is replaced atomically."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def load[T](self, kind: type[T]) -> T | None:
        """Returns the saved value, or `None` if the file is missing or unreadable."""
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=kind)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError) as error:
            log.warning("a state file cannot be read; it is set aside", path=str(self._path), error=str(error))
            with contextlib.suppress(OSError):
                self._path.replace(self._path.with_suffix(".bad"))
            return None

    def save(self, value: Any) -> None:
        """Replaces the saved value. A write error is logged and otherwise ignored."""
        new = self._path.with_suffix(".new")
        try:
            new.write_bytes(msgspec.json.encode(value))
            new.replace(self._path)
        except OSError as error:
            log.warning("a state file cannot be written", path=str(self._path), error=str(error))


class RunningRecord:
    """The log of running commands in the state folder: one line when a command starts and one when it ends.

    It is not synced to disk for each command. It has to survive a crash of the exec server, and a crash of the machine
    is rarer. Without a folder, nothing is recorded and nothing is refused.
    """

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder
        self._guard = PoisonGuard()
        self._descriptor = -1
        self._bytes = 0
        self._running: dict[str, int] = {}

    def open(self) -> None:
        """Reads the log of the previous exec server and starts a new one. Idempotent.

        Raises:
            SettingsError: The folder cannot be used, or another exec server is using it.
        """
        if self._folder is None or self._descriptor >= 0:
            return
        path = self._folder / RECORD_FILE
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._descriptor = os.open(path, os.O_CREAT | os.O_RDWR | os.O_APPEND, 0o600)
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self._close_file()
            raise SettingsError(
                f"The state folder {self._folder} is used by another exec server: give each its own."
            ) from None
        except OSError as error:
            self._close_file()
            raise SettingsError(f"The state folder {self._folder} cannot be used: {error.strerror}.") from None
        suspects = StateFile(self._folder / SUSPECTS_FILE)
        self._guard = PoisonGuard(suspects.load(dict[str, Suspect]))
        unfinished = left_running(path.read_text("utf-8", "replace").splitlines())
        if unfinished:
            log.warning("the exec server before this one ended while commands ran", commands=len(unfinished))
            self._guard.crashed(unfinished, time.time())
            suspects.save(self._guard.suspects())
        self._rewrite()

    @property
    def enabled(self) -> bool:
        """Whether a state folder is configured."""
        return self._folder is not None

    def refusal(self, subject: str) -> str | None:
        """Returns why this work is refused as poison, or `None` if it may run."""
        return self._guard.refusal(subject, time.time())

    def began(self, subject: str) -> None:
        """Records that a command is about to start."""
        self._running[subject] = self._running.get(subject, 0) + 1
        self._write(f"{BEGAN} {subject}\n")

    def ended(self, subject: str) -> None:
        """Records that a command has ended, successfully or not."""
        self._running[subject] -= 1
        if not self._running[subject]:
            del self._running[subject]
        self._write(f"{ENDED} {subject}\n")
        if self._bytes > RECORD_BYTES_MAX:
            self._rewrite()

    def close(self) -> None:
        """Closes the log at a clean shutdown. Idempotent."""
        if self._descriptor >= 0 and not self._running:
            self._rewrite()
        self._close_file()

    def _write(self, line: str) -> None:
        if self._descriptor >= 0:
            data = line.encode()
            with contextlib.suppress(OSError):  # On a full disk the guard misses entries, but commands keep running.
                os.write(self._descriptor, data)
            self._bytes += len(data)

    def _rewrite(self) -> None:
        with contextlib.suppress(OSError):
            os.ftruncate(self._descriptor, 0)
        self._bytes = 0
        for subject, count in self._running.items():
            for _ in range(count):
                self._write(f"{BEGAN} {subject}\n")

    def _close_file(self) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
