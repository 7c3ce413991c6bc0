"""An object store in a local folder, so that development needs no S3 server.

Each object is one file. It is written under a temporary name, flushed to disk and renamed, so readers never see a
partial object and interrupted uploads leave nothing behind.

Key segments are percent-encoded. Folder names end in `+`, which an encoded name never contains, so `a` and `a/b` can
both be objects. A segment that is too long for one file name is split, and its leading pieces become folders that end
in `++`.

`rota.objects.io.folder_server` serves the URLs that this store signs.
"""

import asyncio
import contextlib
import functools
import itertools
import mimetypes
import os
import secrets
import time
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO, Final
from urllib.parse import quote, unquote

from rota.errors import ObjectError, ObjectExists, ObjectNotFound, SettingsError
from rota.io.native import files
from rota.objects.io.chunks import chunks_of
from rota.objects.io.files import open_in_thread
from rota.objects.keys import STAGING, VERIFYING, check_key
from rota.objects.signing import Grant, signed_url
from rota.objects.store import (
    ABANDONED_AFTER_S,
    CHUNK_BYTES,
    CONTENT_TYPE,
    GET_S,
    PUT_S,
    Head,
    ObjectInfo,
    check_content_type,
    check_expires_s,
)

SECRET_BYTES: Final = 32

NAME_MAX: Final = 240
"""Most file systems allow 255 bytes per name; this leaves room for suffixes. One encoded character can take 12."""
MOVE_TRIES: Final = 10
"""How often a write creates its folder. Each further try needs another deletion within microseconds."""
TYPE_SUFFIX: Final = "+type"
"""The suffix of the file that stores an object's content type."""


