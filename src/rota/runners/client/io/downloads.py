"""Downloads objects to the worker's disk, where ffprobe can read them and no runner can change them."""

import asyncio
import contextlib
import hashlib
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Final

from rota.errors import ObjectError
from rota.interfaces.sessions import Transferred
from rota.objects.store import ObjectStore

INLINE_BYTES: Final = 256 * 1024
"""Writing up to this much into the page cache takes less time than handing it to a thread."""


async def download(store: ObjectStore, key: str, path: Path | None, *, bytes_max: int) -> Transferred:
    """Returns an object's size and digest, and saves it if `path` is given. It stops as soon as it is too large."""
    digest, size = hashlib.sha256(), 0
    with on_disk(), contextlib.nullcontext() if path is None else path.open("wb") as file:
        async with contextlib.aclosing(store.read(key)) as chunks:
            async for chunk in chunks:
                size += len(chunk)
                if size > bytes_max:
                    break
                digest.update(chunk)
                if file is not None and size <= INLINE_BYTES:
                    file.write(chunk)
                elif file is not None:
                    await asyncio.to_thread(file.write, chunk)
    return Transferred(size, digest.hexdigest())


@contextlib.contextmanager
def on_disk() -> Iterator[None]:
    """Turns a failure of the worker's disk into an error that is no verdict on the runner."""
    try:
        yield
    except OSError as error:
        raise ObjectError(
            f"Cannot download the output for verification: {error.strerror}. Free some disk space."
        ) from None


@contextlib.asynccontextmanager
async def temporary_folder(parent: Path | None = None) -> AsyncIterator[Path]:
    """Provides a private folder, by default in the system's temporary folder."""
    try:
        folder = Path(tempfile.mkdtemp(prefix="rota-verify-", dir=parent))
    except OSError as error:
        raise ObjectError(f"Cannot create a folder to verify the output in: {error}. Check TMPDIR.") from None
    try:
        yield folder
    finally:
        await asyncio.shield(asyncio.to_thread(lambda: shutil.rmtree(folder, ignore_errors=True)))
