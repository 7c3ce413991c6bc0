"""The formats of a command's changes: the archive, and the manifest. See docs/protocol/workspace-changes.md."""

from collections.abc import Iterable, Iterator
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

ARCHIVE_BYTES_MAX: Final = 256 * 1024 * 1024
HEADER_BYTES_MAX: Final = 8 * 1024 * 1024
"""The limits of an archive in one piece, as `applyChanges` takes it and a journal stores it."""
PARTED_ARCHIVE_BYTES_MAX: Final = 1024**4
PARTED_HEADER_BYTES_MAX: Final = 128 * 1024 * 1024
"""The limits of one that `saveChanges` uploads in parts. The header has room for all paths that a runner compares."""
PATH_BYTES_MAX: Final = 4096

Kind = Literal["delete", "dir", "file", "symlink", "hardlink", "fifo", "attributes"]
Name = Annotated[bytes, Meta(max_length=PATH_BYTES_MAX)]


class Change(Struct, frozen=True, rename="camel", omit_defaults=True):
    """The new state of one path. Names are bytes, because a command can create any name."""

    path: Name
    kind: Kind
    mode: Annotated[int, Meta(ge=0, le=0o777)] = 0
    mtime_ns: Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)] = 0
    size: Annotated[int, Meta(ge=0)] = 0
    target: Name = b""


class Stored(Change, frozen=True):
    """A change in a manifest. A file's content is `size` bytes at `offset` in the blob with the number `blob`.

    A hard link has these too, because it may outlast its target. An empty file has no blob.
    """

    blob: Annotated[int, Meta(ge=0)] | None = None
    offset: Annotated[int, Meta(ge=0)] = 0


def header_of(changes: Iterable[Change]) -> bytes:
    """Returns the first line of an archive."""
    plain = [
        Change(one.path, one.kind, one.mode, one.mtime_ns, one.size if one.kind == "file" else 0, one.target)
        for one in changes
    ]
    return msgspec.json.encode(plain) + b"\n"


def located(changes: Iterable[Change], blob: int, offset: int) -> list[Stored]:
    """Returns the changes of an archive with the places of their content, the first of which is at `offset`."""
    found: dict[bytes, Stored] = {}
    for one in changes:
        size, at = (found[one.target].size, found[one.target].offset) if one.kind == "hardlink" else (one.size, offset)
        place = (blob, at) if size else (None, 0)
        found[one.path] = Stored(one.path, one.kind, one.mode, one.mtime_ns, size, one.target, *place)
        offset += one.size
    return list(found.values())


def link_groups(changes: Iterable[Stored]) -> list[list[Stored]]:
    """Groups some changes of one command by their file. The first of a group is the file, and the others link to it."""
    groups: dict[object, list[Stored]] = {}
    for one in sorted(changes, key=lambda change: change.path):
        is_link = one.kind == "hardlink"
        key = (one.target if is_link else one.path, one.kind == "file" or is_link, one.blob, one.mode, one.mtime_ns)
        if (group := groups.get(key)) is not None:
            group.append(replace(one, target=group[0].path))
        else:
            groups[key] = [replace(one, kind="file", target=b"") if is_link else one]
    return list(groups.values())


def read_header(line: bytes, archive_bytes: int | None) -> list[Change]:
    """Parses an untrusted archive's first line, with its size if known. Raises `ValueError` if it is invalid."""
    if not line.endswith(b"\n"):
        raise ValueError("the header is incomplete or too long")
    try:
        changes = msgspec.json.decode(line, type=list[Change])
    except RecursionError:
        raise ValueError("the header is nested too deeply") from None
    previous, files, leaves = b"", set[bytes](), set[bytes]()
    for change in changes:
        if b"\0" in change.path + change.target or not {b"", b".", b".."}.isdisjoint(change.path.split(b"/")):
            raise ValueError(f"the path {change.path[:200]!r} is invalid")
        if change.path <= previous:
            raise ValueError("the paths are not in ascending order")
        if not leaves.isdisjoint(parents_of(change.path)):
            raise ValueError(f"the path {change.path[:200]!r} is beneath a file or a symbolic link")
        if change.kind not in ("dir", "delete"):
            leaves.add(change.path)
        if change.kind == "file":
            files.add(change.path)
        elif change.size or (change.kind == "hardlink" and change.target not in files):
            raise ValueError(f"the change of {change.path[:200]!r} is invalid")
        previous = change.path
    if archive_bytes not in (None, len(line) + sum(change.size for change in changes)):
        raise ValueError("the sizes of the files do not add up")
    return changes


def parents_of(path: bytes) -> Iterator[bytes]:
    """Yields the folders above a path, from the innermost."""
    while path := path.rpartition(b"/")[0]:
        yield path
