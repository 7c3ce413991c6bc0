"""The object store as local sessions use it: its URLs only name a key, and staged outputs stay on this machine."""

from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable
from typing import Final
from urllib.parse import quote, unquote

from rota.errors import ObjectError, SettingsError
from rota.objects.keys import STAGING, check_key
from rota.objects.store import CONTENT_TYPE, GET_S, PUT_S, Head, ObjectInfo, ObjectStore, check_content_type
from rota.runners.journal.keys import MARKERS
from rota.runners.local.io.outputs import Outputs

URL_PREFIX: Final = "local://objects/"
_JOURNAL: Final = "/agentFiles/sandbox-journal/"


class LocalStore:
    """Implements `ObjectStore`.

    Without a configured store, journals are kept in a folder, so that only `stage` and `publish` are unavailable.

    Args:
        objects: The configured store, if there is one.
        outputs: Holds the objects below `runner-staging/`.
        journals: Opens the store for journals if there is no other.
    """

    def __init__(self, objects: ObjectStore | None, outputs: Outputs, *, journals: Callable[[], ObjectStore]) -> None:
        self._objects, self._outputs, self._open_journals = objects, outputs, journals
        self._journals: ObjectStore | None = None

    async def mint_get(self, key: str, *, expires_s: int = GET_S) -> str:
        """Returns a URL that only `LocalTransfers` can use."""
        return URL_PREFIX + quote(check_key(key))

    async def mint_put(
        self, key: str, *, content_type: str = CONTENT_TYPE, content_md5: str | None = None, expires_s: int = PUT_S
    ) -> str:
        """Returns a URL that only `LocalTransfers` can use."""
        check_content_type(content_type)
        return await self.mint_get(key)

    async def head(self, key: str) -> Head | None:
        """See `ObjectStore`."""
        return self._outputs.head(key) if _is_output(key) else await self._store_of(key).head(key)

    def keys(self, prefix: str) -> AsyncIterator[str]:
        """See `ObjectStore`."""
        return self._store_of(prefix).keys(prefix)

    def scan(self, prefix: str) -> AsyncGenerator[ObjectInfo]:
        """See `ObjectStore`."""
        return self._store_of(prefix).scan(prefix)

    async def copy(self, source: str, target: str) -> None:
        """See `ObjectStore`."""
        if _is_output(source):
            head = self._outputs.get(source).head
            await self.write(
                target, self.read(source), content_type=head.content_type or CONTENT_TYPE, size_hint=head.size_bytes
            )
        else:
            await self._store_of(source).copy(source, target)

    async def delete(self, key: str) -> None:
        """See `ObjectStore`."""
        await (self._outputs if _is_output(key) else self._store_of(key)).delete(key)

    def read(self, key: str) -> AsyncGenerator[bytes]:
        """See `ObjectStore`."""
        return (self._outputs if _is_output(key) else self._store_of(key)).read(key)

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
        if _is_output(key):
            return await self._outputs.write(key, content, content_type, on_bytes)
        return await self._store_of(key).write(
            key, content, content_type=content_type, size_hint=size_hint, on_bytes=on_bytes, replace=replace
        )

    async def close(self) -> None:
        """See `ObjectStore`."""
        if self._objects is not None:
            await self._objects.close()

    def _store_of(self, key: str) -> ObjectStore:
        if self._objects is not None:
            return self._objects
        if _JOURNAL not in key and not key.startswith(MARKERS):
            raise SettingsError(
                "No object store is set, so a session cannot stage or publish a file. Set ROTA_OBJECTS=folder:PATH or "
                "s3://bucket. See docs/guide/object-stores.md."
            )
        if self._journals is None:
            self._journals = self._open_journals()
        return self._journals


def key_of(url: str) -> str:
    """Returns the key that a URL of a `LocalStore` names. Raises `ObjectError` for any other URL."""
    if not url.startswith(URL_PREFIX):
        raise ObjectError("A local session transfers only objects of its own store.")
    return unquote(url.removeprefix(URL_PREFIX))


def _is_output(key: str) -> bool:
    return key.startswith(f"{STAGING}/")
