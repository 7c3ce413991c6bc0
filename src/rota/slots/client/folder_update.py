"""Decides what a new result changes in an output folder. Pure.

Each file of a result belongs to the service and the output that wrote it. A new result replaces the files of the same
owner, except for the call's inputs. It also replaces a result of which it is a new version. Everything else stays.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate

from msgspec import Struct


class Owner(Struct, frozen=True):
    """The output `name` of a service. `service` is None if the folder does not record it."""

    service: str | None
    name: str


@dataclass(frozen=True, slots=True)
class Results:
    """What calls have put into a folder.

    Attributes:
        owners: The owner of each file, by its path.
        callers_folders: The subfolders that hold such files, but that the caller has created.
    """

    owners: Mapping[str, Owner] = field(default_factory=dict)
    callers_folders: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Listing:
    """The paths that exist in a folder. A link counts as a file."""

    files: Collection[str]
    folders: Collection[str]


@dataclass(frozen=True, slots=True)
class Update:
    """The changes to a folder.

    Attributes:
        remove: The files and folders to remove, each folder after its content.
        add: The new files and folders to move in, each folder with its content.
        results: The results in the folder afterwards.
    """

    remove: list[str]
    add: list[str]
    results: Results


def plan_update(
    earlier: Results, listing: Listing, *, owner: Owner, files: Sequence[str], inputs: Collection[str]
) -> Update:
    """Plans the arrival of `files`, from a call that has read the folder's files `inputs`.

    Raises:
        ValueError: A new file needs a name that belongs to another owner or to the caller.
    """
    owners = _with_known_service(earlier.owners, owner=owner, files=files, inputs=inputs)
    owners = _with_new_versions(owners, owner=owner, files=files)
    new_files = set(files)
    new_folders = folders_of(files)
    own = {path for path in listing.files if owners.get(path) == owner}
    stale = {path for path in own if path in new_files or path not in inputs}
    kept_files = set(listing.files) - stale

    created = folders_of(owners) - earlier.callers_folders
    callers_folders = set(listing.folders) - created
    kept_folders = callers_folders | folders_of(kept_files | callers_folders)
    kept_folders |= new_folders.intersection(listing.folders)

    taken = (kept_files & (new_files | new_folders)) | (kept_folders & new_files)
    if taken:
        raise ValueError(_conflict(min(taken), owners))

    remove = stale | (set(listing.folders) - kept_folders)
    add = [path for path in new_files | new_folders if path not in kept_folders and _is_in(path, kept_folders)]
    owners = {path: one for path, one in owners.items() if path in kept_files} | dict.fromkeys(files, owner)
    results = Results(owners, frozenset(callers_folders & folders_of(owners)))
    return Update(sorted(remove, reverse=True), sorted(add), results)


def folders_of(paths: Iterable[str]) -> set[str]:
    """Returns the folders that lead to some paths: `a` and `a/b` for `a/b/c`."""
    return {folder for path in paths for folder in accumulate(path.split("/")[:-1], "{}/{}".format)}


def _is_in(path: str, folders: Collection[str]) -> bool:
    """Returns whether a path is at the top, or directly in one of the folders."""
    parent = path.rpartition("/")[0]
    return not parent or parent in folders


def _with_known_service(
    owners: Mapping[str, Owner], *, owner: Owner, files: Sequence[str], inputs: Collection[str]
) -> dict[str, Owner]:
    """Assigns the files of an unknown service to `owner`, if the call appears to repeat the one that wrote them."""
    unknown = Owner(None, owner.name)
    paths = {path for path, one in owners.items() if one == unknown}
    writes_them = not paths.isdisjoint(files)
    reads_them = not paths.isdisjoint(inputs)
    is_only_result = len(paths) == len(owners)
    if writes_them or (is_only_result and not reads_them):
        return {**owners, **dict.fromkeys(paths, owner)}
    return dict(owners)


def _with_new_versions(owners: Mapping[str, Owner], *, owner: Owner, files: Sequence[str]) -> dict[str, Owner]:
    """Assigns another service's result to `owner` if it returns all its files, as an edit in place does."""
    incomplete = {owners[path] for path in owners.keys() - files}
    replaced = {other for other in owners.values() if other.name == owner.name} - incomplete
    return {path: owner if other in replaced else other for path, other in owners.items()}


def _conflict(path: str, owners: Mapping[str, Owner]) -> str:
    owner = owners.get(path)
    if owner is None:
        origin = "is not part of its earlier result"
    else:
        origin = f"came from the output '{owner.name}' of {owner.service or 'another service'}"
    return f"File exists: it would replace {path!r}, which {origin}. Use another folder or other file names"
