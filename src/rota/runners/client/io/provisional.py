"""Makes outputs revocable until the end of their block has judged them.

`publish` stores a file at once, because a program may use its preview before it has encoded the film. So the object
that such an output replaces is copied first, and a note in the store says how to undo the change. If the worker is
killed, the job's next try finds the note.
"""

import asyncio
import contextlib
import hashlib
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import msgspec

from rota.errors import ObjectError, ObjectNotFound, RotaError
from rota.interfaces.sessions import SessionRequest
from rota.io.logs.log import get_logger
from rota.objects.io.visibility import previous, sha256_of
from rota.objects.keys import VERIFYING
from rota.objects.store import ObjectStore
from rota.runners.journal.io.objects import JSON, for_each, read_small

_NOTE: Final = ".json"
_MATCH: Final = ""
"""The key of the note that a step has met the order."""

log = get_logger("rota.engine")


@dataclass(frozen=True, slots=True)
class Note:
    """An output that may have to be withdrawn.

    Attributes:
        key: Its key.
        digests: What was stored there provisionally. If the key holds anything else, it is left alone.
        has_backup: Whether it has replaced an object.
        is_segment: Whether it is a segment. Without its playlist it cannot be played, so its note is not stored.
        step: The name of the step inside the block that has published it, and that a later try skips.
        difference: How it differs from the order. A playlist has none, because it is judged later.
        refusal: Why the output of a step was withdrawn.
        is_match: Whether this note only says that a step has met the order.
    """

    key: str
    digests: tuple[str, ...]
    has_backup: bool = False
    is_segment: bool = False
    step: str | None = None
    difference: str | None = None
    refusal: str | None = None
    is_match: bool = False


class Provisional:
    """The revocable outputs of one block, and of the same block in the job's earlier tries."""

    def __init__(self, request: SessionRequest) -> None:
        block = (request.execution_id, request.step_name(), request.purpose)
        self._folder = f"{VERIFYING}/provisional/{_digest(repr(block))}/"
        self._notes: dict[str, Note] = {}
        self._earlier: dict[str, Note] | None = None
        self._lock = asyncio.Lock()

    def __bool__(self) -> bool:
        return bool(self._notes)

    async def earlier(self, store: ObjectStore) -> dict[str, Note]:
        """Returns the notes that earlier tries have left, by key. If the store cannot list them, there are none."""
        async with self._lock:
            if self._earlier is None:
                self._earlier = {}
                with contextlib.suppress(RotaError, ValueError):
                    for key in [key async for key in store.keys(self._folder) if key.endswith(_NOTE)]:
                        if (content := await read_small(store, key)) is not None:
                            note = msgspec.json.decode(content, type=Note)
                            self._earlier[note.key] = note
            return self._earlier

    async def add(self, store: ObjectStore, note: Note) -> None:
        """Prepares for withdrawing an output. Call this before it is stored."""
        key = note.key
        before = self._notes.get(key) or (await self.earlier(store)).get(key)
        if before is not None and await _holds(store, before):
            note = replace(note, digests=(*before.digests, *note.digests), has_backup=before.has_backup)
        elif await previous(store, key) is not None:
            await store.copy(key, self._backup(key))
            note = replace(note, has_backup=True)
        self._notes[key] = note
        if not note.is_segment:
            await self._save(store, note)

    async def note_match(self, store: ObjectStore, step: str) -> None:
        """Tells later tries that a step has met the order."""
        if _MATCH not in self._notes and _MATCH not in await self.earlier(store):
            self._notes[_MATCH] = Note(_MATCH, (), step=step, is_match=True)
            await self._save(store, self._notes[_MATCH])

    async def begin_step(self, store: ObjectStore, step: str) -> None:
        """Drops the verdicts on a step's earlier outputs. It publishes again, for example after `--restart`."""
        earlier = await self.earlier(store)
        stale = [key for key, note in earlier.items() if note.step == step and (note.is_match or note.refusal)]
        await self.keep(store, stale, with_steps=True)

    async def keep(self, store: ObjectStore, keys: Collection[str] | None, *, with_steps: bool) -> None:
        """Makes outputs final.

        Args:
            store: The object store.
            keys: Their keys, or None for all.
            with_steps: Whether the block has run to its end. Otherwise later tries need the notes of its steps.
        """
        notes = {**(self._earlier or {}), **self._notes}
        kept = [notes[key] for key in notes.keys() & (notes if keys is None else keys)]
        for note in kept:
            self._notes.pop(note.key, None)
            (self._earlier or {}).pop(note.key, None)
        await for_each((note for note in kept if with_steps or note.step is None), partial(self._forget, store))

    async def withdraw(self, store: ObjectStore, refusal: str | None, *, with_segments: bool) -> None:
        """Restores what the remaining outputs have replaced.

        Args:
            store: The object store.
            refusal: The verdict, if the block has reached one.
            with_segments: Whether the block has published a playlist. Otherwise its segments stay.
        """
        notes, self._notes, self._earlier = {**(self._earlier or {}), **self._notes}, {}, {}

        async def withdraw(note: Note) -> None:
            if note.is_match or (note.step is not None and refusal is None):
                return
            try:
                if (with_segments or not note.is_segment) and await _holds(store, note):
                    await self._restore(store, note)
                if note.step is not None:
                    await self._save(store, replace(note, refusal=refusal))
                    return
            except ObjectError as error:
                log.warning("refused output was not withdrawn", output=note.key, error=str(error))
                return
            await self._forget(store, note)

        # An old playlist returns only after its segments have.
        await for_each([note for note in notes.values() if note.is_segment], withdraw)
        await for_each([note for note in notes.values() if not note.is_segment], withdraw)

    async def _restore(self, store: ObjectStore, note: Note) -> None:
        # A sweep deletes the backups after a day.
        with contextlib.suppress(ObjectNotFound):
            if note.has_backup:
                await store.copy(self._backup(note.key), note.key)
                return
        await store.delete(note.key)

    async def _save(self, store: ObjectStore, note: Note) -> None:
        await store.write(self._backup(note.key) + _NOTE, msgspec.json.encode(note), content_type=JSON)

    async def _forget(self, store: ObjectStore, note: Note) -> None:
        try:
            if not note.is_segment:
                await store.delete(self._backup(note.key) + _NOTE)
            if note.has_backup:
                await store.delete(self._backup(note.key))
        except ObjectError as error:
            log.warning("temporary object was not deleted", key=self._backup(note.key), error=str(error))

    def _backup(self, key: str) -> str:
        return self._folder + _digest(key)


async def _holds(store: ObjectStore, note: Note) -> bool:
    try:
        return await sha256_of(store, note.key) in note.digests
    except ObjectNotFound:
        return False


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:32]
