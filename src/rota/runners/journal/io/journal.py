"""Reads and appends to the journal of one workspace.

A change counts once its entry is stored, which happens after the runner has confirmed the op and after the content is
stored. Sequence numbers have no gaps, so a gap is damage. An object is replaced only by the writer that the marker
names, so a writer that has lost the execution cannot overwrite its successor's work.
"""

import hashlib
import secrets
import time
from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Literal

import msgspec

from rota.errors import ObjectExists, ObjectNotFound, SessionLost
from rota.interfaces.command_owners import Owner
from rota.interfaces.sessions import Transferred
from rota.objects.store import CONTENT_TYPE, ObjectStore
from rota.runners.journal.commands import Command, apply_entry
from rota.runners.journal.entries import WHOLE_WORKSPACE, Entry, Manifest, corrupt, read_entry
from rota.runners.journal.io.objects import JSON, delete_journal, for_each, load_marker, read_small, save_marker
from rota.runners.journal.keys import JournalKeys
from rota.runners.journal.marker import REPLACED, Marker, is_later_try
from rota.runners.timestamps import stamp

Content = bytes | Callable[[], AsyncGenerator[bytes]]
"""Bytes, or a function that reads them from the start."""


class Journal:
    """One workspace's access to a journal. Call one method at a time, and `open` first.

    Args:
        store: The object store.
        keys: The journal's keys.
        iteration: See `Marker`.
        queue: See `Marker`.

    Attributes:
        commands: The commands that have not been dropped, by their sequence numbers.
        restarted_at: See `Marker`.
    """

    def __init__(
        self, store: ObjectStore, keys: JournalKeys, *, iteration: str = "0", queue: str | None = None
    ) -> None:
        self.keys = keys
        self.commands: dict[int, Command] = {}
        self.restarted_at = 0
        self._store = store
        self._iteration = iteration
        self._queue = queue
        self._writer = secrets.token_hex(8)
        self._entries: list[Entry] = []
        self._sizes: dict[str, int] = {}
        """The objects that were listed or have been written since."""
        self._is_read = False
        self._unsaved: tuple[Entry, bytes | None] | None = None

    @property
    def entries(self) -> Sequence[Entry]:
        """The entries that are stored."""
        return self._entries

    @property
    def next_blob_key(self) -> str:
        """The key of the next write's content."""
        return self.keys.blob(len(self._entries))

    async def open(self) -> None:
        """Becomes the journal's writer and reads its entries. The caller must hold the execution's open session.

        Raises:
            JournalCorrupt: An entry is missing or invalid.
            SessionLost: A later try of the job has opened the journal.
        """
        with suppress(SessionLost):
            await self.flush()
        marker = await load_marker(self._store, self.keys)
        if marker is not None and marker.ended:
            await delete_journal(self._store, self.keys, marker)
            marker = None
        if marker is not None and is_later_try(marker, queue=self._queue, iteration=self._iteration):
            raise _replaced()
        count = max(len(self._entries), 0 if marker is None else marker.entries)
        if marker is None or marker.writer != self._writer:
            self._is_read, self.restarted_at = False, marker.restarted_at if marker else 0
        await save_marker(self._store, self.keys, self._marker(count))
        self._sizes = sizes = {info.key: info.size_bytes async for info in self._store.scan(self.keys.prefix)}
        if self._is_read:
            known = (self.keys.entry(entry.sequence) for entry in self._entries)
            await self._require((key, None) for key in known if key not in sizes)
            return
        self._entries, self._is_read, self.commands = await self._read(count, sizes), True, {}
        for entry in self._entries:
            apply_entry(self.commands, entry)

    async def require(self, entries: Iterable[Entry]) -> None:
        """Raises `JournalCorrupt` if the blob of one of these entries is missing or has the wrong size."""
        blobs = ((self.keys.blob(entry.sequence), entry.bytes) for entry in entries)
        await self._require((key, size) for key, size in blobs if self._sizes.get(key) != size)

    async def _read(self, count: int, listed: Collection[str]) -> list[Entry]:
        """Reads all entries, of which there must be at least `count`.

        `listed` is only a hint, because the listing of some stores lacks new objects and includes deleted ones.
        """
        keys = self.keys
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

    async def read_blob(self, entry: Entry) -> AsyncGenerator[bytes]:
        """Yields an entry's blob. Raises `JournalCorrupt` instead of ending if it is missing or has changed."""
        key, digest = self.keys.blob(entry.sequence), hashlib.sha256()
        try:
            async with aclosing(self._store.read(key)) as chunks:
                async for chunk in chunks:
                    digest.update(chunk)
                    yield chunk
        except ObjectNotFound:
            raise corrupt(key, "is missing") from None
        if digest.hexdigest() != entry.sha256:
            raise corrupt(key, f"does not have the content that was written to {entry.path!r}")

    async def verify(self, entries: Iterable[Entry]) -> None:
        """Reads the blobs of these entries. Raises `JournalCorrupt` if any is missing or has changed."""

        async def check(entry: Entry) -> None:
            async with aclosing(self.read_blob(entry)) as chunks:
                async for _ in chunks:
                    pass

        await for_each(entries, check)

    async def store_blob(self, content: Content, *, size_hint: int | None = None) -> Transferred:
        """Stores the next write's content ahead of its op, and returns its size and digest."""
        if not isinstance(content, bytes):
            return await self.store_stream(content(), size_hint=size_hint)
        await self._put(self.next_blob_key, content)
        return measure(content)

    async def store_stream(self, chunks: AsyncGenerator[bytes], *, size_hint: int | None) -> Transferred:
        """Like `store_blob`, for content that can be read only once."""
        key, digest, size = self.next_blob_key, hashlib.sha256(), 0

        async def measured() -> AsyncGenerator[bytes]:
            nonlocal size
            async for chunk in chunks:
                digest.update(chunk)
                size += len(chunk)
                yield chunk

        async with aclosing(chunks):
            if exists := await self._store.head(key) is not None:
                await self.check_writer()
            try:
                await self._store.write(key, measured(), size_hint=size_hint, replace=exists)
            except ObjectExists:
                await self.check_writer()
                raise
        self._sizes[key] = size
        return Transferred(size, digest.hexdigest())

    async def record_write(self, path: str, written: Transferred, content: bytes | None = None) -> None:
        """Appends a write that the runner has confirmed. Without `content`, `store_blob` must have stored it."""
        await self._append(path, written, content)

    async def record_content(self, kind: Literal["file", "pack"], blob: Transferred) -> int:
        """Appends a blob that `store_blob` has stored, for a manifest to refer to, and returns its number."""
        return await self._append(WHOLE_WORKSPACE, blob, None, content=kind)

    async def record_manifest(self, manifest: Manifest, changes: bytes) -> int:
        """Appends a command with the list of its changes, and returns the entry's number."""
        return await self._append(WHOLE_WORKSPACE, measure(changes), changes, manifest=manifest)

    async def record_drop(self, commands: Iterable[int]) -> None:
        """Appends that these commands no longer count."""
        await self._append(WHOLE_WORKSPACE, measure(b""), b"", drops=tuple(sorted(commands)))

    async def _append(self, path: str, blob: Transferred, data: bytes | None, **more: Any) -> int:
        entry = Entry(
            sequence=len(self._entries),
            path=path,
            kind="write",
            sha256=blob.sha256,
            bytes=blob.bytes,
            blob_key=self.next_blob_key,
            recorded_at=stamp(time.time()),
            **more,
        )
        self._unsaved = (entry, data)
        await self.flush()
        return entry.sequence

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
            await self._put(self.keys.entry(entry.sequence), msgspec.json.encode(entry), content_type=JSON)
        except SessionLost:
            self._unsaved = None
            raise
        self._entries.append(entry)
        apply_entry(self.commands, entry)
        self._unsaved = None

    async def close(self, *, keep: bool) -> None:
        """Records the number of entries, or deletes the journal. Does nothing if another workspace has opened it."""
        marker = await load_marker(self._store, self.keys)
        if marker is not None and (marker.writer != self._writer or marker.ended):
            return
        count = max(len(self._entries), 0 if marker is None else marker.entries)
        await (save_marker if keep else delete_journal)(self._store, self.keys, self._marker(count))

    async def mark_finished(self, owner: Owner) -> None:
        """Notes that an owner has succeeded. This needs no session, because another step may hold the journal."""
        await self._store.write(self.keys.finished(owner.id), b"")

    async def has_finished(self, owner: Owner) -> bool:
        """Returns whether `mark_finished` has been called for an owner."""
        key = self.keys.finished(owner.id)
        return key in self._sizes or await self._store.head(key) is not None

    async def delete_blobs(self, sequences: Iterable[int]) -> None:
        """Deletes the blobs with these numbers. Raises `SessionLost` if another workspace has opened the journal."""
        if not (keys := [key for n in sequences if (key := self.keys.blob(n)) in self._sizes]):
            return
        await self.check_writer()
        await for_each(keys, self._store.delete)
        for key in keys:
            del self._sizes[key]

    async def _put(self, key: str, content: bytes, *, content_type: str = CONTENT_TYPE) -> None:
        write = partial(self._store.write, key, content, content_type=content_type, size_hint=len(content))
        try:
            await write(replace=False)
        except ObjectExists:
            # Either an interrupted change has left this object, or another workspace has continued the journal.
            await self.check_writer()
            await write()
        self._sizes[key] = len(content)

    async def check_writer(self) -> None:
        """Raises `SessionLost` if another workspace has opened the journal."""
        marker = await load_marker(self._store, self.keys)
        if marker is None or marker.writer != self._writer:
            raise _replaced() from None

    def _marker(self, entries: int) -> Marker:
        return Marker(
            writer=self._writer,
            iteration=self._iteration,
            queue=self._queue,
            entries=entries,
            used_at=time.time(),
            restarted_at=self.restarted_at,
        )


def measure(content: bytes) -> Transferred:
    """Returns the size and digest of some content."""
    return Transferred(len(content), hashlib.sha256(content).hexdigest())


def _replaced() -> SessionLost:
    return SessionLost(
        "Another run of this execution has opened the workspace, so this one must stop using it.", reason=REPLACED
    )
