"""Keeps the outputs of local sessions in private files, in place of the object store's `runner-staging/` keys.

An output is a copy, so the session's later commands cannot change it while it is verified, stored or read.
"""

import asyncio
import contextlib
import shutil
import tempfile
from collections.abc import AsyncGenerator, AsyncIterable, Callable
from dataclasses import dataclass
from pathlib import Path

from rota.errors import ObjectError, ObjectNotFound
from rota.objects.io.chunks import chunks_of
from rota.objects.store import CHUNK_BYTES, Head


@dataclass(frozen=True, slots=True)
class Output:
    """A complete output. Its file is alone in its folder, which is all that ffprobe may read."""

    path: Path
    head: Head


class Outputs:
    """The outputs of one engine, by their staging keys.

    Args:
        folder: Returns the folder for the files.
    """

    def __init__(self, folder: Callable[[], Path]) -> None:
        self._folder = folder
        self._outputs: dict[str, Output] = {}

    def head(self, key: str) -> Head | None:
        """Returns an output's size and content type, or None if it does not exist."""
        return self._outputs[key].head if key in self._outputs else None

    def get(self, key: str) -> Output:
        """Returns an output, or raises `ObjectNotFound`."""
        if key not in self._outputs:
            raise ObjectNotFound(f"There is no object {key!r}.")
        return self._outputs[key]

    async def write(
        self,
        key: str,
        content: bytes | AsyncIterable[bytes],
        content_type: str,
        on_bytes: Callable[[int], object] | None,
    ) -> Head:
        """Stores an output. Raises `OSError` if the disk is full, and then leaves nothing behind."""
        path, size = Path(tempfile.mkdtemp(prefix="output-", dir=self._folder())) / "output", 0
        try:
            with path.open("wb") as file:
                async for chunk in chunks_of(content):
                    size += await asyncio.to_thread(file.write, chunk)
                    if on_bytes is not None:
                        on_bytes(size)
        except BaseException:
            shutil.rmtree(path.parent, ignore_errors=True)
            raise
        self._outputs[key] = Output(path, Head(size, path.parent.name, content_type))
        return self._outputs[key].head

    def rename(self, key: str, name: str) -> Path:
        """Gives an output's file another name, and returns its path."""
        output = self.get(key)
        self._outputs[key] = Output(output.path.rename(output.path.with_name(name)), output.head)
        return self._outputs[key].path

    async def read(self, key: str) -> AsyncGenerator[bytes]:
        """Yields an output's content. Raises `ObjectError` if it cannot be read."""
        try:
            with self.get(key).path.open("rb") as file:
                while chunk := await asyncio.to_thread(file.read, CHUNK_BYTES):
                    yield chunk
        except OSError as error:
            raise ObjectError(f"The session's output cannot be read: {error.strerror}.") from None

    async def delete(self, key: str) -> None:
        """Deletes an output. A missing one is not an error."""
        with contextlib.suppress(KeyError):
            await asyncio.to_thread(shutil.rmtree, self._outputs.pop(key).path.parent, ignore_errors=True)

    async def delete_below(self, prefix: str) -> None:
        """Deletes the outputs whose keys start with `prefix`."""
        for key in [key for key in self._outputs if key.startswith(prefix)]:
            await self.delete(key)