class FolderStore:
    """Implements `ObjectStore` on a local folder.

    Args:
        folder: The folder, created if missing. Other users must not be able to write to it.
        base_url: The URL at which runners reach `folder_server`, such as `https://media.example.org/objects`.
            Without it, the store cannot sign URLs.
        secret: The key that signs URLs. By default, a key stored in the folder is shared by all processes that use it.
        clock: Returns the Unix time in seconds.

    Raises:
        ObjectError: The folder cannot be used.
    """

    def __init__(
        self, folder: Path, *, base_url: str | None, secret: bytes | None = None, clock: Callable[[], float] = time.time
    ) -> None:
        root = files.unlimited_path(folder)  # A key may be long, end with a dot, or be the name of a device.
        self._objects = root / "objects"
        self._incoming = root / "incoming"
        try:
            for path in (folder, self._objects, self._incoming):
                path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self.secret: Final = secret if secret is not None else _load_or_create_secret(root / "secret")
        except OSError as error:
            raise ObjectError(f"The object store's folder {str(folder)!r} cannot be used: {error.strerror}.") from None
        for path in (self._incoming, *(self._objects / f"{name}+" for name in (STAGING, VERIFYING))):
            _remove_abandoned(path, clock())
        self._base_url = base_url
        self.clock: Final = clock

    async def mint_get(self, key: str, *, expires_s: int = GET_S) -> str:
        """See `ObjectStore`."""
        return self._sign_url("GET", key, expires_s, "")

    async def mint_put(
        self, key: str, *, content_type: str = CONTENT_TYPE, content_md5: str | None = None, expires_s: int = PUT_S
    ) -> str:
        """See `ObjectStore`."""
        return self._sign_url("PUT", key, expires_s, check_content_type(content_type))

    async def head(self, key: str) -> Head | None:
        """See `ObjectStore`."""
        path = self._path(key)
        return await _in_thread(lambda: _head(path))

    async def keys(self, prefix: str) -> AsyncIterator[str]:
        """See `ObjectStore`."""
        async for found in self.scan(prefix):
            yield found.key

    async def scan(self, prefix: str) -> AsyncGenerator[ObjectInfo]:
        """See `ObjectStore`."""
        for found in await _in_thread(lambda: self._list(prefix)):
            yield found

    async def copy(self, source: str, target: str) -> None:
        """See `ObjectStore`."""
        content_type = await _in_thread(lambda: _content_type_of(self._path(source)))
        async with contextlib.aclosing(self.read(source)) as chunks:
            await self.write(target, chunks, content_type=content_type)

    async def delete(self, key: str) -> None:
        """See `ObjectStore`."""
        path = self._path(key)

        def remove_files() -> None:
            path.unlink(missing_ok=True)
            _type_path(path).unlink(missing_ok=True)
            # Journals and uploads have a folder for each job, and these would pile up.
            if path.parent != self._objects:
                with contextlib.suppress(OSError):
                    path.parent.rmdir()

        await _in_thread(remove_files)

    async def read(self, key: str) -> AsyncGenerator[bytes]:
        """See `ObjectStore`."""
        with await self.open(key) as file:
            while chunk := await _in_thread(lambda: file.read(CHUNK_BYTES)):
                yield chunk

    async def open(self, key: str) -> BinaryIO:
        """Opens an object's file. Later writes to the same key do not affect the open file.

        Raises:
            ObjectNotFound: The object does not exist.
        """
        with _as_object_error():
            try:
                return await open_in_thread(self._path(key), "rb")
            except FileNotFoundError, NotADirectoryError:
                raise ObjectNotFound(f"There is no object {key!r}.") from None

    async def write(
        self,
        key: str,
        content: bytes | AsyncIterable[bytes],
        *,
        content_type: str = CONTENT_TYPE,
        size_hint: int | None = None,
        on_bytes: Callable[[int], object] | None = None,
        replace: bool = True,
    ) -> Head:
        """See `ObjectStore`."""
        check_content_type(content_type)
        path, partial, written = self._path(key), self._temporary_path(), 0
        try:
            with _as_object_error():
                file = await open_in_thread(partial, "xb")
            try:
                async for chunk in chunks_of(content):
                    written += await _in_thread(functools.partial(file.write, chunk))
                    if on_bytes is not None:
                        on_bytes(written)
                await _in_thread(file.flush)
                # Some file systems report a failed write only here.
                await _in_thread(lambda: os.fsync(file.fileno()))
            finally:
                # close() retries a failed flush, whose error has already been raised.
                with contextlib.suppress(OSError):
                    file.close()
            if not replace and await _in_thread(path.exists):
                raise ObjectExists(f"The object {key!r} already exists.")
            return await _in_thread(lambda: _commit(partial, path, content_type))
        finally:
            partial.unlink(missing_ok=True)

    async def close(self) -> None:
        """Does nothing: this store holds no connections."""

    def _sign_url(self, method: str, key: str, expires_s: int, content_type: str) -> str:
        if self._base_url is None:
            raise SettingsError("A folder store has URLs only if a gateway serves it. Set ROTA_OBJECTS_URL.")
        grant = Grant(method, check_key(key), int(self.clock()), check_expires_s(expires_s), content_type)
        return signed_url(self._base_url.rstrip("/"), self.secret, grant)

    def _path(self, key: str) -> Path:
        *folders, name = (_encode_segment(segment) for segment in check_key(key).split("/"))
        folder_names = [[*leading, f"{end}+"] for *leading, end in folders]
        return self._objects.joinpath(*itertools.chain(*folder_names, name))

    def _temporary_path(self) -> Path:
        return self._incoming / secrets.token_hex(16)

    def _list(self, prefix: str) -> list[ObjectInfo]:
        found = []
        for folder, below, names in os.walk(self._objects, onerror=_raise_unless_missing):
            leading = "".join(map(_key_part, Path(folder).relative_to(self._objects).parts))
            below[:] = [name for name in below if _may_contain(leading + _key_part(name), prefix)]
            for name in names:
                key = unquote(leading + name)
                if not name.endswith(TYPE_SUFFIX) and key.startswith(prefix):
                    with contextlib.suppress(FileNotFoundError):  # deleted meanwhile
                        status = Path(folder, name).stat()
                        found.append(ObjectInfo(key, status.st_size, datetime.fromtimestamp(status.st_mtime, UTC)))
        return sorted(found, key=lambda info: info.key)


