"""`app.objects`: puts inputs into the object store, and gets outputs from it."""

import contextlib
import io
import mimetypes
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import wraps
from typing import Any, Concatenate

from rota.errors import ObjectError
from rota.formats.durations import Duration, to_seconds, to_whole_seconds
from rota.io import sync_bridge
from rota.io.loop_local import LoopLocal
from rota.objects.io.cleanup import sweep
from rota.objects.io.files import Destination, Source, open_destination, open_source
from rota.objects.keys import check_final_key, check_prefix
from rota.objects.store import ABANDONED_AFTER_S, CONTENT_TYPE, GET_S, Head, ObjectInfo, ObjectStore
from rota.settings import Settings
lazy from rota.objects.io.from_settings import store_of
lazy from rota.objects.io.visibility import require

Progress = Callable[[int, int | None], object]
"""Receives the number of bytes transferred so far, and the total if it is known."""


@dataclass(frozen=True, slots=True)
class _Opened:
    store: ObjectStore

    async def stop(self) -> None:
        await self.store.close()


class Objects:
    """The type of `app.objects`: the files in the object store. It needs no database and no gateway.

    ```python
    await app.objects.put("uploads/talk.mp4", "talk.mp4")
    await app.objects.get("films/talk.mp4", "cut.mp4")
    ```

    Transfers are streamed in constant memory. Every method raises `SettingsError` if no store is configured, and
    `ObjectError` if a key is invalid, a local file cannot be used or the store fails. See docs/guide/object-stores.md.
    """

    def __init__(self, settings: Callable[[], Settings]) -> None:
        self._settings = settings
        self._opened = LoopLocal(self._open)

    async def put(
        self, key: str, source: Source, *, content_type: str | None = None, progress: Progress | None = None
    ) -> ObjectInfo:
        """Uploads an object, or replaces one. If the upload fails, the key keeps its previous content.

        Args:
            key: The object's key, such as `uploads/talk.mp4`.
            source: Bytes, the path of a file, an open binary file, or an iterable or async iterable of bytes. A `str`
                is a path.
            content_type: The media type. By default it is guessed from the key's extension.
            progress: Called with the number of bytes sent so far, and with the total or None.
        """
        check_final_key(key)
        store = self._store
        async with open_source(source) as opened:
            head = await store.write(
                key,
                opened.chunks,
                content_type=content_type or _guess_type(key),
                size_hint=opened.size_bytes,
                on_bytes=None if progress is None else lambda sent: progress(sent, opened.size_bytes),
            )
        return _info(key, head)

    async def get(self, key: str, destination: Destination, *, progress: Progress | None = None) -> ObjectInfo:
        """Downloads an object.

        Args:
            key: The object's key.
            destination: A path, or an open binary file. A path is created or replaced only once the download is
                complete.
            progress: Called with the number of bytes received so far, and with the total.

        Raises:
            ObjectNotFound: There is no such object.
        """
        head, received = await require(self._store, key), 0
        async with open_destination(destination) as write, contextlib.aclosing(self._read(key, head)) as chunks:
            async for chunk in chunks:
                await write(chunk)
                received += len(chunk)
                if progress is not None:
                    progress(received, head.size_bytes)
        return ObjectInfo(key, received, head.modified_at, head.content_type)

    async def read(self, key: str) -> bytes:
        """Returns the content of an object that fits in memory. Raises `ObjectNotFound` if there is none."""
        content = io.BytesIO()
        async for chunk in self.stream(key):
            content.write(chunk)
        return content.getvalue()

    async def stream(self, key: str) -> AsyncGenerator[bytes]:
        """Yields an object's content in chunks. Raises `ObjectNotFound` if there is none.

        An incomplete download raises `ObjectError` instead of ending.
        """
        async with contextlib.aclosing(self._read(key, await require(self._store, key))) as chunks:
            async for chunk in chunks:
                yield chunk

    async def stat(self, key: str) -> ObjectInfo | None:
        """Returns an object's size, time and content type, or None if there is no such object."""
        head = await self._store.head(key)
        return None if head is None else _info(key, head)

    async def list(self, prefix: str = "", *, limit: int | None = None) -> Sequence[ObjectInfo]:
        """Returns the objects whose keys start with `prefix`, sorted by key. With `limit`, returns at most so many."""
        found: list[ObjectInfo] = []
        if limit is None or limit > 0:
            async with contextlib.aclosing(self._store.scan(check_prefix(prefix))) as objects:
                async for info in objects:
                    found.append(info)
                    if len(found) == limit:
                        break
        return sorted(found, key=lambda info: info.key)

    async def delete(self, key: str) -> None:
        """Deletes an object. A missing object is not an error."""
        await self._store.delete(key)

    async def url(self, key: str, *, expires_s: int | timedelta = GET_S) -> str:
        """Returns a presigned URL with which anyone can download the object.

        Args:
            key: The object's key.
            expires_s: The URL's lifetime, from a second to a week. Temporary credentials that expire sooner shorten
                it, and a warning is logged.
        """
        return await self._store.mint_get(key, expires_s=int(to_whole_seconds(expires_s)))

    async def sweep(self, *, older_than_s: Duration = ABANDONED_AFTER_S) -> Sequence[str]:
        """Deletes the temporary objects that sessions have left behind, and returns their keys.

        Workers do this by themselves. An age below that of a running session's upload makes its `publish` fail.
        The segments that `publish_set` has replaced are deleted too. Their age counts from the replacement.
        """
        return await sweep(self._store, to_seconds(older_than_s))

    async def stop(self) -> None:
        """Closes the connections of the running event loop. `App.stop` calls this."""
        await self._opened.stop()

    @property
    def _store(self) -> ObjectStore:
        return self._opened.get().store

    def _open(self) -> _Opened:
        return _Opened(store_of(self._settings(), needs_urls=False))

    async def _read(self, key: str, head: Head) -> AsyncGenerator[bytes]:
        size = 0
        async with contextlib.aclosing(self._store.read(key)) as chunks:
            async for chunk in chunks:
                size += len(chunk)
                yield chunk
        # If the object was replaced meanwhile, its metadata says nothing about the version that was read.
        if size != head.size_bytes and await self._store.head(key) == head:
            raise ObjectError(f"The store returned {size:,} bytes for {key!r}, which has {head.size_bytes:,}.")


