"""Decides whether a replay gets a value as an earlier run had it, or as today's classes validate it."""

from typing import Any

import msgspec

from rota.queue.payloads import records
from rota.queue.payloads.codec import decode_scalar, fields_of
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note
from rota.queue.payloads.scalars import ATOMS, are_equal


def has_same_rule(cls: Any, note: Note, name: str) -> bool:
    """Returns whether a field has the type, the constraints and the validators that were noted."""
    has_new_hooks = note.lacks_hooks and records.has_hooks(cls)
    return note.rules.get(name) == records.field_rules(cls).get(name, 0) and not has_new_hooks


def has_new_rules(today: Any, note: Note, used: Any, sent: Any) -> bool:
    """Returns whether a class in a value has changed since a run has used that value.

    An edit inside a validator shows only by its effect: it changes a required field that it had left as it was sent.
    A validator may fill any other field from a clock or a table, which must not change a replay.

    Args:
        today: The value as today's classes have validated it.
        note: The note on `used`.
        used: The JSON form of the value that the run has used.
        sent: The JSON value from which that was validated.
    """
    if note is NO_NOTE:
        return False
    if (fields := fields_of(today)) is not None:
        cls = type(today)
        used, sent = records.as_object(cls, used), records.as_object(cls, sent)
        return any(_is_new(today, name, note, used, sent) for name in note.rules if name in fields)
    if isinstance(today, dict | list | tuple):
        used, sent = records.as_object(dict, used), records.as_object(dict, sent)
        items = zip(today.values() if isinstance(today, dict) else today, used, strict=False)
        return any(has_new_rules(item, note.part(key), used[key], sent.get(key)) for item, key in items)
    return False


def _is_new(record: Any, name: str, note: Note, used: Any, sent: Any) -> bool:
    cls, value = record.__class__, getattr(record, name)
    if not has_same_rule(cls, note, name):
        return True
    if (key := records.key_of(cls, name, used)) is None:
        return False
    was, given = used[key], sent.get(records.key_of(cls, name, sent))
    if type(was) not in ATOMS:
        return has_new_rules(value, note.part(key), was, given)
    field = records.fields(cls).get(name)
    is_input = field is not None and field.is_required and was == given and name not in note.changed
    return is_input and not are_equal(value, was) and not are_equal(value, decode_scalar(type(value), was))


def keeping_generated(note: Note, today: Any, again: Any) -> Note:
    """Changes the note of a snapshot to keep only the fields that were unset or generated.

    A field is generated if it has a default factory, or differs between `today` and `again`, two validations.
    """
    if note is NO_NOTE or type(today) is not type(again):
        return note
    changed = {}
    if (fields := fields_of(today)) is not None:
        others, cls = fields_of(again) or {}, today.__class__
        kept = {name for name, field in records.fields(cls).items() if field.is_generated} | note.unset.keys()
        kept |= {name for name in fields if not are_equal(fields[name], others.get(name))}
        changed = dict.fromkeys(kept & note.rules.keys(), ANY_VALUE)
        pairs = {records.key_of(cls, name, note.parts) or name: (fields[name], others.get(name)) for name in fields}
    elif isinstance(today, dict):
        pairs = {str(msgspec.to_builtins(key, enc_hook=str)): (item, again.get(key)) for key, item in today.items()}
    elif isinstance(today, list | tuple):
        pairs = {str(index): pair for index, pair in enumerate(zip(today, again, strict=False))}
    else:
        return note
    parts = {key: keeping_generated(note.part(key), *pair) for key, pair in pairs.items()}
    return msgspec.structs.replace(note, parts=note.parts | parts, changed=changed, is_final=False)
