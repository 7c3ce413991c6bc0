"""Corrects the notes on a value whose validation does not return an equal value.

Validators may convert a field a second time, or refuse it by now, and serializers may lose data. This slow walk asks
two questions about each field of a record:

| Validation returns it | Its JSON restores it | Note                                                |
|-----------------------|----------------------|-----------------------------------------------------|
| yes                   | yes                  | It stays as it is.                                  |
| no                    | yes                  | The field is `changed`, so its JSON counts.         |
| yes                   | no                   | The field has no rule, so it is always validated.   |
| no                    | no                   | It is `lost`, unless the reader derives it.         |
"""

from collections.abc import Mapping, Set
from contextlib import suppress
from numbers import Number
from typing import Any

from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads import received, records
from rota.queue.payloads.codec import encode, is_secret
from rota.queue.payloads.decoders import INVALID, converted
from rota.queue.payloads.losses import PASSED_ON, Lost
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, checksum_of, note_on_parts
from rota.queue.payloads.note_reader import read_part
from rota.queue.payloads.partial_validation import copied
from rota.queue.payloads.plans import ANY, Plan
from rota.queue.payloads.scalars import ATOMS, are_distinct, are_equal, to_builtin
from rota.queue.payloads.survey import Survey, noted_attribute
from rota.queue.payloads.untyped import UTF_8
lazy from rota.queue.payloads.model_checks import passes_checks


class Revalidation:
    """One walk over a value. In its methods, `again` is what validation has made of a part, or `INVALID`.

    Args:
        survey: The survey that has written the notes in full.
        is_finished: Whether the value is a result, which is kept even if it is invalid, and is never edited.
        ignores_clock: Whether a model is valid although a time in it has passed.
        is_received: Whether it is a snapshot. That loses nothing, because its source is still stored.

    Attributes:
        refused: The first model that its own class refuses, and that is not kept.
    """

    def __init__(
        self, survey: Survey, *, is_finished: bool, ignores_clock: bool = False, is_received: bool = False
    ) -> None:
        self._survey = survey
        self._is_finished = is_finished
        self._ignores_clock = ignores_clock
        self._is_received = is_received
        self.refused: Any = None
        self._models_around = 0

    def note(self, note: Note, value: Any, stored: Any, again: Any, plan: Plan) -> Note:
        """Returns the corrected note on one part."""
        if note.lost or (note is NO_NOTE and type(value) is type(stored) and are_equal(value, stored)):
            return note
        if records.fields_of(value) is not None:
            # A record without a note is nested too deep for one.
            return note if note is NO_NOTE else self._record(note, value, stored, again, plan)
        is_mapping = type(stored) is dict and isinstance(value, Mapping)
        is_array = type(stored) is list and isinstance(value, records.ARRAYS)
        if not (is_mapping or is_array) or len(value) != len(stored):
            return self._scalar(note, value, stored)
        is_aligned = type(again) is type(value) and len(again) == len(value) and not isinstance(value, Set)
        others = _items(again, stored) if is_aligned else [INVALID] * len(value)
        keys = list(stored) if is_mapping else list(map(str, range(len(value))))
        plan_of_part = plan.entry if is_mapping else plan.item
        notes = []
        for key, item, json, other in zip(keys, _items(value, stored), _items(stored, stored), others, strict=True):
            notes.append(self.note(note.part(key), item, json, other, plan_of_part(key)))
        return note_on_parts(replace(note, parts={}, each=None), keys, notes)

    def _scalar(self, note: Note, value: Any, stored: Any) -> Note:
        """Notes the forms in which pydantic writes a scalar."""
        if is_secret(value) and isinstance(stored, str) and set(stored) == {"*"} and not self._is_received:
            return self._survey.lost("secret")
        if type(value) in (int, float) and type(stored) is not type(value):
            return replace(note, type=records.name_of(value.__class__))
        if isinstance(value, bytes | bytearray) and value and isinstance(stored, str) and stored.encode() == value:
            self._survey.is_new = True
            return replace(note, argument=UTF_8)
        return note

    def _record(self, surveyed: Note, value: Any, json: Any, again: Any, plan: Plan) -> Note:
        cls: Any = type(value)
        fields = records.fields_of(value) or {}
        plans = plan.of_class(cls).undeclared_fields if plan.is_any else plan.of_class(cls).fields
        is_unchecked = plan.is_any and not records.is_pydantic(cls)
        if type(again) is not cls and not is_unchecked:
            again = converted(plan.of_class(cls), json)
        is_refused = again is INVALID and not is_unchecked
        validated = {} if is_unchecked else records.fields_of(again) or {}
        if is_unchecked or (is_refused and not records.is_pydantic(cls)):
            # The reader restores the fields, and passes them to the constructor.
            again = _built_again(cls, fields)
        others = records.fields_of(again) or {}

        note = replace(surveyed, parts={}, rules={}, changed={}, attributes={})
        stored = records.as_object(cls, json)
        doubtful = _private_data(value, again)
        self._models_around += records.is_pydantic(cls)
        for name, item in fields.items():
            key, field = records.key_of(cls, name, stored), plans.get(name, ANY)
            if key is None:
                doubtful[name] = item
                continue
            part = surveyed.parts.get(key) or surveyed.part(name)
            part = self.note(part, item, stored[key], validated.get(name, INVALID), field)
            if part is not NO_NOTE:
                note.parts[key] = part
            is_valid = are_equal(item, others.get(name, INVALID))
            is_kept_model = records.is_pydantic(type(item)) and part.rules and field.allows(type(item))
            if part.lost or is_kept_model or arrives(item, read_part(part, stored[key], field, keep=True), field):
                note.rules[name] = records.field_rules(cls).get(name, 0)
                if not is_valid:
                    # Finished work is not edited, so the items of a list can share their note.
                    note.changed[name] = ANY_VALUE if self._is_finished else checksum_of(stored[key])
            elif not (is_valid and name in validated and self._survey.trusts_eq):
                doubtful[name] = item
        self._models_around -= records.is_pydantic(cls)

        if is_refused and not self._keeps_invalid(value):
            # Only the fields that a hook converts are safe from a second validation.
            note.changed = note.changed if again is not INVALID else {}
            note.rules = {name: note.rules[name] for name in note.changed}
        self._note_attributes(note, value, json, again)
        if doubtful and not self._is_received:
            self._note_losses(note, value, doubtful, json, plan)
        return note

    def _keeps_invalid(self, record: Any) -> bool:
        """Returns whether a record that refuses its own JSON may be restored without validation."""
        if not records.is_pydantic(type(record)):
            # Only a model around a dataclass has checked the types of its fields. Otherwise the reader does.
            self._survey.is_new = True
            return bool(self._models_around) or received.match(record).is_whole
        if self._is_finished or passes_checks(record, ignores_clock=self._ignores_clock):
            return True
        if self.refused is None:
            self.refused = record
        return False

    def _note_attributes(self, note: Note, record: Any, json: Any, again: Any) -> None:
        """Notes the attributes that a hook would derive from changed fields."""
        if not (note.changed and records.has_hooks(record.__class__)):
            return
        own = records.attributes_of(record)
        names = []
        if again is not INVALID:
            others = records.attributes_of(again)
            names = [name for name in own if name in others and are_distinct(own[name], others[name])]
        elif self._is_finished:
            # Any attribute may be derived. Only numbers are noted, because text may be a secret.
            names = [name for name, value in own.items() if isinstance(value, Number)]
        note.attributes = {name: noted_attribute(own[name]) for name in names}
        if names and not self._is_finished:
            # They follow from all fields, so any edit of the record outdates them.
            note.checksum = checksum_of(json)

    def _note_losses(self, note: Note, record: Any, doubtful: dict[str, Any], json: Any, plan: Plan) -> None:
        """Notes as lost those of the `doubtful` fields and attributes that the reader does not get."""
        cls: Any = type(record)
        got = read_part(note, json, plan if plan.is_any else plan.of_class(cls), keep=False)
        if got is INVALID and not (self._is_finished or note.rules):
            return  # The sender gets the error of the validation.
        for name, item in doubtful.items():
            field = plan.of_class(cls).fields.get(name, ANY)
            if arrives(item, getattr(got, name, INVALID), field) or _is_internal(record, got, name):
                continue
            key = records.key_of(cls, name, records.as_object(cls, json))
            if isinstance(item, Lost):
                note.parts[key or name] = self._survey.lost(PASSED_ON)
            elif key is not None:
                note.parts[key] = self._survey.lost("changed")
            elif name not in records.fields(cls):
                note.attributes.pop(name, None)
                note.parts[name] = self._survey.lost("private")
            elif not are_equal(item, records.fields(cls)[name].default):
                note.parts[name] = self._survey.lost("private" if name.startswith("_") else "excluded")


