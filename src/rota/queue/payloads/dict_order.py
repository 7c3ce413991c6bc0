"""Notes the order of the keys in JSON objects, which jsonb sorts, and restores it."""

import functools
from typing import Any, Final

import msgspec

from rota.queue.payloads.note import NO_NOTE, Note

_CACHED_KEYS_MAX: Final = 50
_split: Final = msgspec.json.Decoder(dict[str, msgspec.Raw] | list[msgspec.Raw]).decode


def note_on_keys(keys: tuple[str, ...]) -> Note:
    """Returns the note on an object with these keys. It is empty for jsonb's order: by length, and then by bytes."""
    if len(keys) <= _CACHED_KEYS_MAX:
        return _cached_note(keys)
    return _new_note(keys)


def _new_note(keys: tuple[str, ...]) -> Note:
    raw = list(map(str.encode, keys))
    in_jsonb = sorted(sorted(raw), key=len)
    if raw == in_jsonb:
        return NO_NOTE
    return Note(order=keys)


_cached_note: Final = functools.lru_cache(maxsize=1024)(_new_note)


def text_in_order(text: str, note: Note) -> str:
    """Returns JSON text with its keys in the noted order. Its numbers keep all their digits."""
    if not _has_order(note):
        return text
    ordered = in_order(msgspec.Raw(text), note)
    return msgspec.json.encode(ordered).decode()


def _has_order(note: Note) -> bool:
    if note.order:
        return True
    if note.each and _has_order(note.each):
        return True
    return any(map(_has_order, note.parts.values()))


def in_order(value: Any, note: Note) -> Any:
    """Returns a decoded or raw JSON value with its keys in the noted order. Those that were added later come last."""
    has_parts = note.parts or note.each
    if type(value) is msgspec.Raw and (has_parts or note.order) and memoryview(value)[0] in b"{[":
        value = _split(value)
    if has_parts and type(value) in (dict, list):
        is_root_model = note.type and "root" in note.parts and "root" not in value
        if is_root_model:
            return in_order(value, note.parts["root"])
        if type(value) is list:
            return [in_order(item, note.part(index)) for index, item in enumerate(value)]
        value = {key: in_order(item, note.part(key)) for key, item in value.items()}
    if not note.order or type(value) is not dict:
        return value
    ordered = {key: value[key] for key in note.order if key in value}
    if len(ordered) == len(value):
        return ordered
    return ordered | value
