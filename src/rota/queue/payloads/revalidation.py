"""Corrects the notes on a value whose validation does not return an equal value.

Validators may convert a field a second time, or refuse it by now, and serializers may lose data. This slow walk has the
value, its JSON and the result of the validation side by side. It notes the fields that the reader must not validate
again, and the parts that are lost.
"""

from collections.abc import Mapping, Set
from contextlib import suppress
from enum import Enum
from numbers import Number
from typing import Any

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads import received, records
from rota.queue.payloads.codec import encode, is_secret
from rota.queue.payloads.copies import copied
from rota.queue.payloads.decoders import INVALID, converted
from rota.queue.payloads.losses import Lost
from rota.queue.payloads.model_checks import passes_checks
from rota.queue.payloads.note import ANY_VALUE, DEPTH_MAX, NO_NOTE, Note, checksum_of, note_on_parts
from rota.queue.payloads.note_reader import read_kept, read_record
from rota.queue.payloads.plans import ANY, Plan
from rota.queue.payloads.scalars import ATOMS, STANDARD, are_distinct, are_equal, to_builtin
from rota.queue.payloads.survey import Survey
from rota.queue.payloads.untyped import UTF_8


class Revalidation:
    """One walk over a value. In its methods, `again` is what validation has made of a part, or `INVALID`.

    Args:
        survey: The survey that has written the notes in full.
        is_finished: Whether the value is a result, which is kept even if it is invalid, and is never edited.
        ignores_clock: Whether a model is valid although a time in it has passed.
        is_received: Whether it is a snapshot. That loses nothing, because its source is still stored.

    Attributes:
        inexact: Counts the parts that only validation can restore, such as those with a serializer of their own.
        unverified: Counts those of them that no validation has returned.
        converted: Counts the scalars that validation has changed.
        invalid: Counts the pydantic models that are kept although they refuse their own JSON.
        refused: The first model that its own class refuses, and that is not kept.
    """

    def __init__(self, survey: Survey, *, is_finished: bool, ignores_clock: bool, is_received: bool = False) -> None:
        self._survey = survey
        self._is_finished = is_finished
        self._ignores_clock = ignores_clock
        self._is_received = is_received
        self.inexact = 0
        self.unverified = 0
        self.converted = 0
        self.invalid = 0
        self.refused: Any = None

    def note(self, note: Note, value: Any, stored: Any, again: Any, plan: Plan, depth: int = 0) -> Note:
        """Returns the corrected note on one part."""
        if type(value) in ATOMS or type(value) in STANDARD:
            self.converted += again is not INVALID and not are_equal(value, again)
        if note.lost or (type(value) in ATOMS and type(stored) is type(value) and value == stored):
            return note
        if depth > DEPTH_MAX:
            self.inexact += 1
            return note
        fields = records.fields_of(value)
        if fields is not None:
            return self._record(note, value, fields, stored, again, plan, depth + 1)
        is_mapping = type(stored) is dict and isinstance(value, Mapping)
        is_array = type(stored) is list and isinstance(value, records.ARRAYS)
        if is_mapping and plan.is_typed_dict and len(value) > len(stored) and not self._is_received:
            return self._survey.lost("changed")  # pydantic has written only the keys that it names.
        if not (is_mapping or is_array) or len(value) != len(stored):
            return self._scalar(note, value, stored, again, plan)
        items = _items(value, stored)
        others = [INVALID] * len(items)
        if isinstance(value, Set):
            others = items if self._are_same(value, again) else others
        elif type(again) is type(value) and len(again) == len(value):
            others = _items(again, stored)
        keys = list(stored) if is_mapping else list(map(str, range(len(items))))
        part_of = plan.entry if is_mapping else plan.item
        notes = []
        for key, item, json, other in zip(keys, items, _items(stored, stored), others, strict=True):
            notes.append(self.note(note.part(key), item, json, other, part_of(key), depth + 1))
        if is_mapping and not self._is_received and not _has_same_keys(note, value, stored, plan):
            return self._survey.lost("changed")
        return note_on_parts(replace(note, parts={}, each=None), keys, notes)

    def _scalar(self, note: Note, value: Any, stored: Any, again: Any, plan: Plan) -> Note:
        if is_secret(value) and isinstance(stored, str) and set(stored) == {"*"} and not self._is_received:
            return self._survey.lost("secret")
        plain = to_builtin(value)
        if type(value) in (int, float):
            note = replace(note, type=records.name_of(value.__class__))  # A serializer has rewritten it.
        if isinstance(value, bytes | bytearray) and value and isinstance(stored, str) and stored.encode() == value:
            note = replace(note, argument=UTF_8)
            self._survey.is_new = True
        if self._are_same(plain, read_kept(note, stored, plan)):
            return note
        # A value of another type than the declared one is converted to that, or refused by the validation.
        if plan.allows(type(value)):
            if again is INVALID:
                self.unverified += 1
            elif not self._are_same(plain, again):
                return self._survey.lost("changed")
        self.inexact += 1
        return replace(note, type=None)

    def _record(
        self, note: Note, value: Any, fields: dict[str, Any], json: Any, again: Any, plan: Plan, depth: int
    ) -> Note:
        cls: Any = type(value)
        own_plan = plan.of_class(cls)
        is_loose = plan.is_any and not records.is_pydantic(cls)
        if type(again) is not cls and not is_loose:
            again = converted(own_plan, json)
        is_refused = again is INVALID and not is_loose
        # The reader then passes the restored fields to the constructor.
        is_called = is_loose or (is_refused and not records.is_pydantic(cls))
        if is_called:
            again = _built_again(cls, fields) if records.has_hooks(cls) else value
        stored = records.as_object(cls, json)
        others = records.fields_of(again) or {}
        surveyed, note = note, replace(note, parts={}, rules=dict(note.rules), changed={})
        inexact, converted_before = self.inexact, self.converted
        invalid_fields: set[str] = set()
        # The fields and private attributes that may not arrive.
        doubtful = _private_data(value, again)
        for name, item in fields.items():
            key = records.key_of(cls, name, stored)
            other = others.get(name, INVALID)
            if key is None:
                note.rules.pop(name, None)
                if (is_called or not self._are_same(item, other)) and not _is_default(cls, name, item):
                    doubtful[name] = item
                continue
            field = (own_plan.undeclared_fields if plan.is_any else own_plan.fields).get(name, ANY)
            invalid_before, unverified_before = self.invalid, self.unverified
            part = self.note(
                surveyed.parts.get(key) or surveyed.part(name),
                item,
                stored[key],
                INVALID if is_called else other,
                field,
                depth,
            )
            if self.unverified > unverified_before and not self._is_received:
                self.unverified = unverified_before
                doubtful[name] = item
            if self.invalid > invalid_before:
                invalid_fields.add(name)
            if part is not NO_NOTE:
                note.parts[key] = part
            if self.inexact > inexact:
                # The field has no rule, which is enough: the record around it does not count as inexact.
                self.inexact = inexact
                note.rules.pop(name, None)
                if self.converted > converted_before:
                    # The reader has to validate the field, which would convert another part of it again.
                    note.parts[key] = self._survey.lost("changed")
            elif not are_equal(item, other) and name in note.rules:
                # Finished work is not edited, so the items of a list can share their note.
                note.changed[name] = ANY_VALUE if self._is_finished else checksum_of(stored[key])
            self.converted = converted_before
        if is_refused:
            converted_twice = note.changed.keys() if again is not INVALID else set()
            kept = self._kept_fields(value, note, invalid_fields | converted_twice)
            if not kept and not self._is_received:
                self.inexact += 1  # A model around it may read what it has written.
            note.rules = {name: rule for name, rule in note.rules.items() if name in kept}
            note.changed = {name: checksum for name, checksum in note.changed.items() if name in kept}
        if note.changed and records.has_hooks(cls):
            note.attributes = self._attributes(value, again)
            if note.attributes and not self._is_finished:
                # They follow from all fields, so any edit of the record outdates them.
                note.checksum = checksum_of(json)
        if doubtful:
            self._note_doubtful(note, value, doubtful, json, ANY if is_loose else own_plan)
        return note

    def _note_doubtful(self, note: Note, value: Any, doubtful: dict[str, Any], json: Any, plan: Plan) -> None:
        """Notes as lost those of the `doubtful` values that the reader does not restore."""
        cls: Any = type(value)
        got = read_record(cls, note, json, plan)
        for name, item in doubtful.items():
            if are_equal(item, getattr(got, name, INVALID)) or _is_internal(value, got, name):
                continue
            key = records.key_of(cls, name, records.as_object(cls, json))
            if key is None:
                note.attributes.pop(name, None)
                note.parts[name] = self._survey.lost("excluded" if name in records.fields(cls) else "private")
            elif got is not INVALID or self._is_finished or note.rules:
                note.parts[key] = self._survey.lost("changed")

    def _kept_fields(self, record: Any, note: Note, invalid_fields: set[str]) -> Set[str]:
        """Returns the fields that may be restored without validation, in a record that refuses its own JSON."""
        cls: Any = type(record)
        if not records.is_pydantic(cls):
            # Unlike a model, a dataclass has never checked the types of its fields.
            return note.rules.keys() if received.match(record).is_whole else invalid_fields
        if self._is_finished or passes_checks(record, ignores_clock=self._ignores_clock):
            self.invalid += 1
            return note.rules.keys()
        self.refused = self.refused or record
        return set()

    def _attributes(self, record: Any, again: Any) -> dict[str, tuple[Any, Note] | None]:
        """Returns the notes on the attributes that a hook would derive from changed fields."""
        own = records.attributes_of(record)
        names = []
        if again is not INVALID:
            others = records.attributes_of(again)
            names = [name for name in own if name in others and are_distinct(own[name], others[name])]
        elif self._is_finished:
            # Any attribute may be derived. Only numbers are noted, because text may be a secret.
            names = [name for name, value in own.items() if isinstance(value, Number)]
        noted: dict[str, tuple[Any, Note] | None] = dict.fromkeys(names)
        for name in names:
            with suppress(PayloadError):
                stored = msgspec.json.decode(encode(own[name]))
                if type(own[name]) in STANDARD or are_equal(own[name], stored):
                    noted[name] = stored, Survey(in_jsonb=False, in_full=True).note(own[name], _STANDARD_SCALAR)
        return noted

    def _are_same(self, value: Any, other: Any) -> bool:
        cls: Any = type(value)
        if cls is type(other) and cls.__eq__.__qualname__ == "object.__eq__" and not isinstance(value, type | Enum):
            # A class that a pydantic model stores with serializers of its own.
            return are_equal(getattr(value, "__dict__", value), getattr(other, "__dict__", other))
        return are_equal(value, other)


