"""Uploads a stream to S3 in constant memory: in one request if it is small, and otherwise as a multipart upload.

If the store has no multipart uploads, a large stream is saved in a temporary file and sent in one request.
"""

import asyncio
import contextlib
import functools
import hashlib
import math
import tempfile
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Mapping
from typing import Final
from xml.sax.saxutils import escape

from rota.errors import ObjectError, ObjectNotFound
from rota.io.native import files
from rota.objects.io.checksums import HASH_INLINE_BYTES, md5_of, md5_of_file
from rota.objects.io.chunks import chunks_of, parts_of
from rota.objects.io.s3_client import Request, S3Client, StreamedBody
from rota.objects.io.visibility import Content
from rota.objects.s3_errors import S3Error
from rota.objects.store import CHUNK_BYTES

PART_BYTES: Final = 8 * 1024 * 1024
PARTS_MAX: Final = 10_000
"""The limit of S3. A stream of unknown length can therefore have 78 GiB."""
PARTS_IN_FLIGHT: Final = 4
ABORT_S: Final = 5.0
"""How long a failed upload waits for the store to discard its parts."""
WORK_BYTES_PER_S: Final = 10 * 1024 * 1024
"""The lowest rate at which a store is expected to copy or assemble an object. Only some stores send whitespace while
they work, so the others may be silent for that long.
"""


class Upload:
    """One upload. `headers` describe the object, and `on_bytes` receives the number of bytes sent so far.

    Attributes:
        repeat: Sends the content again. It is set after `run` if the content is small enough to be kept in memory.
    """

    def __init__(
        self, client: S3Client, key: str, headers: Mapping[str, str], on_bytes: Callable[[int], object] | None
    ) -> None:
        self._client = client
        self._key = key
        self._headers = dict(headers)
        self._on_bytes = on_bytes
        self._digest = hashlib.sha256()
        self._part = b""
        self._size = 0
        self._sent = 0
        self.repeat: Callable[[], Awaitable[object]] | None = None

    async def run(self, content: bytes | AsyncIterable[bytes], size_hint: int | None) -> Content:
        """Uploads the content, and returns its description for the caller to confirm."""
        part_bytes = max(PART_BYTES, math.ceil((size_hint or 0) / PARTS_MAX))
        async with contextlib.aclosing(parts_of(chunks_of(content), part_bytes)) as parts:
            await self._advance(parts)
            if len(self._part) < part_bytes:
                headers = self._headers | {"content-md5": await md5_of(self._part)}
                request = Request("PUT", self._key, headers=headers, body=self._part, on_bytes=self._counter())
                self.repeat = functools.partial(self._client.send, request)
                etag = (await self._client.send(request)).get("ETag", "")
            elif (upload_id := await self._start_multipart()) is not None:
                etag = await self._multipart({"uploadId": upload_id}, parts)
            else:
                etag = await self._through_file(parts)
        return Content(self._size, self._digest.hexdigest(), etag.strip('"'))

    async def _advance(self, parts: AsyncGenerator[bytes]) -> None:
        """Reads the next part, which is empty at the end. As an argument, a part would stay in memory until then."""
        part = self._part = await anext(parts, b"")
        if len(part) <= HASH_INLINE_BYTES:
            self._digest.update(part)
        else:
            await asyncio.to_thread(self._digest.update, part)
        self._size += len(part)

    async def _start_multipart(self) -> str | None:
        """Returns the ID of a new multipart upload, or `None` if the store does not support them."""
        request = Request("POST", self._key, {"uploads": ""}, self._headers, result="InitiateMultipartUploadResult")
        try:
            return (await self._client.fetch(request)).findtext("UploadId") or None
        except ObjectNotFound:
            return None
        except S3Error as error:
            if error.status in (400, 405, 501) and not error.transient:
                return None
            raise

    async def _through_file(self, parts: AsyncGenerator[bytes]) -> str:
        with tempfile.TemporaryFile(buffering=0) as file:
            while self._part:
                try:
                    written = await asyncio.to_thread(file.write, self._part)
                except OSError as error:
                    raise ObjectError(f"Cannot buffer the upload: {error.strerror}. Check TMPDIR.") from None
                self._part = self._part[written:]
                if not self._part:
                    await self._advance(parts)

            async def chunks() -> AsyncGenerator[bytes]:
                for at in range(0, self._size, CHUNK_BYTES):
                    yield await asyncio.to_thread(files.read_at, file.fileno(), CHUNK_BYTES, at)

            body = StreamedBody(chunks, self._size, self._digest.hexdigest())
            headers = self._headers | {"content-md5": await md5_of_file(file.fileno(), self._size)}
            request = Request("PUT", self._key, headers=headers, body=body, on_bytes=self._counter())
            return (await self._client.send(request)).get("ETag", "")

    async def _multipart(self, upload: dict[str, str], parts: AsyncGenerator[bytes]) -> str:
        try:
            return await self._complete(upload, await self._send_parts(upload, parts))
        except BaseException:
            with contextlib.suppress(ObjectError, TimeoutError):
                async with asyncio.timeout(ABORT_S):
                    await self._client.send(Request("DELETE", self._key, upload))
            raise

    async def _send_parts(self, upload: dict[str, str], parts: AsyncGenerator[bytes]) -> list[str]:
        """Sends all parts, several at a time, and returns their ETags in order."""
        tasks: list[asyncio.Task[str]] = []
        try:
            while self._part:
                if len(tasks) == PARTS_MAX:
                    raise ObjectError(f"The upload has more than {PARTS_MAX:,} parts. Upload a file of known size.")
                tasks.append(asyncio.create_task(self._send_part(upload, len(tasks) + 1, self._part)))
                if len(tasks) >= PARTS_IN_FLIGHT:
                    await tasks[-PARTS_IN_FLIGHT]
                await self._advance(parts)
            return [await task for task in tasks]
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _send_part(self, upload: dict[str, str], number: int, part: bytes) -> str:
        query = {**upload, "partNumber": str(number)}
        request = Request("PUT", self._key, query, {"content-md5": await md5_of(part)}, part, on_bytes=self._counter())
        headers = await self._client.send(request)
        if "ETag" not in headers:
            raise S3Error("it accepted a part of an upload without an ETag")
        return headers["ETag"]

    async def _complete(self, upload: dict[str, str], etags: list[str]) -> str:
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{escape(etag)}</ETag></Part>"
            for number, etag in enumerate(etags, 1)
        )
        request = Request(
            "POST",
            self._key,
            upload,
            {"content-type": "application/xml"},
            f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode(),
            result="CompleteMultipartUploadResult",
            work_s=self._size / WORK_BYTES_PER_S,
        )
        try:
            return (await self._client.fetch(request)).findtext("ETag", "")
        except (S3Error, ObjectNotFound) as error:
            if isinstance(error, S3Error) and error.code != "NoSuchUpload":
                raise
            # An earlier attempt may have completed the upload and lost its response. The caller finds out.
            return ""

    def _counter(self) -> Callable[[int], object]:
        """Returns the progress callback of one request. The bytes of a repeated request are counted once."""
        counted = 0

        def count(sent: int) -> None:
            nonlocal counted
            if sent > counted:
                self._sent, counted = self._sent + sent - counted, sent
                if self._on_bytes is not None:
                    self._on_bytes(self._sent)

        return count
