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
    except msgspec.DecodeError, RecursionError:
        return NO_NOTE
    writer = _Writer(use)
    # If the annotation runs code, text that it accepts today may fail its validation later.
    may_expire = records.runs_code(valid_as)
    note = writer.note(value, stored, again, 0, in_full=may_expire)
    if not (may_expire or writer.has_rules):
        only_names_declared_class = type(value) is valid_as and note == Note(type=note.type)
        if only_names_declared_class:
            return NO_NOTE
        return note
    rules = None
    if may_expire and not writer.inexact:
        rules = records.rules_checksum(valid_as)
    return msgspec.structs.replace(note, checksum=checksum_of(stored), valid_as=rules, is_final=use is Use.REPLAYED)


class _Revalidation(msgspec.Struct):
    """What another validation makes of a record.

    Attributes:
        record: Its result, or `INVALID` if it has failed or was left out.
        fields: The fields of that result.
        changed: The fields that it changes, each with the checksum for its note.
        is_refused: Whether it has failed.
    """

    record: Any
    fields: dict[str, Any]
    changed: dict[str, int]
    is_refused: bool = False


class _Writer:
    """One walk over a value.

    In its methods, `json` is the JSON form of a record, and `stored` has the same fields by key.

    Attributes:
        has_rules: Whether any record has got fields that can be restored without validation.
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
            stored: Its JSON form.
            again: As in `note_on`. It is the part itself if another validation is known to return an equal one.
            in_full: Whether the note must suffice to build the part without validation.
        """
        if type(value) in ATOMS and type(stored) is type(value) and value == stored:
            return NO_NOTE
        if not in_full and type(value) is type(stored) and are_equal(value, stored):
            # Plain JSON can lose only the order of its keys.
            if self.in_jsonb:
                return note_on_json(value, depth)
            return NO_NOTE
        if depth > DEPTH_MAX:
            self.inexact += 1
            return NO_NOTE
        fields = fields_of(value)
        if fields is not None:
            return self._record(value, fields, stored, again, depth, in_full=in_full)
        is_mapping = type(stored) is dict and isinstance(value, Mapping)
        is_array = type(stored) is list and isinstance(value, list | tuple | deque | Set)
        if not (is_mapping or is_array) or len(value) != len(stored):
            return self._scalar(value, stored, in_full=in_full)
        # The items of the second validation count only if they can be paired by position.
        is_aligned = type(again) is type(value) and len(again) == len(value) and not isinstance(value, Set)
        others = _items(again, stored) if is_aligned else [INVALID] * len(value)
        items = zip(_items(value, stored), _items(stored, stored), others, strict=True)
        notes = [self.note(item, json, other, depth + 1, in_full=in_full) for item, json, other in items]
        own = self._on_keys(stored) if is_mapping else NO_NOTE
        return note_on_parts(own, stored, notes)

    def _on_keys(self, stored: Mapping[str, Any]) -> Note:
        if not self.in_jsonb:
            return NO_NOTE
        return note_on_keys(tuple(stored))

    def _scalar(self, value: Any, stored: Any, *, in_full: bool) -> Note:
        cls = value.__class__
        zone = None
        if isinstance(value, datetime):
            zone = getattr(value.tzinfo, "key", None)
        if in_full:
            # For the usual classes, encoding the value is faster than decoding its JSON form.
            is_usual = cls in (UUID, Decimal, date) and msgspec.to_builtins(value) == stored
            if is_usual or are_equal(value, decode_scalar(cls, stored)):
                return _note_on_scalar(cls, zone)
        self.inexact += 1
        if zone is None:
            return NO_NOTE
        return Note(zone=zone)

    def _record(self, value: Any, fields: dict[str, Any], json: Any, again: Any, depth: int, *, in_full: bool) -> Note:
        cls: Any = type(value)
        if type(again) is not cls:
            cls = _stored_class(cls, json)
        stored = records.as_object(type(value), json)
        facts = _facts_of(cls)
        second = self._revalidate(cls, facts, value, fields, json=json, stored=stored, again=again)
        in_full = in_full or bool(second.changed) or facts.runs_code

        invalid_models_before = self.invalid_models
        note = self._fields(cls, fields, stored, second.fields, depth, in_full=in_full)
        has_invalid_models = self.invalid_models > invalid_models_before
        if second.changed:
            note.changed = {name: second.changed[name] for name in note.rules if name in second.changed}
        if second.is_refused and not self._keeps_invalid(value, has_invalid_models=has_invalid_models):
            note.rules = {}
            note.changed = {}
        if note.changed and facts.has_hooks:
            note.attributes = self._attributes(value, second.record)
            if note.attributes and self.use not in _FINISHED:
                # They follow from all fields, so any edit of the record outdates them.
                note.checksum = checksum_of(json)
        if facts.is_model:
            note.unset = _unset_fields(value, cls, stored)
            if value.model_extra:
                note.order = self._on_keys(stored).order
        if in_full or facts.needs_name:
            note.type = facts.name
            note.lacks_hooks = in_full and not facts.has_hooks
        if note.rules:
            self.has_rules = True
        if note.type or note.parts:
            return note
        return NO_NOTE

    def _revalidate(
        self, cls: Any, facts: _Facts, value: Any, fields: dict[str, Any], *, json: Any, stored: Any, again: Any
    ) -> _Revalidation:
        """Finds the fields of a record that another validation would change. It runs one unless `again` is known."""
        if facts.runs_code and self.use is Use.JOB_RESULT:
            # Nothing has to read a job's result, so the code of its class does not run again.
            return _Revalidation(INVALID, {}, changed=dict.fromkeys(records.convertible_fields(cls), ANY_VALUE))
        if type(again) is not cls:
            again = decode_as(cls, json) if facts.is_validated else value
        if again is value:
            return _Revalidation(value, fields, changed={})
        others = fields_of(again) or {}
        changed = self._changes(cls, fields, others, stored)
        return _Revalidation(again, others, changed, is_refused=again is INVALID)

    def _fields(self, cls: Any, fields: dict[str, Any], stored: Any, others: Any, depth: int, *, in_full: bool) -> Note:
        """Returns a note with the `parts` and the `rules` of a record. `others` are the fields of `again`."""
        note = Note()
        rules = records.field_rules(cls)
        inexact_before = self.inexact
        for name, item in fields.items():
            key = name if name in stored else records.key_of(cls, name, stored)
            if key is None:
                continue
            may_need_note = type(item) not in ATOMS
            if in_full and not may_need_note:
                # A serializer may have changed the scalar.
                may_need_note = type(item) is not type(stored[key]) or item != stored[key]
            if may_need_note:
                part = self.note(item, stored[key], others.get(name, INVALID), depth + 1, in_full=in_full)
                if part is not NO_NOTE:
                    note.parts[key] = part
            if in_full and self.inexact == inexact_before:
                note.rules[name] = rules.get(name, 0)
            # An inexact field has no rule, which is enough: the record around it does not count as inexact.
            self.inexact = inexact_before
        return note

    def _changes(self, cls: type, fields: dict[str, Any], others: dict[str, Any], stored: Any) -> dict[str, int]:
        """Returns the `changed` of a note: the fields that differ in `others`, with their checksums."""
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
        if is_kept:
            self.invalid_models += 1
        return is_kept

    def _attributes(self, record: Any, again: Any) -> dict[str, tuple[Any, Note] | None]:
        """Returns the notes on the attributes that a hook would derive from changed fields."""
        own = records.attributes_of(record)
        names = []
        if again is not INVALID:
            others = records.attributes_of(again)
            names = [name for name in own if name in others and are_distinct(own[name], others[name])]
        elif self.use in _FINISHED:
            # Any attribute may be derived. Only numbers are noted, because text may be a secret.
            names = [name for name, value in own.items() if isinstance(value, Number)]
        noted: dict[str, tuple[Any, Note] | None] = dict.fromkeys(names)
        for name in names:
            value = own[name]
            with suppress(PayloadError):
                text = encode(value)
                if type(value) in STANDARD or is_plain(value, text):
                    stored = msgspec.json.decode(text)
                    noted[name] = stored, self.note(value, stored, value, 0, in_full=True)
        return noted


