"""An object store on an S3-compatible server.

It uses only the requests that all such servers have. URLs are signed for the endpoint that runners use, which may
differ from the one that this process uses.
"""

import contextlib
import dataclasses
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final
from urllib.parse import quote

from rota.errors import ObjectError, ObjectExists, ObjectNotFound
from rota.io.logs.log import get_logger
from rota.objects.io.s3_client import Request, S3Client, S3Settings
from rota.objects.io.s3_upload import WORK_BYTES_PER_S, Upload
from rota.objects.io.visibility import confirm, existing, previous
from rota.objects.keys import check_key
from rota.objects.s3_errors import S3Error
from rota.objects.s3_replies import listing
from rota.objects.sigv4 import Bucket, Signer
from rota.objects.store import CONTENT_TYPE, GET_S, PUT_S, Head, ObjectInfo, check_content_type, check_expires_s

RESUMES_MAX: Final = 3
"""How often in a row an interrupted download is resumed without receiving anything."""

log = get_logger("rota.objects")


class S3ObjectStore:
    """Implements `ObjectStore` on one S3 bucket. An instance must be used from a single event loop."""

    def __init__(self, settings: S3Settings) -> None:
        self._settings = settings
        self._client = S3Client(settings)
        endpoint = settings.public_endpoint or settings.endpoint
        self._public = Bucket(endpoint, settings.bucket, settings.region, settings.virtual_host, settings.prefix)
        self._warned_until: float | None = None

    async def mint_get(self, key: str, *, expires_s: int = GET_S) -> str:
        """See `ObjectStore`."""
        return await self._presign("GET", key, expires_s)

    async def mint_put(
        self, key: str, *, content_type: str = CONTENT_TYPE, content_md5: str | None = None, expires_s: int = PUT_S
    ) -> str:
        """See `ObjectStore`."""
        return await self._presign("PUT", key, expires_s, check_content_type(content_type), content_md5)

    async def head(self, key: str) -> Head | None:
        """See `ObjectStore`."""
        try:
            headers = await self._headers_of(check_key(key))
        except ObjectNotFound:
            return None
        if not headers.get("Content-Length", "").isdecimal():
            raise S3Error(f"it did not report the size of {key!r}")
        modified_at = None
        with contextlib.suppress(ValueError):
            modified_at = parsedate_to_datetime(headers.get("Last-Modified", ""))
        etag = headers.get("ETag", "").strip('"')
        return Head(int(headers["Content-Length"]), etag, headers.get("Content-Type"), modified_at)

    async def keys(self, prefix: str) -> AsyncIterator[str]:
        """See `ObjectStore`."""
        for key in sorted([found.key async for found in self.scan(prefix)]):
            yield key

    async def scan(self, prefix: str) -> AsyncGenerator[ObjectInfo]:
        """See `ObjectStore`."""
        folder = self._settings.prefix
        query = {"list-type": "2", "encoding-type": "url", "prefix": folder + prefix}
        while True:
            page = await self._client.fetch(Request("GET", "", query, result="ListBucketResult"))
            try:
                found, token = listing(page)
            except ValueError:
                raise S3Error("its listing is malformed or incomplete") from None
            for info in found:
                # A sweep deletes what is listed, so the store is not trusted to apply the prefix. Other programs mark
                # folders with keys that end in a slash.
                if info.key.startswith(folder + prefix) and not info.key.endswith("/"):
                    yield dataclasses.replace(info, key=info.key.removeprefix(folder))
            if token is None:
                return
            if token == query.get("continuation-token"):
                raise S3Error("its listing does not advance")
            query["continuation-token"] = token

    async def copy(self, source: str, target: str) -> None:
        """See `ObjectStore`."""
        work_s = (await existing(self, source)).size_bytes / WORK_BYTES_PER_S
        headers = {"x-amz-copy-source": quote(f"{self._settings.bucket}/{self._settings.prefix}{source}")}
        headers.update(self._settings.encryption)
        try:
            await self._client.send(Request("PUT", check_key(target), headers=headers, work_s=work_s))
        except ObjectNotFound:
            raise ObjectNotFound(f"There is no object {source!r}.") from None

    async def delete(self, key: str) -> None:
        """See `ObjectStore`."""
        with contextlib.suppress(ObjectNotFound):
            await self._client.send(Request("DELETE", check_key(key)))

    async def read(self, key: str) -> AsyncGenerator[bytes]:
        """See `ObjectStore`. An interrupted download resumes where it stopped, unless the object has changed."""
        response = await self._client.open(Request("GET", check_key(key)))
        try:
            if response.status != 200:
                raise S3Error(f"it answered {response.status} to GET {key!r}")
            etag, size, received, resumes = response.headers.get("ETag"), response.content_length, 0, 0
            if size is None:
                # The end of such a response cannot be told from a broken connection.
                size = (await existing(self, key)).size_bytes
            while True:
                try:
                    while chunk := await self._client.receive(response):
                        received, resumes = received + len(chunk), 0
                        yield chunk
                    if received == size:
                        return
                    raise S3Error(f"it sent {received:,} bytes of {key!r}, which has {size:,}")
                except S3Error:
                    if etag is None or received >= size or resumes == RESUMES_MAX:
                        raise
                    response.close()
                    resumes += 1
                    response = await self._client.open(Request("GET", key, headers={"range": f"bytes={received}-"}))
                    if response.headers.get("ETag") != etag:
                        raise ObjectError(f"The object {key!r} changed while it was read. Try again.") from None
                    if not response.headers.get("Content-Range", "").startswith(f"bytes {received}-"):
                        raise
        finally:
            response.release()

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
        headers = {"content-type": check_content_type(content_type), **self._settings.encryption}
        upload = Upload(self._client, check_key(key), headers, on_bytes)
        before = await previous(self, key)
        if before is not None and not replace:
            raise ObjectExists(f"The object {key!r} already exists.")
        written = await upload.run(content, size_hint)
        return await confirm(self, key, written, before=before, wait_s=self._settings.visible_s, repeat=upload.repeat)

    async def close(self) -> None:
        """See `ObjectStore`."""
        await self._client.close()

    async def _headers_of(self, key: str) -> Mapping[str, str]:
        try:
            headers = await self._client.send(Request("HEAD", key))
            if "Content-Length" in headers:
                return headers
        except S3Error as error:
            if error.transient or not error.status:
                raise
        # Only the response to a GET has a body that names the cause of an error. Some servers also omit the length from
        # the response to a HEAD, above all that of an empty object.
        response = await self._client.open(Request("GET", key))
        response.close()
        return response.headers

    async def _presign(
        self, method: str, key: str, expires_s: int, content_type: str | None = None, content_md5: str | None = None
    ) -> str:
        check_key(key)
        credentials = await self._client.credentials.get(check_expires_s(expires_s))
        now = datetime.now(UTC)
        if credentials.expires_at is not None and (left_s := credentials.expires_at - now.timestamp()) < expires_s:
            # The URL ends with its credentials in any case. This way it states its true lifetime.
            expires_s = max(1, int(left_s))
            if self._warned_until != credentials.expires_at:
                self._warned_until = credentials.expires_at
                log.warning("presigned URL expires early, with its credentials", expires_s=expires_s)
        signer = Signer(self._public, credentials, now)
        encryption = self._settings.encryption if method == "PUT" else None
        return signer.presign(
            method, key, expires_s=expires_s, content_type=content_type, content_md5=content_md5, encryption=encryption
        )
