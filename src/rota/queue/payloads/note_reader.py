"""Decodes a stored value as its notes describe it.

Today's class validates a record, except for the fields that it has converted before. If its hooks would still change
those, the whole record is restored as it was sent. Notes choose only among the classes that the reader has declared,
and their imported subclasses. See docs/adr/0029-stored-values.md.
"""

import typing
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from datetime import datetime
from enum import Enum, auto
from typing import Any, Final
lazy from zoneinfo import ZoneInfo

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.adapters import parts_of
from rota.queue.payloads.class_changes import has_new_rules, has_same_rule, keeping_generated
from rota.queue.payloads.codec import INVALID, decode_as, decode_scalar, does_not_fit, encode, fields_of
from rota.queue.payloads.dict_order import in_order, text_in_order
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, Snapshot, checksum_of
from rota.queue.payloads.noted_classes import container_class, find_class, takes_only_records
from rota.queue.payloads.partial_validation import validate_rest
from rota.queue.payloads.scalars import ATOMS, STANDARD, are_distinct, are_equal

_STANDARD_NAMES: Final = {records.name_of(cls): cls for cls in STANDARD}
_JSON: Final = ATOMS | {Any, dict, list}


def restore(text: str, note: Note, decode: Callable[[str], Any], annotation: Any) -> Any:
    """Decodes JSON text as `annotation`. Raises the error of `decode` unless the note makes up for it."""
    if note is NO_NOTE:
        return decode(text)
    if _takes_json(annotation):
        return in_order(decode(text), note)
    text = text_in_order(text, note)
    try:
        got = decode(text)
    except Exception:
        got = from_notes(text, note, annotation)
        if got is INVALID:
            raise
        return got
    return _restored(text, note, got, annotation, lambda: decode(text))


@annotations.cached
def _takes_json(annotation: Any) -> bool:
    """Returns whether a type decodes to plain JSON values, which can lack only the order of their keys."""
    if not annotations.classes_in(annotation) <= _JSON:
        return False
    return not _converts_keys(annotation) and not records.runs_code(annotation)


def _converts_keys(annotation: Any) -> bool:
    return any(typing.get_origin(one) is dict and typing.get_args(one)[:1] != (str,) for one in parts_of(annotation))


def from_notes(text: str, note: Note, annotation: Any) -> Any:
    """Returns what `restore` would if the validation failed, or `INVALID`."""
    return _restored(text, note, INVALID, annotation, lambda: INVALID)


def _restored(text: str, note: Note, got: Any, annotation: Any, validate_again: Callable[[], Any]) -> Any:
    """Applies the sender's note, and then the snapshot of the value that an earlier run has received."""
    sent = msgspec.json.decode(text)
    snapshot = note.snapshot
    # A final value overrides validation, unless validation has not changed it or a class has new rules.
    if note.is_final and (_is_stored_as(got, sent) or has_new_rules(got, note, sent)):
        note = msgspec.structs.replace(note, is_final=False)
    got = _read(note, sent, got, annotation, None)

    if snapshot is None:
        return got
    if snapshot.source != checksum_of(sent):  # The value has been edited since.
        return got
    if snapshot.is_partial and got is INVALID:
        return got
    used = msgspec.json.decode(snapshot.text) if snapshot.text else sent
    if note.checksum is not None and _is_stored_as(got, used):
        return got
    final = snapshot.note
    if has_new_rules(got, final, used):
        again = _read(note, sent, validate_again(), annotation, None)
        if again is INVALID:
            again = got
        final = keeping_generated(final, got, again)
    return _read(final, used, got, annotation, snapshot)


def _read(note: Note, stored: Any, got: Any, annotation: Any, snapshot: Snapshot | None) -> Any:
    """Applies one note to a whole value. `got` is the result of its validation, or `INVALID`."""
    is_unedited = note.checksum is not None and note.checksum == checksum_of(stored)
    reader = _Reader(note, snapshot, is_unedited=is_unedited)
    was_valid = got is INVALID and is_unedited and note.valid_as == records.rules_checksum(annotation)
    value = reader.value(note, stored, got, [annotation], keep=was_valid)
    if got is not INVALID or was_valid or reader.has_constructed:
        return value
    # The note may have chosen among the members of a union. Otherwise a constraint on a container has failed.
    if note.type and type(value) in annotations.members(annotation):
        return value
    return INVALID


