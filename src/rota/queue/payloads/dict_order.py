"""Notes the order of the keys in JSON objects, which jsonb sorts, and restores it."""

import functools
from typing import Any, Final

import msgspec

from rota.queue.payloads.note import DEPTH_MAX, NO_NOTE, Note, note_on_parts
from rota.queue.payloads.scalars import ATOMS

_CACHED_KEYS_MAX: Final = 50
_split: Final = msgspec.json.Decoder(dict[str, msgspec.Raw] | list[msgspec.Raw]).decode


def note_on_keys(keys: tuple[str, ...]) -> Note:
    """Returns the note on an object with these keys. It is empty for jsonb's order: by length, and then by bytes."""
    return _cached_note(keys) if len(keys) <= _CACHED_KEYS_MAX else _new_note(keys)


def _new_note(keys: tuple[str, ...]) -> Note:
    raw = list(map(str.encode, keys))
    return NO_NOTE if raw == sorted(sorted(raw), key=len) else Note(tuple(map(str.__str__, keys)))


_cached_note: Final = functools.lru_cache(maxsize=1024)(_new_note)


def note_on_json(value: Any, depth: int = 0) -> Note:
    """Returns the note on a value that consists only of JSON values."""
    items: Any
    if isinstance(value, dict):
        own, items = note_on_keys(tuple(value)), value.values()
    else:
        own, items = NO_NOTE, value if isinstance(value, list) else ()
    if ATOMS.issuperset(map(type, items)) or depth > DEPTH_MAX:
        return own
    notes = [NO_NOTE if type(item) in ATOMS else note_on_json(item, depth + 1) for item in items]
    return note_on_parts(own, value, notes)


def text_in_order(text: str, note: Note) -> str:
    """Returns JSON text with its keys in the noted order. Its numbers keep all their digits."""
    return msgspec.json.encode(in_order(msgspec.Raw(text), note)).decode() if _has_order(note) else text


def _has_order(note: Note) -> bool:
    return bool(note.order or (note.each and _has_order(note.each))) or any(map(_has_order, note.parts.values()))


def in_order(value: Any, note: Note) -> Any:
    """Returns a decoded or raw JSON value with its keys in the noted order. Those that were added later come last."""
    has_parts = note.parts or note.each
    if type(value) is msgspec.Raw and (has_parts or note.order) and memoryview(value)[0] in b"{[":
        value = _split(value)
    if has_parts and type(value) in (dict, list):
        if note.type and "root" in note.parts and "root" not in value:
            return in_order(value, note.parts["root"])
        if type(value) is list:
            return [in_order(item, note.part(index)) for index, item in enumerate(value)]
        value = {key: in_order(item, note.part(key)) for key, item in value.items()}
    if not note.order or type(value) is not dict:
        return value
    ordered = {key: value[key] for key in note.order if key in value}
    return ordered if len(ordered) == len(value) else ordered | value
