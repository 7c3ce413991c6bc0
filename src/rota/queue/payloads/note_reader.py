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
from typing import Any, Final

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
        if (got := from_notes(text, note, annotation)) is INVALID:
            raise
        return got
    return _restored(text, note, got, annotation, lambda: decode(text))


@annotations.cached
def _takes_json(annotation: Any) -> bool:
    return (
        annotations.classes_in(annotation) <= _JSON
        and not _converts_keys(annotation)
        and not records.runs_code(annotation)
    )


def _converts_keys(annotation: Any) -> bool:
    return any(typing.get_origin(one) is dict and typing.get_args(one)[:1] != (str,) for one in parts_of(annotation))


def from_notes(text: str, note: Note, annotation: Any) -> Any:
    """Returns what `restore` would if the validation failed, or `INVALID`."""
    return _restored(text, note, INVALID, annotation, lambda: INVALID)


def _restored(text: str, note: Note, got: Any, annotation: Any, validate_again: Callable[[], Any]) -> Any:
    """Applies the sender's note, and then the snapshot of what an earlier run has got."""
    sent, snapshot = msgspec.json.decode(text), note.snapshot
    if note.is_final and (_is_stored_as(got, sent) or has_new_rules(got, note, sent)):
        note = msgspec.structs.replace(note, is_final=False)
    got = _read(note, sent, got, annotation, None)
    if not snapshot or snapshot.source != checksum_of(sent) or (snapshot.is_partial and got is INVALID):
        return got
    final, used = snapshot.note, msgspec.json.decode(snapshot.text) if snapshot.text else sent
    if note.checksum is not None and _is_stored_as(got, used):
        return got
    if has_new_rules(got, final, used):
        again = _read(note, sent, validate_again(), annotation, None)
        final = keeping_generated(final, got, got if again is INVALID else again)
    return _read(final, used, got, annotation, snapshot)


def _read(note: Note, stored: Any, got: Any, annotation: Any, snapshot: Snapshot | None) -> Any:
    is_unedited = note.checksum is not None and note.checksum == checksum_of(stored)
    reader = _Reader(note, snapshot, is_unedited=is_unedited)
    was_valid = got is INVALID and is_unedited and note.valid_as == records.rules_checksum(annotation)
    value = reader.value(note, stored, got, [annotation], keep=was_valid)
    if got is not INVALID or was_valid or reader.has_constructed:
        return value
    # The note may have chosen among the members of a union. Otherwise a constraint on a container has failed.
    return value if note.type and type(value) in annotations.members(annotation) else INVALID


def _is_stored_as(got: Any, stored: Any) -> bool:
    with suppress(PayloadError):
        return bool(msgspec.json.decode(encode(got, as_input=True)) == stored)
    return False


