"""The ops on files that media sessions and workspaces have in common."""

import asyncio
import os
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Final

from rota.io.tree import walk
from rota.runners import ops
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.agent.io.sessions.dispatch import Checkpoint
from rota.runners.agent.io.sessions.files import failure_for, open_to_read, parent_of, spelling_in
from rota.runners.agent.io.sessions.hard_links import HardLinks
from rota.runners.agent.io.sessions.transfers import OnBytes, Transfers
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.inline import CONTENT_BYTES_MAX, encoded_file, json_bytes

ENTRY_JSON_BYTES: Final = len('{"path":,"kind":"","bytes":},')
_KINDS: Final = {stat.S_IFREG: "file", stat.S_IFDIR: "dir", stat.S_IFLNK: "symlink"}


def read_file(folder: Path, args: ops.ReadArgs, links: HardLinks | None = None) -> ops.ReadResult:
    """Returns a whole file. This blocks. Raises `OpFailure` (`invalid_path`, `file_too_large`)."""
    with open_to_read(folder, args.path, links) as file:
        content = bytearray()
        # Read to the end instead of trusting the file's size, so that a growing file is never returned truncated.
        while chunk := file.read(args.max_bytes + 1 - len(content)):
            content += chunk
            if len(content) > args.max_bytes:
                raise OpFailure(
                    OpCode.FILE_TOO_LARGE,
                    f"{args.path[:200]!r} has more than {args.max_bytes:,} bytes: publish it, and read the object.",
                )
    text, encoding = encoded_file(bytes(content))
    return ops.ReadResult(content=text, encoding=encoding, bytes=len(content))


def list_files(
    root: Path, name: str | None, depth: int | None, checkpoint: Checkpoint, *, resolve: Callable[[str], str] = str
) -> ops.ListFilesResult:
    """Lists a folder. This blocks. Raises `OpFailure` (`invalid_args`, `invalid_path`, `output_too_large`).

    Args:
        root: The session's folder.
        name: The canonical path of the folder to list, or `None` for `root`.
        depth: The number of levels to list. `None` lists all.
        checkpoint: Stops the listing.
        resolve: Returns where a path leads, in a session whose symbolic links are followed.
    """
    if depth == 0:
        raise OpFailure(OpCode.INVALID_ARGS, "Invalid depth 0: use 1 or more, or omit it for all levels.")
    entries, room = [], CONTENT_BYTES_MAX
    inside = f"{spelling_in(root, resolve(name))}/." if name else "."
    try:
        with parent_of(root, inside) as (folder, _):
            for entry in walk(folder, depth=depth):
                checkpoint()
                path = os.fsencode(f"{name}/{entry.path}" if name else entry.path).decode(errors="replace")
                kind = _KINDS.get(stat.S_IFMT(entry.status.st_mode), "other")
                size = entry.status.st_size if kind == "file" else 0
                room -= ENTRY_JSON_BYTES + json_bytes(path) + len(kind) + len(str(size))
                if room < 0 or len(path) > ops.PATH_CHARACTERS_MAX:
                    problem = "more than 4 MiB" if room < 0 else f"a path of over {ops.PATH_CHARACTERS_MAX} characters"
                    raise OpFailure(
                        OpCode.OUTPUT_TOO_LARGE, f"The listing has {problem}. List a subfolder, or use a smaller depth."
                    )
                entries.append(ops.Entry(path=path, kind=kind, bytes=size))
    except OSError as error:
        raise failure_for(name or ".", error) from None
    return ops.ListFilesResult(entries=tuple(sorted(entries, key=lambda entry: entry.path)))


async def publish_file(
    folder: Path,
    args: ops.PublishArgs,
    *,
    transfers: Transfers,
    output_bytes_max: int,
    on_bytes: OnBytes,
    links: HardLinks | None = None,
) -> ops.TransferResult:
    """Uploads a file. Raises `OpFailure` (`invalid_path`, `output_too_large`, `publish_failed`)."""
    with await asyncio.to_thread(open_to_read, folder, args.path, links) as file:
        size = os.fstat(file.fileno()).st_size
        bytes_max = min(args.max_bytes, output_bytes_max)
        if size > bytes_max:
            raise OpFailure(
                OpCode.OUTPUT_TOO_LARGE, f"The file has {size:,} bytes, but at most {bytes_max:,} may be published."
            )
        return await transfers.put(args.put_url, file, size=size, content_type=args.content_type, on_bytes=on_bytes)


def check_digest(transferred: ops.TransferResult, sha256: str | None) -> None:
    """Raises `OpFailure` (`stage_failed`) if a download does not have the digest that is known for it."""
    if sha256 is not None and sha256.lower() != transferred.sha256:
        raise OpFailure(
            OpCode.STAGE_FAILED, "The downloaded object does not have the expected SHA-256.", retryable=True
        )


def object_too_large(args: ops.StageArgs) -> OpFailure:
    """Returns the failure of a `stage` whose object exceeds its `maxBytes`."""
    return OpFailure(OpCode.FILE_TOO_LARGE, f"The object has more than {args.max_bytes:,} bytes.")


def byte_progress(progress: OnProgress) -> OnBytes:
    """Returns a callback that reports the bytes of a transfer as the op's progress."""

    def on_bytes(count: int, total: int | None) -> None:
        progress(count / total if total else None, f"{count:,} bytes")

    return on_bytes