_STANDARD_SCALAR = ANY.of(int)
"""A plan under which a scalar gets its `type` and no `kind`."""


def _items(container: Any, stored: Any) -> list[Any]:
    """Returns the items or the values of a container, in the order of its JSON form."""
    if type(stored) is list:
        return list(container)
    entries = dict.items(container) if isinstance(container, dict) else container.items()
    if container.keys() == stored.keys():
        return list(map(dict(entries).__getitem__, stored))
    return [item for _, item in entries]


def _has_same_keys(note: Note, value: Any, stored: Any, plan: Plan) -> bool:
    """Returns whether the keys of a mapping arrive. pydantic also writes some that no note restores, such as tuples."""
    if not plan.keys.is_any or value.keys() == stored.keys():
        return True
    keys = read_kept(Note(keys=note.keys), dict.fromkeys(stored), ANY)
    return bool(keys.keys() == set(map(to_builtin, value)) or keys.keys() == value.keys())


def _built_again(cls: Any, fields: dict[str, Any]) -> Any:
    with suppress(Exception):
        return records.call(cls, copied(fields))
    return INVALID


def _private_data(model: Any, again: Any) -> dict[str, Any]:
    """Returns the private attributes of a model that differ in `again`. A lock or a client is not data."""
    others = getattr(again, "__pydantic_private__", None) or {}
    differing = {}
    for name, value in (getattr(model, "__pydantic_private__", None) or {}).items():
        if not are_equal(value, others.get(name, INVALID)):
            with suppress(PayloadError):
                if is_secret(value) or isinstance(value, Lost) or encode(value):
                    differing[name] = value
    return differing


def _is_default(cls: Any, name: str, value: Any) -> bool:
    """Returns whether a field is left out because it has its default."""
    field = records.fields(cls).get(name)
    return field is not None and not field.is_required and are_equal(value, field.default)


def _is_internal(sent: Any, got: Any, field: str) -> bool:
    """Returns whether a private field may differ, in a class that tells pydantic how to store it.

    It may if the class finds both records equal, or if the property `id` over a field `_id` has the same value.
    """
    cls: Any = type(sent)
    if not field.startswith("_") or records.is_pydantic(cls) or not records.instructs_pydantic(cls):
        return False
    public = field.removeprefix("_")
    if isinstance(getattr(cls, public, None), property):
        return are_equal(getattr(sent, public), getattr(got, public, None))
    return are_equal(sent, got)
