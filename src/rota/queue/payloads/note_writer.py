"""Writes the notes on a value, by comparing it with its JSON text and with what validation makes of that text."""

import functools
from collections import deque
from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from enum import Enum, auto
from numbers import Number
from typing import Any, Final
from uuid import UUID

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, received, records
from rota.queue.payloads.codec import INVALID, decode_as, decode_scalar, encode, fields_of, is_plain
from rota.queue.payloads.dict_order import note_on_json, note_on_keys
from rota.queue.payloads.model_checks import passes_checks
from rota.queue.payloads.note import ANY_VALUE, DEPTH_MAX, NO_NOTE, Note, checksum_of, note_on_parts
from rota.queue.payloads.scalars import ATOMS, STANDARD, are_distinct, are_equal


class Use(Enum):
    """What a value is stored as."""

    PAYLOAD = auto()
    SIGNAL = auto()
    JOB_RESULT = auto()
    REPLAYED = auto()
    """The result of a step, or a snapshot."""


_IN_JSONB: Final = (Use.PAYLOAD, Use.JOB_RESULT)
_FINISHED: Final = (Use.JOB_RESULT, Use.REPLAYED)
"""The results of finished work, which are kept even if they are invalid."""


def note_on(value: Any, text: str, use: Use, *, again: Any = INVALID, valid_as: Any = Any) -> Note:
    """Returns the note on a value that is stored as `text`.

    Args:
        again: What another validation returns, if that is known. Otherwise each record is validated by its own class.
        valid_as: An annotation that is known to accept the text.
    """
    try:
        stored = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        return NO_NOTE
    writer, may_expire = _Writer(use), records.runs_code(valid_as)
    note = writer.note(value, stored, again, 0, in_full=may_expire)
    if not (may_expire or writer.has_rules):
        return NO_NOTE if type(value) is valid_as and note == Note(type=note.type) else note
    rules = records.rules_checksum(valid_as) if may_expire and not writer.inexact else None
    return msgspec.structs.replace(note, checksum=checksum_of(stored), valid_as=rules, is_final=use is Use.REPLAYED)


