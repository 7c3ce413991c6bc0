"""Decodes a stored value as its notes describe it.

Today's class validates a record, except for the fields that it has converted before. If its hooks would still change
those, the whole record is restored as it was sent. See docs/adr/0029-stored-values.md.
"""

from collections.abc import Callable, Iterable, Mapping, Set
from contextlib import suppress
from enum import Enum, auto
from functools import cached_property
from typing import Any, Final

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, classes, records
from rota.queue.payloads.class_changes import has_new_rules, has_same_rule, keeping_generated
from rota.queue.payloads.codec import encode, to_json
from rota.queue.payloads.decoders import INVALID, Unfit, converted, decoder_of, does_not_fit
from rota.queue.payloads.dict_order import in_order, text_in_order
from rota.queue.payloads.losses import LostSecret, stand_in
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, Snapshot, checksum_of
from rota.queue.payloads.partial_validation import validate_rest
from rota.queue.payloads.plans import ANY, Plan, Shape
from rota.queue.payloads.records import fields_of
from rota.queue.payloads.scalars import ATOMS, STANDARD, are_distinct, are_equal
from rota.queue.payloads.untyped import Restorers, as_container, as_scalar, in_zone, named_tuple

_STANDARD_NAMES: Final = {records.name_of(cls): cls for cls in STANDARD}


def restore(text: str, note: Note, decode: Callable[[str], Any], plan: Plan) -> Any:
    """Decodes JSON text by a plan. Raises the error of `decode` unless the note makes up for it."""
    if note is NO_NOTE:
        return decode(text)
    if plan.keeps_json:
        return _Reader(note, None, lambda: msgspec.json.decode(text)).untyped.of(note, plan)(decode(text))
    text = text_in_order(text, note)
    try:
        got = decode(text)
    except Exception:
        got = from_notes(text, note, plan)
        if got is INVALID:
            raise
        return got
    return _restored(text, note, got, plan, lambda: decode(text))


def read_json(text: str, note: Note, *, standard_classes: bool) -> Any:
    """Decodes JSON text without the program's own classes."""

    def find_class(part: Note, _: Plan) -> Any:
        return classes.STANDARD_KINDS.get(part.kind or "") if standard_classes else None

    stored = msgspec.json.decode(text)
    if note is NO_NOTE:
        return stored
    return Restorers(find_class, lambda *_: None, has_stand_ins=standard_classes).of(note, ANY)(stored)


def from_notes(text: str, note: Note, plan: Plan) -> Any:
    """Returns what `restore` would if the validation failed, or `INVALID`."""
    return _restored(text, note, INVALID, plan, lambda: INVALID)


def read_kept(note: Note, stored: Any, plan: Plan) -> Any:
    """Returns what a reader makes of one part without validation, or `INVALID`."""
    with suppress(PayloadError, Unfit):
        return _Reader(NO_NOTE, None, None).value(note, stored, INVALID, plan, keep=True)
    return INVALID


def read_record(cls: type, note: Note, json: Any, plan: Plan) -> Any:
    """Returns what a reader makes of one record, or `INVALID`."""
    reader = _Reader(NO_NOTE, None, None)
    with suppress(PayloadError, Unfit):
        return (
            reader.undeclared(cls, note, json) if plan is ANY else reader.record(plan, note, json, INVALID, keep=False)
        )
    return INVALID


def _restored(text: str, note: Note, got: Any, plan: Plan, validate_again: Callable[[], Any]) -> Any:
    """Applies the sender's note, and then the snapshot of the value that an earlier run has received."""
    sent = msgspec.json.decode(text)
    snapshot = note.snapshot
    # A final value overrides validation, unless validation has not changed it or a class has new rules.
    if note.is_final and (_is_stored_as(got, sent) or has_new_rules(got, note, sent)):
        note = msgspec.structs.replace(note, is_final=False)
    got = _read(note, sent, got, plan, None)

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
        again = _read(note, sent, validate_again(), plan, None)
        if again is INVALID:
            again = got
        final = keeping_generated(final, got, again)
    return _read(final, used, got, plan, snapshot)