class _Reader:
    """One walk over a stored value. Each method returns `INVALID` for a part that it cannot restore.

    Attributes:
        snapshot: The one that is being read. The validated value then comes from its source.
        corrections: Counts the fields that validation has changed although they must be kept.
    """

    def __init__(self, whole: Note, snapshot: Snapshot | None, *, is_unedited: bool) -> None:
        self.whole = whole
        self.snapshot = snapshot
        self.is_unedited = is_unedited
        self.has_constructed = False
        self.corrections = 0

    def value(self, note: Note, stored: Any, got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        """Restores one part.

        Args:
            got: What validation has made of it, or `INVALID`.
            declared: Its annotations.
            keep: Whether the stored value overrides `got`.
        """
        if type(stored) in ATOMS and type(got) is type(stored) and got == stored:
            return got
        if type(got) in STANDARD and not keep:
            return _in_zone(got, note.zone)
        if (cls := find_class(note.type, type(got), declared)) is not None and annotations.is_record(cls):
            return self._record(cls, note, stored, got, keep=keep or self.whole.is_final)
        # A dict that was sent for a record is input, which its class has yet to validate.
        keep = keep and not note.rules and not (type(stored) is dict and takes_only_records(tuple(declared)))
        if got is INVALID and not keep:
            got = decode_as(typing.Union[tuple(declared)], stored)  # noqa: UP007
        if note is NO_NOTE and not keep:
            return got
        if fields_of(got) is not None:
            if note.type and self.whole.is_required and not _has_same_rules(type(got), note):
                raise does_not_fit(f"It has a {note.type}, which this process has not imported", below="")
            # Another class has converted the fields, which counts only where it had the same validators.
            kept = self._kept(type(got), note, stored, keep=False) & _with_same_rules(type(got), note)
            return self._settled(got, note, stored, kept)
        if isinstance(stored, dict | list):
            return self._container(note, stored, got, declared, keep=keep)
        return _in_zone(_scalar(cls, note, stored, got, declared) if keep else got, note.zone)

    def _record(self, cls: type, note: Note, json: Any, got: Any, *, keep: bool) -> Any:
        record = got if type(got) is cls else decode_as(cls, json)
        if record is not INVALID:
            # If the snapshot itself was validated, all its fields have been converted twice.
            keep = keep or (record is not got and self.snapshot is not None)
            return self._settled(record, note, json, self._kept(cls, note, json, keep=keep))
        if self.is_unedited and note.rules:
            with suppress(Exception):
                return self._constructed(cls, note, json)
        return got

    def _kept(self, cls: Any, note: Note, json: Any, *, keep: bool) -> set[str]:
        """Returns the fields whose stored value overrides validation. With `keep`, all whose rules are the same do."""
        kept = _with_same_rules(cls, note) if keep else set()
        for name, checksum in note.changed.items():
            stored = records.as_object(cls, json)
            if _applies(checksum, stored.get(records.key_of(cls, name, stored) or name)):
                kept.add(name)
        return kept

    def _settled(self, record: Any, note: Note, json: Any, kept: set[str]) -> Any:
        """Returns a validated record, or its replacement if the validation has changed a field that must be kept."""
        cls: Any = type(record)
        validated = fields_of(record) if self.snapshot else None
        corrected = self._apply(record, note, json, kept)
        if not corrected or not records.convertible_fields(cls):
            return record
        # The class's code has seen wrong values, so nothing that it has derived can be trusted.
        given = fields_of(record) or {}
        if self.snapshot is None:
            given = {name: value for name, value in given.items() if name in kept | corrected}
        rebuilt = self._validated_around(cls, given, note, json)
        if self._hooks_keep_fields(rebuilt, given, note, json):
            return self._as_rebuilt(rebuilt, note, json)
        if validated is not None:
            return self._as_first_received(record, rebuilt, validated, note, json)
        return self._as_sent(record, rebuilt, given, note, json)

    def _hooks_keep_fields(self, rebuilt: Any, given: dict[str, Any], note: Note, json: Any) -> bool:
        """Returns whether the hooks of a class have accepted the given fields, and converted none of them."""
        if rebuilt is INVALID:
            return False
        altered = _differing(given, rebuilt)
        if not altered:
            return True
        if altered & note.rules.keys():
            return False
        # A snapshot lacks the fields that were added later, which a hook may derive but must not convert.
        return not self._unstable(rebuilt, given, note, json)

    def _as_rebuilt(self, rebuilt: Any, note: Note, json: Any) -> Any:
        """Returns a record whose hooks have run on the right fields, so all that they have derived is right."""
        self._apply(rebuilt, note, json, set())
        return rebuilt

    def _as_first_received(self, record: Any, rebuilt: Any, validated: dict[str, Any], note: Note, json: Any) -> Any:
        """Restores a snapshot of a record whose hooks convert its fields.

        The snapshot's source was converted only once, so only the attributes that follow from a generated field are
        wrong. `validated` has the fields before the snapshot replaced them.
        """
        if rebuilt is INVALID:
            return record
        control = self._validated_around(type(record), validated, note, json)
        if control is INVALID:
            return record
        from_snapshot = _differing(records.attributes_of(rebuilt), control)
        converted_twice = _differing(_state(record), control)
        for name in from_snapshot - converted_twice:
            records.assign(record, name, getattr(rebuilt, name))
        return record

    def _as_sent(self, record: Any, rebuilt: Any, given: dict[str, Any], note: Note, json: Any) -> Any:
        """Restores a record whose hooks convert its fields. Raises `PayloadError` if they derive what is not stored."""
        cls: Any = type(record)
        derived = set() if rebuilt is INVALID else self._unstable(rebuilt, given, note, json)
        kept = _with_same_rules(cls, note) if self.is_unedited else set()
        self._apply(record, note, json, kept)
        if lost := _lost_attributes(record, rebuilt, derived, note, json):
            raise _not_stored(cls, min(lost))
        return self._with_attributes(record, note)

    def _apply(self, record: Any, note: Note, json: Any, kept: set[str]) -> set[str]:
        """Applies a note to the fields of a record, and returns those whose values it had to correct."""
        cls: Any = type(record)
        corrected: set[str] = set()
        if not (kept or note.parts or note.each or note.unset):
            return corrected
        stored, declared = records.as_object(cls, json), annotations.of_fields(cls)
        for name, got in (fields_of(record) or {}).items():
            if (type(got) in ATOMS and name not in kept) or (key := records.key_of(cls, name, stored)) is None:
                continue
            before = self.corrections
            value = self.value(note.part(key), stored[key], got, [declared.get(name, Any)], keep=name in kept)
            if value is not got and value is not INVALID:
                records.assign(record, name, value)
                self.corrections += name in kept and not are_equal(value, got)
            if self.corrections > before:
                corrected.add(name)
        _with_unset(record, note, stored)
        return corrected

    def _validated_around(self, cls: Any, given: dict[str, Any], note: Note, json: Any) -> Any:
        with suppress(Exception):
            if not records.is_pydantic(cls):
                given = self._fields(cls, records.fields(cls).keys() - given.keys(), note, json, set()) | given
            return validate_rest(cls, given, json)
        return INVALID

    def _unstable(self, record: Any, given: Iterable[str], note: Note, json: Any) -> set[str]:
        """Returns the fields and attributes of a record that change each time its hooks run."""
        state = _state(record)
        again = self._validated_around(type(record), {name: state.get(name) for name in given}, note, json)
        return set() if again is INVALID else _differing(state, again)

    def _fields(self, cls: Any, names: Iterable[str], note: Note, json: Any, kept: set[str]) -> dict[str, Any]:
        """Decodes the stored ones of these fields without their record. Raises `ValueError` if one is invalid."""
        stored, declared, values = records.as_object(cls, json), annotations.of_fields(cls), {}
        for name in names:
            if (key := records.key_of(cls, name, stored)) is not None:
                annotation = declared.get(name, Any)
                values[name] = self.value(note.part(key), stored[key], INVALID, [annotation], keep=name in kept)
                if values[name] is INVALID:
                    raise ValueError(name)
        return values

    def _constructed(self, cls: Any, note: Note, json: Any) -> Any:
        """Builds a record that fails its validation from the fields that the same rules have accepted before."""
        stored, declared, is_model = records.as_object(cls, json), records.fields(cls), records.is_pydantic(cls)
        extras = note.rules if is_model and cls.model_config.get("extra") == "allow" else {}
        kept = _with_same_rules(cls, note)
        names = [name for name in {**declared, **extras} if name in kept or not is_model]
        values = self._fields(cls, names, note, json, kept)
        rest = {name: field for name, field in declared.items() if name not in values}
        if any(records.key_of(cls, name, stored) for name in rest) or (note.lacks_hooks and records.has_hooks(cls)):
            values |= self._fields(cls, self._kept(cls, note, json, keep=False) - kept, note, json, set(rest))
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
        return self._with_attributes(_with_unset(record, note, stored), note)

    def _with_attributes(self, record: Any, note: Note) -> Any:
        for name, noted in note.attributes.items():
            if noted is not None:
                stored, part = noted
                records.assign(record, name, self.value(part, stored, INVALID, STANDARD, keep=True))
        return record

    def _container(self, note: Note, stored: Any, got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        is_object = isinstance(stored, dict)
        fits = isinstance(got, dict if is_object else list | tuple | deque | Set)
        if not fits and got is not INVALID and not (keep and got is None):
            return got
        cls = type(got) if fits else container_class(declared, stored, keep=keep)
        if cls is None:
            return got
        if is_object:
            return self._mapping(cls, note, stored, got if fits else None, declared, keep=keep)
        is_aligned = fits and len(got) == len(stored) and not isinstance(got, Set)
        if fits and not is_aligned and not keep and not isinstance(got, Set):
            return got
        if is_aligned and not (keep or self.whole.is_final or note.parts) and _are_right(got, note.part(0)):
            for record, json in zip(got, stored, strict=True) if (each := note.part(0)).unset else ():
                _with_unset(record, each, records.as_object(type(record), json))
            return got
        before, of_items = list(got) if is_aligned else [INVALID] * len(stored), annotations.of_items(declared)
        items = [self.value(note.part(n), stored[n], item, of_items, keep=keep) for n, item in enumerate(before)]
        if _any_invalid(items) or (is_aligned and all(a is b for a, b in zip(items, before, strict=True))):
            return got
        return cls(*items) if hasattr(cls, "_fields") else cls(items)

    def _mapping(
        self, cls: type, note: Note, stored: dict[str, Any], got: Any, declared: Sequence[Any], *, keep: bool
    ) -> Any:
        typed_dict, (of_keys, of_values) = annotations.typed_dict_in(declared), annotations.of_entries(declared)
        fields = {} if typed_dict is None else annotations.of_fields(typed_dict)
        keys: Any = stored
        if got is None or got.keys() != stored.keys():
            keys = decode_as(dict.__class_getitem__((of_keys[0], None)), dict.fromkeys(stored))
            if keys is INVALID or len(keys) != len(stored):
                return INVALID if got is None else got
        restored = {}
        for key, (name, item) in zip(keys, stored.items(), strict=True):
            if got is None or key in got or (keep and typed_dict is None):
                before = INVALID if got is None else got.get(key, INVALID)
                of_value = [fields[name]] if name in fields else of_values
                restored[key] = self.value(note.part(name), item, before, of_value, keep=keep)
        if _any_invalid(restored.values()):
            return INVALID if got is None else got
        # A copy keeps the factory of a defaultdict. The `update` of a Counter would add.
        mapping = cls() if got is None else got.copy()
        if keep:
            mapping.clear()
        for key, value in restored.items():
            mapping[key] = value
        return mapping


def _are_right(items: Iterable[Any], each: Note) -> bool:
    """Returns whether validated items need nothing from their common note, except which fields were unset."""
    if any(part != Note(type=part.type) or part.type not in _STANDARD_NAMES for part in each.parts.values()):
        return False
    return not (each.changed or each.zone) and set(map(records.name_of, set(map(type, items)))) == {each.type}


def _scalar(cls: type | None, note: Note, stored: Any, got: Any, declared: Sequence[Any]) -> Any:
    """Returns a stored scalar in its noted type, unless its annotation has converted it to another."""
    if cls is None and not annotations.is_untyped(declared):
        cls = _STANDARD_NAMES.get(note.type or "")
        if cls is None and note.type is not None:
            return decode_as(typing.Union[tuple(declared)], stored) if got is INVALID else got  # noqa: UP007
    value = stored if cls is None else decode_scalar(cls, stored)
    if got is not INVALID and type(value) is not type(got) and not annotations.allows(declared, value):
        value = decode_scalar(type(got), stored)
    return got if value is INVALID or are_equal(value, got) else value


def _in_zone(value: Any, zone: str | None) -> Any:
    if zone is not None and isinstance(value, datetime) and value.tzinfo is not None:
        from zoneinfo import ZoneInfo  # noqa: PLC0415 - slow to import, and rarely needed

        with suppress(KeyError, ValueError, OverflowError, OSError):
            if (local := value.astimezone(ZoneInfo(zone))).utcoffset() == value.utcoffset():
                return local
    return value


def _with_unset(record: Any, note: Note, stored: Mapping[str, Any]) -> Any:
    for name, checksum in note.unset.items() if records.is_pydantic(type(record)) else ():
        if (key := records.key_of(type(record), name, stored)) is None or _applies(checksum, stored[key]):
            record.model_fields_set.discard(name)
    return record


def _applies(checksum: int, stored: Any) -> bool:
    return checksum == ANY_VALUE or checksum == checksum_of(stored)


def _with_same_rules(cls: Any, note: Note) -> set[str]:
    return {name for name in note.rules if has_same_rule(cls, note, name)}


def _state(record: Any) -> dict[str, Any]:
    return records.attributes_of(record) | (fields_of(record) or {})


def _differing(expected: Mapping[str, Any], record: Any) -> set[str]:
    state = _state(record)
    return {name for name, value in expected.items() if are_distinct(value, state.get(name))}


def _lost_attributes(record: Any, rebuilt: Any, derived: set[str], note: Note, json: Any) -> set[str]:
    """Returns what a hook derives from converted fields, if neither the value nor its notes have it."""
    lost = {name for name, noted in note.attributes.items() if noted is None}
    if not derived:
        return lost
    cls = record.__class__
    stored = records.as_object(cls, json)
    restorable = {name for name in fields_of(record) or () if records.key_of(cls, name, stored)}
    restorable |= note.attributes.keys()
    # Both records were built from the same fields, so what differs between them is random.
    random = _differing(_state(record), rebuilt)
    return lost | (derived - restorable - random)


def _not_stored(cls: type, name: str) -> PayloadError:
    return does_not_fit(
        f"{cls.__name__} converts its fields whenever it is built, and derives `{name}`, which is not stored. "
        "Make that a property, or convert the fields in a class method",
        below="",
    )


def _any_invalid(values: Iterable[Any]) -> bool:
    return any(value is INVALID for value in values)


def _has_same_rules(cls: Any, note: Note) -> bool:
    """Returns whether a class has all the noted fields, as it does if it has only been renamed."""
    return bool(note.rules) and note.rules.items() <= records.field_rules(cls).items()
