"""Waits for new objects. Some stores acknowledge a write before it can be read, or although it has failed."""

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random
from typing import Final

from rota.errors import ObjectError, ObjectNotFound
from rota.objects.s3_errors import S3Error
from rota.objects.store import Head, ObjectStore

POLL_FIRST_S: Final = 0.05
POLL_MAX_S: Final = 1.0
REPEATS_MAX: Final = 4
"""How often a write is repeated after another has replaced it. One of the competing writers finishes each time."""
UNCHANGED_POLLS: Final = 7
"""The poll, after about 3.5 seconds, at which a write is repeated although the key looks untouched. Another writer may
have restored the earlier content.
"""


@dataclass(frozen=True, slots=True)
class Content:
    """What an object must contain. `etag` is one that the store has given to this content, or "" if there is none."""

    size_bytes: int
    sha256: str
    etag: str


async def when_visible[T](attempt: Callable[[], Awaitable[T]], wait_s: float) -> T:
    """Repeats `attempt` while it raises `ObjectNotFound`, with pauses that add up to `wait_s`."""
    pause_s = POLL_FIRST_S
    while True:
        try:
            return await attempt()
        except ObjectNotFound:
            if wait_s <= 0:
                raise
        await asyncio.sleep(min(pause_s, wait_s))
        wait_s, pause_s = wait_s - pause_s, min(2 * pause_s, POLL_MAX_S)


async def existing(store: ObjectStore, key: str) -> Head:
    """Returns an object's metadata, or raises `ObjectNotFound`."""
    head = await store.head(key)
    if head is None:
        raise ObjectNotFound(f"There is no object {key!r}.")
    return head


async def previous(store: ObjectStore, key: str) -> Head | None:
    """Returns what a key holds before a write. S3 answers 403 for a missing key if the account may not list it."""
    try:
        return await store.head(key)
    except S3Error as error:
        if error.status == 403:
            return None
        raise


async def require(store: ObjectStore, key: str) -> Head:
    """Like `existing`, but raises `ObjectError` if the whole bucket is missing, which only a read reveals."""
    if (head := await store.head(key)) is not None:
        return head
    async with contextlib.aclosing(store.read(key)) as chunks:
        await anext(chunks, None)
    return await existing(store, key)


async def sha256_of(store: ObjectStore, key: str) -> str:
    """Reads an object and returns its digest."""
    digest = hashlib.sha256()
    async with contextlib.aclosing(store.read(key)) as chunks:
        async for chunk in chunks:
            digest.update(chunk)
    return digest.hexdigest()


async def confirm(
    store: ObjectStore,
    key: str,
    content: Content,
    *,
    before: Head | None,
    wait_s: float,
    repeat: Callable[[], Awaitable[object]] | None = None,
) -> Head:
    """Waits until a key holds the content that was just written to it.

    The size does not tell the content from an older object's. If the ETag does not either, as with copies in an
    encrypted bucket, the object is read back.

    Args:
        store: The store.
        key: The key that was written.
        content: What was written.
        before: What the key held before the write.
        wait_s: How long to wait.
        repeat: Writes the content again. It is called if the key has changed to other content, because a concurrent
            write, such as that of a job's earlier try, cannot be told from a damaged one.

    Raises:
        ObjectError: The key holds something else, or nothing.
    """
    rejected: Head | None = None
    polls = repeats = 0

    async def holds_content(head: Head) -> bool:
        if head.size_bytes != content.size_bytes or (head.etag and head == rejected):
            return False
        is_new = before is None or before.etag != head.etag
        return (is_new and head.etag == content.etag != "") or await sha256_of(store, key) == content.sha256

    async def attempt() -> Head:
        nonlocal rejected, polls, repeats
        polls += 1
        while not await holds_content(head := await existing(store, key)):
            rejected = head
            if repeat is None or repeats == REPEATS_MAX or (head == before and polls != UNCHANGED_POLLS):
                raise ObjectNotFound
            polls, repeats = polls + 1, repeats + 1
            await asyncio.sleep(Random().uniform(0, repeats * POLL_FIRST_S))  # noqa: S311 - jitter
            await repeat()
        return head

    try:
        return await when_visible(attempt, wait_s)
    except ObjectNotFound:
        found = "does not exist" if rejected is None else "has other content, perhaps from another writer"
        raise ObjectError(
            f"The object store reported that it had written {key!r}, but after {wait_s:g} s the object {found}. "
            "Try again, and raise objects_visible_s if the store is slow to show new objects."
        ) from None
