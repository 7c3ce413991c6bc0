"""Restores one record from its JSON, its note, and what today's class makes of that JSON.

The class validates a record, except for the fields that it has converted before. If its hooks would still change those,
the whole record is restored as it was sent. See docs/adr/0029-stored-values.md.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Protocol

from rota.errors import PayloadError
from rota.queue.payloads import classes, records
from rota.queue.payloads.class_changes import has_same_rule
from rota.queue.payloads.decoders import INVALID, converted, does_not_fit
from rota.queue.payloads.losses import stand_in
from rota.queue.payloads.note import ANY_VALUE, Note, checksum_of
from rota.queue.payloads.partial_validation import validate_rest
from rota.queue.payloads.plans import ANY, Plan
from rota.queue.payloads.records import fields_of
from rota.queue.payloads.scalars import ATOMS, are_distinct, are_equal
from rota.queue.payloads.untyped import STANDARD_TYPES, as_scalar


class ValueReader(Protocol):
    """The walk over the whole value; see `note_reader`."""

    whole: Note
    is_snapshot: bool
    has_constructed: bool
    corrections: int

    @property
    def is_unedited(self) -> bool:
        """Whether the stored value still has its noted checksum."""

    def value(self, note: Note, stored: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores one part."""


class RecordReader:
    """The reading of one record. In its methods, `kept` are the fields whose stored value overrides validation."""

    def __init__(self, reader: ValueReader, plan: Plan, note: Note, json: Any) -> None:
        self._reader = reader
        self._plan = plan
        self._cls = plan.cls
        self._note = note
        self._json = json
        self._stored = records.as_object(plan.cls, json)

    def read(self, got: Any, *, keep: bool) -> Any:
        """Returns a record of its noted class, which is validated if possible and otherwise constructed, or `got`."""
        record = got if type(got) is self._cls else converted(self._plan, self._json)
        if record is not INVALID:
            # If the snapshot itself was validated, all its fields have been converted twice.
            keeps_all = keep or (record is not got and self._reader.is_snapshot)
            return self._corrected(record, self._changed() | (self._with_same_rules() if keeps_all else set()))
        # A union in a field may need its note. Such a record is validated field by field.
        needs_notes = self._reader.whole.is_new and self._note.parts and not records.is_pydantic(self._cls)
        has_losses = any(part.lost for part in self._note.parts.values())
        if not (needs_notes or has_losses or (self._note.rules and self._reader.is_unedited)):
            return got
        try:
            return self._constructed()
        except classes.ClassNotFound:
            raise
        except Exception:
            return got

    def read_as_other_class(self, record: Any) -> Any:
        """Restores a validated record whose noted class was not found, for example because it has been renamed."""
        note, whole = self._note, self._reader.whole
        has_noted_fields = note.rules and note.rules.items() <= records.field_rules(self._cls).items()
        if note.type and whole.is_required and not (whole.is_new or has_noted_fields):
            raise classes.ClassNotFound(note.type)
        # Another class has converted the fields, which counts only where it had the same validators.
        return self._corrected(record, self._changed() & self._with_same_rules())

    def read_unchecked(self) -> Any:
        """Restores a record that no annotation declares, and whose class does not check the types of its fields."""
        values = self._fields(records.fields(self._cls), set(), self._plan.undeclared_fields)
        for name, field in records.fields(self._cls).items():
            if field.is_required and name not in values:
                raise does_not_fit(f"A {self._cls.__name__} lacks the field `{name}`")
        self._check_attributes(set())
        return self._completed(self._without_validation(values), values)

    def _changed(self) -> set[str]:
        """Returns the fields that the class has converted before, unless they have been edited since."""
        changed = self._note.changed.items()
        return {name for name, checksum in changed if _applies(checksum, self._stored.get(self._key(name) or name))}

    def _with_same_rules(self) -> set[str]:
        """Returns the fields whose type, constraints and validators are still the noted ones."""
        return {name for name in self._note.rules if has_same_rule(self._cls, self._note, name)}

    def _key(self, name: str) -> str | None:
        return records.key_of(self._cls, name, self._stored)

    # A record that its class has accepted

    def _corrected(self, record: Any, kept: set[str]) -> Any:
        """Returns a validated record, or its replacement if the validation has changed a field that must be kept."""
        validated = fields_of(record) if self._reader.is_snapshot else None
        corrected = self._apply(record, kept)
        if not corrected or not self._plan.converted_fields:
            return record

        # The class's code has seen wrong values, so nothing that it has derived can be trusted. It runs again.
        given = fields_of(record) or {}
        if validated is None:
            given = {name: value for name, value in given.items() if name in kept or name in corrected}
        given = {name: value for name, value in given.items() if not self._note.part(self._key(name) or name).lost}
        rebuilt = self._validated_around(given)
        if rebuilt is INVALID:
            return record if validated is not None else self._as_sent(record, rebuilt, set())
        if not self._converts(rebuilt, given):
            self._apply(rebuilt, set())
            return rebuilt
        if validated is not None:
            return self._as_first_received(record, rebuilt, validated)
        return self._as_sent(record, rebuilt, self._unstable(rebuilt, given))

    def _apply(self, record: Any, kept: set[str]) -> set[str]:
        """Applies the note to the fields of a record, and returns those whose values it had to correct."""
        reader, note = self._reader, self._note
        corrected: set[str] = set()
        for name, got in (fields_of(record) or {}).items() if kept or note.parts or note.each else ():
            keep = name in kept
            if type(got) in ATOMS and not keep and not reader.whole.is_new:
                continue
            key = self._key(name)
            if key is None or note.part(key).lost:
                continue
            corrections_before = reader.corrections
            value = reader.value(note.part(key), self._stored[key], got, self._plan.fields.get(name, ANY), keep=keep)
            if value is not got and value is not INVALID:
                records.assign(record, name, value)
                if keep and not are_equal(value, got):
                    reader.corrections += 1
            # This includes the corrections in the records that the field contains.
            if reader.corrections > corrections_before:
                corrected.add(name)
        mark_unset(record, note, self._stored)
        self._replace_lost(record)
        return corrected

    def _converts(self, rebuilt: Any, given: dict[str, Any]) -> bool:
        """Returns whether the hooks of the class have converted the fields from which they have built `rebuilt`."""
        altered = _differing(given, rebuilt)
        # A snapshot lacks the fields that were added later, which a hook may derive but must not convert.
        return bool(altered and (altered & self._note.rules.keys() or self._unstable(rebuilt, given)))

    def _as_first_received(self, record: Any, rebuilt: Any, validated: dict[str, Any]) -> Any:
        """Restores a snapshot of a record whose hooks convert its fields.

        The snapshot's source was converted only once, so only the attributes that follow from a generated field are
        wrong. `validated` has the fields before the snapshot replaced them.
        """
        # A control record from the old fields shows which attributes the hooks would change in any case.
        control = self._validated_around(validated)
        if control is not INVALID:
            from_snapshot = _differing(records.attributes_of(rebuilt), control)
            for name in from_snapshot - _differing(_state(record), control):
                records.assign(record, name, getattr(rebuilt, name))
        return record

    def _as_sent(self, record: Any, rebuilt: Any, derived: set[str]) -> Any:
        """Restores a record whose hooks convert or refuse its fields, without running them again.

        `derived` are the fields and attributes that the hooks change each time they run.
        """
        is_as_sent = self._reader.is_unedited and not self._note.is_merged
        self._apply(record, self._with_same_rules() if is_as_sent else set())
        stored = {name for name in fields_of(record) or () if self._key(name)} | self._note.attributes.keys()
        # Both records were built from the same fields, so an attribute that differs between them is random.
        random = _differing(_state(record), rebuilt) if derived else set()
        self._check_attributes(derived - stored - random)
        return self._completed(record, {})

    def _check_attributes(self, unnoted: set[str]) -> None:
        """Raises `PayloadError` if the hooks derive an attribute from converted fields that is not stored."""
        note = self._note
        is_edited = note.checksum is not None and note.checksum != checksum_of(self._json)
        lost = unnoted | {name for name, noted in note.attributes.items() if noted is None or is_edited}
        if lost:
            raise _not_stored(self._cls, min(lost))

    def _validated_around(self, given: dict[str, Any]) -> Any:
        """Builds a record with its hooks, and validates only the fields that are not given."""
        with suppress(Exception):
            if not records.is_pydantic(self._cls):
                given = self._fields(records.fields(self._cls).keys() - given.keys(), set()) | given
            return validate_rest(self._cls, given, self._json)
        return INVALID

    def _unstable(self, record: Any, given: Iterable[str]) -> set[str]:
        """Returns the fields and attributes of a record that change each time its hooks run."""
        state = _state(record)
        again = self._validated_around({name: state.get(name) for name in given})
        return set() if again is INVALID else _differing(state, again)

    # A record that its class refuses

    def _constructed(self) -> Any:
        """Builds a record that fails its validation from the fields that the same rules have accepted before."""
        cls, note = self._cls, self._note
        is_model = records.is_pydantic(cls)
        kept = self._with_same_rules() if self._reader.is_unedited else set()
        names = list(records.fields(cls))
        if is_model:
            # A model can validate its other fields itself.
            extras = [name for name in note.rules if name not in names and records.allows_extras(cls)]
            names = [name for name in names + extras if name in kept or note.part(self._key(name) or name).lost]
        values = self._fields(names, kept)
        rest = {name: field for name, field in records.fields(cls).items() if name not in values}
        has_unchecked_fields = any(map(self._key, rest)) or not (is_model or kept >= values.keys())
        if has_unchecked_fields or (note.lacks_hooks and records.has_hooks(cls)):
            # Today's class validates the rest, except for the fields that it has converted before.
            values |= self._fields(self._changed() - kept, set(rest))
            record = validate_rest(cls, values, self._json)
            self._apply(record, set())
        elif any(field.is_required and name not in note.unset for name, field in rest.items()):
            raise ValueError("A required field is missing")
        elif records.validators_set_private(cls):
            record = validate_rest(cls, values, self._json)
        else:
            record = self._without_validation(values)
        self._reader.has_constructed = True
        return self._completed(record, values)

    def _fields(self, names: Iterable[str], kept: set[str], plans: Mapping[str, Plan] | None = None) -> dict[str, Any]:
        """Decodes these fields without their record, if they are stored. Raises `ValueError` if one is invalid."""
        values: dict[str, Any] = {}
        for name in names:
            key = self._key(name)
            part = self._note.part(key or name)
            if part.lost:
                values[name] = stand_in(part.lost, name)
            elif key is not None:
                plan = (plans or self._plan.fields).get(name, ANY)
                values[name] = self._reader.value(part, self._stored[key], INVALID, plan, keep=name in kept)
                if values[name] is INVALID:
                    raise ValueError(name)
        return values

    def _without_validation(self, values: dict[str, Any]) -> Any:
        """Builds a record from all its fields. Unless it is a model, its constructor sets up the rest if it can."""
        if not records.is_pydantic(self._cls):
            with suppress(Exception):
                return validate_rest(self._cls, values, self._json)
        return records.construct(self._cls, values)

    def _completed(self, record: Any, values: dict[str, Any]) -> Any:
        """Assigns these fields again, which a hook may have converted, and what the note stores beside them."""
        for name in values.keys() & self._changed() if self._note.is_merged else values:
            records.assign(record, name, values[name])
        for name, noted in self._note.attributes.items():
            if noted is not None:
                stored, part = noted
                cls = STANDARD_TYPES.get(part.type or "")
                records.assign(record, name, stored if cls is None else as_scalar(ANY.of(cls), part, stored))
        mark_unset(record, self._note, self._stored)
        self._replace_lost(record)
        return record

    def _replace_lost(self, record: Any) -> None:
        for key, part in self._note.parts.items():
            if part.lost:
                name = next((name for name in records.fields(self._cls) if self._key(name) == key), key)
                records.assign(record, name, stand_in(part.lost, name))


