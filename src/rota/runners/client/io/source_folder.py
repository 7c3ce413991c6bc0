"""Lists and reads the local folder that `Workspace.write_folder` copies."""

import asyncio
import fnmatch
from collections.abc import AsyncGenerator, Iterator, Sequence
from pathlib import Path

from rota.objects.store import CHUNK_BYTES
from rota.runners.client.workspace_ops import canonical
from rota.runners.workspaces.paths import names_root


def files_to_copy(path: str, source: Path, exclude: Sequence[str]) -> dict[str, Path]:
    """Returns the files below `source` by their paths in the workspace. This blocks. Raises like `write_folder`."""
    if isinstance(exclude, str):
        raise TypeError(f"exclude must be a list of patterns, such as [{exclude[:80]!r}].")
    into = "." if isinstance(path, str) and names_root(path) else canonical(path)
    return {canonical(f"{into}/{name}"): file for name, file in _walk([source.resolve()], "", exclude)}


def _walk(folders: Sequence[Path], prefix: str, exclude: Sequence[str]) -> Iterator[tuple[str, Path]]:
    """Lists the last of `folders`, which are the real paths of the folders on the way from the source to it."""
    for entry in sorted(folders[-1].iterdir()):
        name = prefix + entry.name
        if any(fnmatch.fnmatchcase(text, pattern.rstrip("/")) for pattern in exclude for text in (name, entry.name)):
            continue
        if not (entry.is_file() or entry.is_dir()):
            raise _refused(entry, "it is neither a file nor a folder")
        if not (real := entry.resolve()).is_relative_to(folders[0]):
            raise _refused(entry, "it is a link that leads out of the folder")
        if real in folders:
            raise _refused(entry, "it is a link to a folder that contains it")
        if real.is_dir():
            yield from _walk([*folders, real], f"{name}/", exclude)
        else:
            yield name, real


def _refused(entry: Path, reason: str) -> ValueError:
    return ValueError(f"Cannot copy {entry} into the workspace: {reason}. Remove it, or add it to exclude.")


async def read_chunks(file: Path) -> AsyncGenerator[bytes]:
    """Yields the content of a file."""
    with await asyncio.to_thread(file.open, "rb") as opened:
        while chunk := await asyncio.to_thread(opened.read, CHUNK_BYTES):
            yield chunk