def _is_stored_as(got: Any, stored: Any) -> bool:
    with suppress(PayloadError):
        return bool(msgspec.json.decode(encode(got, as_input=True)) == stored)
    return False


class _Hooks(Enum):
    """What the hooks of a class, such as `__post_init__`, do to fields that already have their right values."""

    KEEP = auto()
    CONVERT = auto()
    REFUSE = auto()


class _Reader:
    """One walk over a stored value. Each method returns `INVALID` for a part that it cannot restore.

    The methods share these names:

    - `stored` is the JSON form of a part. For a record, that is `json`, and `stored` has its fields by key.
    - `got` is what validation has made of the part, or `INVALID`.
    - `declared` are the annotations of the part.
    - `keep` is whether the stored value overrides `got`, and `kept` are the fields for which it does.

    Attributes:
        whole: The note on the whole value.
        snapshot: The snapshot that is being read, if any. `got` then comes from validating its source.
        is_unedited: Whether the stored value still has its noted checksum.
        has_constructed: Whether a record was built although it fails its validation.
        corrections: Counts the fields that validation has changed although they must be kept.
    """

    def __init__(self, whole: Note, snapshot: Snapshot | None, *, is_unedited: bool) -> None:
        self.whole = whole
        self.snapshot = snapshot
        self.is_unedited = is_unedited
        self.has_constructed = False
        self.corrections = 0

    def value(self, note: Note, stored: Any, got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        """Restores one part: a record, a container or a scalar."""
        if type(stored) in ATOMS and type(got) is type(stored) and got == stored:
            return got
        if type(got) in STANDARD and not keep:
            return _in_zone(got, note.zone)
        cls = find_class(note.type, type(got), declared)
        if cls is not None and annotations.is_record(cls):
            return self._record(cls, note, stored, got, keep=keep or self.whole.is_final)
        if note.rules:
            # It was sent as a record of a class that this reader lacks.
            keep = False
        elif keep and type(stored) is dict and takes_only_records(tuple(declared)):
            # A dict that was sent for a record is input, which its class has yet to validate.
            keep = False
        if got is INVALID and not keep:
            got = _decode_as_any_of(declared, stored)
        if note is NO_NOTE and not keep:
            return got
        if fields_of(got) is not None:
            return self._record_of_other_class(got, note, stored)
        if isinstance(stored, dict):
            return self._object(note, stored, got, declared, keep=keep)
        if isinstance(stored, list):
            return self._array(note, stored, got, declared, keep=keep)
        if keep:
            got = _scalar(cls, note, stored, got, declared)
        return _in_zone(got, note.zone)

    def _record(self, cls: type, note: Note, json: Any, got: Any, *, keep: bool) -> Any:
        """Restores a record of its noted class, which is validated if possible and otherwise constructed."""
        record = got if type(got) is cls else decode_as(cls, json)
        if record is not INVALID:
            if record is not got and self.snapshot is not None:
                # The snapshot itself was validated, so all its fields have been converted twice.
                keep = True
            kept = self._kept(cls, note, json, keep=keep)
            return self._corrected(record, note, json, kept)
        if self.is_unedited and note.rules:
            with suppress(Exception):
                return self._constructed(cls, note, json)
        return got

    def _record_of_other_class(self, record: Any, note: Note, json: Any) -> Any:
        """Restores a validated record whose noted class was not found, for example because it has been renamed."""
        cls = type(record)
        if note.type and self.whole.is_required and not _has_noted_fields(cls, note):
            raise does_not_fit(f"It has a {note.type}, which this process has not imported", below="")
        # Another class has converted the fields, which counts only where it had the same validators.
        kept = self._kept(cls, note, json, keep=False) & _fields_with_same_rules(cls, note)
        return self._corrected(record, note, json, kept)

    def _kept(self, cls: Any, note: Note, json: Any, *, keep: bool) -> set[str]:
        """Returns the fields whose stored value overrides validation. With `keep`, all whose rules are the same do."""
        kept = _fields_with_same_rules(cls, note) if keep else set()
        for name, checksum in note.changed.items():
            stored = records.as_object(cls, json)
            key = records.key_of(cls, name, stored) or name
            if _applies(checksum, stored.get(key)):
                kept.add(name)
        return kept

    def _corrected(self, record: Any, note: Note, json: Any, kept: set[str]) -> Any:
        """Returns a validated record, or its replacement if the validation has changed a field that must be kept."""
        cls: Any = type(record)
        validated = fields_of(record) if self.snapshot else None
        corrected = self._apply(record, note, json, kept)
        if not corrected or not records.convertible_fields(cls):
            return record

        # The class's code has seen wrong values, so nothing that it has derived can be trusted. It runs again.
        given = fields_of(record) or {}
        if self.snapshot is None:
            known_to_be_right = kept | corrected
            given = {name: value for name, value in given.items() if name in known_to_be_right}
        rebuilt = self._validated_around(cls, given, note, json)
        match self._classify_hooks(rebuilt, given, note, json):
            case _Hooks.KEEP:
                return self._as_rebuilt(rebuilt, note, json)
            case _Hooks.CONVERT if validated is not None:
                return self._as_first_received(record, rebuilt, validated, note, json)
            case _Hooks.CONVERT:
                derived = self._unstable(rebuilt, given, note, json)
                return self._as_sent(record, rebuilt, derived, note, json)
            case _Hooks.REFUSE if validated is not None:
                return record
            case _Hooks.REFUSE:
                return self._as_sent(record, rebuilt, set(), note, json)

    def _classify_hooks(self, rebuilt: Any, given: dict[str, Any], note: Note, json: Any) -> _Hooks:
        """Returns what the hooks of a class have done to the fields `given`, from which they have built `rebuilt`."""
        if rebuilt is INVALID:
            return _Hooks.REFUSE
        altered = _differing(given, rebuilt)
        if not altered:
            return _Hooks.KEEP
        if altered & note.rules.keys():
            return _Hooks.CONVERT
        # A snapshot lacks the fields that were added later, which a hook may derive but must not convert.
        if self._unstable(rebuilt, given, note, json):
            return _Hooks.CONVERT
        return _Hooks.KEEP

    def _as_rebuilt(self, rebuilt: Any, note: Note, json: Any) -> Any:
        """Returns a record whose hooks have run on the right fields, so all that they have derived is right."""
        self._apply(rebuilt, note, json, set())
        return rebuilt

    def _as_first_received(self, record: Any, rebuilt: Any, validated: dict[str, Any], note: Note, json: Any) -> Any:
        """Restores a snapshot of a record whose hooks convert its fields.

        The snapshot's source was converted only once, so only the attributes that follow from a generated field are
        wrong. `validated` has the fields before the snapshot replaced them.
        """
        # A control record from the old fields shows which attributes the hooks would change in any case.
        control = self._validated_around(type(record), validated, note, json)
        if control is INVALID:
            return record
        from_snapshot = _differing(records.attributes_of(rebuilt), control)
        converted_twice = _differing(_state(record), control)
        for name in from_snapshot - converted_twice:
            records.assign(record, name, getattr(rebuilt, name))
        return record

    def _as_sent(self, record: Any, rebuilt: Any, derived: set[str], note: Note, json: Any) -> Any:
        """Restores a record whose hooks convert or refuse its fields, without running them again.

        `derived` are the fields and attributes that the hooks change each time they run.

        Raises:
            PayloadError: The hooks derive an attribute that is not stored.
        """
        cls: Any = type(record)
        kept = _fields_with_same_rules(cls, note) if self.is_unedited else set()
        self._apply(record, note, json, kept)
        lost = _lost_attributes(record, rebuilt, derived, note, json)
        if note.checksum is not None and note.checksum != checksum_of(json):
            lost |= note.attributes.keys()  # They were derived from the record before it was edited.
        if lost:
            raise _not_stored(cls, min(lost))
        return self._with_attributes(record, note)

    def _apply(self, record: Any, note: Note, json: Any, kept: set[str]) -> set[str]:
        """Applies a note to the fields of a record, and returns those whose values it had to correct."""
        cls: Any = type(record)
        corrected: set[str] = set()
        if not (kept or note.parts or note.each or note.unset):
            return corrected
        stored = records.as_object(cls, json)
        declared = annotations.of_fields(cls)
        fields = fields_of(record) or {}
        for name, got in fields.items():
            keep = name in kept
            if type(got) in ATOMS and not keep:
                continue
            key = records.key_of(cls, name, stored)
            if key is None:
                continue
            corrections_before = self.corrections
            value = self.value(note.part(key), stored[key], got, [declared.get(name, Any)], keep=keep)
            if value is not got and value is not INVALID:
                records.assign(record, name, value)
                if keep and not are_equal(value, got):
                    self.corrections += 1
            # This includes the corrections in the records that the field contains.
            if self.corrections > corrections_before:
                corrected.add(name)
        _mark_unset(record, note, stored)
        return corrected

    def _validated_around(self, cls: Any, given: dict[str, Any], note: Note, json: Any) -> Any:
        """Builds a record with its hooks, and validates only the fields that are not given."""
        with suppress(Exception):
            if not records.is_pydantic(cls):
                other_names = records.fields(cls).keys() - given.keys()
                given = self._fields(cls, other_names, note, json, set()) | given
            return validate_rest(cls, given, json)
        return INVALID

    def _unstable(self, record: Any, given: Iterable[str], note: Note, json: Any) -> set[str]:
        """Returns the fields and attributes of a record that change each time its hooks run."""
        state = _state(record)
        fields = {name: state.get(name) for name in given}
        again = self._validated_around(type(record), fields, note, json)
        if again is INVALID:
            return set()
        return _differing(state, again)

    def _fields(self, cls: Any, names: Iterable[str], note: Note, json: Any, kept: set[str]) -> dict[str, Any]:
        """Decodes these fields without their record, if they are stored. Raises `ValueError` if one is invalid."""
        stored = records.as_object(cls, json)
        declared = annotations.of_fields(cls)
        values = {}
        for name in names:
            key = records.key_of(cls, name, stored)
            if key is None:
                continue
            value = self.value(note.part(key), stored[key], INVALID, [declared.get(name, Any)], keep=name in kept)
            if value is INVALID:
                raise ValueError(name)
            values[name] = value
        return values

    def _constructed(self, cls: Any, note: Note, json: Any) -> Any:
        """Builds a record that fails its validation from the fields that the same rules have accepted before."""
        stored = records.as_object(cls, json)
        declared = records.fields(cls)
        kept = _fields_with_same_rules(cls, note)
        values = self._fields(cls, _fields_to_decode(cls, note, kept), note, json, kept)
        rest = {name: field for name, field in declared.items() if name not in values}
        has_unchecked_fields = any(records.key_of(cls, name, stored) for name in rest)
        has_new_hooks = note.lacks_hooks and records.has_hooks(cls)
        if has_unchecked_fields or has_new_hooks:
            # Today's class validates the rest, except for the fields that it has converted before.
            converted = self._kept(cls, note, json, keep=False) - kept
            values |= self._fields(cls, converted, note, json, set(rest))
            record = validate_rest(cls, values, json)
            self._apply(record, note, json, set())
        elif any(field.is_required and name not in note.unset for name, field in rest.items()):
            raise ValueError("A required field is missing")
        elif records.validators_set_private(cls):
            record = validate_rest(cls, values, json)
        else:
            record = records.construct(cls, values)
        for name, value in values.items():
            records.assign(record, name, value)
        self.has_constructed = True
        _mark_unset(record, note, stored)
        return self._with_attributes(record, note)

    def _with_attributes(self, record: Any, note: Note) -> Any:
        """Assigns the attributes that the note stores beside the fields."""
        for name, noted in note.attributes.items():
            if noted is not None:
                stored, part = noted
                records.assign(record, name, self.value(part, stored, INVALID, STANDARD, keep=True))
        return record

    def _array(self, note: Note, stored: list[Any], got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        """Restores a list, tuple, deque or set."""
        # Whether the validated items can be paired with the stored ones by position.
        is_aligned = False
        cls: Any = type(got)
        if not isinstance(got, list | tuple | deque | Set):
            cls = _class_instead_of(got, stored, declared, keep=keep)
            if cls is None:
                return got
        elif not isinstance(got, Set):
            is_aligned = len(got) == len(stored)
            if not is_aligned and not keep:
                return got

        may_need_corrections = keep or self.whole.is_final or note.parts
        common = note.part(0)
        if is_aligned and not may_need_corrections and _are_right(got, common):
            if common.unset:
                for record, json in zip(got, stored, strict=True):
                    _mark_unset(record, common, records.as_object(type(record), json))
            return got

        validated = list(got) if is_aligned else [INVALID] * len(stored)
        of_items = annotations.of_items(declared)
        items = []
        for index, item in enumerate(validated):
            items.append(self.value(note.part(index), stored[index], item, of_items, keep=keep))
        if _any_invalid(items):
            return got
        if is_aligned and all(item is old for item, old in zip(items, validated, strict=True)):
            return got
        if hasattr(cls, "_fields"):  # A named tuple
            return cls(*items)
        return cls(items)

    def _object(self, note: Note, stored: dict[str, Any], got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        """Restores a dict, from the validated one if there is one."""
        if isinstance(got, dict):
            entries = self._entries(note, stored, got, declared, keep=keep)
            if entries is None:
                return got
            mapping = got.copy()  # This keeps the factory of a defaultdict.
        else:
            cls = _class_instead_of(got, stored, declared, keep=keep)
            if cls is None:
                return got
            entries = self._entries(note, stored, None, declared, keep=keep)
            if entries is None:
                return INVALID
            mapping = cls()
        if keep:
            mapping.clear()
        # Not `update`, with which a Counter would add.
        for key, value in entries.items():
            mapping[key] = value
        return mapping

    def _entries(
        self, note: Note, stored: dict[str, Any], got: dict[Any, Any] | None, declared: Sequence[Any], *, keep: bool
    ) -> dict[Any, Any] | None:
        """Returns the restored entries of a dict, or None if a key or a value is invalid."""
        typed_dict = annotations.typed_dict_in(declared)
        fields = {} if typed_dict is None else annotations.of_fields(typed_dict)
        of_keys, of_values = annotations.of_entries(declared)
        keys: Any = stored
        if got is None or got.keys() != stored.keys():
            # Convert the keys alone, as a `dict[Key, None]`.
            keys = decode_as(dict.__class_getitem__((of_keys[0], None)), dict.fromkeys(stored))
            if keys is INVALID or len(keys) != len(stored):
                return None
        # A TypedDict never gets back a key that it does not declare.
        restores_dropped_keys = keep and typed_dict is None
        entries = {}
        for key, (name, item) in zip(keys, stored.items(), strict=True):
            if got is not None and key in got:
                validated = got.get(key, INVALID)  # A subclass's `__getitem__` may convert the value.
            elif got is None or restores_dropped_keys:
                validated = INVALID
            else:
                continue
            of_value = [fields[name]] if name in fields else of_values
            entries[key] = self.value(note.part(name), item, validated, of_value, keep=keep)
        if _any_invalid(entries.values()):
            return None
        return entries


def _class_instead_of(got: Any, stored: Any, declared: Sequence[Any], *, keep: bool) -> Any:
    """Returns the class for a stored container of which validation has made no container, or None if `got` stays."""
    if got is INVALID or (keep and got is None):
        return container_class(declared, stored, keep=keep)
    return None


def _fields_to_decode(cls: Any, note: Note, kept: set[str]) -> list[str]:
    """Returns the fields that are decoded one by one to construct a record. A model can validate the others itself."""
    names = list(records.fields(cls))
    if not records.is_pydantic(cls):
        return names
    if cls.model_config.get("extra") == "allow":
        names += [name for name in note.rules if name not in names]
    return [name for name in names if name in kept]


def _decode_as_any_of(declared: Sequence[Any], stored: Any) -> Any:
    return decode_as(typing.Union[tuple(declared)], stored)  # noqa: UP007


def _are_right(items: Iterable[Any], each: Note) -> bool:
    """Returns whether validated items need nothing from their common note, except which fields were unset."""
    for part in each.parts.values():
        only_names_standard_class = part == Note(type=part.type) and part.type in _STANDARD_NAMES
        if not only_names_standard_class:
            return False
    if each.changed or each.zone:
        return False
    classes = set(map(type, items))
    return set(map(records.name_of, classes)) == {each.type}


def _scalar(cls: type | None, note: Note, stored: Any, got: Any, declared: Sequence[Any]) -> Any:
    """Returns a stored scalar in its noted type, unless its annotation has converted it to another."""
    if cls is None and not annotations.is_untyped(declared):
        cls = _STANDARD_NAMES.get(note.type or "")
        if cls is None and note.type is not None:
            # The noted class is neither declared nor standard, so the annotation decides.
            if got is INVALID:
                return _decode_as_any_of(declared, stored)
            return got
    value = stored if cls is None else decode_scalar(cls, stored)
    if got is not INVALID and type(value) is not type(got) and not annotations.allows(declared, value):
        value = decode_scalar(type(got), stored)
    if value is INVALID or are_equal(value, got):
        return got
    return value


def _in_zone(value: Any, zone: str | None) -> Any:
    """Returns a datetime in its noted time zone, if that zone exists and has the stored offset at that time."""
    if zone is None or not isinstance(value, datetime) or value.tzinfo is None:
        return value
    with suppress(KeyError, ValueError, OverflowError, OSError):
        local = value.astimezone(ZoneInfo(zone))
        if local.utcoffset() == value.utcoffset():
            return local
    return value


def _mark_unset(record: Any, note: Note, stored: Mapping[str, Any]) -> None:
    """Marks the fields of a model as unset that were not given, unless they have been edited since."""
    if not records.is_pydantic(type(record)):
        return
    for name, checksum in note.unset.items():
        key = records.key_of(type(record), name, stored)
        if key is None or _applies(checksum, stored[key]):
            record.model_fields_set.discard(name)


def _applies(checksum: int, stored: Any) -> bool:
    """Returns whether the note on a field still applies to its stored value."""
    return checksum == ANY_VALUE or checksum == checksum_of(stored)


def _fields_with_same_rules(cls: Any, note: Note) -> set[str]:
    """Returns the fields whose type, constraints and validators are still the noted ones."""
    return {name for name in note.rules if has_same_rule(cls, note, name)}


def _state(record: Any) -> dict[str, Any]:
    """Returns the fields and the other attributes of a record."""
    return records.attributes_of(record) | (fields_of(record) or {})


def _differing(expected: Mapping[str, Any], record: Any) -> set[str]:
    state = _state(record)
    return {name for name, value in expected.items() if are_distinct(value, state.get(name))}


def _lost_attributes(record: Any, rebuilt: Any, derived: set[str], note: Note, json: Any) -> set[str]:
    """Returns the attributes that a hook derives from converted fields, and that neither the JSON nor the note has."""
    noted_without_value = {name for name, noted in note.attributes.items() if noted is None}
    if not derived:
        return noted_without_value
    cls = record.__class__
    stored = records.as_object(cls, json)
    fields = fields_of(record) or {}
    restorable = {name for name in fields if records.key_of(cls, name, stored)}
    restorable |= note.attributes.keys()
    # Both records were built from the same fields, so an attribute that differs between them is random, and not lost.
    random = _differing(_state(record), rebuilt)
    not_restorable = derived - restorable
    return noted_without_value | (not_restorable - random)


def _not_stored(cls: type, name: str) -> PayloadError:
    return does_not_fit(
        f"{cls.__name__} converts its fields whenever it is built, and derives `{name}`, which is not stored. "
        "Make that a property, or convert the fields in a class method",
        below="",
    )


def _any_invalid(values: Iterable[Any]) -> bool:
    return any(value is INVALID for value in values)


def _has_noted_fields(cls: Any, note: Note) -> bool:
    """Returns whether a class has all the noted fields, as it does if it has only been renamed."""
    return bool(note.rules) and note.rules.items() <= records.field_rules(cls).items()
