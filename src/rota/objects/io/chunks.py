"""Turns content into a stream of chunks, and regroups such a stream."""

import io
from collections.abc import AsyncGenerator, AsyncIterable

from rota.objects.store import CHUNK_BYTES


async def chunks_of(content: bytes | AsyncIterable[bytes]) -> AsyncGenerator[bytes]:
    """Yields the content, whether it is in memory or a stream."""
    if isinstance(content, bytes):
        for at in range(0, len(content), CHUNK_BYTES):
            yield content[at : at + CHUNK_BYTES]
    else:
        async for chunk in content:
            yield chunk


async def parts_of(chunks: AsyncIterable[bytes], part_bytes: int) -> AsyncGenerator[bytes]:
    """Yields parts of exactly `part_bytes`, and then the rest if there is any."""
    part = io.BytesIO()  # `getvalue` hands over the buffer without copying it
    async for chunk in chunks:
        rest = memoryview(chunk)
        while rest:
            rest = rest[part.write(rest[: part_bytes - part.tell()]) :]
            if part.tell() == part_bytes:
                yield part.getvalue()
                part = io.BytesIO()
    if part.tell():
        yield part.getvalue()