def _read(note: Note, stored: Any, got: Any, plan: Plan, snapshot: Snapshot | None) -> Any:
    """Applies one note to a whole value. `got` is the result of its validation, or `INVALID`."""
    reader = _Reader(note, snapshot, lambda: stored)
    was_valid = got is INVALID and note.valid_as == records.rules_checksum(plan.source) and reader.is_unedited
    value = reader.value(note, stored, got, plan, keep=was_valid)
    # Otherwise a constraint on a container has failed.
    return value if got is not INVALID or was_valid or reader.has_constructed else INVALID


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
    - `plan` is that of its declared type.
    - `keep` is whether the stored value overrides `got`, and `kept` are the fields for which it does.

    Attributes:
        whole: The note on the whole value.
        snapshot: The snapshot that is being read, if any. `got` then comes from validating its source.
        untyped: Restores the parts that are not declared.
        has_constructed: Whether the notes have restored a part that fails its validation.
        corrections: Counts the fields that validation has changed although they must be kept.
    """

    def __init__(self, whole: Note, snapshot: Snapshot | None, get_stored: Callable[[], Any] | None) -> None:
        self.whole = whole
        self.snapshot = snapshot
        self.untyped = Restorers(self._class_of_kind, self.undeclared)
        self.has_constructed = False
        self.corrections = 0
        self._get_stored = get_stored
        self._classes: dict[str, Any] = {}

    @cached_property
    def is_unedited(self) -> bool:
        """Whether the stored value still has its noted checksum. A value that is being written counts as unedited."""
        if self._get_stored is None:
            return True
        return self.whole.checksum is not None and self.whole.checksum == checksum_of(self._get_stored())

    def value(self, note: Note, stored: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores one part: a record, a container or a scalar."""
        if note.lost:
            self.has_constructed = True
            return stand_in(note.lost)
        if stored is None and got is None:
            return None
        if plan.is_any and (keep or got is INVALID or are_equal(got, stored)) and fields_of(got) is None:
            value = self.untyped.of(note, plan)(stored)
            self.corrections += self.whole.is_new and got is not INVALID and value is not stored
            return value
        cls = self._class_of_kind(note, plan) if note.kind and plan.is_open else None
        if cls is None and note.kind in ("bytes", "bytearray") and type(got) is str:
            raise Unfit("Expected `str`, got `bytes`")
        if cls is not None and type(got) is not cls:
            return self._of_kind(cls, note, stored, got, plan, keep=keep)
        if type(stored) in ATOMS and type(got) is type(stored) and got == stored:
            return got
        if type(got) in STANDARD and not keep:
            return in_zone(got, note.zone)
        cls = cls or classes.record_class(note.type, type(got), plan)
        if cls is not None and annotations.is_record(cls):
            return self._chosen_record(cls, note, stored, got, plan, keep=keep)
        if not set(map(records.name_of, plan.classes)).isdisjoint(note.bases):
            raise classes.ClassNotFound(note.type or "")
        if note.rules:
            # It was sent as a record of a class that this reader lacks.
            keep = False
        elif keep and type(stored) is dict and _takes_only_records(plan):
            # A dict that was sent for a record is input, which its class has yet to validate.
            keep = False
        if got is INVALID and not keep:
            got = converted(plan, stored)
        if note is NO_NOTE and not keep:
            return got
        if fields_of(got) is not None:
            return self._record_of_other_class(plan.of_class(type(got)), got, note, stored)
        if isinstance(stored, dict):
            return self._object(note, stored, got, plan, keep=keep)
        if isinstance(stored, list) and not (cls and issubclass(cls, Enum)):
            return self._array(note, stored, got, plan, keep=keep)
        if keep:
            got = _scalar(cls, note, stored, got, plan)
        return in_zone(got, note.zone)

    def _class_of_kind(self, note: Note, plan: Plan) -> Any:
        """Returns the class of a note's `kind`, or None if the plan converts the part, or it stays JSON."""
        kind = note.kind or ""
        cls = classes.declared_class(kind, plan)
        if cls is not None or not (plan.is_any or note.argument or plan.allows(tuple)):
            return cls
        if kind not in self._classes:
            self._classes[kind] = classes.undeclared_class(kind)
        cls = self._classes[kind]
        if isinstance(note.argument, str) and " ".join(getattr(cls, "_fields", ())) != note.argument:
            cls = named_tuple(kind, note.argument) if kind not in classes.STANDARD_KINDS else cls
        # What a run has used must not arrive in another form in a replay.
        if cls is None and plan.is_any and (self.whole.is_final or not classes.is_foreign(kind)):
            raise classes.ClassNotFound(kind)
        return cls if cls is not None and plan.allows(cls) else None

    def _of_kind(self, cls: Any, note: Note, stored: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a part of which validation has made another member of a union, or none."""
        member = plan.of_class(cls)
        if member.shape is Shape.RECORD:
            value = self._chosen_record(cls, note, stored, got, plan, keep=keep)
        elif member.shape is Shape.SCALAR:
            value = as_scalar(member, note, stored)
            value = value if type(value) is cls else INVALID
        elif isinstance(stored, list if member.shape is Shape.ARRAY else dict):
            restore_parts: Any = self._array if member.shape is Shape.ARRAY else self._object
            is_same_shape = plan.of(type(got)).shape is member.shape
            parts = restore_parts(note, stored, got if is_same_shape else INVALID, plan, keep=keep)
            value = INVALID if parts is INVALID else as_container(cls, note, parts)
        else:
            return got
        if value is INVALID:
            return got
        self.corrections += 1
        if got is INVALID and converted(plan.of(plan.bare), stored) is INVALID:
            self.has_constructed = True
        return value

    def _chosen_record(self, cls: type, note: Note, json: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a record of the class that its note has chosen."""
        member = plan.of_class(cls)
        record = self.record(member, note, json, got, keep=keep or self.whole.is_final)
        if note.bases and record is not INVALID and type(record) is not cls:
            raise Unfit(f"It has a {cls.__name__} that its class refuses")
        if got is INVALID and record is not INVALID and member is not plan and not self.has_constructed:
            # Without the note, the JSON may fit several members of a union, or not fit the base class.
            self.has_constructed = converted(plan.of(plan.bare), json) is INVALID
        return record

    def undeclared(self, cls: Any, note: Note, json: Any) -> Any:
        """Restores a record that no annotation declares, as it was sent."""
        if records.is_pydantic(cls):
            json = in_order(json, note)
            record = self.record(ANY.of(cls), note, json, INVALID, keep=True)
            if record is INVALID:
                decoder_of(ANY.of(cls))(to_json(json))  # It raises the reason.
            return record
        stored = records.as_object(cls, json)
        values = {}
        for name, field in records.fields(cls).items():
            key = records.key_of(cls, name, stored)
            if key is not None:
                values[name] = self.untyped.of(note.part(key), ANY.of(cls).undeclared_fields[name])(stored[key])
            elif note.part(name).lost:
                values[name] = stand_in(note.part(name).lost or "", name)
            elif field.is_required:
                raise Unfit(f"A {cls.__name__} lacks the field `{name}`")
        record = self._without_validation(cls, values, json)
        for name, value in values.items():
            records.assign(record, name, value)
        if lost := _lost_attributes(record, record, set(), note, json):
            raise _not_stored(cls, min(lost))
        return self._with_attributes(record, note)

    def record(self, plan: Plan, note: Note, json: Any, got: Any, *, keep: bool) -> Any:
        """Restores a record of its noted class, which is validated if possible and otherwise constructed."""
        record = got if type(got) is plan.cls else converted(plan, json)
        if record is not INVALID:
            if record is not got and self.snapshot is not None:
                # The snapshot itself was validated, so all its fields have been converted twice.
                keep = True
            kept = self._kept(plan.cls, note, json, keep=keep)
            return _with_stand_ins(self._corrected(plan, record, note, json, kept), note)
        # A union in a field may need its note. Such a record is validated field by field.
        needs_notes = self.whole.is_new and note.parts and not records.is_pydantic(plan.cls)
        if needs_notes or (note.rules and self.is_unedited):
            try:
                return _with_stand_ins(self._constructed(plan, note, json), note)
            except LostSecret, classes.ClassNotFound:
                raise
            except Exception:
                return got
        return got

    def _record_of_other_class(self, plan: Plan, record: Any, note: Note, json: Any) -> Any:
        """Restores a validated record whose noted class was not found, for example because it has been renamed."""
        cls = type(record)
        if note.type and self.whole.is_required and not _has_noted_fields(cls, note):
            raise classes.ClassNotFound(note.type)
        # Another class has converted the fields, which counts only where it had the same validators.
        kept = self._kept(cls, note, json, keep=False) & _fields_with_same_rules(cls, note)
        return _with_stand_ins(self._corrected(plan, record, note, json, kept), note)

    def _kept(self, cls: Any, note: Note, json: Any, *, keep: bool) -> set[str]:
        """Returns the fields whose stored value overrides validation. With `keep`, all whose rules are the same do."""
        kept = _fields_with_same_rules(cls, note) if keep else set()
        for name, checksum in note.changed.items():
            stored = records.as_object(cls, json)
            key = records.key_of(cls, name, stored) or name
            if _applies(checksum, stored.get(key)):
                kept.add(name)
        return kept

    def _corrected(self, plan: Plan, record: Any, note: Note, json: Any, kept: set[str]) -> Any:
        """Returns a validated record, or its replacement if the validation has changed a field that must be kept."""
        validated = fields_of(record) if self.snapshot else None
        corrected = self._apply(plan, record, note, json, kept)
        if not corrected or not plan.converted_fields:
            return record

        # The class's code has seen wrong values, so nothing that it has derived can be trusted. It runs again.
        given = fields_of(record) or {}
        if self.snapshot is None:
            known_to_be_right = kept | corrected
            given = {name: value for name, value in given.items() if name in known_to_be_right}
        rebuilt = self._validated_around(plan, given, note, json)
        match self._classify_hooks(plan, rebuilt, given, note, json):
            case _Hooks.KEEP:
                return self._as_rebuilt(plan, rebuilt, note, json)
            case _Hooks.CONVERT if validated is not None:
                return self._as_first_received(plan, record, rebuilt, validated, note, json)
            case _Hooks.CONVERT:
                derived = self._unstable(plan, rebuilt, given, note, json)
                return self._as_sent(plan, record, rebuilt, derived, note, json)
            case _Hooks.REFUSE if validated is not None:
                return record
            case _Hooks.REFUSE:
                return self._as_sent(plan, record, rebuilt, set(), note, json)

    def _classify_hooks(self, plan: Plan, rebuilt: Any, given: dict[str, Any], note: Note, json: Any) -> _Hooks:
        """Returns what the hooks of a class have done to the fields `given`, from which they have built `rebuilt`."""
        if rebuilt is INVALID:
            return _Hooks.REFUSE
        altered = _differing(given, rebuilt)
        if not altered:
            return _Hooks.KEEP
        if altered & note.rules.keys():
            return _Hooks.CONVERT
        # A snapshot lacks the fields that were added later, which a hook may derive but must not convert.
        if self._unstable(plan, rebuilt, given, note, json):
            return _Hooks.CONVERT
        return _Hooks.KEEP

    def _as_rebuilt(self, plan: Plan, rebuilt: Any, note: Note, json: Any) -> Any:
        """Returns a record whose hooks have run on the right fields, so all that they have derived is right."""
        self._apply(plan, rebuilt, note, json, set())
        return rebuilt

    def _as_first_received(
        self, plan: Plan, record: Any, rebuilt: Any, validated: dict[str, Any], note: Note, json: Any
    ) -> Any:
        """Restores a snapshot of a record whose hooks convert its fields.

        The snapshot's source was converted only once, so only the attributes that follow from a generated field are
        wrong. `validated` has the fields before the snapshot replaced them.
        """
        # A control record from the old fields shows which attributes the hooks would change in any case.
        control = self._validated_around(plan, validated, note, json)
        if control is INVALID:
            return record
        from_snapshot = _differing(records.attributes_of(rebuilt), control)
        converted_twice = _differing(_state(record), control)
        for name in from_snapshot - converted_twice:
            records.assign(record, name, getattr(rebuilt, name))
        return record

    def _as_sent(self, plan: Plan, record: Any, rebuilt: Any, derived: set[str], note: Note, json: Any) -> Any:
        """Restores a record whose hooks convert or refuse its fields, without running them again.

        `derived` are the fields and attributes that the hooks change each time they run.

        Raises:
            PayloadError: The hooks derive an attribute that is not stored.
        """
        cls: Any = type(record)
        kept = _fields_with_same_rules(cls, note) if self.is_unedited else set()
        self._apply(plan, record, note, json, kept)
        lost = _lost_attributes(record, rebuilt, derived, note, json)
        if note.checksum is not None and note.checksum != checksum_of(json):
            lost |= note.attributes.keys()  # They were derived from the record before it was edited.
        if lost:
            raise _not_stored(cls, min(lost))
        return self._with_attributes(record, note)

    def _apply(self, plan: Plan, record: Any, note: Note, json: Any, kept: set[str]) -> set[str]:
        """Applies a note to the fields of a record, and returns those whose values it had to correct."""
        cls: Any = type(record)
        corrected: set[str] = set()
        if not (kept or note.parts or note.each or note.unset or getattr(record, "__pydantic_extra__", None)):
            return corrected
        stored = records.as_object(cls, json)
        fields = fields_of(record) or {}
        for name, got in fields.items():
            keep = name in kept
            if type(got) in ATOMS and not keep and not self.whole.is_new:
                continue
            key = records.key_of(cls, name, stored)
            if key is None or note.part(key).lost:
                continue
            corrections_before = self.corrections
            value = self.value(note.part(key), stored[key], got, plan.fields.get(name, ANY), keep=keep)
            if value is not got and value is not INVALID:
                records.assign(record, name, value)
                if keep and not are_equal(value, got):
                    self.corrections += 1
            # This includes the corrections in the records that the field contains.
            if self.corrections > corrections_before:
                corrected.add(name)
        _mark_unset(record, note, stored)
        return corrected

    def _validated_around(self, plan: Plan, given: dict[str, Any], note: Note, json: Any) -> Any:
        """Builds a record with its hooks, and validates only the fields that are not given."""
        cls = plan.cls
        with suppress(Exception):
            if not records.is_pydantic(cls):
                other_names = records.fields(cls).keys() - given.keys()
                given = self._fields(plan, other_names, note, json, set()) | given
            return validate_rest(cls, given, json)
        return INVALID

    def _unstable(self, plan: Plan, record: Any, given: Iterable[str], note: Note, json: Any) -> set[str]:
        """Returns the fields and attributes of a record that change each time its hooks run."""
        state = _state(record)
        fields = {name: state.get(name) for name in given}
        again = self._validated_around(plan, fields, note, json)
        if again is INVALID:
            return set()
        return _differing(state, again)

    def _fields(self, plan: Plan, names: Iterable[str], note: Note, json: Any, kept: set[str]) -> dict[str, Any]:
        """Decodes these fields without their record, if they are stored. Raises `ValueError` if one is invalid."""
        cls = plan.cls
        stored = records.as_object(cls, json)
        values = {}
        for name in names:
            key = records.key_of(cls, name, stored)
            if note.part(key or name).lost:
                values[name] = stand_in(note.part(key or name).lost or "", name)
            if key is None or name in values:
                continue
            value = self.value(note.part(key), stored[key], INVALID, plan.fields.get(name, ANY), keep=name in kept)
            if value is INVALID:
                raise ValueError(name)
            values[name] = value
        return values

    def _constructed(self, plan: Plan, note: Note, json: Any) -> Any:
        """Builds a record that fails its validation from the fields that the same rules have accepted before."""
        cls = plan.cls
        stored = records.as_object(cls, json)
        declared = records.fields(cls)
        kept = _fields_with_same_rules(cls, note) if self.is_unedited else set()
        values = self._fields(plan, _fields_to_decode(cls, note, kept), note, json, kept)
        rest = {name: field for name, field in declared.items() if name not in values}
        has_unchecked_fields = any(records.key_of(cls, name, stored) for name in rest)
        has_new_hooks = note.lacks_hooks and records.has_hooks(cls)
        if has_unchecked_fields or has_new_hooks or not (records.is_pydantic(cls) or kept >= values.keys()):
            # Today's class validates the rest, except for the fields that it has converted before.
            changed = self._kept(cls, note, json, keep=False) - kept
            values |= self._fields(plan, changed, note, json, set(rest))
            record = validate_rest(cls, values, json)
            self._apply(plan, record, note, json, set())
        elif any(field.is_required and name not in note.unset for name, field in rest.items()):
            raise ValueError("A required field is missing")
        elif records.validators_set_private(cls):
            record = validate_rest(cls, values, json)
        else:
            record = self._without_validation(cls, values, json)
        for name, value in values.items():
            records.assign(record, name, value)
        self.has_constructed = True
        _mark_unset(record, note, stored)
        return self._with_attributes(record, note)

    def _without_validation(self, cls: Any, values: dict[str, Any], json: Any) -> Any:
        """Builds a record from all its fields. Unless it is a model, its hooks derive its attributes if they can."""
        if records.has_hooks(cls) and not records.is_pydantic(cls):
            with suppress(Exception):
                return validate_rest(cls, values, json)
        return records.construct(cls, values)

    def _with_attributes(self, record: Any, note: Note) -> Any:
        """Assigns the attributes that the note stores beside the fields."""
        for name, noted in note.attributes.items():
            if noted is not None:
                stored, part = noted
                records.assign(record, name, _attribute(part, stored))
        return record

    def _array(self, note: Note, stored: list[Any], got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a list, tuple, deque or set."""
        # Whether the validated items can be paired with the stored ones by position.
        is_aligned = False
        cls: Any = type(got)
        if not isinstance(got, records.ARRAYS):
            cls = _class_instead_of(got, list, plan, keep=keep)
            if cls is None:
                return got
        elif not isinstance(got, Set):
            is_aligned = len(got) == len(stored)
            if not is_aligned and not keep:
                return got

        may_need_corrections = keep or self.whole.is_final or note.parts or note.argument
        common = note.part(0)
        if is_aligned and not may_need_corrections and _are_right(got, common):
            if common.unset or getattr(got[0], "__pydantic_extra__", None):
                for record, json in zip(got, stored, strict=True):
                    _mark_unset(record, common, records.as_object(type(record), json))
            return got

        validated = list(got) if is_aligned else [INVALID] * len(stored)
        items = []
        for index, item in enumerate(validated):
            items.append(self.value(note.part(index), stored[index], item, plan.item(index), keep=keep))
        if _any_invalid(items):
            return got
        if is_aligned and not note.argument and all(item is old for item, old in zip(items, validated, strict=True)):
            return got
        return as_container(cls, note, items)

    def _object(self, note: Note, stored: dict[str, Any], got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a mapping, from the validated one if there is one."""
        is_validated = isinstance(got, dict | frozendict)
        cls = type(got) if is_validated else _class_instead_of(got, dict, plan, keep=keep)
        if cls is None:
            return got
        entries = self._entries(note, stored, got if is_validated else None, plan, keep=keep)
        if entries is None:
            return got if is_validated else INVALID
        if not isinstance(got, dict) or note.argument:
            return as_container(cls, note, entries)
        mapping = got.copy()  # This keeps the factory of a defaultdict.
        if keep or note.keys:
            mapping.clear()
        # Not `update`, with which a Counter would add.
        for key, value in entries.items():
            mapping[key] = value
        return mapping

    def _entries(
        self, note: Note, stored: dict[str, Any], got: Any, plan: Plan, *, keep: bool
    ) -> dict[Any, Any] | None:
        """Returns the restored entries of a mapping, or None if a key or a value is invalid."""
        keys: Any
        if got is not None and got.keys() == stored.keys():
            keys = list(map({key: key for key in got}.get, stored))  # The member of a StrEnum equals its string.
        else:
            # Convert the keys alone.
            keys = converted(plan.of(dict.__class_getitem__((plan.keys.source, None))), dict.fromkeys(stored))
            if keys is INVALID and note.keys:
                keys = stored
            if keys is INVALID or len(keys) != len(stored):
                return None
        entries = {}
        for key, (name, item) in zip(keys, stored.items(), strict=True):
            own_key = key if note.keys is None else self.untyped.key(note.keys.part(name), name, plan.keys, key)
            # Not `got[key]`, with which a subclass may convert the value.
            validated = INVALID if got is None else got.get(own_key, got.get(key, INVALID))
            if validated is not INVALID or got is None or keep:
                entries[own_key] = self.value(note.part(name), item, validated, plan.entry(name), keep=keep)
        if _any_invalid(entries.values()):
            return None
        return entries


def _class_instead_of(got: Any, json_class: type, plan: Plan, *, keep: bool) -> Any:
    """Returns the class for a stored container of which validation has made no container, or None if `got` stays."""
    if got is not INVALID and not (keep and got is None):
        return None
    shape = Shape.ARRAY if json_class is list else Shape.MAPPING
    if json_class in plan.classes:
        return json_class
    for cls, member in plan.classes.items():
        if member.shape is shape:
            return json_class if cls.__module__ == "collections.abc" else cls
    return json_class if keep or plan.is_any else None


def _takes_only_records(plan: Plan) -> bool:
    """Returns whether a JSON object can only stand for a record."""
    shapes = {member.shape for member in plan.members}
    return Shape.RECORD in shapes and shapes.isdisjoint((Shape.ANY, Shape.MAPPING))


def _with_stand_ins(record: Any, note: Note) -> Any:
    """Replaces the fields and private attributes that were lost."""
    for key, part in note.parts.items():
        if part.lost:
            cls: Any = type(record)
            name = next((name for name in records.fields(cls) if key in records.keys_of(cls, name)), key)
            records.assign(record, name, stand_in(part.lost, name))
    return record


def _attribute(note: Note, stored: Any) -> Any:
    cls = _STANDARD_NAMES.get(note.type or "")
    return stored if cls is None else _as_scalar(cls, stored, note)


def _fields_to_decode(cls: Any, note: Note, kept: set[str]) -> list[str]:
    """Returns the fields that are decoded one by one to construct a record. A model can validate the others itself."""
    names = list(records.fields(cls))
    if not records.is_pydantic(cls):
        return names
    if cls.model_config.get("extra") == "allow":
        names += [name for name in note.rules if name not in names]
    return [name for name in names if name in kept or note.part(name).lost]


def _are_right(items: Iterable[Any], each: Note) -> bool:
    """Returns whether validated items need nothing from their common note, except which fields were unset."""
    for part in each.parts.values():
        only_names_standard_class = part == Note(type=part.type) and part.type in _STANDARD_NAMES
        if not only_names_standard_class:
            return False
    if each.changed or each.zone or each.kind or each.each or each.lost or each.keys or each.argument:
        return False
    return set(map(records.name_of, set(map(type, items)))) == {each.type}


def _scalar(cls: type | None, note: Note, stored: Any, got: Any, plan: Plan) -> Any:
    """Returns a stored scalar in its noted type, unless its annotation has converted it to another."""
    if cls is None:
        cls = _STANDARD_NAMES.get(note.type or "")
        if cls is None and note.type is not None:
            # The noted class is neither declared nor standard, so the annotation decides.
            return converted(plan, stored) if got is INVALID else got
    value = stored if cls is None else _as_scalar(cls, stored, note)
    if got is not INVALID and type(value) is not type(got) and not plan.allows(type(value)):
        value = _as_scalar(type(got), stored, note)
    if value is INVALID or (type(value) is type(got) and are_equal(value, got)):
        return got
    return value


def _as_scalar(cls: type, stored: Any, note: Note) -> Any:
    """Decodes a scalar. That includes a number which pydantic has written as the declared type of its field."""
    if cls in (int, float) and type(stored) in (float, str):
        with suppress(ValueError):
            return cls(stored)
    value = as_scalar(ANY.of(cls), note, stored)
    return value if isinstance(value, cls) else INVALID


def _mark_unset(record: Any, note: Note, stored: Mapping[str, Any]) -> None:
    """Marks the fields of a model as unset that were not given, unless they have been edited since."""
    if not records.is_pydantic(type(record)):
        return
    if record.model_extra:
        # They were stored for readers of the JSON.
        for name in type(record).model_computed_fields:
            record.model_extra.pop(name, None)
            record.model_fields_set.discard(name)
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
    )


def _any_invalid(values: Iterable[Any]) -> bool:
    return any(value is INVALID for value in values)


def _has_noted_fields(cls: Any, note: Note) -> bool:
    """Returns whether a class has all the noted fields, as it does if it has only been renamed."""
    return bool(note.rules) and note.rules.items() <= records.field_rules(cls).items()
