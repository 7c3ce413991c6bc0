"""Stores the response in an exception of httpx or requests, and of the SDKs that are built on them."""

import io
import sys
from contextlib import suppress
from typing import Any, Final

from msgspec import Struct

BODY_BYTES_MAX: Final = 64 * 1024
"""A longer body is left out, and reading it raises."""

_LIBRARIES: Final = ("httpx", "httpx2", "requests")
_LEFT_OUT: Final = ("set-cookie", "content-encoding")
"""A cookie may be a secret, and the stored body is decompressed."""


class StoredResponse(Struct):
    """A response with the method and the URL of its request. The request's headers may be secrets."""

    library: str
    status: int
    reason: str
    headers: dict[str, str]
    body: bytes | None = None
    request: tuple[str, str] | None = None


def store_response(value: Any) -> StoredResponse | None:
    """Returns the stored form of a response, and None for any other value."""
    library = next((one for one in _LIBRARIES if type(value) is getattr(sys.modules.get(one), "Response", None)), None)
    if library is None or not isinstance(value.status_code, int):
        return None
    headers = {str(name): str(text) for name, text in value.headers.items() if name.lower() not in _LEFT_OUT}
    reason = value.reason if library == "requests" else value.reason_phrase
    stored = StoredResponse(library, value.status_code, str(reason or ""), headers)
    with suppress(Exception):
        stored.body = value.content if len(value.content) <= BODY_BYTES_MAX else None
    with suppress(Exception):
        stored.request = value.request.method, str(value.request.url)
    return stored


def restore_response(stored: StoredResponse) -> Any:
    """Returns a response of the same library, or None if this process has not imported that."""
    if stored.library not in _LIBRARIES or (library := sys.modules.get(stored.library)) is None:
        return None
    request: Any = stored.request and library.Request(*stored.request)
    if stored.library != "requests":
        body = {"stream": library.SyncByteStream()} if stored.body is None else {"content": stored.body}
        headers = library.Headers(stored.headers, encoding="utf-8")
        extensions = {"reason_phrase": stored.reason.encode()}
        return library.Response(stored.status, headers=headers, request=request, extensions=extensions, **body)
    response = library.Response()
    response.status_code, response.reason, response.raw = stored.status, stored.reason, io.BytesIO(stored.body or b"")
    response.headers.update(stored.headers)
    response.encoding = library.utils.get_encoding_from_headers(response.headers)
    if request is not None:
        response.request, response.url = request.prepare(), request.url
    if stored.body is None:
        response.raw.close()
    return response