def _items(container: Any, stored: Any) -> Any:
    """Returns the items or the values of a container, in the order of its JSON form."""
    if type(stored) is list:
        return container
    if container.keys() == stored.keys():
        return [container[key] for key in stored]
    return container.values()


@functools.lru_cache(maxsize=1024)
def _note_on_scalar(cls: type, zone: str | None) -> Note:
    return Note(type=records.name_of(cls), zone=zone)


def _unset_fields(model: Any, cls: Any, stored: Mapping[str, Any]) -> dict[str, int]:
    """Returns the `unset` of a note: the fields of a model that were not given, with their checksums."""
    unset = {}
    given = model.model_fields_set
    for name, field in records.fields(cls).items():
        if name in given:
            continue
        key = records.key_of(cls, name, stored)
        # The checksum of a generated ID would make the note on each item of a list different.
        if key is None or (field.is_generated and stored[key]):
            unset[name] = ANY_VALUE
        else:
            unset[name] = checksum_of(stored[key])
    return unset


def _stored_class(cls: type, json: Any) -> Any:
    """Returns the class whose fields are stored. Inside a model, pydantic writes those of the declared class."""
    bases: Sequence[Any] = _model_bases(cls)
    if len(bases) <= 1 or type(json) is not dict:
        return cls
    for base in bases:
        fields = base.model_fields
        if not all(field.exclude or records.key_of(base, name, json) for name, field in fields.items()):
            continue
        # With more keys than a base class can write, the JSON is that of the class itself.
        if base is cls or len(json) > len(fields) + len(base.model_computed_fields):
            return cls
        return base
    return cls


@functools.lru_cache(maxsize=1024)
def _model_bases(cls: type) -> list[type]:
    return [base for base in cls.__mro__ if records.is_pydantic(base) and _is_own_record(base)]


@functools.lru_cache(maxsize=1024)
def _is_own_record(cls: type) -> bool:
    return annotations.is_record(cls) and cls.__module__.partition(".")[0] not in ("msgspec", "pydantic", "rota")


class _Facts:
    """What the writer needs to know about a class for each of its instances.

    Attributes:
        is_validated: Whether decoding an instance may change or refuse it.
        needs_name: Whether a reader may declare another class for an instance, such as a base class.
    """

    def __init__(self, cls: Any) -> None:
        self.name = records.name_of(cls)
        self.is_model = records.is_pydantic(cls)
        self.has_hooks = records.has_hooks(cls)
        self.runs_code = records.runs_code(cls)
        self.is_validated = self.runs_code or any(map(records.is_pydantic, annotations.classes_in(cls)))
        self.needs_name = self.is_model or any(map(_is_own_record, cls.__bases__))


_facts_of: Final = functools.lru_cache(maxsize=1024)(_Facts)
