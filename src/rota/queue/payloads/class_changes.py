"""Decides whether a replay gets a value as an earlier run had it, or as today's classes validate it."""

from typing import Any

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import records
from rota.queue.payloads.codec import encode
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note
from rota.queue.payloads.scalars import are_equal


def has_same_rule(cls: Any, note: Note, name: str) -> bool:
    """Returns whether a field has the type, the constraints and the validators that were noted."""
    has_new_hooks = note.lacks_hooks and records.has_hooks(cls)
    return note.rules.get(name) == records.field_rules(cls).get(name, 0) and not has_new_hooks


def has_added_fields(text: str, value: Any) -> bool:
    """Returns whether the classes of a decoded value have filled in a field that its JSON text lacks."""
    # The text may have the aliases of a model, or its names.
    for as_input in (False, True):
        try:
            today = encode(value, as_input=as_input)
        except PayloadError:
            return False
        if today == text or not _has_more_keys(msgspec.json.decode(today), msgspec.json.decode(text)):
            return False
    return True


def _has_more_keys(today: Any, stored: Any) -> bool:
    pairs = [(today, stored)]
    while pairs:
        match pairs.pop():
            case dict() as new, dict() as old:
                if not new.keys() <= old.keys():
                    return True
                pairs += ((item, old[key]) for key, item in new.items())
            case list() as new, list() as old:
                pairs += zip(new, old, strict=False)
    return False


def has_new_rules(today: Any, note: Note, used: Any) -> bool:
    """Returns whether a class in a value declares other rules than when a run has used that value.

    Another result of the same validator does not count: it may come from a clock, which must not change a replay.

    Args:
        today: The value as today's classes have validated it.
        note: The note on `used`.
        used: The JSON form of the value that the run has used.
    """
    if note is NO_NOTE:
        return False
    cls = type(today)
    used = records.as_object(cls, used)
    fields = records.fields_of(today)
    if fields is not None:
        if not all(has_same_rule(cls, note, name) for name in note.rules if name in fields):
            return True
        items = {}
        for name, item in fields.items():
            key = records.key_of(cls, name, used)
            if key:
                items[key] = item
    elif isinstance(today, dict):
        items = dict(zip(used, today.values(), strict=False))
    elif isinstance(today, list | tuple):
        items = dict(zip(used, today, strict=False))
    else:
        return False
    return any(has_new_rules(item, note.part(key), used[key]) for key, item in items.items())


def keeping_generated(note: Note, today: Any, again: Any) -> Note:
    """Changes the note of a snapshot to keep only the fields that were unset or generated.

    A field is generated if it has a default factory, or differs between `today` and `again`, two validations.
    """
    if note is NO_NOTE or type(today) is not type(again):
        return note
    changed = {}
    # For the key of each part, its value in the two validations.
    pairs: dict[str, tuple[Any, Any]] = {}
    fields = records.fields_of(today)
    if fields is not None:
        cls = today.__class__
        others = records.fields_of(again) or {}
        kept = _generated_fields(cls, fields, others) | note.unset.keys()
        changed = dict.fromkeys(kept & note.rules.keys(), ANY_VALUE)
        for name, item in fields.items():
            key = records.key_of(cls, name, note.parts) or name
            pairs[key] = item, others.get(name)
    elif isinstance(today, dict):
        for key, item in today.items():
            stored_key = str(msgspec.to_builtins(key, enc_hook=str))
            pairs[stored_key] = item, again.get(key)
    elif isinstance(today, list | tuple):
        for index, pair in enumerate(zip(today, again, strict=False)):
            pairs[str(index)] = pair
    else:
        return note
    parts = {key: keeping_generated(note.part(key), *pair) for key, pair in pairs.items()}
    return msgspec.structs.replace(note, parts=note.parts | parts, changed=changed, is_final=False)


def _generated_fields(cls: type, fields: dict[str, Any], others: dict[str, Any]) -> set[str]:
    with_factory = {name for name, field in records.fields(cls).items() if field.is_generated}
    varying = {name for name in fields if not are_equal(fields[name], others.get(name))}
    return with_factory | varying
