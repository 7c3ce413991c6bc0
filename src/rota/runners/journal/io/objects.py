"""Reads and deletes the objects of a journal, many at a time."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable
from itertools import batched
from typing import Final

import msgspec

from rota.errors import ObjectNotFound
from rota.objects.store import ObjectStore
from rota.runners.journal.entries import ENTRY_BYTES_MAX
from rota.runners.journal.keys import JournalKeys
from rota.runners.journal.marker import Marker, read_marker

CONCURRENCY: Final = 16
"""The number of requests in flight. Small objects cost a round trip each and almost no bandwidth."""
DELETE_BATCH: Final = 128
"""How many objects are deleted between two checks that nobody has started the journal anew."""
JSON: Final = "application/json"


async def for_each[T](items: Iterable[T], work: Callable[[T], Awaitable[object]]) -> None:
    """Calls `work` for each item, several at a time. The first error stops the others and propagates."""
    remaining = iter(items)

    async def drain() -> None:
        for item in remaining:
            await work(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(CONCURRENCY):
                group.create_task(drain())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


async def read_small(store: ObjectStore, key: str) -> bytes | None:
    """Returns an entry or a marker, or `None` if it does not exist. An oversized object is cut off."""
    data = b""
    try:
        async with contextlib.aclosing(store.read(key)) as chunks:
            async for chunk in chunks:
                data += chunk
                if len(data) > ENTRY_BYTES_MAX:
                    break
    except ObjectNotFound:
        return None
    return data


async def load_marker(store: ObjectStore, keys: JournalKeys) -> Marker | None:
    """Returns a journal's marker, or `None` if it is missing or malformed."""
    data = await read_small(store, keys.marker)
    return None if data is None else read_marker(data)


async def save_marker(store: ObjectStore, keys: JournalKeys, marker: Marker) -> None:
    """Writes a journal's marker."""
    await store.write(keys.marker, msgspec.json.encode(marker), content_type=JSON)


async def delete_journal(store: ObjectStore, keys: JournalKeys, marker: Marker) -> None:
    """Deletes a journal. The marker announces this first and is deleted last, so any process can finish the work."""
    ended = msgspec.structs.replace(marker, ended=True)
    if not marker.ended:
        await save_marker(store, keys, ended)
    found = await _objects_of(store, keys)
    for batch in batched(found, DELETE_BATCH, strict=False):
        # An operator may have retried the job meanwhile.
        if await load_marker(store, keys) != ended:
            return
        await for_each(batch, store.delete)
    if await load_marker(store, keys) == ended:
        await store.delete(keys.marker)


async def _objects_of(store: ObjectStore, keys: JournalKeys) -> list[str]:
    """Returns the keys below a journal's prefix, and those that a listing may lack because they are new."""
    found, sequence = {info.key async for info in store.scan(keys.prefix)}, 0
    while (entry := keys.entry(sequence)) in found or await store.head(entry) is not None:
        found |= {entry, keys.blob(sequence)}
        sequence += 1
    return sorted({*found, keys.blob(sequence)})
