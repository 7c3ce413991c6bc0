"""Computes `Content-MD5`, without which a bucket with Object Lock refuses an upload."""

import asyncio
import base64
import hashlib
from typing import Final

from rota.io.native import files
from rota.objects.store import CHUNK_BYTES

HASH_INLINE_BYTES: Final = 64 * 1024
"""Hashing this much takes less time than switching to a thread and back."""


async def md5_of(content: bytes) -> str:
    """Returns the header's value for this content."""
    digest = hashlib.md5(usedforsecurity=False)
    if len(content) <= HASH_INLINE_BYTES:
        digest.update(content)
    else:
        await asyncio.to_thread(digest.update, content)
    return base64.b64encode(digest.digest()).decode()


async def md5_of_file(descriptor: int, size: int) -> str:
    """Returns the header's value for the first `size` bytes of a file."""
    digest = hashlib.md5(usedforsecurity=False)

    def add(at: int) -> None:
        digest.update(files.read_at(descriptor, min(CHUNK_BYTES, size - at), at))

    for at in range(0, size, CHUNK_BYTES):
        await asyncio.to_thread(add, at)
    return base64.b64encode(digest.digest()).decode()