class _Writer:
    """One walk over a value.

    Attributes:
        inexact: Counts the parts that only validation can restore, such as those with a serializer of their own.
        invalid_models: Counts the pydantic models that are kept although they refuse their own JSON.
    """

    def __init__(self, use: Use) -> None:
        self.use = use
        self.in_jsonb = use in _IN_JSONB
        self.has_rules = False
        self.inexact = 0
        self.invalid_models = 0

    def note(self, value: Any, stored: Any, again: Any, depth: int, *, in_full: bool) -> Note:
        """Returns the note on one part.

        Args:
            again: As in `note_on`. The part itself stands for an equal one.
            in_full: Whether the note must suffice to build the part without validation.
        """
        if type(value) in ATOMS and type(stored) is type(value) and value == stored:
            return NO_NOTE
        if not in_full and type(value) is type(stored) and are_equal(value, stored):
            return note_on_json(value, depth) if self.in_jsonb else NO_NOTE
        if depth > DEPTH_MAX:
            self.inexact += 1
            return NO_NOTE
        if (fields := fields_of(value)) is not None:
            return self._record(value, fields, stored, again, depth, in_full=in_full)
        is_mapping = type(stored) is dict and isinstance(value, Mapping)
        is_array = type(stored) is list and isinstance(value, list | tuple | deque | Set)
        if not (is_mapping or is_array) or len(value) != len(stored):
            return self._scalar(value, stored, in_full=in_full)
        is_aligned = type(again) is type(value) and len(again) == len(value) and not isinstance(value, Set)
        others = _items(again, stored) if is_aligned else [INVALID] * len(value)
        items = zip(_items(value, stored), _items(stored, stored), others, strict=True)
        notes = [self.note(item, json, other, depth + 1, in_full=in_full) for item, json, other in items]
        return note_on_parts(self._on_keys(stored) if is_mapping else NO_NOTE, stored, notes)

    def _on_keys(self, stored: Mapping[str, Any]) -> Note:
        return note_on_keys(tuple(stored)) if self.in_jsonb else NO_NOTE

    def _scalar(self, value: Any, stored: Any, *, in_full: bool) -> Note:
        cls, zone = value.__class__, getattr(value.tzinfo, "key", None) if isinstance(value, datetime) else None
        is_usual = in_full and cls in (UUID, Decimal, date) and msgspec.to_builtins(value) == stored  # This is faster.
        if is_usual or (in_full and are_equal(value, decode_scalar(cls, stored))):
            return _note_on_scalar(cls, zone)
        self.inexact += 1
        return NO_NOTE if zone is None else Note(zone=zone)

    def _record(self, value: Any, fields: dict[str, Any], json: Any, again: Any, depth: int, *, in_full: bool) -> Note:
        cls: Any = type(value) if type(again) is type(value) else _stored_class(type(value), json)
        stored, facts = records.as_object(type(value), json), _facts_of(cls)
        if facts.runs_code and self.use is Use.JOB_RESULT:
            # Nothing has to read a job's result, so the code of its class does not run again.
            again, others, changed = INVALID, {}, dict.fromkeys(records.convertible_fields(cls), ANY_VALUE)
            is_refused = False
        else:
            if type(again) is not cls:
                again = decode_as(cls, json) if facts.is_validated else value
            others, is_refused = fields if again is value else fields_of(again) or {}, again is INVALID
            changed = {} if again is value else self._changes(cls, fields, others, stored)
        in_full = in_full or bool(changed) or facts.runs_code
        invalid_models = self.invalid_models
        note = self._fields(cls, fields, stored, others, depth, in_full=in_full)
        if changed:
            note.changed = {name: changed[name] for name in note.rules if name in changed}
        if is_refused and not self._keeps_invalid(value, has_invalid_models=self.invalid_models > invalid_models):
            note.rules, note.changed = {}, {}
        if note.changed and facts.has_hooks:
            note.attributes = self._attributes(value, again)
            if self.use is Use.PAYLOAD and note.attributes and records.validators_set_private(cls):
                note.changed = {}  # This refuses the payload, which a worker of release 0.5.0 would misread.
        if facts.is_model:
            note.unset = _unset_fields(value, cls, stored)
            note.order = self._on_keys(stored).order if value.model_extra else ()
        if in_full or facts.needs_name:
            note.type, note.lacks_hooks = facts.name, in_full and not facts.has_hooks
        self.has_rules = self.has_rules or bool(note.rules)
        return note if note.type or note.parts else NO_NOTE

    def _fields(self, cls: Any, fields: dict[str, Any], stored: Any, others: Any, depth: int, *, in_full: bool) -> Note:
        """Returns a note with the `parts` and the `rules` of a record. `others` are the fields of `again`."""
        note, inexact, rules = Note(), self.inexact, records.field_rules(cls)
        for name, item in fields.items():
            if (key := name if name in stored else records.key_of(cls, name, stored)) is None:
                continue
            if type(item) not in ATOMS or (in_full and (type(item) is not type(stored[key]) or item != stored[key])):
                part = self.note(item, stored[key], others.get(name, INVALID), depth + 1, in_full=in_full)
                if part is not NO_NOTE:
                    note.parts[key] = part
            if in_full and self.inexact == inexact:
                note.rules[name] = rules.get(name, 0)
            self.inexact = inexact
        return note

    def _changes(self, cls: type, fields: dict[str, Any], others: dict[str, Any], stored: Any) -> dict[str, int]:
        names = [name for name, item in fields.items() if not are_equal(item, others.get(name, INVALID))]
        if self.use is Use.REPLAYED:  # Such a value is not edited, so the items of a list can share their note.
            return dict.fromkeys(names, ANY_VALUE)
        return {name: checksum_of(stored.get(records.key_of(cls, name, stored))) for name in names}

    def _keeps_invalid(self, record: Any, *, has_invalid_models: bool) -> bool:
        """Returns whether a record that refuses its own JSON may be restored without validation."""
        if not records.is_pydantic(type(record)):
            # Unlike a model, a dataclass has never checked the types of its fields.
            return has_invalid_models or received.match(record).is_whole
        is_kept = self.use in _FINISHED or passes_checks(record)
        self.invalid_models += is_kept
        return is_kept

    def _attributes(self, record: Any, again: Any) -> dict[str, tuple[Any, Note] | None]:
        """Returns the notes on the attributes that a hook would derive from changed fields."""
        own = records.attributes_of(record)
        if again is INVALID:  # Any attribute may be derived, but text may also be a secret.
            names = [name for name, value in own.items() if isinstance(value, Number) and self.use in _FINISHED]
        else:
            others = records.attributes_of(again)
            names = [name for name in own if name in others and are_distinct(own[name], others[name])]
        noted: dict[str, tuple[Any, Note] | None] = dict.fromkeys(names)
        # A worker of release 0.5.0 would ignore them, so a payload that needs them is refused.
        for name in names if self.use is not Use.PAYLOAD else ():
            with suppress(PayloadError):
                value, text = own[name], encode(own[name])
                if type(value) in STANDARD or is_plain(value, text):
                    stored = msgspec.json.decode(text)
                    noted[name] = stored, self.note(value, stored, value, 0, in_full=True)
        return noted


def _items(container: Any, stored: Any) -> Any:
    """Returns the items or the values of a container, in the order of its JSON form."""
    if type(stored) is list:
        return container
    return [container[key] for key in stored] if container.keys() == stored.keys() else container.values()


@functools.lru_cache(maxsize=1024)
def _note_on_scalar(cls: type, zone: str | None) -> Note:
    return Note(type=records.name_of(cls), zone=zone)


def _unset_fields(model: Any, cls: Any, stored: Mapping[str, Any]) -> dict[str, int]:
    unset, given = {}, model.model_fields_set
    for name, field in records.fields(cls).items():
        if name not in given:
            key = records.key_of(cls, name, stored)
            # The checksum of a generated ID would make the note on each item of a list different.
            unset[name] = ANY_VALUE if key is None or (field.is_generated and stored[key]) else checksum_of(stored[key])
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


class _Facts:
    """What the writer needs to know about a class for each of its instances."""

    def __init__(self, cls: Any) -> None:
        self.name = records.name_of(cls)
        self.is_model, self.has_hooks = records.is_pydantic(cls), records.has_hooks(cls)
        self.runs_code = records.runs_code(cls)
        self.is_validated = self.runs_code or any(map(records.is_pydantic, annotations.classes_in(cls)))
        self.needs_name = self.is_model or any(map(_is_own_record, cls.__bases__))


_facts_of: Final = functools.lru_cache(maxsize=1024)(_Facts)
