"""The local ends of a transfer: the sources of `put`, and the destinations of `get`."""

import asyncio
import contextlib
import io
import os
import secrets
import stat
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO, BinaryIO, Literal

from rota.errors import ObjectError
from rota.io.native import file_access
from rota.objects.io.chunks import chunks_of
from rota.objects.store import CHUNK_BYTES

type Source = bytes | str | os.PathLike[str] | IO[bytes] | AsyncIterable[bytes] | Iterable[bytes]
type Destination = str | os.PathLike[str] | IO[bytes]


@dataclass(frozen=True, slots=True)
class OpenSource:
    """The content to upload, and its size if that is known in advance."""

    chunks: AsyncIterable[bytes]
    size_bytes: int | None = None


async def open_in_thread(path: Path, mode: Literal["rb", "xb"]) -> BinaryIO:
    """Opens a file. If the caller is cancelled meanwhile, it is closed again, and deleted if it is new."""

    def undo(done: asyncio.Future[BinaryIO]) -> None:
        if not done.cancelled() and done.exception() is None:
            done.result().close()
            if mode == "xb":
                path.unlink(missing_ok=True)

    opening: asyncio.Future[BinaryIO] = asyncio.get_running_loop().run_in_executor(None, lambda: path.open(mode))
    try:
        return await asyncio.shield(opening)
    except asyncio.CancelledError:
        opening.add_done_callback(undo)
        raise


@contextlib.asynccontextmanager
async def open_source(source: Source) -> AsyncIterator[OpenSource]:
    """Opens a source. A file that the caller opened is read from its position, and stays open.

    Raises:
        ObjectError: The file cannot be read, or its size changes while it is read.
        TypeError: The source does not provide bytes.
    """
    if isinstance(source, bytes | bytearray | memoryview):
        content = bytes(source)
        yield OpenSource(chunks_of(content), len(content))
    elif isinstance(source, str | os.PathLike):
        with _as_object_error("read", source):
            file = await open_in_thread(Path(source), "rb")
        with file:
            yield _file_source(file, source)
    elif isinstance(source, AsyncIterable):
        yield OpenSource(_checked(chunk) async for chunk in source)
    elif hasattr(source, "read"):
        yield _file_source(source, getattr(source, "name", "the file"))  # type: ignore[arg-type]
    elif isinstance(source, Iterable):
        yield OpenSource(_iterate(iter(source)))
    else:
        raise TypeError(f"Cannot upload a {type(source).__name__}. Give bytes, a path, a binary file or an iterable.")


@contextlib.asynccontextmanager
async def open_destination(destination: Destination) -> AsyncIterator[Callable[[bytes], Awaitable[None]]]:
    """Yields a function that writes a chunk. A regular file at a path is replaced only if the block succeeds.

    Raises:
        ObjectError: The path cannot be written.
    """
    if not isinstance(destination, str | os.PathLike):
        yield lambda chunk: asyncio.to_thread(_write_all, destination, chunk)
        await asyncio.to_thread(getattr(destination, "flush", lambda: None))
        return
    with _as_object_error("write", destination):
        file, final = await asyncio.to_thread(_create, Path(destination))

    async def write(chunk: bytes) -> None:
        with _as_object_error("write", destination):
            await asyncio.to_thread(_write_all, file, chunk)

    try:
        with file:
            yield write
            if final is not None:
                with _as_object_error("write", destination):
                    await asyncio.to_thread(os.fsync, file.fileno())
                    file.close()  # Windows does not rename an open file.
                    os.replace(file.name, final)
    finally:
        if final is not None:
            with contextlib.suppress(OSError):
                os.unlink(file.name)


def _create(path: Path) -> tuple[IO[bytes], Path | None]:
    """Opens a temporary file and returns it with the path to rename it to. A device or a pipe is opened itself."""
    if path.exists() and not path.is_file():
        return path.open("wb", buffering=0), None
    final = Path(os.path.realpath(path))
    file = final.with_name(f".rota-{secrets.token_hex(8)}.part").open("xb", buffering=0)
    file_access.copy_access(final, file.fileno())
    return file, final


def _write_all(file: IO[bytes], chunk: bytes) -> None:
    # An unbuffered file may take only a part.
    while (count := file.write(chunk)) is not None and isinstance(file, io.RawIOBase) and count < len(chunk):
        chunk = chunk[count:]


def _file_source(file: IO[bytes], name: object) -> OpenSource:
    size = _bytes_left(file)

    async def chunks() -> AsyncGenerator[bytes]:
        count = 0
        with _as_object_error("read", name):
            while chunk := _checked(await asyncio.to_thread(file.read, CHUNK_BYTES)):
                count += len(chunk)
                yield chunk
        if size is not None and count != size:
            raise ObjectError(f"The size of {str(name)!r} changed while it was read. Upload it once it is complete.")

    return OpenSource(chunks(), size)


def _bytes_left(file: IO[bytes]) -> int | None:
    if isinstance(file, io.BytesIO):
        return max(0, file.getbuffer().nbytes - file.tell())
    # Wrappers such as GzipFile have the descriptor of a file whose size is not theirs.
    if not isinstance(getattr(file, "raw", file), io.FileIO):
        return None
    status = os.fstat(file.fileno())
    return max(0, status.st_size - file.tell()) if stat.S_ISREG(status.st_mode) and status.st_size else None


async def _iterate(chunks: Iterator[bytes]) -> AsyncGenerator[bytes]:
    while batch := await asyncio.to_thread(_take, chunks):
        yield batch


def _take(chunks: Iterator[bytes]) -> bytes:
    """Joins small chunks, so that each does not cost a switch of threads."""
    batch = bytearray()
    for chunk in chunks:
        batch += _checked(chunk)
        if len(batch) >= CHUNK_BYTES:
            break
    return bytes(batch)


def _checked(chunk: object) -> bytes:
    if not isinstance(chunk, bytes | bytearray | memoryview):
        raise TypeError(f"An object consists of bytes, not of {type(chunk).__name__}. Open a file in the mode 'rb'.")
    return bytes(chunk)


@contextlib.contextmanager
def _as_object_error(verb: str, name: object) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ObjectError(f"Cannot {verb} {str(name)[:200]!r}: {error.strerror or error}.") from error