def _info(key: str, head: Head) -> ObjectInfo:
    return ObjectInfo(key, head.size_bytes, head.modified_at, head.content_type)


def _guess_type(key: str) -> str:
    content_type, compression = mimetypes.guess_type(f"/{key}")
    return content_type if content_type and not compression else CONTENT_TYPE


def _blocking[**P, T](
    method: Callable[Concatenate[Objects, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncObjects, P], T]:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(sync: SyncObjects, /, *args: P.args, **options: P.kwargs) -> T:
        return sync_bridge.wait_for(method(sync._objects, *args, **options))

    return call


class SyncObjects:
    """The type of `app.sync.objects`: blocking versions of the methods of `Objects`.

    Files, iterables and `progress` are used from other threads.
    """

    def __init__(self, objects: Objects) -> None:
        self._objects = objects

    put = _blocking(Objects.put)
    get = _blocking(Objects.get)
    read = _blocking(Objects.read)
    stat = _blocking(Objects.stat)
    list = _blocking(Objects.list)
    delete = _blocking(Objects.delete)
    url = _blocking(Objects.url)
    sweep = _blocking(Objects.sweep)

    def stream(self, key: str) -> Generator[bytes]:
        """Yields an object's content in chunks. See `Objects.stream`."""
        chunks = self._objects.stream(key)

        async def receive() -> bytes | None:
            return await anext(chunks, None)

        # The loop and its connection must last between the chunks. If the caller stops early, the loop closes `chunks`.
        with sync_bridge.running_loop():
            while (chunk := sync_bridge.wait_for(receive())) is not None:
                yield chunk
