"""Writes the notes on a value, by comparing it with its JSON text. They hold names and checksums, but no values."""

import functools
from collections import deque
from collections.abc import Mapping, Sequence, Set
from datetime import datetime
from typing import Any

import msgspec

from rota.queue.payloads import annotations, records
from rota.queue.payloads.codec import decode_as, decode_scalar, fields_of
from rota.queue.payloads.dict_order import note_on_json, note_on_keys
from rota.queue.payloads.note import ANY_VALUE, DEPTH_MAX, NO_NOTE, Note, checksum_of, note_on_parts
from rota.queue.payloads.scalars import ATOMS, are_equal


def note_on(value: Any, text: str, *, in_jsonb: bool, valid_as: Any = Any, is_final: bool = False) -> Note:
    """Returns the note on a value that is stored as `text`.

    Args:
        in_jsonb: Whether the column reorders keys.
        valid_as: An annotation that is known to accept the text.
        is_final: As in `Note`.
    """
    try:
        stored = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        return NO_NOTE
    writer, may_expire = _Writer(in_jsonb), records.runs_code(valid_as)
    is_valid = is_final if may_expire else type(value) is valid_as and _has_no_inner_records(valid_as)
    note = writer.note(value, stored, 0, in_full=may_expire, is_valid=is_valid)
    if not (may_expire or writer.has_rules):
        return NO_NOTE if type(value) is valid_as and note == Note(type=note.type) else note
    rules = records.rules_checksum(valid_as) if may_expire and not writer.inexact else None
    return msgspec.structs.replace(note, checksum=checksum_of(stored), valid_as=rules, is_final=is_final)


class _Writer:
    """One walk over a value.

    Attributes:
        inexact: Counts the parts that only validation can restore, such as those with a serializer of their own.
        invalid_models: Counts the pydantic models that refuse their own JSON.
    """

    def __init__(self, in_jsonb: bool) -> None:
        self.in_jsonb = in_jsonb
        self.has_rules = False
        self.inexact = 0
        self.invalid_models = 0

    def note(self, value: Any, stored: Any, depth: int, *, in_full: bool, is_valid: bool) -> Note:
        """Returns the note on one part.

        Args:
            in_full: Whether the note must suffice to build the part without validation.
            is_valid: Whether the part has been validated again, with the record around it.
        """
        if type(value) in ATOMS and type(stored) is type(value) and value == stored:
            return NO_NOTE
        if not in_full and type(value) is type(stored) and are_equal(value, stored):
            return note_on_json(value, depth) if self.in_jsonb else NO_NOTE
        if depth > DEPTH_MAX:
            self.inexact += 1
            return NO_NOTE
        if type(value) not in (dict, list) and (fields := fields_of(value)) is not None:
            return self._record(value, fields, stored, depth, in_full=in_full, is_valid=is_valid)
        if type(stored) is dict and isinstance(value, Mapping) and len(value) == len(stored):
            items = [value[key] for key in stored] if value.keys() == stored.keys() else value.values()
            own, pairs = self._on_keys(stored), zip(items, stored.values(), strict=True)
        elif type(stored) is list and isinstance(value, list | tuple | deque | Set) and len(value) == len(stored):
            own, pairs = NO_NOTE, zip(value, stored, strict=True)
        else:
            return self._scalar(value, stored, in_full=in_full)
        notes = [self.note(item, json, depth + 1, in_full=in_full, is_valid=is_valid) for item, json in pairs]
        return note_on_parts(own, stored, notes)

    def _on_keys(self, stored: Mapping[str, Any]) -> Note:
        return note_on_keys(tuple(stored)) if self.in_jsonb else NO_NOTE

    def _scalar(self, value: Any, stored: Any, *, in_full: bool) -> Note:
        zone = getattr(value.tzinfo, "key", None) if isinstance(value, datetime) else None
        if in_full and are_equal(value, decode_scalar(type(value), stored)):
            return Note(type=records.name_of(type(value)), zone=zone)
        self.inexact += 1
        return NO_NOTE if zone is None else Note(zone=zone)

    def _record(
        self, value: Any, fields: Mapping[str, Any], json: Any, depth: int, *, in_full: bool, is_valid: bool
    ) -> Note:
        cls, stored = _stored_class(type(value), json), records.as_object(type(value), json)
        is_model = records.is_pydantic(cls)
        again = fields if is_valid or not _is_validated(cls) else fields_of(decode_as(cls, json))
        changed = [] if again is fields else [n for n in fields if not again or not are_equal(fields[n], again.get(n))]
        in_full = in_full or bool(changed) or records.runs_code(cls)
        note, inexact, invalid_models = Note(), self.inexact, self.invalid_models
        self.invalid_models += is_model and again is None
        for name, item in fields.items():
            if (type(item) in ATOMS and not in_full) or (key := records.key_of(cls, name, stored)) is None:
                continue
            part = self.note(item, stored[key], depth + 1, in_full=in_full, is_valid=name not in changed)
            if part is not NO_NOTE:
                note.parts[key] = part
            if in_full and self.inexact == inexact:
                note.rules[name] = records.field_rules(cls).get(name, 0)
                if name in changed:
                    note.changed[name] = checksum_of(stored[key])
            self.inexact = inexact
        if again is None and self.invalid_models == invalid_models:
            # Unlike a model, a dataclass has never checked the types of its fields.
            note.rules, note.changed = {}, {}
        if is_model:
            note.unset = _unset_fields(value, cls, stored)
            note.order = self._on_keys(stored).order if value.model_extra else ()
        if in_full or is_model or any(map(_is_own_record, cls.__bases__)):
            note.type = records.name_of(cls)
        self.has_rules = self.has_rules or bool(note.rules)
        return NO_NOTE if note == NO_NOTE else note


def _unset_fields(model: Any, cls: Any, stored: Mapping[str, Any]) -> dict[str, int]:
    unset, given = {}, model.model_fields_set
    for name, field in cls.model_fields.items():
        if name not in given:
            key = records.key_of(cls, name, stored)
            # The checksum of a generated ID would make the note on each item of a list different.
            unset[name] = (
                ANY_VALUE if key is None or (field.default_factory and stored[key]) else checksum_of(stored[key])
            )
    return unset


def _stored_class(cls: type, json: Any) -> Any:
    """Returns the class whose fields are stored. Inside a model, pydantic writes those of the declared class."""
    bases: Sequence[Any] = _model_bases(cls)
    if len(bases) > 1 and type(json) is dict:
        for base in bases:
            fields = base.model_fields
            if all(one.exclude or records.key_of(base, name, json) for name, one in fields.items()):
                return base if base is cls or len(json) <= len(fields) + len(base.model_computed_fields) else cls
    return cls


@functools.lru_cache(maxsize=1024)
def _model_bases(cls: type) -> list[type]:
    return [base for base in cls.__mro__ if records.is_pydantic(base) and _is_own_record(base)]


@functools.lru_cache(maxsize=1024)
def _is_own_record(cls: type) -> bool:
    return annotations.is_record(cls) and cls.__module__.partition(".")[0] not in ("msgspec", "pydantic", "rota")


@annotations.cached
def _has_no_inner_records(cls: type) -> bool:
    return not any(map(annotations.is_record, annotations.classes_in(cls) - {cls}))


@functools.lru_cache(maxsize=1024)
def _is_validated(cls: type) -> bool:
    return records.runs_code(cls) or any(map(records.is_pydantic, annotations.classes_in(cls)))
