"""Carries the notes on a value over to an edited copy of its JSON."""

from collections import defaultdict, deque
from typing import Any

import msgspec
from msgspec.structs import replace

from rota.queue.payloads.note import NO_NOTE, Note
from rota.queue.payloads.noted import note_of, noted


def edited(before: str, after: str) -> str:
    """Returns the JSON text `after` with its own notes, and with those of `before` for the parts that it has kept."""
    if note_of(before) is NO_NOTE:
        return after
    old, new = (msgspec.json.decode(str(text)) for text in (before, after))
    return noted(after, _edited_note(note_of(before), old, note_of(after), new))


def _edited_note(old: Note, before: Any, new: Note, after: Any) -> Note:
    """Returns the note on a JSON value that was `before`, and whose new parts have the note `new`.

    A part keeps its old note while it has the same JSON type. A part that was added has none of the old ones.
    """
    is_same_type = type(before) is type(after)
    if old is NO_NOTE or new.kind or new.type or not is_same_type:
        return new
    if before == after and new is NO_NOTE:
        return old
    sources: dict[str, int | None] = {}
    if isinstance(after, dict):
        pairs = {key: (before.get(key), item) for key, item in after.items()}
    elif isinstance(after, list):
        sources = {str(index): source for index, source in enumerate(_sources(before, after))}
        pairs = {key: (None if at is None else before[at], after[int(key)]) for key, at in sources.items()}
    else:
        return replace(old, zone=new.zone or old.zone)
    parts = {}
    for key, (was, item) in pairs.items():
        parts[key] = _edited_note(old.part(str(sources.get(key, key))), was, new.part(key), item)
    if old.type and "root" in old.parts and "root" not in parts:
        parts = {"root": _edited_note(old.part("root"), before, new, after)}
    keys = new.keys
    if old.keys is not None and isinstance(after, dict):
        keys = Note(parts={key: (old.keys if key in before else keys or NO_NOTE).part(key) for key in after})
    noted_parts = {key: part for key, part in parts.items() if part is not NO_NOTE}
    return replace(old, parts=noted_parts, each=None, keys=keys, is_new=old.is_new or new.is_new)


def _sources(before: list[Any], after: list[Any]) -> list[int | None]:
    """Returns for each item of an edited list the old index of an equal item, or of the one that it replaces."""
    unused: defaultdict[bytes, deque[int]] = defaultdict(deque)
    for index, item in enumerate(before):
        unused[msgspec.json.encode(item, order="sorted")].append(index)
    equals = [unused[msgspec.json.encode(item, order="sorted")] for item in after]
    sources = [equal.popleft() if equal else None for equal in equals]
    if len(before) != len(after):
        return sources
    taken = set(sources)
    return [index if source is None and index not in taken else source for index, source in enumerate(sources)]
