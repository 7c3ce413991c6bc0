"""The `ObjectStore` protocol, and validation that its implementations share.

A presigned URL is a bearer secret for one object and one method. It is created ("minted") when an op is sent and is
never stored. Remove its query string before logging or displaying it.
"""

import re
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final, Protocol

from rota.errors import ObjectError

GET_S: Final = 15 * 60
PUT_S: Final = 30 * 60
"""The default lifetimes of download and upload URLs, as set by the runner protocol."""
EXPIRES_S_MAX: Final = 7 * 24 * 3600
"""The limit of S3."""
CONTENT_TYPE: Final = "application/octet-stream"
CHUNK_BYTES: Final = 1024 * 1024
STALL_S: Final = 120.0
VISIBLE_S: Final = 15.0
"""The defaults of the settings `objects_stall_s` and `objects_visible_s`."""
ABANDONED_AFTER_S: Final = 24 * 3600
"""Partial uploads and unverified outputs older than this are deleted. No session lasts as long."""


def check_expires_s(expires_s: int) -> int:
    """Returns a URL lifetime if it is valid.

    Raises:
        ObjectError: The lifetime is not between 1 and `EXPIRES_S_MAX` seconds.
    """
    if not 1 <= expires_s <= EXPIRES_S_MAX:
        raise ObjectError(f"A URL's lifetime must be 1 to {EXPIRES_S_MAX:,} seconds, not {expires_s:,}.")
    return expires_s


_CONTENT_TYPE: Final = re.compile(r"(?=.{1,200}\Z)[!-~]+(?: [!-~]+)*")


def check_content_type(text: str) -> str:
    """Returns a content type if it will reach every store exactly as it was signed.

    Servers strip spaces around a header value, signatures collapse repeated spaces, and implementations disagree about
    non-ASCII characters.

    Raises:
        ObjectError: The content type has such spaces or characters, or is empty or too long.
    """
    if not _CONTENT_TYPE.fullmatch(text):
        raise ObjectError(
            f"Invalid content type {text[:80]!r}. Use ASCII, such as video/mp4, without leading, trailing or "
            "repeated spaces."
        )
    return text


@dataclass(frozen=True, slots=True)
class Head:
    """An object's metadata. `etag` changes whenever the content changes."""

    size_bytes: int
    etag: str
    content_type: str | None = None
    modified_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class ObjectInfo:
    """An object in the object store, as `app.objects` describes it.

    Attributes:
        key: The object's key.
        size_bytes: Its size.
        modified_at: When it was written, if the store reports that.
        content_type: Its media type. It is None in the result of `list`.
    """

    key: str
    size_bytes: int
    modified_at: datetime | None = None
    content_type: str | None = None


class ObjectStore(Protocol):
    """Stores objects by key. Every method raises `ObjectError` if a key is invalid or the store is unavailable."""

    async def mint_get(self, key: str, *, expires_s: int = GET_S) -> str:
        """Returns a presigned URL that reads the object and expires in `expires_s` seconds."""

    async def mint_put(
        self, key: str, *, content_type: str = CONTENT_TYPE, content_md5: str | None = None, expires_s: int = PUT_S
    ) -> str:
        """Returns a presigned URL that writes the object with only this content type, for `expires_s` seconds.

        `content_md5` is for a store that has refused an upload without it. The others ignore it.
        """

    async def head(self, key: str) -> Head | None:
        """Returns the object's metadata, or `None` if it does not exist."""

    def keys(self, prefix: str) -> AsyncIterator[str]:
        """Yields the keys that start with `prefix`, in sorted order."""

    def scan(self, prefix: str) -> AsyncGenerator[ObjectInfo]:
        """Yields the objects whose keys start with `prefix`, in the store's own order."""

    async def copy(self, source: str, target: str) -> None:
        """Copies the current content of `source` to `target`. Raises `ObjectNotFound` if `source` is missing.

        A store may acknowledge a copy that it has not made, so confirm `target` before deleting `source`.
        """

    async def delete(self, key: str) -> None:
        """Deletes an object. A missing object is not an error."""

    def read(self, key: str) -> AsyncGenerator[bytes]:
        """Yields the object's content in chunks. Raises `ObjectNotFound` if it is missing."""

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
        """Writes an object atomically, and returns once it can be read.

        Args:
            key: The object's key.
            content: The content. An error that it raises propagates, and the key keeps its previous content.
            content_type: The object's media type.
            size_hint: The expected size, if it is known.
            on_bytes: Receives the number of bytes that have been written so far.
            replace: If false, an existing object raises `ObjectExists`. The check and the write are not one atomic
                step, because not every S3 server has conditional writes.
        """

    async def close(self) -> None:
        """Closes the store's connections. Safe to repeat."""
