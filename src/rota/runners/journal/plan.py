"""Decides how each part of a workspace's state gets to a runner, so that a restore moves little more than that."""

import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from rota.runners.failures import OpFailure
from rota.runners.journal.changes import Stored, link_groups
from rota.runners.journal.entries import Entry
from rota.runners.journal.folding import Folded, Layer
from rota.runners.workspaces.paths import workspace_path

WHOLE_BYTES_MIN: Final = 256 * 1024
"""A smaller pack is faster to copy than to send in an op of its own."""
WHOLE_SHARE_MIN: Final = 0.75
"""The share of a pack's content that must be current for the runner to download all of it."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The parts of a restore, in their order.

    Attributes:
        deleted: See `Folded`.
        removed: The paths that commands have deleted.
        folders: The folders that commands have created or changed.
        overwritten: Empty programs, whose mode a write keeps.
        emptied: See `Folded`.
        packs: The packs that the runner unpacks as they are.
        files: The blobs that it downloads as files, each with its path.
        rest: The changes that the engine packs for it. Each group is one path, or all names of one file.
        paths: All paths that the restore creates.
        file_count: How many of them are regular files.
    """

    deleted: tuple[str, ...]
    emptied: tuple[str, ...]
    files: list[Entry]
    paths: list[bytes]
    file_count: int
    removed: list[Stored] = field(default_factory=list)
    folders: list[Stored] = field(default_factory=list)
    overwritten: list[Stored] = field(default_factory=list)
    packs: list[Entry] = field(default_factory=list)
    rest: list[list[Stored]] = field(default_factory=list)


def plan_of(folded: Folded, layers: Iterable[Layer], entries: Sequence[Entry]) -> Plan:
    """Returns the plan for a state, given the commands and the entries that it was folded from."""
    written = {entry.path.encode() for entry in folded.files}
    made = [one for changes in folded.changes.values() for one in changes if one.kind != "delete"]
    file_count = len(written | {one.path for one in made if one.kind in ("file", "hardlink")})
    plan = Plan(folded.deleted, folded.emptied, list(folded.files), [*written, *(one.path for one in made)], file_count)
    latest = {one.path: at for at, changes in folded.changes.items() for one in changes if one.blob is not None}
    for layer in layers:
        groups = link_groups(folded.changes.get(layer.sequence, ()))
        whole = _whole_packs(layer, groups, latest, entries)
        plan.packs.extend(entries[blob] for blob in sorted(whole))
        for group in groups:
            first = group[0]
            if first.kind in ("delete", "dir"):
                (plan.removed if first.kind == "delete" else plan.folders).append(first)
            elif first.path in written:
                plan.overwritten.append(first)
            elif first.blob is None or len(group) > 1:
                plan.rest.append(group)
            elif entries[first.blob].is_one_file and (name := text_of(first.path)) is not None:
                plan.files.append(replace(entries[first.blob], path=name))
                plan.rest.append([Stored(first.path, "attributes", first.mode, first.mtime_ns)])
            elif first.blob not in whole:
                plan.rest.append(group)
    return plan


def _whole_packs(
    layer: Layer, groups: Iterable[Sequence[Stored]], latest: Mapping[bytes, int], entries: Sequence[Entry]
) -> set[int]:
    """Returns the packs that are mostly current, and whose other files are replaced later in the restore."""
    current: dict[int, int] = defaultdict(int)
    for first, *_ in groups:
        if first.blob is not None and entries[first.blob].content == "pack":
            current[first.blob] += first.size
    for change in layer.changes:
        if change.blob in current and latest.get(change.path, -1) < layer.sequence:
            del current[change.blob]
    total: dict[int | None, int] = defaultdict(int)
    for change in layer.changes:
        total[change.blob] += change.size if change.kind == "file" else 0
    return {
        blob
        for blob, size in current.items()
        if size >= WHOLE_SHARE_MIN * total[blob] and (entries[blob].bytes or 0) >= WHOLE_BYTES_MIN
    }


def text_of(path: bytes) -> str | None:
    """Returns a path as the protocol's basic ops take it, or None if they cannot name it on every runner."""
    try:
        text = path.decode()
        return text if unicodedata.is_normalized("NFC", text) and workspace_path(text) == text else None
    except UnicodeDecodeError, OpFailure:
        return None
