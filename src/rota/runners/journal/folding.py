"""Folds a journal into the state of its workspace: what differs from a fresh copy of the template."""

import stat
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from rota.runners.journal.changes import Stored, parents_of
from rota.runners.journal.entries import WHOLE_WORKSPACE, Entry


@dataclass(frozen=True, slots=True)
class Layer:
    """The changes of one command. `unseen` are earlier commands that it ran without, and that take effect after it."""

    sequence: int
    changes: Sequence[Stored]
    unseen: Sequence[int] = ()


@dataclass(frozen=True, slots=True)
class Folded:
    """A workspace's state. All deletes come first, and the order of the rest does not matter.

    Attributes:
        deleted: The paths that `delete` has removed. The template may have them.
        files: The last write of each path that still has it, in the journal's order.
        emptied: Deleted paths whose folder a write may have created, and in which no file remains.
        changes: For each command, its changes that still have an effect.
        superseded_by: For each command, the later ones that have undone some of its changes.
    """

    deleted: tuple[str, ...]
    files: tuple[Entry, ...]
    emptied: tuple[str, ...] = ()
    changes: Mapping[int, Sequence[Stored]] = field(default_factory=dict)
    superseded_by: Mapping[int, set[int]] = field(default_factory=dict)


def fold(entries: Sequence[Entry], layers: Iterable[Layer] = ()) -> Folded:
    """Applies the rules: the last change of a path wins, and all but a folder's removes everything beneath the path.

    Some engines do not journal commands. A later write shows that one removed files: the path is then no folder, and
    its parents are no files.
    """
    events: list[Entry | Layer] = [entry for entry in entries if entry.path != WHOLE_WORKSPACE]
    ordered: list[Entry | Layer] = []
    for event in sorted([*events, *layers], key=lambda event: event.sequence):
        later = list(_Fold(ordered).repeated(event.unseen)) if isinstance(event, Layer) and event.unseen else []
        ordered += [event, *later]
    return _Fold(ordered).result()


class _Fold:
    """Reads changes from the last to the first, so that it never has to take one back."""

    def __init__(self, events: Sequence[Entry | Layer]) -> None:
        self._closed: dict[bytes, int | None] = {}
        """The paths at and beneath which nothing earlier counts, each with the command that is the reason."""
        self._written: set[bytes] = set()
        self._overwritten: set[bytes] = set()
        """The paths that a write has closed, and those of them whose earlier state is still to be found."""
        self._folders: set[bytes] = {b""}
        self._modes: dict[bytes, int] = {}
        """The folders that a command has created or changed, each with the last such command."""
        self._deleted: list[str] = []
        self._files: list[Entry] = []
        self._emptied: dict[bytes, bytes] = {}
        self._changes: dict[int, list[Stored]] = defaultdict(list)
        self._superseded_by: dict[int, set[int]] = defaultdict(set)
        for event in reversed(events):
            if isinstance(event, Layer):
                self._add_layer(event)
            else:
                self._add_entry(event)

    def _add_entry(self, entry: Entry) -> None:
        path = entry.path.encode()
        if (gone := self._outermost_closed(path)) is not None:
            if entry.kind == "write":
                self._emptied[_parent(gone)] = gone
            elif gone == path and self._is_overwritten(path):
                self._deleted.append(entry.path)
            return
        if entry.kind == "delete":
            self._deleted.append(entry.path)
        elif path not in self._folders:
            self._files.append(entry)
            self._written.add(path)
            self._overwritten.add(path)
            self._folders.update(parents_of(path))
        self._closed[path] = None

    def _add_layer(self, layer: Layer) -> None:
        kept, closed = self._changes[layer.sequence], dict[bytes, int | None]()
        gone_above: dict[bytes, bytes | None] = {}
        for change in layer.changes:
            path, parent = change.path, _parent(change.path)
            if parent not in gone_above:
                gone_above[parent] = self._outermost_closed(parent)
            gone = gone_above[parent] or (path if path in self._closed else None)
            if gone == path and self._is_overwritten(path):
                # A write keeps a file executable.
                is_program = change.kind in ("file", "hardlink") and change.mode & stat.S_IXUSR
                kept.append(Stored(path, "file", stat.S_IRWXU) if is_program else Stored(path, "delete"))
                continue
            if gone is not None or (change.kind == "dir" and path in self._modes):
                if (by := self._modes[path] if gone is None else self._closed[gone]) is not None:
                    self._superseded_by[layer.sequence].add(by)
                continue
            if change.kind == "dir":
                self._modes[path] = layer.sequence
                self._folders.add(path)
            else:
                closed[path] = layer.sequence
            # A file that has become a folder has still removed what the template had there.
            kept.append(Stored(path, "delete") if change.kind != "dir" and path in self._folders else change)
            if change.kind != "delete" and parent not in self._folders:
                self._folders.update(parents_of(path))
        self._closed.update(closed)

    def _is_overwritten(self, path: bytes) -> bool:
        """Returns whether the caller has found the last change before the writes of a path."""
        found = path in self._overwritten
        self._overwritten.discard(path)
        return found

    def _outermost_closed(self, path: bytes) -> bytes | None:
        return next((name for name in reversed([path, *parents_of(path)]) if name in self._closed), None)

    def repeated(self, commands: Iterable[int]) -> Iterator[Layer]:
        """Yields the changes of these commands that can be made once more without altering the state."""
        replaced = self._folders | self._written
        for sequence in sorted(commands):
            changes = self._changes.get(sequence, ())
            yield Layer(sequence, [one for one in changes if one.kind == "dir" or one.path not in replaced])

    def result(self) -> Folded:
        """Returns the state."""
        deleted = {path.encode() for path in self._deleted}
        return Folded(
            tuple(sorted(path for path in self._deleted if deleted.isdisjoint(parents_of(path.encode())))),
            tuple(reversed(self._files)),
            tuple(sorted(path.decode() for folder, path in self._emptied.items() if folder not in self._folders)),
            {sequence: changes for sequence, changes in self._changes.items() if changes},
            self._superseded_by,
        )


def obstacles(files: Iterable[str], paths: Iterable[bytes], kinds: Mapping[str, str]) -> list[str]:
    """Returns the paths of a template that are in the way, because a command that does not count had replaced them.

    Args:
        files: The files that `hydrate` restores.
        paths: All paths to restore.
        kinds: The kind of each path in the workspace, as in `WorkspaceEntry`.
    """
    folders = {parent.decode(errors="replace") for path in paths for parent in parents_of(path)}
    found = {folder for folder in folders if kinds.get(folder, "directory") != "directory"}
    return sorted(found | {file for file in files if kinds.get(file, "file") != "file"})


def _parent(path: bytes) -> bytes:
    return path.rpartition(b"/")[0]