def arrives(sent: Any, got: Any, plan: Plan) -> bool:
    """Returns whether a part arrives as it was sent, or converted to its declared type.

    A record in it answers for its own fields, and a part that is known to be lost has been reported.
    """
    if type(sent) in ATOMS and type(got) is type(sent):
        return bool(sent == got)
    if type(sent) in (dict, list) and type(got) is type(sent) and not plan.record_classes and are_equal(sent, got):
        return True
    if got is INVALID or isinstance(sent, Lost):
        return False
    if isinstance(got, Lost) or not plan.allows(type(sent)):
        return True
    if records.fields_of(sent) is not None:
        return records.bare_name(type(got).__name__) == records.bare_name(type(sent).__name__)
    if isinstance(sent, Mapping) and isinstance(got, Mapping):
        has_keys = sent.keys() == got.keys() or not all(plan.keys.allows(type(key)) for key in sent)
        pairs = zip(_items(sent, sent), _items(got, sent), strict=False)
        entries = (arrives(*pair, plan.entry(str(key))) for key, pair in zip(sent, pairs, strict=False))
        return has_keys and len(sent) == len(got) and all(entries)
    if isinstance(sent, records.ARRAYS) and isinstance(got, records.ARRAYS) and not isinstance(sent, Set):
        items = (arrives(*pair, plan.item(index)) for index, pair in enumerate(zip(sent, got, strict=False)))
        return len(sent) == len(got) and all(items)
    if type(sent) is type(got) and not are_distinct(sent, got):
        # A class that a pydantic model stores with serializers of its own may lack `__eq__`.
        return are_equal(sent, got) or are_equal(getattr(sent, "__dict__", sent), getattr(got, "__dict__", got))
    return are_equal(to_builtin(sent), got)


def _items(container: Any, stored: Any) -> list[Any]:
    """Returns the items or the values of a container, in the order of its JSON form."""
    if not isinstance(stored, Mapping):
        return list(container)
    # A subclass of dict may convert its values on access.
    entries = dict(dict.items(container) if isinstance(container, dict) else container.items())
    return list(map(entries.get, stored) if entries.keys() == stored.keys() else entries.values())


def _built_again(cls: Any, fields: dict[str, Any]) -> Any:
    with suppress(Exception):
        return records.call(cls, copied(fields)) if records.has_hooks(cls) else records.construct(cls, fields)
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
