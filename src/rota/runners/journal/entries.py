"""The format of a journal entry, which the runner protocol defines."""

import re
from typing import Annotated, Final, Literal

import msgspec
from msgspec import UNSET, Meta, Struct, UnsetType

from rota.errors import JournalCorrupt
from rota.interfaces.command_owners import Owner
from rota.runners.failures import OpFailure
from rota.runners.journal.keys import JournalKeys
from rota.runners.workspaces.paths import workspace_path

ENTRY_BYTES_MAX: Final = 1024 * 1024
"""Far more than the longest path and key need, and room for the numbers of 100,000 commands."""
WHOLE_WORKSPACE: Final = "."
"""The path of the entries about commands. An engine that does not know them refuses them, and restores nothing."""
RENDER: Final = "render"
"""The name of the `render` op among commands."""

_DIGEST: Final = re.compile(r"[0-9a-fA-F]{64}")


class Manifest(Struct, frozen=True, rename="camel", omit_defaults=True):
    """What an entry says about the command whose changes its blob lists.

    Attributes:
        command: The command's first words.
        owner: Whose work it is.
        unknown: Why its changes are unknown, if they are. The blob is then empty.
        unseen: The commands of the finished steps that a replay had not reached when it ran this one.
        replaces: The command whose list this shorter one replaces. The fields above then keep their values.
        superseded_by: The commands that have made the omitted changes needless.
    """

    command: str
    owner: Owner | None = None
    unknown: str | None = None
    unseen: tuple[int, ...] = ()
    replaces: int | None = None
    superseded_by: tuple[int, ...] = ()


class Entry(Struct, frozen=True, rename="camel", kw_only=True):
    """One change to a workspace. `path` is in canonical form. A `delete` has no digest and no blob.

    A `write` of `WHOLE_WORKSPACE` has one of the further fields.

    Attributes:
        content: The blob holds one file or a pack of files, to which a later manifest refers.
        manifest: The blob lists a command's changes.
        drops: These commands no longer count. The blob is empty.
        command: The blob is the archive of this command's changes. New entries use `manifest` instead.
        unknown: With `command`, why the changes are unknown. The blob is empty.
    """

    sequence: int
    path: str
    kind: Literal["write", "delete"]
    sha256: str | None = None
    bytes: Annotated[int, Meta(ge=0)] | None = None
    blob_key: str | None = None
    recorded_at: str
    content: Literal["file", "pack"] | UnsetType = UNSET
    manifest: Manifest | UnsetType = UNSET
    drops: tuple[int, ...] | UnsetType = UNSET
    command: str | UnsetType = UNSET
    unknown: str | UnsetType = UNSET

    @property
    def is_one_file(self) -> bool:
        """Whether the blob is the content of a file, and nothing else."""
        return self.content == "file" or self.path != WHOLE_WORKSPACE


def read_entry(keys: JournalKeys, sequence: int, data: bytes) -> Entry:
    """Parses and validates the entry with this sequence number.

    Raises:
        JournalCorrupt: The entry is malformed, or refers to anything outside its workspace or its journal.
    """
    key = keys.entry(sequence)
    try:
        entry = msgspec.json.decode(data, type=Entry)
    except (ValueError, RecursionError) as error:
        raise corrupt(key, f"is not a valid entry ({error})") from None
    if entry.sequence != sequence:
        raise corrupt(key, f"has the sequence number {entry.sequence}")
    is_about_commands = entry.content or entry.manifest or entry.drops or entry.command
    try:
        path = WHOLE_WORKSPACE if is_about_commands and entry.kind == "write" else workspace_path(entry.path)
    except OpFailure as error:
        raise corrupt(key, f"has an invalid path ({str(error).rstrip('.')})") from None
    if entry.kind == "delete":
        return msgspec.structs.replace(entry, path=path)
    if entry.sha256 is None or not _DIGEST.fullmatch(entry.sha256) or entry.bytes is None:
        raise corrupt(key, "lacks a valid sha256 or size")
    if entry.blob_key != keys.blob(sequence):
        raise corrupt(key, "has a blobKey that is not its own")
    return msgspec.structs.replace(entry, path=path, sha256=entry.sha256.lower())


def incomplete(command: str, reason: str) -> JournalCorrupt:
    """Returns the error for a journal that lacks the changes of a command."""
    return JournalCorrupt(
        f"The workspace cannot be rebuilt, because its journal lacks what `{command}` changed. {reason} "
        "Retry the job with --restart, or use a new execution_id. Use such files in the block that creates them."
    )


def corrupt(key: str, problem: str) -> JournalCorrupt:
    """Returns the error for a damaged object of a journal. `problem` continues a sentence that starts with the key."""
    return JournalCorrupt(
        f"The workspace cannot be restored, because its journal is damaged: {key!r} {problem}. Restore that object, or "
        "start again with a new job or execution_id."
    )
