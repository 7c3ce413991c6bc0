"""Reads and appends to the journal of one workspace.

A change counts once its entry is stored, which happens after the runner has confirmed the op and after the content is
stored. Sequence numbers have no gaps, so a gap is damage. An object is replaced only by the writer that the marker
names, so a writer that has lost the execution cannot overwrite its successor's work.
"""

import hashlib
import secrets
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import aclosing, suppress
from functools import partial

import msgspec

from rota.errors import ObjectExists, ObjectNotFound, SessionLost
from rota.interfaces.sessions import Transferred
from rota.objects.io.visibility import sha256_of
from rota.objects.store import CONTENT_TYPE, ObjectStore
from rota.runners.journal.entries import RENDER, WHOLE_WORKSPACE, Entry, corrupt, incomplete, not_repeated, read_entry
from rota.runners.journal.folding import Folded, stages
from rota.runners.journal.io.objects import JSON, delete_journal, for_each, load_marker, read_small, save_marker
from rota.runners.journal.keys import JournalKeys
from rota.runners.journal.marker import REPLACED, Marker, is_later_try
from rota.runners.timestamps import stamp

Content = bytes | Callable[[], AsyncGenerator[bytes, None]]
"""Bytes, or a function that reads them from the start."""


class Journal:
    """One workspace's access to a journal. Call one method at a time, and `open` first.

    Args:
        store: The object store.
        keys: The journal's keys.
        iteration: See `Marker`.
        queue: See `Marker`.
        starts_over: See `WorkspaceRequest`.
        has_commands: Whether a rebuild needs the changes of commands.

    Attributes:
        is_behind: Whether a command may have made changes that the journal does not account for.
    """

    def __init__(
        self,
        store: ObjectStore,
        keys: JournalKeys,
        *,
        iteration: str = "0",
        queue: str | None = None,
        starts_over: Callable[[], Awaitable[bool]] | None = None,
        has_commands: bool = True,
    ) -> None:
        self.has_commands = has_commands
        self.is_behind = False
        self._store = store
        self._keys = keys
        self._iteration = iteration
        self._queue = queue
        self._starts_over = starts_over
        self._restarted_at = 0
        self._to_repeat = frozenset[str]()
        self._writer = secrets.token_hex(8)
        self._entries: list[Entry] = []
        self._is_read = False
        self._unsaved: tuple[Entry, bytes | None] | None = None

    @property
    def entries(self) -> Sequence[Entry]:
        """The entries that are stored."""
        return self._entries

    @property
    def unknown(self) -> list[Entry]:
        """The commands whose changes are unknown, so that the workspace cannot be rebuilt."""
        return [entry for entry in self._entries[self._restarted_at :] if entry.unknown]

    @property
    def next_blob_key(self) -> str:
        """The key of the next write's content."""
        return self._keys.blob(len(self._entries))

    async def open(self) -> list[Folded]:
        """Becomes the journal's writer and returns its outcome. The caller must hold the execution's open session.

        Raises:
            JournalCorrupt: An entry is missing or invalid, a blob is missing or has the wrong size, or the changes of
                a command are unknown.
            SessionLost: A later try of the job has opened the journal.
        """
        with suppress(SessionLost):
            await self.flush()
        marker = await load_marker(self._store, self._keys)
        if marker is not None and marker.ended:
            await delete_journal(self._store, self._keys, marker)
            marker = None
        if marker is not None and is_later_try(marker, queue=self._queue, iteration=self._iteration):
            raise _replaced()
        count = max(len(self._entries), 0 if marker is None else marker.entries)
        if marker is None or marker.writer != self._writer:
            self._is_read = False
            self._restarted_at, self._to_repeat = (
                (marker.restarted_at, marker.to_repeat) if marker else (0, frozenset())
            )
        await save_marker(self._store, self._keys, self._marker(count))
        sizes = {info.key: info.size_bytes async for info in self._store.scan(self._keys.prefix)}
        if self._is_read:
            known = (self._keys.entry(entry.sequence) for entry in self._entries)
            await self._require((key, None) for key in known if key not in sizes)
        else:
            self._entries, self._is_read = await self._read(count, sizes), True
        if self.unknown and self.has_commands:
            await self._start_over(is_new_try=marker is not None and marker.iteration != self._iteration)
        self.is_behind = False
        folded = stages(self._entries)
        needed = (entry for stage in folded for entry in (*stage.files, stage.command) if entry is not None)
        blobs = ((self._keys.blob(entry.sequence), entry.bytes) for entry in needed)
        await self._require((key, size) for key, size in blobs if sizes.get(key) != size)
        return folded

    async def _start_over(self, *, is_new_try: bool) -> None:
        """Leaves out the unknown changes if the handler is about to make them again, and raises otherwise."""
        if not (is_new_try and self._starts_over is not None and await self._starts_over()):
            raise incomplete(self.unknown[0])
        self._to_repeat |= {str(entry.command) for entry in self.unknown} - {RENDER}
        self._restarted_at = len(self._entries)
        await self.close(keep=True)

    async def end_command(self, command: str) -> None:
        """Notes that the entries account for a command that has run."""
        self.is_behind = False
        if command in self._to_repeat:
            self._to_repeat -= {command}
            await self.close(keep=True)

    def check_complete(self) -> None:
        """Raises `JournalCorrupt` if a command whose changes were left out has not run again."""
        if self._to_repeat and self.has_commands:
            raise not_repeated(min(self._to_repeat))

    async def _read(self, count: int, listed: Collection[str]) -> list[Entry]:
        """Reads all entries, of which there must be at least `count`.

        `listed` is only a hint, because the listing of some stores lacks new objects and includes deleted ones.
        """
        keys = self._keys
        found: dict[int, Entry] = {}

        async def read(sequence: int) -> bool:
            if (data := await read_small(self._store, keys.entry(sequence))) is not None:
                found[sequence] = read_entry(keys, sequence, data)
            return data is not None

        sequences = {key: n for key in listed if (n := keys.sequence_of(key)) is not None}
        await for_each((n for key, n in sequences.items() if key == keys.entry(n)), read)
        end = 0
        while end in found or await read(end):
            end += 1
        missing = corrupt(keys.entry(end), "is missing")
        if end < max(count, len(found)):
            raise missing

        async def require_absent(key: str) -> None:
            if await self._store.head(key) is not None:
                raise missing

        # An interrupted write leaves the blob of the next entry, but never a later one.
        await for_each((key for key, n in sequences.items() if n > end), require_absent)
        return [found[sequence] for sequence in range(end)]

    async def _require(self, objects: Iterable[tuple[str, int | None]]) -> None:
        """Checks that objects exist and have the given sizes, for those that the listing did not confirm."""

        async def check(wanted: tuple[str, int | None]) -> None:
            key, size = wanted
            if (head := await self._store.head(key)) is None:
                raise corrupt(key, "is missing")
            if size not in (None, head.size_bytes):
                raise corrupt(key, f"has {head.size_bytes:,} bytes instead of {size:,}")

        await for_each(objects, check)

    async def verify(self, files: Iterable[Entry]) -> None:
        """Reads the content of these writes. Raises `JournalCorrupt` if any is missing or has changed."""

        async def check(entry: Entry) -> None:
            key = self._keys.blob(entry.sequence)
            try:
                if await sha256_of(self._store, key) != entry.sha256:
                    raise corrupt(key, f"does not have the content that was written to {entry.path!r}")
            except ObjectNotFound:
                raise corrupt(key, "is missing") from None

        await for_each(files, check)

    async def store_blob(self, content: Content, *, size_hint: int | None = None) -> Transferred:
        """Stores the next write's content ahead of its op, and returns its size and digest."""
        if isinstance(content, bytes):
            await self._put(self.next_blob_key, content, size_hint=len(content))
            return measure(content)
        digest, size = hashlib.sha256(), 0

        async def measured() -> AsyncGenerator[bytes, None]:
            nonlocal digest, size
            digest, size = hashlib.sha256(), 0
            async with aclosing(content()) as chunks:
                async for chunk in chunks:
                    digest.update(chunk)
                    size += len(chunk)
                    yield chunk

        await self._put(self.next_blob_key, measured, size_hint=size_hint)
        return Transferred(size, digest.hexdigest())

    async def record_write(self, path: str, written: Transferred, content: bytes | None = None) -> None:
        """Appends a write that the runner has confirmed. Without `content`, `store_blob` must have stored it."""
        await self._append(path, written, content)

    async def record_command(self, command: str, archive: Transferred) -> None:
        """Appends the changes of a command, whose archive `store_blob` has stored."""
        await self._append(WHOLE_WORKSPACE, archive, None, command=command[:200])

    async def record_unknown(self, command: str, reason: str) -> None:
        """Appends a command whose changes are unknown."""
        await self._append(WHOLE_WORKSPACE, measure(b""), b"", command=command[:200], unknown=reason[:500])

    async def _append(self, path: str, blob: Transferred, content: bytes | None, **more: str) -> None:
        entry = Entry(
            sequence=len(self._entries), path=path, kind="write", sha256=blob.sha256, bytes=blob.bytes,
            blob_key=self.next_blob_key, recorded_at=stamp(time.time()), **more,
        )  # fmt: skip
        self._unsaved = (entry, content)
        if entry.command:
            self.is_behind = False
        await self.flush()

    async def record_delete(self, path: str) -> None:
        """Appends a delete that the runner has confirmed."""
        entry = Entry(sequence=len(self._entries), path=path, kind="delete", bytes=0, recorded_at=stamp(time.time()))
        self._unsaved = (entry, None)
        await self.flush()

    async def flush(self) -> None:
        """Stores the change that a failure of the store has left unsaved, if any. Call this before the next op.

        The same bytes are written again, so it does not matter whether or when the failed request takes effect.

        Raises:
            SessionLost: Another workspace has opened the journal. The change is dropped.
        """
        if self._unsaved is None:
            return
        entry, content = self._unsaved
        try:
            if content is not None:
                await self._put(self.next_blob_key, content)
            await self._put(self._keys.entry(entry.sequence), msgspec.json.encode(entry), content_type=JSON)
        except SessionLost:
            self._unsaved = None
            raise
        self._entries.append(entry)
        self._unsaved = None

    async def close(self, *, keep: bool) -> None:
        """Records the number of entries, or deletes the journal. Does nothing if another workspace has opened it."""
        marker = await load_marker(self._store, self._keys)
        if marker is not None and (marker.writer != self._writer or marker.ended):
            return
        count = max(len(self._entries), 0 if marker is None else marker.entries)
        await (save_marker if keep else delete_journal)(self._store, self._keys, self._marker(count))

    async def _put(
        self, key: str, content: Content, *, content_type: str = CONTENT_TYPE, size_hint: int | None = None
    ) -> None:
        write = partial(self._store.write, key, content_type=content_type, size_hint=size_hint)
        try:
            await write(content if isinstance(content, bytes) else content(), replace=False)
        except ObjectExists:
            # Either an interrupted change has left this object, or another workspace has continued the journal.
            marker = await load_marker(self._store, self._keys)
            if marker is None or marker.writer != self._writer:
                raise _replaced() from None
            await write(content if isinstance(content, bytes) else content())

    def _marker(self, entries: int) -> Marker:
        return Marker(
            writer=self._writer, iteration=self._iteration, queue=self._queue, entries=entries, used_at=time.time(),
            restarted_at=self._restarted_at, to_repeat=self._to_repeat,
        )  # fmt: skip


def measure(content: bytes) -> Transferred:
    """Returns the size and digest of some content."""
    return Transferred(len(content), hashlib.sha256(content).hexdigest())


def _replaced() -> SessionLost:
    return SessionLost(
        "Another run of this execution has opened the workspace, so this one must stop using it.", reason=REPLACED
    )
