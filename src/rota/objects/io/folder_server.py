"""An ASGI app that serves a folder store's presigned URLs. Each URL allows GET or PUT of one object.

There are no listings, range requests or unsigned requests. An upload must declare its length, is limited in size, and
is stored atomically. Errors use the XML format of S3, so that clients handle both stores alike. URLs are never logged.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import BinaryIO, Final
from xml.sax.saxutils import escape

from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from rota.errors import ObjectError, ObjectNotFound
from rota.objects.io.folder import FolderStore
from rota.objects.io.stall import StallTimeout
from rota.objects.signing import refusal
from rota.objects.store import CHUNK_BYTES, CONTENT_TYPE, STALL_S

UPLOAD_BYTES_MAX: Final = 5 * 1024**3
"""The limit of a single PUT on S3."""
DISCARD_BYTES_MAX: Final = 8 * 1024 * 1024
DISCARD_S_MAX: Final = 5.0
"""Limits for reading the body of a rejected upload. A client that is still sending when the connection closes may never
receive the response.
"""


class FolderServer:
    """Serves the objects of a `FolderStore` over HTTP.

    Args:
        store: The store whose URLs are served.
        upload_bytes_max: Larger uploads are rejected.
        stall_s: An upload is aborted when no data arrives for this many seconds.
    """

    def __init__(
        self, store: FolderStore, *, upload_bytes_max: int = UPLOAD_BYTES_MAX, stall_s: float = STALL_S
    ) -> None:
        self._store = store
        self._upload_bytes_max = upload_bytes_max
        self._stall_s = stall_s

    def app(self) -> Starlette:
        """Returns the ASGI app. The request path below its mount point is the object key."""
        return Starlette(routes=[Route("/{key:path}", self._serve, methods=["GET", "HEAD", "PUT"])])

    async def _serve(self, request: Request) -> Response:
        store, key = self._store, request.path_params["key"]
        denied = refusal(
            store.secret,
            method=request.method,
            key=key,
            query=request.query_params,
            content_type=request.headers.get("content-type"),
            now=store.clock(),
        )
        response = _error(403, denied.code, denied.message) if denied is not None else await self._respond(request, key)
        if request.method == "PUT" and response.status_code not in (200, 408):
            await _discard_body(request)
        return response

    async def _respond(self, request: Request, key: str) -> Response:
        try:
            return await (self._put(request, key) if request.method == "PUT" else self._get(key))
        except ObjectNotFound as error:
            return _error(404, "NoSuchKey", str(error))
        except ObjectError as error:
            return _error(507, "InsufficientStorage", str(error))

    async def _get(self, key: str) -> Response:
        head, file = await self._store.head(key), await self._store.open(key)
        size = file.seek(0, 2)
        file.seek(0)
        content_type = CONTENT_TYPE if head is None or head.content_type is None else head.content_type
        # Browsers must never render a runner's upload as a page of this host.
        headers = {
            "content-length": str(size),
            "x-content-type-options": "nosniff",
            "content-disposition": "attachment",
        }
        return StreamingResponse(_chunks(file), headers=headers, media_type=content_type)

    async def _put(self, request: Request, key: str) -> Response:
        length = request.headers.get("content-length", "")
        if not length.isdecimal():
            return _error(411, "MissingContentLength", "The Content-Length header is required.")
        if int(length) > self._upload_bytes_max:
            return _error(413, "EntityTooLarge", f"An object may have at most {self._upload_bytes_max:,} bytes.")
        try:
            content_type = request.headers.get("content-type", CONTENT_TYPE)
            await self._store.write(
                key, _with_stall_timeout(request.stream(), self._stall_s), content_type=content_type
            )
        except TimeoutError:
            return _error(408, "RequestTimeout", "The upload stalled and was discarded.")
        except ClientDisconnect:
            return _error(400, "IncompleteBody", "The upload was interrupted and was discarded.")
        return Response(status_code=200)


async def _discard_body(request: Request) -> None:
    count = 0
    # Starlette raises RuntimeError if the stream has already been consumed.
    with contextlib.suppress(ClientDisconnect, TimeoutError, RuntimeError):
        async with asyncio.timeout(DISCARD_S_MAX):
            async for chunk in request.stream():
                count += len(chunk)
                if count > DISCARD_BYTES_MAX:
                    return


async def _with_stall_timeout(chunks: AsyncIterator[bytes], stall_s: float) -> AsyncIterator[bytes]:
    while True:
        try:
            async with StallTimeout(stall_s):
                chunk = await anext(chunks)
        except StopAsyncIteration:
            return
        yield chunk


async def _chunks(file: BinaryIO) -> AsyncIterator[bytes]:
    with file:
        while chunk := await asyncio.to_thread(file.read, CHUNK_BYTES):
            yield chunk


def _error(status: int, code: str, message: str) -> Response:
    element = f"<Error><Code>{code}</Code><Message>{escape(message)}</Message></Error>"
    body = f'<?xml version="1.0" encoding="UTF-8"?>\n{element}'
    return Response(body, status_code=status, media_type="application/xml")
