"""Deletes the content that no future of a workspace needs. It leaves a valid journal wherever it stops."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from rota.interfaces.command_owners import Owner
from rota.runners.journal.changes import Stored, link_groups
from rota.runners.journal.commands import needed, without_idle_deletes
from rota.runners.journal.entries import WHOLE_WORKSPACE, Entry, Manifest
from rota.runners.journal.folding import Layer
from rota.runners.journal.io.journal import Journal
from rota.runners.journal.io.manifests import Manifests
from rota.runners.journal.io.packing import ContentWriter

WRITE_BYTES_MIN: Final = 64 * 1024
"""The content of a smaller write is not worth a request to delete it."""


async def compact(
    journal: Journal,
    manifests: Manifests,
    running: Mapping[int, Owner],
    *,
    replayed_from: int,
    template: Collection[str] | None,
) -> None:
    """Shortens the manifests, and deletes the blobs without a use.

    `template` has the template's paths, if they are known. For the other arguments, see `needed`.
    """
    layers = await manifests.layers(journal.commands.values())
    need = await asyncio.to_thread(needed, journal.entries, layers, running, replayed_from=replayed_from)
    kept = need.changes
    if template is not None:
        kept = await asyncio.to_thread(without_idle_deletes, kept, journal.entries, template)
    await _delete_unused(journal, layers, need.writes)
    for layer in layers:
        command, changes = journal.commands[layer.sequence], kept[layer.sequence]
        if changes != layer.changes or command.entry.command:
            await journal.check_writer()  # no op has just proved that
            superseded_by = tuple(sorted({*command.superseded_by, *need.superseded_by[layer.sequence]}))
            manifest = Manifest(command.name, replaces=command.sequence, superseded_by=superseded_by)
            await manifests.write(manifest, await _repacked(journal, layer, changes))
    await _delete_unused(journal, await manifests.layers(journal.commands.values()), need.writes)


async def _repacked(journal: Journal, layer: Layer, changes: Sequence[Stored]) -> list[Stored]:
    """Returns the changes, after copying their content out of the blobs that also have other files."""
    kept = {change.path for change in changes if change.blob is not None}
    mixed = {layer.sequence} | {change.blob for change in layer.changes if change.path not in kept}
    mixed = {blob for blob in mixed if blob is not None and not journal.entries[blob].is_one_file}
    writer, groups = ContentWriter(journal), link_groups(changes)
    await writer.add_stored(journal, (group for group in groups if group[0].blob in mixed))
    await writer.flush()
    return [*writer.stored, *(change for group in groups if group[0].blob not in mixed for change in group)]


async def _delete_unused(journal: Journal, layers: Sequence[Layer], writes: set[int]) -> None:
    used = writes | {command.entry.sequence for command in journal.commands.values()}
    used.update(change.blob for layer in layers for change in layer.changes if change.blob is not None)
    used.update(one.sequence for one in journal.entries if _is_small(one))
    # The number after the last entry may have a blob that a restore has used.
    await journal.delete_blobs(n for n in range(len(journal.entries) + 1) if n not in used)


def _is_small(entry: Entry) -> bool:
    """Returns whether an entry has a blob that is kept even without a use."""
    return entry.kind == "write" and (entry.bytes or 0) < (1 if entry.path == WHOLE_WORKSPACE else WRITE_BYTES_MIN)
