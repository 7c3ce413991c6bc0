"""Streams the content of files from archives and blobs into packs, holding at most one pack in memory."""

from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing
from typing import Final

from msgspec.structs import replace

from rota.runners.journal.changes import HEADER_BYTES_MAX, Stored, header_of
from rota.runners.journal.entries import corrupt
from rota.runners.journal.io.journal import Journal

LARGE_BYTES: Final = 4 * 1024 * 1024
"""The size from which a file gets a blob of its own."""
PACK_BYTES: Final = 12 * 1024 * 1024
"""The size at which a pack is full. It bounds the memory, and what is copied when one of its files is superseded."""
CHANGE_JSON_BYTES: Final = 128
"""What a change takes in a header at most, apart from its names."""

Group = Sequence[Stored]
"""One change, or all names of one file. See `link_groups`."""


class Reader:
    """Reads a stream in pieces of given sizes. The methods raise `EOFError` if it is too short."""

    def __init__(self, chunks: AsyncIterator[bytes]) -> None:
        self.position = 0
        self._chunks = chunks
        self._chunk, self._at = b"", 0

    async def line(self, bytes_max: int) -> bytes:
        """Returns the next line. It lacks its line feed if it is longer than the limit or ends the stream."""
        line = bytearray()
        while not line.endswith(b"\n") and len(line) < bytes_max and await self._fill():
            end = self._chunk.find(b"\n", self._at) + 1 or len(self._chunk)
            line += self._take(min(end - self._at, bytes_max - len(line)))
        return bytes(line)

    async def stream(self, size: int) -> AsyncGenerator[bytes]:
        """Yields the next `size` bytes."""
        while size:
            if not await self._fill():
                raise EOFError
            piece = self._take(size)
            size -= len(piece)
            yield piece

    async def read(self, size: int) -> bytes:
        """Returns the next `size` bytes."""
        if self._at + size <= len(self._chunk):
            return self._take(size)
        return b"".join([piece async for piece in self.stream(size)])

    async def skip_to(self, position: int) -> None:
        """Discards everything before a position."""
        if position > self.position:
            async for _ in self.stream(position - self.position):
                pass

    async def finish(self) -> None:
        """Discards the rest, so that the stream can check its digest."""
        while await self._fill():
            self._take(len(self._chunk))

    async def _fill(self) -> bool:
        while self._at == len(self._chunk):
            if (chunk := await anext(self._chunks, None)) is None:
                return False
            self._chunk, self._at = chunk, 0
        return True

    def _take(self, size: int) -> bytes:
        piece = self._chunk[self._at : self._at + size]
        self._at += len(piece)
        self.position += len(piece)
        return piece


class Packer:
    """Collects small files into archives that every runner accepts, and passes large ones on as streams.

    Args:
        on_pack: Receives the groups of an archive in its order, its header, and the whole archive.
        on_large: Receives the group of a large file, and must read all of its content.
    """

    def __init__(
        self,
        on_pack: Callable[[Sequence[Group], bytes, bytes], Awaitable[None]],
        on_large: Callable[[Group, AsyncGenerator[bytes]], Awaitable[None]],
    ) -> None:
        self._on_pack, self._on_large = on_pack, on_large
        self._members: list[tuple[Group, bytes]] = []
        self._content_bytes = self._header_bytes = 0

    async def add(self, group: Group, reader: Reader | None = None) -> None:
        """Adds a group. If it has content, that is next in `reader`."""
        size = 0 if reader is None else group[0].size
        if reader is not None and size >= LARGE_BYTES:
            await self._on_large(group, reader.stream(size))
            return
        header_bytes = sum(CHANGE_JSON_BYTES + 2 * (len(one.path) + len(one.target)) for one in group)
        if self._content_bytes >= PACK_BYTES or self._header_bytes + header_bytes > HEADER_BYTES_MAX:
            await self.flush()
        self._members.append((group, b"" if reader is None else await reader.read(size)))
        self._content_bytes += size
        self._header_bytes += header_bytes

    async def add_stored(self, journal: Journal, groups: Iterable[Group]) -> None:
        """Adds groups whose content is in the journal. Raises `JournalCorrupt` if a blob is missing or has changed."""
        by_blob: dict[int, list[Group]] = defaultdict(list)
        for group in groups:
            if group[0].blob is None:
                await self.add(group)
            else:
                by_blob[group[0].blob].append(group)
        for blob, members in by_blob.items():
            async with aclosing(journal.read_blob(journal.entries[blob])) as chunks:
                reader = Reader(chunks)
                try:
                    for group in sorted(members, key=lambda group: group[0].offset):
                        await reader.skip_to(group[0].offset)
                        await self.add(group, reader)
                except EOFError:
                    raise corrupt(journal.keys.blob(blob), "is shorter than its manifest says") from None
                await reader.finish()

    async def flush(self) -> None:
        """Passes on the last archive."""
        members, self._members = sorted(self._members, key=lambda member: member[0][0].path), []
        self._content_bytes = self._header_bytes = 0
        if members:
            groups = [group for group, _ in members]
            header = header_of(sorted((one for group in groups for one in group), key=lambda one: one.path))
            archive = b"".join([header, *(content for _, content in members)])
            members.clear()
            await self._on_pack(groups, header, archive)


class ContentWriter(Packer):
    """Appends content to a journal. `stored` has the changes with their new places, once `flush` has returned."""

    def __init__(self, journal: Journal) -> None:
        super().__init__(self._store_pack, self._store_large)
        self.stored: list[Stored] = []
        self._journal = journal

    async def add(self, group: Group, reader: Reader | None = None) -> None:
        """See `Packer.add`. A change without content needs only the manifest."""
        if reader is not None and group[0].blob is not None:
            await super().add(group, reader)
        else:
            self.stored += group

    async def _store_pack(self, groups: Sequence[Group], header: bytes, archive: bytes) -> None:
        blob, offset = await self._journal.record_content("pack", await self._journal.store_blob(archive)), len(header)
        for group in groups:
            self.stored += (replace(one, blob=blob, offset=offset) for one in group)
            offset += group[0].size

    async def _store_large(self, group: Group, chunks: AsyncGenerator[bytes]) -> None:
        written = await self._journal.store_stream(chunks, size_hint=group[0].size)
        blob = await self._journal.record_content("file", written)
        self.stored += (replace(one, blob=blob, offset=0) for one in group)
