"""Keeps the segments of a replaced HLS or DASH set for its viewers, until a sweep deletes them.

The publisher of the new set leaves a note. Its name is the old set's version, with which the names of that set's files
start, and its content is their folder. The notes have a prefix of their own, because a bucket's lifecycle rule for
unverified outputs would delete them without the segments.
"""

import posixpath
from typing import Final

from rota.errors import ObjectNotFound
from rota.objects.keys import REPLACED
from rota.objects.store import ObjectStore

COMPLETE: Final = ".complete"
"""The name of an empty object which shows that all playlists of a set have been stored."""


async def note_replaced(store: ObjectStore, folder: str, version: str) -> None:
    """Starts a set's grace period, or starts it again, because one of its playlists has been replaced."""
    await store.write(f"{REPLACED}/{version}", folder.encode())


async def obsolete_keys(store: ObjectStore, note: str) -> list[str]:
    """Returns the unique files of a note's set, unless one of its playlists is in place or may still be stored.

    The marker is last, so that the next sweep can continue an interrupted deletion.
    """
    folder, version = await _text_of(store, note), posixpath.basename(note)
    marker = folder + version + COMPLETE
    if await store.head(marker) is None:
        return []
    keys = [key async for key in store.keys(folder) if posixpath.basename(key).startswith(version) and key != marker]
    for key in keys:
        parent, name = posixpath.split(key)
        is_playlist = name.lower().endswith((".m3u8", ".mpd"))
        if is_playlist and version in await _text_of(store, f"{parent}/{name.removeprefix(version)}"):
            return []
    return [*keys, marker]


async def _text_of(store: ObjectStore, key: str) -> str:
    try:
        return b"".join([chunk async for chunk in store.read(key)]).decode(errors="replace")
    except ObjectNotFound:
        return ""
