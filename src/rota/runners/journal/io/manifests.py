"""Reads and writes the lists of the changes that commands have made."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import aclosing

import msgspec
from msgspec.structs import replace

from rota.runners.journal.changes import HEADER_BYTES_MAX, Stored, located, read_header
from rota.runners.journal.commands import Command
from rota.runners.journal.entries import Entry, Manifest, corrupt
from rota.runners.journal.folding import Layer
from rota.runners.journal.io.journal import Journal
from rota.runners.journal.io.objects import for_each
from rota.runners.journal.io.packing import Reader


class Manifests:
    """The manifests of one journal. Each is read at most once."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._changes: dict[Entry, Sequence[Stored]] = {}

    async def layers(self, commands: Iterable[Command]) -> list[Layer]:
        """Returns the changes of commands. Raises `JournalCorrupt` if a manifest is missing or has changed."""
        known = [command for command in commands if command.unknown is None and command.entry.bytes]
        current = {command.entry for command in self._journal.commands.values()}
        self._changes = {entry: changes for entry, changes in self._changes.items() if entry in current}
        await for_each([command.entry for command in known if command.entry not in self._changes], self._read)
        return [Layer(command.sequence, self._changes[command.entry], command.unseen) for command in known]

    async def write(self, manifest: Manifest, changes: Sequence[Stored]) -> None:
        """Appends a manifest, whose content must be stored."""
        changes = sorted(changes, key=lambda change: change.path)
        sequence = await self._journal.record_manifest(manifest, msgspec.json.encode(changes) if changes else b"")
        self._changes[self._journal.entries[sequence]] = changes

    async def _read(self, entry: Entry) -> None:
        try:
            self._changes[entry] = await (self._read_archive if entry.command else self._read_manifest)(entry)
        except ValueError as error:
            raise corrupt(self._journal.keys.blob(entry.sequence), f"is invalid ({error!s:.300})") from None

    async def _read_manifest(self, entry: Entry) -> list[Stored]:
        async with aclosing(self._journal.read_blob(entry)) as chunks:
            changes = msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=list[Stored])
        for blob in {change.blob for change in changes if change.blob is not None}:
            if blob >= entry.sequence or self._journal.entries[blob].kind != "write":
                raise ValueError(f"entry {blob} has no content")
        return changes

    async def _read_archive(self, entry: Entry) -> list[Stored]:
        """Reads the header of a command that is stored as an archive. A rendered file is the preceding write."""
        async with aclosing(self._journal.read_blob(entry)) as chunks:
            reader = Reader(chunks)
            header = await reader.line(HEADER_BYTES_MAX)
            await reader.finish()
        changes = located(await asyncio.to_thread(read_header, header, entry.bytes or 0), entry.sequence, len(header))
        output = self._journal.entries[entry.sequence - 1]
        return [
            replace(one, kind="file", size=output.bytes or 0, blob=output.sequence) if one.kind == "attributes" else one
            for one in changes
            if one.kind != "attributes" or one.path == output.path.encode()
        ]