def _key_part(folder_name: str) -> str:
    return folder_name[:-2] if folder_name.endswith("++") else f"{folder_name[:-1]}/"


def _may_contain(leading: str, prefix: str) -> bool:
    """Returns whether a key with this encoded beginning can start with `prefix`."""
    start = unquote(leading[: leading.rfind("/") + 1])
    return start.startswith(prefix) or prefix.startswith(start)


def _raise_unless_missing(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error


def _encode_segment(segment: str) -> list[str]:
    """Encodes one key segment as path components. A long segment gets leading folders that end in `++`."""
    quoted = quote(segment, safe="")
    if len(quoted) > NAME_MAX:
        quoted = quoted.replace(".", "%2E")  # otherwise the last piece could be "." or ".."
    *leading, end = (quoted[at : at + NAME_MAX] for at in range(0, len(quoted), NAME_MAX))
    return [*(f"{piece}++" for piece in leading), end]


async def _in_thread[T](work: Callable[[], T]) -> T:
    with _as_object_error():
        return await asyncio.to_thread(work)


@contextlib.contextmanager
def _as_object_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ObjectError(f"The object store's folder cannot be used: {error.strerror}.") from None


def _remove_abandoned(folder: Path, now: float) -> None:
    """Deletes abandoned files: uploads to a server that was killed, and uploads that arrived after their job ended."""
    for directory, below, names in os.walk(folder, topdown=False):
        for name in (*names, *below):
            with contextlib.suppress(OSError):
                path = Path(directory, name)
                if path.stat().st_mtime < now - ABANDONED_AFTER_S:
                    (path.rmdir if path.is_dir() else path.unlink)()


def _head(path: Path) -> Head | None:
    try:
        return _head_of(path.stat(), _content_type_of(path))
    except FileNotFoundError, NotADirectoryError:
        return None


def _head_of(status: os.stat_result, content_type: str) -> Head:
    etag = f"{status.st_ino:x}-{status.st_mtime_ns:x}-{status.st_size:x}"
    return Head(status.st_size, etag, content_type, datetime.fromtimestamp(status.st_mtime, UTC))


def _type_path(path: Path) -> Path:
    return path.with_name(path.name + TYPE_SUFFIX)


def _content_type_of(path: Path) -> str:
    with contextlib.suppress(OSError):
        return _type_path(path).read_text()
    return mimetypes.guess_type(path.name)[0] or CONTENT_TYPE


def _commit(partial: Path, path: Path, content_type: str) -> Head:
    head = _head_of(partial.stat(), content_type)
    type_file = partial.with_name(partial.name + TYPE_SUFFIX)
    try:
        type_file.write_text(content_type)
        _move(type_file, _type_path(path))
    finally:
        type_file.unlink(missing_ok=True)
    _move(partial, path)
    return head


def _move(source: Path, target: Path) -> None:
    """Renames a file and creates its folder, which a concurrent deletion may remove again while it is empty."""
    for _ in range(MOVE_TRIES - 1):
        with contextlib.suppress(FileNotFoundError, FileExistsError):
            target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            os.replace(source, target)
            return
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    os.replace(source, target)


def _load_or_create_secret(path: Path) -> bytes:
    """Returns the folder's signing key. The first process creates it atomically, so no reader sees a partial key."""
    with contextlib.suppress(FileNotFoundError):
        return path.read_bytes()
    temporary = path.with_name(f"secret-{secrets.token_hex(8)}")
    temporary.write_bytes(secrets.token_bytes(SECRET_BYTES))
    temporary.chmod(0o600)
    try:
        os.link(temporary, path)
    except FileExistsError:
        pass
    finally:
        temporary.unlink()
    return path.read_bytes()