def mark_unset(record: Any, note: Note, stored: Mapping[str, Any]) -> None:
    """Marks the fields of a model as unset that were not given, unless they have been edited since."""
    cls: Any = type(record)
    if not records.is_pydantic(cls):
        return
    given = record.__pydantic_fields_set__
    if record.__pydantic_extra__:
        # They were stored for readers of the JSON.
        for name in cls.model_computed_fields:
            record.model_extra.pop(name, None)
            given.discard(name)
    for name, checksum in note.unset.items():
        key = name if name in stored else records.key_of(cls, name, stored)
        if key is None or _applies(checksum, stored[key]):
            given.discard(name)


def _applies(checksum: int, stored: Any) -> bool:
    """Returns whether the note on a field still applies to its stored value."""
    return checksum == ANY_VALUE or checksum == checksum_of(stored)


def _state(record: Any) -> dict[str, Any]:
    """Returns the fields and the other attributes of a record."""
    return records.attributes_of(record) | (fields_of(record) or {})


def _differing(expected: Mapping[str, Any], record: Any) -> set[str]:
    state = _state(record)
    return {name for name, value in expected.items() if are_distinct(value, state.get(name))}


def _not_stored(cls: type, name: str) -> PayloadError:
    return does_not_fit(
        f"{cls.__name__} converts its fields whenever it is built, and derives `{name}`, which is not stored. "
        "Make that a property, or convert the fields in a class method"
    )
