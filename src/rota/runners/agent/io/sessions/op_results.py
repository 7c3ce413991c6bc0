"""Caches the results of a session's ops in case they are repeated: small ones in memory, large ones in files.

The state machine decides which results to keep. 256 results of 4 MiB take a gigabyte of disk but almost no memory. The
cache folder is next to the session's file folder, so the session's programs cannot reach it.
"""

import contextlib
from pathlib import Path
from typing import Final

import msgspec

from rota.runners.agent.events import Answer
from rota.runners.messages import JsonObject, OpError

INLINE_BYTES_MAX: Final = 4096
"""Results up to this size stay in memory. 256 of them take one megabyte per session."""
MODE: Final = 0o700


class _StoredResult(msgspec.Struct, frozen=True):
    result: JsonObject | None
    error: OpError | None


class OpResults:
    """The result cache of one session. `folder` is created for the first large result. Calls may block on disk."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._entries: dict[str, bytes | Path] = {}
        self._count = 0

    def store(self, op_id: str, answer: Answer) -> None:
        """Stores a result. If the disk is full, the result stays in memory, because it must not be lost."""
        data = msgspec.msgpack.encode(_StoredResult(answer.result, answer.error))
        self._entries[op_id] = data
        if len(data) > INLINE_BYTES_MAX:
            self._count += 1
            path = self._folder / str(self._count)
            with contextlib.suppress(OSError):
                self._folder.mkdir(mode=MODE, exist_ok=True)
                path.write_bytes(data)
                self._entries[op_id] = path

    def evict(self, op_id: str) -> None:
        """Removes a result, if it is cached."""
        entry = self._entries.pop(op_id, None)
        if isinstance(entry, Path):
            with contextlib.suppress(OSError):
                entry.unlink()

    def load(self, op_id: str) -> Answer | None:
        """Returns a cached result, or `None` if it is missing or unreadable."""
        entry = self._entries.get(op_id)
        try:
            data = entry.read_bytes() if isinstance(entry, Path) else entry
            if data is None:
                return None
            stored = msgspec.msgpack.decode(data, type=_StoredResult)
        except OSError, msgspec.DecodeError:
            return None
        return Answer(stored.result, stored.error)
