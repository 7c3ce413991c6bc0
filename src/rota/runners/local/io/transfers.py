"""Moves a local session's files directly between its folder and the object store, one chunk at a time."""

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator, Callable
from typing import BinaryIO

from rota.errors import ObjectError, ObjectNotFound
from rota.io.native import files
from rota.objects.store import CHUNK_BYTES
from rota.runners.agent.io.sessions.transfers import OnBytes, Transfers
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.local.io.store import LocalStore, key_of
from rota.runners.ops import TransferResult


class LocalTransfers(Transfers):
    """Accepts only the URLs of a `LocalStore`, and so makes no request of its own."""

    def __init__(self, store: LocalStore) -> None:
        super().__init__()
        self._store = store

    async def get(
        self, url: str, write: Callable[[bytes], None], *, bytes_max: int, too_large: OpFailure, on_bytes: OnBytes
    ) -> TransferResult:
        """See `Transfers.get`."""
        digest, count = hashlib.sha256(), 0

        def take(chunk: bytes) -> None:
            digest.update(chunk)
            write(chunk)

        try:
            key, total = key_of(url), None
            async with contextlib.aclosing(self._store.read(key)) as chunks:
                async for chunk in chunks:
                    # The size costs a request, which is worthwhile only for the progress of a large object.
                    if count <= CHUNK_BYTES < count + len(chunk) and (head := await self._store.head(key)):
                        total = head.size_bytes
                    count += len(chunk)
                    if max(count, total or 0) > bytes_max:
                        raise too_large
                    await asyncio.to_thread(take, chunk)
                    on_bytes(count, total)
        except ObjectError as error:
            raise OpFailure(OpCode.STAGE_FAILED, str(error), retryable=not isinstance(error, ObjectNotFound)) from None
        return TransferResult(bytes=count, sha256=digest.hexdigest())

    def check_url(self, url: str, code: str) -> None:
        """See `Transfers.check_url`."""
        try:
            key_of(url)
        except ObjectError as error:
            raise OpFailure(code, str(error)) from None

    async def put(self, url: str, file: BinaryIO, *, size: int, content_type: str, on_bytes: OnBytes) -> TransferResult:
        """See `Transfers.put`."""
        digest = hashlib.sha256()

        def read(at: int) -> bytes:
            chunk = files.read_at(file.fileno(), min(CHUNK_BYTES, size - at), at)
            digest.update(chunk)
            return chunk

        async def chunks() -> AsyncIterator[bytes]:
            at = 0
            while at < size:
                if not (chunk := await asyncio.to_thread(read, at)):
                    raise OpFailure(OpCode.PUBLISH_FAILED, "The file became shorter while it was read.", retryable=True)
                at += len(chunk)
                yield chunk

        try:
            await self._store.write(
                key_of(url), chunks(), content_type=content_type, on_bytes=lambda count: on_bytes(count, size)
            )
        except ObjectError as error:
            raise OpFailure(OpCode.PUBLISH_FAILED, str(error), retryable=True) from None
        return TransferResult(bytes=size, sha256=digest.hexdigest())
