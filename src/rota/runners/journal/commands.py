"""Decides which of a journal's commands count, and which of their changes may still be needed."""

from bisect import bisect
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from rota.interfaces.command_owners import Owner
from rota.runners.journal.changes import Stored, parents_of
from rota.runners.journal.entries import Entry
from rota.runners.journal.folding import Layer, fold


@dataclass(frozen=True, slots=True)
class Command:
    """A command that has changed the workspace, or may have.

    Attributes:
        sequence: The number of its first entry, which is its place in the journal's order.
        name: Its first words.
        entry: The entry whose blob lists its changes.
        owner: None if its entry is an archive, which names no owner.
        unknown: Why its changes are unknown, if they are.
        unseen: See `Manifest`.
        superseded_by: See `Manifest`.
    """

    sequence: int
    name: str
    entry: Entry
    owner: Owner | None = None
    unknown: str | None = None
    unseen: tuple[int, ...] = ()
    superseded_by: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Needed:
    """What some future of a workspace needs.

    Attributes:
        writes: The sequence numbers of the writes.
        changes: The changes of each command.
        superseded_by: For each command, those that are the reason why it needs fewer changes than it has.
    """

    writes: set[int]
    changes: dict[int, Sequence[Stored]]
    superseded_by: dict[int, set[int]]


def apply_entry(commands: dict[int, Command], entry: Entry) -> None:
    """Updates the commands that have not been dropped with the journal's next entry."""
    if entry.command:
        commands[entry.sequence] = Command(entry.sequence, entry.command, entry, unknown=entry.unknown or None)
    elif entry.drops:
        for sequence in entry.drops:
            commands.pop(sequence, None)
    elif (manifest := entry.manifest) and manifest.replaces is None:
        commands[entry.sequence] = Command(
            entry.sequence, manifest.command, entry, manifest.owner, manifest.unknown, manifest.unseen
        )
    elif manifest and manifest.replaces in commands:
        command = commands[manifest.replaces]
        commands[command.sequence] = replace(command, entry=entry, superseded_by=manifest.superseded_by)


def left_out(commands: Mapping[int, Command], unwanted: Collection[int]) -> set[int]:
    """Returns those of the unwanted commands that the workspace can do without.

    If one has replaced files of a command that stays, and their earlier content is deleted, its owner's commands stay.
    """
    out = set(unwanted)
    while out:
        needed = {by for command in commands.values() if command.sequence not in out for by in command.superseded_by}
        if not (owners := {commands[sequence].owner for sequence in needed & out}):
            break
        out = {sequence for sequence in out if commands[sequence].owner not in owners}
    return out


def repeated_by(name: str, commands: Iterable[Command], runs: Collection[Owner]) -> set[int]:
    """Returns the first command of this name in each of these runs, and the commands that followed it."""
    found: dict[Owner | None, set[int]] = {}
    for command in sorted(commands, key=lambda one: one.sequence):
        if command.owner in found or (command.owner in runs and command.name == name):
            found.setdefault(command.owner, set()).add(command.sequence)
    return set[int]().union(*found.values())


def outside_steps(entries: Iterable[Entry]) -> list[int]:
    """Returns the places at which a job has run commands outside its steps, and so may run them again on a replay."""
    first_runs = (
        (entry.sequence, entry.manifest.owner) for entry in entries if entry.manifest and not entry.manifest.unseen
    )
    return [sequence for sequence, owner in first_runs if owner and owner.run and owner.step is None]


def needed(
    entries: Sequence[Entry], layers: Sequence[Layer], running: Mapping[int, Owner], *, replayed_from: int
) -> Needed:
    """Returns what is needed, whichever of the running owners finish, and even if the job is replayed or restarted.

    Args:
        entries: The journal's entries.
        layers: The commands that count.
        running: The owners of those that may still be dropped.
        replayed_from: No replay goes back to a place before this one.
    """
    result = Needed({entry.sequence for entry in fold(entries).files}, {}, {})
    places = [place for place in outside_steps(entries) if place >= replayed_from]
    # A change is needless only if it is superseded by one that no future has without it.
    groups: dict[Owner | int, list[Layer]] = defaultdict(list)
    for layer in layers:
        groups[running.get(layer.sequence) or bisect(places, layer.sequence)].append(layer)
    for group in groups.values():
        folded = fold(entries, [replace(layer, unseen=()) for layer in group])
        for layer in group:
            result.changes[layer.sequence] = folded.changes.get(layer.sequence, [])
            result.superseded_by[layer.sequence] = folded.superseded_by.get(layer.sequence, set())
    return result


def without_idle_deletes(
    changes: Mapping[int, Sequence[Stored]], entries: Sequence[Entry], template: Collection[str]
) -> dict[int, Sequence[Stored]]:
    """Leaves out the deletes of paths that come from neither the template, a write nor an earlier command."""
    if outside_steps(entries):
        return dict(changes)  # a replay creates its files again
    made = {path for entry in entries if entry.kind == "write" for path in _with_parents(entry.path.encode())}
    result: dict[int, Sequence[Stored]] = {}
    for sequence in sorted(changes):
        result[sequence] = [
            one
            for one in changes[sequence]
            if one.kind != "delete" or one.path in made or one.path.decode(errors="replace") in template
        ]
        made.update(path for one in changes[sequence] if one.kind != "delete" for path in _with_parents(one.path))
    return result


def _with_parents(path: bytes) -> list[bytes]:
    return [path, *parents_of(path)]
