"""Implements `saveChanges` and `applyChanges`. An archive comes from another runner, so no link in it is followed."""

import contextlib
import os
import stat
import tempfile
from functools import partial
from typing import BinaryIO, Final

from rota.objects.store import CONTENT_TYPE
from rota.runners import ops
from rota.runners.agent.io.sessions.disk import NAME_BYTES
from rota.runners.agent.io.sessions.dispatch import Checkpoint, in_thread
from rota.runners.agent.io.sessions.file_ops import check_digest
from rota.runners.agent.io.sessions.files import failure_for, parent_of
from rota.runners.agent.io.sessions.transfers import OnBytes, Transfers
from rota.runners.agent.io.sessions.workspace_changes import CommandChanges, read_exactly
from rota.runners.agent.io.sessions.workspace_files import WorkspaceFiles
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.journal.changes import (
    ARCHIVE_BYTES_MAX,
    HEADER_BYTES_MAX,
    Change,
    read_header,
)

PART_BYTES: Final = 64 * 1024 * 1024
"""The most that one `saveChanges` copies to the disk and uploads."""


async def save_changes(
    args: ops.SaveChangesArgs, changes: CommandChanges, files: WorkspaceFiles, transfers: Transfers, on_bytes: OnBytes
) -> ops.SaveChangesResult:
    """Uploads what the latest command changed. Raises `OpFailure`."""
    omit = changes.output if args.omit_output else None
    size = await in_thread(partial(changes.archive_bytes, omit=omit))
    if size == 0:
        return ops.SaveChangesResult()
    # Only sparse files can exceed the quota, and no runner could restore them.
    bytes_max = files.quota.bytes_max
    if size > bytes_max:
        raise OpFailure(OpCode.OUTPUT_TOO_LARGE, f"The changes have {size:,} bytes, more than {bytes_max:,}.")
    start = args.offset
    end = min(size, start + min(args.max_bytes, PART_BYTES))
    if end <= start:
        raise OpFailure(OpCode.INVALID_ARGS, f"The archive has {size:,} bytes, so offset and maxBytes select none.")
    with tempfile.TemporaryFile(dir=files.folder) as part:
        await in_thread(partial(changes.pack, part, start=start, end=end))
        sent = await transfers.put(args.put_url, part, size=end - start, content_type=CONTENT_TYPE, on_bytes=on_bytes)
    return ops.SaveChangesResult(archive=sent, omitted=omit, total_bytes=size)


async def apply_changes(
    args: ops.ApplyChangesArgs, files: WorkspaceFiles, transfers: Transfers, on_bytes: OnBytes
) -> ops.ApplyChangesResult:
    """Downloads an archive and repeats its changes. Raises `OpFailure`."""
    bytes_max = max(ARCHIVE_BYTES_MAX, files.quota.bytes_max)
    too_large = OpFailure(OpCode.FILE_TOO_LARGE, f"The archive has more than {bytes_max:,} bytes.")
    with tempfile.TemporaryFile(dir=files.folder) as archive:

        def write(chunk: bytes) -> None:
            try:
                archive.write(chunk)
            except OSError as error:
                raise failure_for(".", error) from None

        got = await transfers.get(args.url, write, bytes_max=bytes_max, too_large=too_large, on_bytes=on_bytes)
        check_digest(got, args.sha256)
        return ops.ApplyChangesResult(restored=await in_thread(partial(_unpack, archive, got.bytes, files)))


def _unpack(archive: BinaryIO, size: int, files: WorkspaceFiles, checkpoint: Checkpoint) -> int:
    archive.seek(0)
    try:
        changes = read_header(archive.readline(HEADER_BYTES_MAX), size)
    except ValueError as error:
        raise OpFailure(OpCode.INVALID_ARGS, f"The archive is invalid: {error}.") from None
    files.quota.stale = True
    # Everything is removed first, so that a renamed file does not count twice towards the quota.
    for change in changes:
        checkpoint()
        status = files.status_of(name := os.fsdecode(change.path))
        if status and change.kind != "attributes" and not (change.kind == "dir" and stat.S_ISDIR(status.st_mode)):
            written = files.written.get(name)
            files.delete(name, checkpoint)
            if written is not None:
                files.written[name] = written
    # Folders come last, because the mode of one may forbid creating its files.
    folders = [change for change in reversed(changes) if change.kind == "dir"]
    for change in [*(change for change in changes if change.kind != "dir"), *folders]:
        checkpoint()
        if change.kind != "delete":
            files.quota.reserve(0 if change.kind == "attributes" else NAME_BYTES + change.size)
            try:
                _create(change, archive, files, checkpoint)
            except OSError as error:
                raise failure_for(os.fsdecode(change.path), error) from None
    return sum(change.kind == "file" for change in changes)


def _create(change: Change, archive: BinaryIO, files: WorkspaceFiles, checkpoint: Checkpoint) -> None:
    with parent_of(files.folder, os.fsdecode(change.path), made=[]) as (parent, last):
        match change.kind:
            case "file":
                with open(os.open(last, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent), "wb") as file:
                    file.writelines(read_exactly(archive, change.size, checkpoint))
            case "dir":
                with contextlib.suppress(FileExistsError):
                    os.mkdir(last, 0o700, dir_fd=parent)
            case "symlink":
                os.symlink(os.fsdecode(change.target), last, dir_fd=parent)
            case "fifo":
                os.mkfifo(last, 0o600, dir_fd=parent)
            case "hardlink":
                with parent_of(files.folder, os.fsdecode(change.target)) as (folder, first):
                    os.link(first, last, src_dir_fd=folder, dst_dir_fd=parent, follow_symlinks=False)
                return
            case _:
                pass
        if change.kind != "symlink":
            descriptor = os.open(last, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
            try:
                os.fchmod(descriptor, change.mode)
            finally:
                os.close(descriptor)
        if change.kind != "dir":
            os.utime(last, ns=(change.mtime_ns, change.mtime_ns), dir_fd=parent, follow_symlinks=False)
        if (owner := os.fstat(parent)).st_uid != os.geteuid():
            with contextlib.suppress(OSError):  # some file systems show one fixed owner
                os.chown(last, owner.st_uid, owner.st_gid, dir_fd=parent, follow_symlinks=False)
